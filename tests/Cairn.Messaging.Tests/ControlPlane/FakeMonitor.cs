using System.Collections.Concurrent;
using System.Net;
using System.Threading.Channels;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.Tests.ControlPlane;

/// <summary>A monitor gRPC service on a real, mutually authenticated socket. The test controls its replies.</summary>
internal sealed class FakeMonitor : MonitorService.MonitorServiceBase, IAsyncDisposable
{
    /// <summary>An update with this <see cref="MapUpdate.LastEpoch"/> ends the subscription with an error.</summary>
    private const uint BreakMarker = uint.MaxValue;

    private readonly WebApplication _app;

    public FakeMonitor(EntityIdentity identity, int port = 0)
    {
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseKestrelHttpsConfiguration();
        builder.WebHost.ConfigureKestrel(kestrel =>
            kestrel.ListenGrpc(new IPEndPoint(IPAddress.Loopback, port), identity)
        );
        builder.Services.AddGrpc();
        builder.Services.AddSingleton(this);
        _app = builder.Build();
        _app.MapGrpcService<FakeMonitor>();
        ((Microsoft.Extensions.Hosting.IHost)_app).StartAsync().GetAwaiter().GetResult();
        Address = new HostPort("127.0.0.1", new Uri(_app.Urls.First()).Port);
    }

    public HostPort Address { get; }

    /// <summary>Updates written here are sent to the subscriber.</summary>
    public Channel<MapUpdate> Updates { get; } = Channel.CreateUnbounded<MapUpdate>();

    /// <summary>The map that each subscriber receives first, or null to send only <see cref="Updates"/>.</summary>
    public OsdMap? Map { get; set; }

    /// <summary>The central configuration.</summary>
    public GetConfigReply Config { get; } = new();

    public Channel<uint> Subscriptions { get; } = Channel.CreateUnbounded<uint>();

    /// <summary>Receives one item for each subscription that its subscriber has ended.</summary>
    public Channel<bool> EndedSubscriptions { get; } = Channel.CreateUnbounded<bool>();

    public ConcurrentQueue<(EntityName From, Command Command)> Commands { get; } = [];

    public Func<CommandResult> CreateResult { get; set; } =
        static () => new CommandResult { Status = CommandStatus.Ok, Message = "done" };

    /// <summary>Awaited before replying to a command or subscription.</summary>
    public Func<CancellationToken, Task> BeforeReply { get; set; } = static _ => Task.CompletedTask;

    /// <summary>Writes the events for a watch call.</summary>
    public Func<WatchRequest, IServerStreamWriter<ClusterEvent>, Task> OnWatch { get; set; } =
        static (_, _) => Task.CompletedTask;

    /// <summary>The cluster log entries, which are returned regardless of the filter.</summary>
    public List<ClusterRecord> Log { get; } = [];

    /// <summary>The filter of the most recent log request.</summary>
    public RecordFilter? Filter { get; private set; }

    /// <summary>
    /// The evidence of lost map history that it reports as the leader, or null to act as a release that does not
    /// support the probe.
    /// </summary>
    public string? HistoryLoss { get; set; }

    /// <summary>The map that OSDs have reported to it as the leader, and whether most OSDs follow it.</summary>
    public (OsdMap? Map, bool IsMajority) Confirmed { get; set; }

    /// <summary>Whether it rejects subscribers whose certificates are revoked in <see cref="Map"/>.</summary>
    public bool EnforcesRevocations { get; set; }

    /// <summary>The PG statistics that it reports.</summary>
    public List<PgStat> Pgs { get; } = [];

    /// <summary>Produces the reply to a query about whether daemons are safe to stop or destroy.</summary>
    public Func<SafetyRequest, SafetyReply> Safety { get; set; } = static _ => new SafetyReply { Safe = true };

    public override Task<SafetyReply> AskSafety(SafetyRequest request, ServerCallContext context) =>
        Task.FromResult(Safety(request));

    public override async Task PgDump(
        PgDumpRequest request,
        IServerStreamWriter<PgStat> responseStream,
        ServerCallContext context
    )
    {
        await context.WriteResponseHeadersAsync([]);
        foreach (PgStat pg in Pgs)
        {
            await responseStream.WriteAsync(pg);
        }
    }

