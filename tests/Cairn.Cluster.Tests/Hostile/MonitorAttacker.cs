using System.Globalization;
using System.Security.Cryptography;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>
/// Floods one monitor with expensive calls. Every key tries all of them, and slows down on those that it is denied, so
/// that the attack follows the rights of the key.
/// </summary>
internal sealed class MonitorAttacker : IDisposable
{
    private const int CallsPerAttack = 6;

    private static readonly string LongName = new('x', 230);
    private static readonly string Padding = new('x', 240 << 10);
    private static readonly string HugePadding = new('x', 2000 << 10);

    /// <summary>The largest request of a key with <c>allow rw</c>, with more words than a monitor parses.</summary>
    private static readonly string LongestCrushText = "nonsense".PadRight(8000 << 10, '{');

    /// <summary>A text of 150 KB that describes four million shadow buckets.</summary>
    private static readonly string WidestCrushText = CreateCrushText(hostsAndClasses: 2000);

    private readonly GrpcChannel _channel;
    private readonly MonitorService.MonitorServiceClient _monitor;
    private readonly CallInvoker _invoker;
    private readonly string? _user;
    private readonly long _pool;
    private readonly int _osd;
    private SessionStamp? _stamp;

    public MonitorAttacker(HostPort monitor, EntityIdentity identity, KeyKind kind, long pool)
    {
        _channel = GrpcChannelFactory.Create(monitor, identity, EntityType.Monitor);
        _invoker = _channel.CreateCallInvoker();
        _monitor = new MonitorService.MonitorServiceClient(_invoker);
        _user = kind.User;
        _pool = pool;
        _osd = identity.Name.IsOsd ? int.Parse(kind.Entity["osd.".Length..], CultureInfo.InvariantCulture) : 0;
    }

    public void Dispose() => _channel.Dispose();

    /// <summary>Requests maps, logs and reports, and sends large commands that are refused.</summary>
    public Task QueryAsync(CancellationToken stop)
    {
        CallOptions options = CreateOptions(stop);
        Command preview = new() { OsdOut = new() { Osds = { 0 } } };
        Command large = CreateVolumeCommand(new VolumeCommand { Update = new() { Name = Padding } });
        Command huge = new()
        {
            ConfigRemove = new() { Section = HugePadding, Name = "log_level" },
        };

        // The first two have many fields, but are small enough for any key. The last is the largest that an OSD may send.
        ReportStatsRequest manyPgs = CreateReport(new PgStat(), count: 80_000);
        CrushAddBucket manyLevels = new() { Location = { Enumerable.Repeat(new CrushLocation(), 120_000) } };
        ReportStatsRequest largePgs = CreateReport(new PgStat { State = new string('o', 8000) }, count: 250);
        Func<Task>[] calls =
        [
            () => _monitor.GetMapsAsync(new GetMapsRequest { FirstEpoch = 1 }, options).ResponseAsync,
            () => _monitor.StatusAsync(new StatusRequest(), options).ResponseAsync,
            () => _monitor.HealthAsync(new HealthRequest { Detail = true }, options).ResponseAsync,
            () => _monitor.ListCertificatesAsync(new ListCertificatesRequest(), options).ResponseAsync,
            () => _monitor.PreviewAsync(preview, options).ResponseAsync,
            () => _monitor.BackupAsync(new BackupRequest(), options).ResponseAsync,
            () => ReadAllAsync(_monitor.PgDump(new PgDumpRequest(), options), stop),
            () => ReadAllAsync(_monitor.ReadLog(new RecordFilter(), options), stop),
            PrepareCommand(large, stop),
            PrepareCommand(huge, stop),
            PrepareCommand(new Command { CrushSetMap = new() { Text = LongestCrushText } }, stop),
            PrepareCommand(new Command { CrushSetMap = new() { Text = WidestCrushText } }, stop),
            PrepareCommand(new Command { CrushAddBucket = manyLevels }, stop),
            PrepareReport(manyPgs, options),
            PrepareReport(largePgs, options),
            () => IgnoreDenialAsync(_monitor.DfAsync(new DfRequest(), options).ResponseAsync),
        ];
        return Task.WhenAll(calls.Select(call => AttackLoop.FloodAsync(CallsPerAttack, (_, _) => call(), stop)));
    }

    /// <summary>Sends commands that create epochs, or that add to the replicated state.</summary>
    public Task GrowStateAsync(CancellationToken stop)
    {
        Func<long, Command>[] commands =
        [
            ToggleFlag,
            AddBucket,
            CreateOsd,
            CreateVolume,
            OpenVolume,
            CreateSnapshot,
            AddHost,
            CreateToken,
            static _ => new Command { AuditRecord = new() { CommandLine = LongName } },
        ];
        IEnumerable<Task> floods = commands.Select(create =>
            AttackLoop.FloodAsync(
                CallsPerAttack,
                (number, token) => SubmitAsync(create(number).ToByteArray(), token),
                stop
            )
        );
        Task crashes = AttackLoop.FloodAsync(CallsPerAttack, ReportCrashAsync, stop);
        return Task.WhenAll([.. floods, crashes]);
    }

