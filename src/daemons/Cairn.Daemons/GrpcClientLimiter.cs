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
/// Limits clients' use of a daemon's gRPC port: connections, calls in flight, and streams. Each of these uses memory
/// before any method can authorize the caller. The cluster's daemons are exempt, so clients cannot lock them out.
/// </summary>
/// <remarks>
/// The framework's rate limiting middleware cannot evict one client's call to make room for another client.
/// </remarks>
public sealed class GrpcClientLimiter
{
    /// <summary>The size limit for the requests of a peer that needs no large ones.</summary>
    public const int DefaultMaxRequestBytes = RequestSizeLimiter.MaxSmallBytes;

    /// <summary>Each call can hold a partially received request of up to 256 KiB.</summary>
    private const int MaxCalls = 256;

    /// <summary>
    /// A client with more calls in flight than this is throttled if <see cref="IsThrottled"/> is set.
    /// </summary>
    private const int MaxUnthrottledCalls = 16;

    /// <summary>The limit for streams and expensive calls, which keep their requests in memory for a long time.</summary>
    private const int MaxLongCallRequestBytes = 4 << 10;

    /// <summary>
    /// After an expensive call, the client's next one waits this many times as long as the call took.
    /// </summary>
    private const int CooldownFactor = 3;

    /// <summary>
    /// The delay for each additional call in flight. It limits a client to about 500 calls per second.
    /// </summary>
    private static readonly TimeSpan ThrottleDelay = TimeSpan.FromMilliseconds(2);

    private static readonly TimeSpan MaxCooldown = TimeSpan.FromSeconds(2);

    private readonly ClientSlotPool<HttpContext> _calls;
    private readonly ClientSlotPool<HttpContext> _streams;
    private readonly RequestSizeLimiter _sizeLimiter;
    private readonly TimeProvider _time;
    private readonly AnonymousCallLimiter _anonymousCallLimiter;
    private readonly ConcurrentDictionary<Credential, SemaphoreSlim> _expensiveCallGates = [];
    private readonly ConcurrentDictionary<Credential, ReceivePacer> _pacers = [];

    /// <summary>Creates limits based on the configuration and the process's open file limit.</summary>
    public GrpcClientLimiter(CairnConfig config, TimeProvider time)
    {
        _time = time;
        _anonymousCallLimiter = new(time);
        RejectionLog = new(time);
        ConnectionPacer = new(RejectionLog, time);

        // The property is read for each check, because the daemon sets it after construction.
        Func<Credential, bool> hasCapabilities = peer => HasCapabilities(peer);
        int maxConnections = Math.Min(config.GetInt("ms_max_control_connections"), OpenFileLimit.Max / 8);
        Connections = new(maxConnections, "gRPC connections", hasCapabilities, RejectionLog);
        _calls = new(MaxCalls, "gRPC calls", hasCapabilities, RejectionLog);
        _streams = new(2 * maxConnections, "gRPC streams", hasCapabilities, RejectionLog);
        _sizeLimiter = new(RejectionLog);
    }

    /// <summary>The reasons why clients were recently rejected, on this port and on the daemon's other ports.</summary>
    public RejectionLog RejectionLog { get; }

    /// <summary>Whether a peer has any capabilities on this daemon.</summary>
    public Func<Credential, bool> HasCapabilities { get; set; } = static _ => true;

    /// <summary>
    /// Whether a peer may send large requests. Checked for each call before any of the message is read.
    /// </summary>
    public Func<Credential, bool> AllowsLargeRequests { get; set; } = static _ => false;

    /// <summary>
    /// The size of a peer's largest request, at most 8 MiB. If this is set, it replaces
    /// <see cref="AllowsLargeRequests"/>, applies to OSDs too, and each request is measured before it is parsed.
    /// </summary>
    public Func<Credential, int>? GetMaxRequestBytes { get; set; }

    /// <summary>Whether calls share the CPU with latency-sensitive work, such as Raft heartbeats.</summary>
    public bool IsThrottled { get; init; }

    /// <summary>The names of the methods that return an unbounded stream.</summary>
    public IReadOnlyList<string> Streams { get; init; } = [];

    /// <summary>
    /// The names of the CPU-intensive methods. A client may run one of these at a time, with a cooldown in between.
    /// </summary>
    public IReadOnlyList<string> ExpensiveMethods { get; init; } = [];

    internal ClientSlotPool<ConnectionContext> Connections { get; }

    internal ConnectionPacer ConnectionPacer { get; }

    /// <summary>Serves a call if a slot is available for its client. Otherwise the client is asked to retry.</summary>
    public async Task ServeAsync(HttpContext call, RequestDelegate serve)
    {
        PeerFeature? peer = call.Features.Get<PeerFeature>();
        if (peer is null)
        {
            await _anonymousCallLimiter.ServeAsync(call, serve);
        }
        else if (IsLimited(peer.Credential))
        {
            await ServeClientAsync(peer.Credential, call, serve);
        }
        else if (GetMaxRequestBytes is not null && peer.Credential.Name.IsOsd)
        {
            // An OSD needs no slot, but a stolen key must not be able to fill a monitor's memory.
            await _sizeLimiter.ServeMeasuredAsync(peer.Credential, call, serve, GetMaxRequestBytes(peer.Credential));
        }
        else
        {
            RequestSizeLimiter.SetRequestSizeLimit(call, RequestSizeLimiter.MaxLargeBytes);
            await serve(call);
        }
    }

