using System.Collections.Concurrent;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Listening;
using Cairn.Linux;
using Cairn.Messaging.DataPlane;
using Cairn.Security;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http;

namespace Cairn.Daemons;

/// <summary>
/// Limits what clients may use of a daemon's gRPC port: connections, calls in flight, and streams. Each of these takes memory before any
/// method can check the caller. The cluster's daemons are not counted, so clients can't lock them out.
/// </summary>
public sealed class ClientShares
{
    /// <summary>Each call can hold an unfinished request of 256 KiB.</summary>
    private const int CallsMax = 256;

    /// <summary>A client with more calls under way than this is slowed down, where <see cref="IsPaced"/>.</summary>
    private const int UnpacedCallsMax = 16;

    /// <summary>A stream keeps its request in memory for as long as it lasts.</summary>
    private const int StreamRequestBytesMax = 4 << 10;

    /// <summary>After a costly call, its client's next one waits this many times as long as it took.</summary>
    private const int RestFactor = 3;

    /// <summary>The delay for each further call in flight. That leaves a client about 500 calls a second.</summary>
    private static readonly TimeSpan Pace = TimeSpan.FromMilliseconds(2);

    private static readonly TimeSpan RestMax = TimeSpan.FromSeconds(2);

    private readonly Places<HttpContext> _calls;
    private readonly Places<HttpContext> _streams;
    private readonly RequestSizes _sizes;
    private readonly TimeProvider _time;
    private readonly Strangers _strangers;
    private readonly ConcurrentDictionary<Credential, SemaphoreSlim> _costly = [];

    /// <summary>Makes the shares that the configuration and the process's limit of open files allow.</summary>
    public ClientShares(CairnConfig config, TimeProvider time)
    {
        _time = time;
        _strangers = new(time);
        KeptOut = new(time);
        int connections = Math.Min(config.GetInt("ms_max_control_connections"), OpenFiles.Max / 8);
        Connections = new(connections, "gRPC connections", c => MayAsk(c), KeptOut);
        _calls = new(CallsMax, "gRPC calls", c => MayAsk(c), KeptOut);
        _streams = new(2 * connections, "gRPC streams", c => MayAsk(c), KeptOut);
        _sizes = new(KeptOut);
    }

    /// <summary>The reasons why clients were recently turned away, on this port and on the daemon's others.</summary>
    public KeptOut KeptOut { get; }

    /// <summary>Whether a peer has any rights here.</summary>
    public Func<Credential, bool> MayAsk { get; set; } = static _ => true;

    /// <summary>Whether a peer may send large requests. It is asked at each call, before anything of the message is read.</summary>
    public Func<Credential, bool> MayBeLarge { get; set; } = static _ => false;

    /// <summary>Whether calls share the processor with something that must not wait, such as Raft's heartbeats.</summary>
    public bool IsPaced { get; init; }

    /// <summary>The names of the methods that return an endless stream.</summary>
    public IReadOnlyList<string> Streams { get; init; } = [];

    /// <summary>The names of the methods that may compute for long. A client gets one of these at a time, with rests between.</summary>
    public IReadOnlyList<string> Costly { get; init; } = [];

    internal Places<ConnectionContext> Connections { get; }

    /// <summary>Serves a call if its client has a place for it. Otherwise the client is told to try again.</summary>
    public async Task ServeAsync(HttpContext call, RequestDelegate serve)
    {
        if (call.Features.Get<PeerFeature>()?.Credential is not { } peer)
        {
            await _strangers.ServeAsync(call, serve);
        }
        else if (IsCounted(peer))
        {
            await ServeClientAsync(peer, call, serve);
        }
        else
        {
            RequestSizes.Limit(call, RequestSizes.LargeBytesMax);
            await serve(call);
        }
    }

    /// <summary>The key of a daemon that was removed, or whose key was taken back, counts as a client without rights.</summary>
    internal bool IsCounted(Credential peer) => peer.Name.Type == EntityType.Client || !MayAsk(peer);

    /// <summary>gRPC takes this answer for "unavailable".</summary>
    internal static void TurnAway(HttpContext call) => call.Response.StatusCode = StatusCodes.Status429TooManyRequests;

    private static bool IsOneOf(IReadOnlyList<string> methods, HttpContext call) =>
        methods.Any(name => call.Request.Path.Value!.TrimEnd('/').EndsWith($"/{name}", StringComparison.OrdinalIgnoreCase));

    private static bool TryTake(Places<HttpContext> places, Credential client, HttpContext call) =>
        places.Take(client, call, static loser => loser.Abort());

    private async Task ServeClientAsync(Credential client, HttpContext call, RequestDelegate serve)
    {
        try
        {
            if (!TryTake(_calls, client, call))
            {
                TurnAway(call);
                return;
            }

            if (IsPaced && _calls.CountOf(client) - UnpacedCallsMax is > 0 and int beyond)
            {
                await Task.Delay(beyond * Pace, _time, CancellationToken.None);
            }

            if (IsOneOf(Streams, call))
            {
                RequestSizes.Limit(call, StreamRequestBytesMax);
                call.Response.OnStarting(() => BecomeStream(client, call));
                await serve(call);
            }
            else if (IsOneOf(Costly, call))
            {
                await ServeCostlyAsync(client, call, serve);
            }
            else
            {
                await (MayBeLarge(client) ? _sizes.ServeLargeAsync(client, call, serve) : serve(call));
            }
        }
        finally
        {
            _calls.Leave(client, call);
            _streams.Leave(client, call);
        }
    }

    private async Task ServeCostlyAsync(Credential client, HttpContext call, RequestDelegate serve)
    {
        SemaphoreSlim turn = _costly.GetOrAdd(client, static _ => new SemaphoreSlim(1));
        await turn.WaitAsync(call.RequestAborted);
        long began = _time.GetTimestamp();
        try
        {
            await serve(call);
        }
        finally
        {
            _ = RestAsync(_time.GetElapsedTime(began) * RestFactor);
        }

        async Task RestAsync(TimeSpan rest)
        {
            await Task.Delay(rest < RestMax ? rest : RestMax, _time);
            turn.Release();
        }
    }

    /// <summary>Counts a call as a stream from now on: its request has been read, and it mostly waits.</summary>
    private Task BecomeStream(Credential client, HttpContext call)
    {
        // A call that has failed begins its answer only after it has given up its place.
        if (_calls.Leave(client, call) && !TryTake(_streams, client, call))
        {
            call.Abort();
        }

        return Task.CompletedTask;
    }
}
