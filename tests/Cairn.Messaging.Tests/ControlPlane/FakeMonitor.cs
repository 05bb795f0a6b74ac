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
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.Tests.ControlPlane;

/// <summary>A monitor's gRPC service on a real, mutually authenticated socket; what it says is up to the test.</summary>
internal sealed class FakeMonitor : MonitorService.MonitorServiceBase, IAsyncDisposable
{
    private readonly WebApplication _app;

    public FakeMonitor(EntityIdentity identity, int port = 0)
    {
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseKestrelHttpsConfiguration();
        builder.WebHost.ConfigureKestrel(kestrel => kestrel.ListenGrpc(new IPEndPoint(IPAddress.Loopback, port), identity));
        builder.Services.AddGrpc();
        builder.Services.AddSingleton(this);
        _app = builder.Build();
        _app.MapGrpcService<FakeMonitor>();
        ((Microsoft.Extensions.Hosting.IHost)_app).StartAsync().GetAwaiter().GetResult();
        Address = new HostPort("127.0.0.1", new Uri(_app.Urls.First()).Port);
    }

    public HostPort Address { get; }

    /// <summary>Written here, sent to the subscriber.</summary>
    public Channel<MapUpdate> Updates { get; } = Channel.CreateUnbounded<MapUpdate>();

    /// <summary>What each subscriber gets first, if it is not left to <see cref="Updates"/>.</summary>
    public OsdMap? Map { get; set; }

    /// <summary>The options that it keeps.</summary>
    public GetConfigReply Config { get; } = new();

    public Channel<uint> Subscriptions { get; } = Channel.CreateUnbounded<uint>();

    /// <summary>One for each subscription that its subscriber has ended.</summary>
    public Channel<bool> Left { get; } = Channel.CreateUnbounded<bool>();

    public ConcurrentQueue<(EntityName From, Command Command)> Commands { get; } = [];

    public Func<CommandResult> Answer { get; set; } = static () => new CommandResult { Status = CommandStatus.Ok, Message = "done" };

    /// <summary>What an answer to a command or subscription waits for.</summary>
    public Func<CancellationToken, Task> Hold { get; set; } = static _ => Task.CompletedTask;

    /// <summary>What it tells those who watch.</summary>
    public Func<WatchRequest, IServerStreamWriter<ClusterEvent>, Task> Watched { get; set; } = static (_, _) => Task.CompletedTask;

    /// <summary>What it has in the cluster's log, whatever is asked for.</summary>
    public List<ClusterRecord> Log { get; } = [];

    /// <summary>What was asked for last.</summary>
    public RecordFilter? Filter { get; private set; }

    /// <summary>What OSDs know and it does not, as the leader that it is; null: it is a program that can't tell.</summary>
    public string? PastLost { get; set; }

    /// <summary>What it has heard of the PGs.</summary>
    public List<PgStat> Pgs { get; } = [];

    /// <summary>Its answer to whether daemons may stop or be destroyed.</summary>
    public Func<SafetyRequest, SafetyReply> Safety { get; set; } = static _ => new SafetyReply { Safe = true };

    public override Task<SafetyReply> AskSafety(SafetyRequest request, ServerCallContext context) => Task.FromResult(Safety(request));

    public override async Task PgDump(PgDumpRequest request, IServerStreamWriter<PgStat> responseStream, ServerCallContext context)
    {
        await context.WriteResponseHeadersAsync([]);
        foreach (PgStat pg in Pgs)
        {
            await responseStream.WriteAsync(pg);
        }
    }

    public override Task<ProbeReply> Probe(ProbeRequest request, ServerCallContext context) =>
        PastLost is null ? base.Probe(request, context) : Task.FromResult(new ProbeReply { PastLost = PastLost });

    public override Task<MonStatReply> MonStat(MonStatRequest request, ServerCallContext context) =>
        Task.FromResult(new MonStatReply { Epoch = Map?.Epoch.Value ?? 0 });

    public override async Task Watch(WatchRequest request, IServerStreamWriter<ClusterEvent> responseStream, ServerCallContext context)
    {
        await context.WriteResponseHeadersAsync([]);
        await Watched(request, responseStream);
    }

    public override async Task ReadLog(RecordFilter request, IServerStreamWriter<ClusterRecord> responseStream, ServerCallContext context)
    {
        Filter = request;
        foreach (ClusterRecord record in Log)
        {
            await responseStream.WriteAsync(record);
        }
    }

    public override Task<MapUpdate> GetMaps(GetMapsRequest request, ServerCallContext context) => Task.FromResult(ToUpdate(Map!));

    public override Task<GetConfigReply> GetConfig(GetConfigRequest request, ServerCallContext context) => Task.FromResult(Config);

    public override async Task<CommandResult> SubmitCommand(Command request, ServerCallContext context)
    {
        Commands.Enqueue((context.GetPeerEntity(), request));
        await Hold(context.CancellationToken);
        return Answer();
    }

    public override async Task SubscribeMaps(
        SubscribeMapsRequest request, IServerStreamWriter<MapUpdate> responseStream, ServerCallContext context)
    {
        await Hold(context.CancellationToken);
        await context.WriteResponseHeadersAsync([]);
        using CancellationTokenRegistration left = context.CancellationToken.Register(() => Left.Writer.TryWrite(true));
        await Subscriptions.Writer.WriteAsync(request.HaveEpoch);
        if (Map is { } first)
        {
            await responseStream.WriteAsync(ToUpdate(first));
        }

        await foreach (MapUpdate update in Updates.Reader.ReadAllAsync(context.CancellationToken))
        {
            await responseStream.WriteAsync(update);
            if (update.LastEpoch == uint.MaxValue)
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

    /// <summary>A full map, and what this monitor has in its past.</summary>
    public void Send(OsdMap full, MapPoint past)
    {
        MapUpdate update = ToUpdate(full);
        update.Past = new MapName { Epoch = past.Epoch.Value, Digest = past.Digest };
        Updates.Writer.TryWrite(update);
    }

    /// <summary>Breaks the subscription as a monitor that stops does.</summary>
    public void Break() => Updates.Writer.TryWrite(new MapUpdate { LastEpoch = uint.MaxValue });

    private static MapUpdate ToUpdate(OsdMap full) => new() { Full = ByteString.CopyFrom(full.Encode()), FullEpoch = full.Epoch.Value };

    public async ValueTask DisposeAsync()
    {
        Updates.Writer.TryComplete();
        using CancellationTokenSource atOnce = new(TimeSpan.FromMilliseconds(100));
        await _app.StopAsync(atOnce.Token);
        await _app.DisposeAsync();
    }
}