    /// <summary>
    /// Whether the limits apply to a peer. A daemon that was removed or whose key was revoked is treated as a client
    /// without capabilities.
    /// </summary>
    internal bool IsLimited(Credential peer) => peer.Name.Type == EntityType.Client || !HasCapabilities(peer);

    /// <summary>Returns the pacer for a peer's connections, or null if they are read without a limit.</summary>
    /// <remarks>A key that is exempt gets one too, because it can be revoked while its connections are open.</remarks>
    internal ReceivePacer? GetPacer(Credential peer)
    {
        bool isTrustedMonitor = peer.Name.Type == EntityType.Monitor && !IsPaced(peer);
        return isTrustedMonitor ? null : _pacers.GetOrAdd(peer, CreatePacer);
    }

    /// <summary>Rejects a call with a status that gRPC maps to Unavailable.</summary>
    public static void Reject(HttpContext call) => call.Response.StatusCode = StatusCodes.Status429TooManyRequests;

    private bool IsPaced(Credential peer)
    {
        if (!IsThrottled)
        {
            // The daemon accepts bulk data, but a peer without capabilities has none to send.
            return !HasCapabilities(peer);
        }

        // The other monitors forward the calls of all clients.
        return IsLimited(peer) || peer.Name.IsOsd;
    }

    private ReceivePacer CreatePacer(Credential peer) =>
        new(peer.Name, RejectionLog, _time) { IsExempt = () => !IsPaced(peer) };

    private static bool MatchesMethod(IReadOnlyList<string> methods, HttpContext call)
    {
        for (int i = 0; i < methods.Count; i++)
        {
            string path = call.Request.Path.Value!.TrimEnd('/');
            if (path.EndsWith($"/{methods[i]}", StringComparison.OrdinalIgnoreCase))
            {
                return true;
            }
        }

        return false;
    }

    private static bool TryAcquireSlot(ClientSlotPool<HttpContext> slots, Credential client, HttpContext call) =>
        slots.TryAcquire(client, call, static victim => victim.Abort());

    /// <summary>
    /// Serves a client's call if a call slot is available, with the limits that apply to its kind of method.
    /// </summary>
    private async Task ServeClientAsync(Credential client, HttpContext call, RequestDelegate serve)
    {
        try
        {
            bool hasSlot = TryAcquireSlot(_calls, client, call);
            if (!hasSlot)
            {
                Reject(call);
                return;
            }

            // The more calls a client has in flight, the longer each further one is delayed.
            int excessCalls = IsThrottled ? _calls.GetCount(client) - MaxUnthrottledCalls : 0;
            if (excessCalls > 0)
            {
                await Task.Delay(excessCalls * ThrottleDelay, _time, CancellationToken.None);
            }

            await ServeByKindOfMethodAsync(client, call, serve);
        }
        finally
        {
            // A streaming call trades its slot in _calls for one in _streams when its response starts. Releasing a slot
            // that the call does not hold has no effect.
            _calls.Release(client, call);
            _streams.Release(client, call);
        }
    }

    /// <summary>Serves a call that holds a slot, with the limits for its kind of method.</summary>
    private Task ServeByKindOfMethodAsync(Credential client, HttpContext call, RequestDelegate serve)
    {
        if (MatchesMethod(Streams, call))
        {
            // A stream is long-lived, so it trades its call slot for a stream slot when its response starts.
            RequestSizeLimiter.SetRequestSizeLimit(call, MaxLongCallRequestBytes);
            call.Response.OnStarting(() => PromoteToStream(client, call));
            return serve(call);
        }

        if (MatchesMethod(ExpensiveMethods, call))
        {
            RequestSizeLimiter.SetRequestSizeLimit(call, MaxLongCallRequestBytes);
            return ServeExpensiveAsync(client, call, serve);
        }

        if (GetMaxRequestBytes is not null)
        {
            return _sizeLimiter.ServeMeasuredAsync(client, call, serve, GetMaxRequestBytes(client));
        }

        return AllowsLargeRequests(client) ? _sizeLimiter.ServeLargeAsync(client, call, serve) : serve(call);
    }

    /// <summary>
    /// Serves an expensive call once the client's previous one has ended and its cooldown has passed.
    /// </summary>
    private async Task ServeExpensiveAsync(Credential client, HttpContext call, RequestDelegate serve)
    {
        SemaphoreSlim gate = _expensiveCallGates.GetOrAdd(client, static _ => new SemaphoreSlim(1));
        await gate.WaitAsync(call.RequestAborted);

        long start = _time.GetTimestamp();
        try
        {
            await serve(call);
        }
        finally
        {
            TimeSpan cooldown = _time.GetElapsedTime(start) * CooldownFactor;
            _ = ReleaseAfterCooldownAsync(gate, cooldown);
        }
    }

    private async Task ReleaseAfterCooldownAsync(SemaphoreSlim gate, TimeSpan cooldown)
    {
        TimeSpan delay = cooldown < MaxCooldown ? cooldown : MaxCooldown;
        await Task.Delay(delay, _time);
        gate.Release();
    }

    /// <summary>
    /// Counts a call as a stream from now on, because its request has been read and it is mostly idle.
    /// </summary>
    private Task PromoteToStream(Credential client, HttpContext call)
    {
        bool heldCallSlot = _calls.Release(client, call);
        if (!heldCallSlot)
        {
            // A failed call starts its response only after it has released its slot, and does not need a stream slot.
            return Task.CompletedTask;
        }

        bool hasStreamSlot = TryAcquireSlot(_streams, client, call);
        if (!hasStreamSlot)
        {
            call.Abort();
        }

        return Task.CompletedTask;
    }
}