    private static Command ToggleFlag(long number)
    {
        ChangeFlags change = new();
        IList<string> flags = number % 2 == 0 ? change.Set : change.Unset;
        flags.Add("noscrub");
        return new Command { ChangeFlags = change };
    }

    private static Command AddBucket(long number) =>
        new()
        {
            CrushAddBucket = new() { Name = $"{LongName}{number}", Type = "rack" },
        };

    private static Command CreateOsd(long number) => new() { OsdCreate = new() { Uuid = CreateRandomBytes(16) } };

    private static Command AddHost(long number)
    {
        Capabilities caps = new() { Mon = "profile volume-host", Osd = "profile volume-host" };
        return new Command
        {
            AuthAdd = new() { Entity = $"client.k8s-{number}", Caps = caps },
        };
    }

    private static Command CreateToken(long number)
    {
        JoinTokenEntry token = new() { Entity = $"client.k8s-{number}", TokenHash = CreateRandomBytes(32) };
        return new Command
        {
            AuthCreateToken = new() { Token = token, DurationMs = 3_600_000 },
        };
    }

    private static string CreateCrushText(int hostsAndClasses)
    {
        IEnumerable<int> ids = Enumerable.Range(0, hostsAndClasses);
        IEnumerable<string> lines =
        [
            .. ids.Select(static id => $"device {id} osd.{id} class c{id}"),
            "type 1 host",
            .. ids.Select(static id => $"host h{id} {{ id {-1 - id} alg straw2 }}"),
        ];
        return string.Join('\n', lines);
    }

    private static ByteString CreateRandomBytes(int count) =>
        ByteString.CopyFrom(RandomNumberGenerator.GetBytes(count));

    private static async Task ReadAllAsync<T>(AsyncServerStreamingCall<T> call, CancellationToken stop)
    {
        using (call)
        {
            await call.ResponseStream.ReadAllAsync(stop).CountAsync(stop);
        }
    }

    /// <summary>A key without any rights can still flood a monitor with calls that are denied.</summary>
    private static async Task IgnoreDenialAsync(Task call)
    {
        try
        {
            await call;
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.PermissionDenied)
        {
            // The call is repeated at once.
        }
    }

    private ReportStatsRequest CreateReport(PgStat pg, int count) =>
        new()
        {
            Osd = new OsdStat { Osd = _osd },
            Pgs = { Enumerable.Repeat(pg, count) },
        };

    private Command CreateVolume(long number) =>
        CreateVolumeCommand(
            new VolumeCommand
            {
                Create = new() { Size = 1 << 20, ObjectSize = 4 << 20 },
            },
            $"new{number}"
        );

    private Command OpenVolume(long number)
    {
        GuestId guest = new()
        {
            Kind = GuestKind.Named,
            Name = $"{LongName}{number}",
            Endpoint = LongName,
        };
        return CreateVolumeCommand(
            new VolumeCommand
            {
                Handle = (ulong)number,
                Open = new() { Guest = guest, ExportName = LongName },
            }
        );
    }

    private Command CreateSnapshot(long number) =>
        CreateVolumeCommand(
            new VolumeCommand
            {
                Handle = (ulong)(number << 32),
                SnapshotCreate = new() { ReadOnly = true },
            }
        );

    private Command CreateVolumeCommand(VolumeCommand command, string volume = KeyKind.Volume)
    {
        command.Volumes.Add(new VolumeTarget { Pool = _pool, Name = volume });
        command.Client = new VolumeClientInfo
        {
            Id = 1,
            Host = LongName,
            Process = LongName,
        };
        return new Command { Volume = command };
    }

    private async Task ReportCrashAsync(long number, CancellationToken stop)
    {
        CrashReport report = new() { UnixMs = number * 1000, Reason = Padding };
        await _monitor.ReportCrashAsync(report, CreateOptions(stop));
    }

    /// <summary>Serializes a report once, and returns a function that sends it.</summary>
    private Func<Task> PrepareReport(ReportStatsRequest report, CallOptions options)
    {
        byte[][] parts = [report.ToByteArray()];
        return () =>
            SerializedCall.SendAsync(_invoker, nameof(_monitor.ReportStats), ReportStatsReply.Parser, parts, options);
    }

    /// <summary>Serializes a command once, and returns a function that submits it with a new ID.</summary>
    private Func<Task> PrepareCommand(Command command, CancellationToken stop)
    {
        byte[] serialized = command.ToByteArray();
        return () => SubmitAsync(serialized, stop);
    }

    private async Task SubmitAsync(byte[] command, CancellationToken stop)
    {
        ByteString id = CreateRandomBytes(16);
        Command header = new()
        {
            Id = id,
            Session = new CommandSession { Id = id, Stamp = _stamp },
        };
        CommandResult result = await SerializedCall.SendAsync(
            _invoker,
            nameof(_monitor.SubmitCommand),
            CommandResult.Parser,
            [header.ToByteArray(), command],
            CreateOptions(stop)
        );
        _stamp = result.Stamp;
    }

    private CallOptions CreateOptions(CancellationToken stop) =>
        new CallOptions(cancellationToken: stop).ForUser(_user is null ? null : new GatewayUser(_user));
}