    public override Task<ProbeReply> Probe(ProbeRequest request, ServerCallContext context) =>
        HistoryLoss is null ? base.Probe(request, context) : Task.FromResult(CreateProbeReply());

    public override Task<MonStatReply> MonStat(MonStatRequest request, ServerCallContext context) =>
        Task.FromResult(new MonStatReply { Epoch = Map?.Epoch.Value ?? 0 });

    public override async Task Watch(
        WatchRequest request,
        IServerStreamWriter<ClusterEvent> responseStream,
        ServerCallContext context
    )
    {
        await context.WriteResponseHeadersAsync([]);
        await OnWatch(request, responseStream);
    }

    public override async Task ReadLog(
        RecordFilter request,
        IServerStreamWriter<ClusterRecord> responseStream,
        ServerCallContext context
    )
    {
        Filter = request;
        foreach (ClusterRecord record in Log)
        {
            await responseStream.WriteAsync(record);
        }
    }

    public override Task<MapUpdate> GetMaps(GetMapsRequest request, ServerCallContext context) =>
        Task.FromResult(ToUpdate(Map!));

    public override Task<GetConfigReply> GetConfig(GetConfigRequest request, ServerCallContext context) =>
        Task.FromResult(Config);

    public override async Task<CommandResult> SubmitCommand(Command request, ServerCallContext context)
    {
        Commands.Enqueue((context.GetPeerEntity(), request));
        await BeforeReply(context.CancellationToken);
        return CreateResult();
    }

    public override async Task SubscribeMaps(
        SubscribeMapsRequest request,
        IServerStreamWriter<MapUpdate> responseStream,
        ServerCallContext context
    )
    {
        await BeforeReply(context.CancellationToken);
        if (EnforcesRevocations && context.GetPeerCredential().GetRevocationReason(Map) is { } reason)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, reason));
        }

        await context.WriteResponseHeadersAsync([]);
        using CancellationTokenRegistration registration = context.CancellationToken.Register(() =>
            EndedSubscriptions.Writer.TryWrite(true)
        );
        await Subscriptions.Writer.WriteAsync(request.HaveEpoch);
        if (Map is { } first && first.Epoch.Value >= request.HaveEpoch)
        {
            await responseStream.WriteAsync(ToUpdate(first));
        }

        await foreach (MapUpdate update in Updates.Reader.ReadAllAsync(context.CancellationToken))
        {
            await responseStream.WriteAsync(update);
            if (update.LastEpoch == BreakMarker)
            {
                throw new RpcException(new Status(StatusCode.Unavailable, "going down"));
            }
        }
    }

    public void Send(OsdMap? full, params OsdMapIncremental[] incrementals)
    {
        MapUpdate update = full is null ? new() : ToUpdate(full);
        update.Incrementals.AddRange(incrementals.Select(i => ByteString.CopyFrom(i.Encode().Span)));
        Updates.Writer.TryWrite(update);
    }

    /// <summary>Sends a full map along with a point in this monitor's map history.</summary>
    public void Send(OsdMap full, MapVersion past)
    {
        MapUpdate update = ToUpdate(full);
        update.Ancestor = new MapId { Epoch = past.Epoch.Value, Digest = past.Digest };
        Updates.Writer.TryWrite(update);
    }

    /// <summary>Breaks the subscription, as a monitor does when it stops.</summary>
    public void BreakSubscription() => Updates.Writer.TryWrite(new MapUpdate { LastEpoch = BreakMarker });

    private ProbeReply CreateProbeReply() =>
        new()
        {
            Epoch = Map?.Epoch.Value ?? 0,
            HasLeader = true,
            HistoryLoss = HistoryLoss,
            LatestConfirmedMap = Confirmed.Map.ToWire(),
            HistoryConfirmed = Confirmed.IsMajority,
        };

    private static MapUpdate ToUpdate(OsdMap full) =>
        new() { Full = ByteString.CopyFrom(full.Encode()), FullEpoch = full.Epoch.Value };

    public async ValueTask DisposeAsync()
    {
        Updates.Writer.TryComplete();
        using CancellationTokenSource timeout = new(TimeSpan.FromMilliseconds(100));
        await _app.StopAsync(timeout.Token);
        await _app.DisposeAsync();
    }
}
