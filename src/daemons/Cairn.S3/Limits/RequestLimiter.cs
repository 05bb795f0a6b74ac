using System.Runtime.CompilerServices;
using Cairn.Buckets.Data;
using Cairn.Daemons;
using Cairn.Maps.Stats;
using Cairn.Messaging;
using Cairn.Metrics;
using Cairn.S3.Hosting;
using Microsoft.AspNetCore.Http;

namespace Cairn.S3.Limits;

/// <summary>
/// The shell around a gateway's <see cref="FairScheduler"/>: its lock, its clock, and the middleware that gives each request
/// a <see cref="RequestMeter"/>. Thread-safe.
/// </summary>
internal sealed class RequestLimiter : IDisposable
{
    private const long AdjustIntervalMs = 100;
    private const long DispatchIntervalMs = 10;

    /// <summary>The socket buffers for the connections on which no request is being served.</summary>
    private const long IdleSocketBytes = 16 << 20;

    /// <summary>The socket buffers that one request in progress can fill.</summary>
    private const long SocketBytesPerRequest = 192 << 10;

    /// <summary>A client would repeat its request as soon as it is refused, and refusing it is not free either.</summary>
    private static readonly TimeSpan RefusalDelay = TimeSpan.FromSeconds(1);

    private readonly Lock _gate = new();
    private readonly LimitSettings _settings;
    private readonly AddressLimiter _connections;
    private readonly BucketStore _store;
    private readonly FairScheduler _scheduler;
    private readonly CpuMonitor _cpu;
    private readonly MemoryTrimmer _memory;
    private readonly BufferBudget _anonymousBuffers;
    private readonly ITimer _timer;
    private long _adjustedMs;

    public RequestLimiter(
        LimitSettings settings,
        AddressLimiter connections,
        SocketBufferPool sockets,
        BucketStore store,
        TimeProvider time
    )
    {
        _settings = settings;
        _connections = connections;
        Sockets = sockets;
        _store = store;
        Time = time;
        _scheduler = new FairScheduler(settings.MaxRequests, Environment.ProcessorCount, RecordExcess);
        _cpu = new CpuMonitor(time);
        _memory = new MemoryTrimmer(settings.MaxRequests, time);
        _anonymousBuffers = store.CreateBufferShare();
        _timer = time.CreateTimer(_ => OnTimer(), state: null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        ScheduleTimer(AdjustIntervalMs);
    }

    public TimeProvider Time { get; }

    public SocketBufferPool Sockets { get; }

    /// <summary>The users and addresses that keep exceeding a limit.</summary>
    public IReadOnlyList<ClientExcess> Excesses => _connections.Rejections.Excesses;

    /// <summary>The middleware, which must see the address that a proxy has forwarded.</summary>
    public async Task ServeAsync(HttpContext http, RequestDelegate next)
    {
        RequestMeter meter = new(this, http);
        http.Features.Set(meter);
        try
        {
            await next(http);
            await meter.DiscardUnreadBodyAsync();
        }
        finally
        {
            meter.Finish();
        }
    }

    /// <summary>Waits until a request may start. It then has a place until <see cref="Finish"/>.</summary>
    /// <param name="user">The record with the party's own limits, or null.</param>
    /// <param name="isTooLargeToWait">Whether the request takes too much memory to be queued.</param>
    /// <exception cref="S3Exception">SlowDown.</exception>
    public async ValueTask<Admission> AdmitAsync(
        PartyId id,
        UserRecord? user,
        Work work,
        bool isTooLargeToWait,
        CancellationToken token
    )
    {
        Party party;
        BufferBudget buffers;
        Turn? turn;
        lock (_gate)
        {
            long nowMs = Time.GetMonotonicMs();
            party = _scheduler.GetParty(id, nowMs);
            party.SetLimits(id.IsUser ? _settings.GetLimits(user) : _settings.Address);
            party.Buffers ??= id.IsUser ? _store.CreateBufferShare() : _anonymousBuffers;
            buffers = party.Buffers;
            if (_scheduler.TryStart(party, work, nowMs))
            {
                return new Admission(buffers, HasWaited: false);
            }

            if (isTooLargeToWait)
            {
                _scheduler.Refuse(party);
                throw CreateSlowDown(party);
            }

            turn = _scheduler.QueueStart(party, work, nowMs);
        }

        if (turn is null)
        {
            await Task.Delay(RefusalDelay, Time, token);
            throw CreateSlowDown(party);
        }

        bool isAdmitted = await WaitAsync(turn, token);
        if (!isAdmitted)
        {
            throw CreateSlowDown(party);
        }

        return new Admission(buffers, HasWaited: true);
    }

    /// <summary>Waits for the party's turn, and charges it. Nothing is charged if the wait is canceled.</summary>
    public async ValueTask ContinueAsync(PartyId id, Work work, CancellationToken token)
    {
        Turn? turn;
        lock (_gate)
        {
            long nowMs = Time.GetMonotonicMs();
            Party party = _scheduler.GetParty(id, nowMs);
            if (!id.IsUser)
            {
                // An address may not have been admitted before.
                party.SetLimits(_settings.Address);
            }

            turn = _scheduler.Continue(party, work, nowMs);
        }

        if (turn is not null)
        {
            await WaitAsync(turn, token);
        }
    }

    /// <summary>Charges for the rest of an admitted request's work, and releases its place.</summary>
    public void Finish(PartyId id, Work rest)
    {
        lock (_gate)
        {
            long nowMs = Time.GetMonotonicMs();
            Party party = _scheduler.GetParty(id, nowMs);
            party.Charge(rest, nowMs);
            _scheduler.Finish(party, nowMs);
        }
    }

    public void AddTo(MetricPage page)
    {
        ConnectionCounts counts = _connections.Counts;
        page.AddGauge("cairn_s3_connections", "Open connections.").Add(counts.Open);
        MetricFamily limited = page.AddCounter("cairn_s3_limited_connections_total", "Connections that met a limit.");
        limited.Add(counts.Delayed, ("action", "delayed"));
        limited.Add(counts.Refused, ("action", "refused"));
        limited.Add(counts.Evicted, ("action", "evicted"));
        limited.Add(counts.TimedOut, ("action", "timed_out"));

        MetricFamily delays = page.AddCounter(
            "cairn_s3_delays_total",
            "Waits of requests and their steps for a limit."
        );
        MetricFamily refusals = page.AddCounter("cairn_s3_refusals_total", "Requests that a limit has refused.");
        lock (_gate)
        {
            page.AddGauge("ceph_rgw_qlen", "Requests and their steps that wait for a limit.").Add(_scheduler.Waiting);
            foreach (Limit limit in Enum.GetValues<Limit>())
            {
                (string, string) label = ("limit", Describe(limit).Label);
                delays.Add(_scheduler.GetDelayed(limit), label);
                refusals.Add(_scheduler.GetRefused(limit), label);
            }
        }
    }

    public void Dispose() => _timer.Dispose();

    /// <summary>Returns the name of a limit in metrics, and the words that complete "the limit on ...".</summary>
    private static (string Label, string Resource) Describe(Limit limit) =>
        limit switch
        {
            Limit.Share => ("share", "its share of the CPU time"),
            Limit.RequestRate => ("request_rate", "requests per second"),
            Limit.Bandwidth => ("bandwidth", "bytes per second"),
            Limit.ChangeRate => ("change_rate", "configuration changes per second"),
            _ => ("concurrency", "requests in progress"),
        };

    private static S3Exception CreateSlowDown(Party party) =>
        new(
            SlowDown,
            $"Reduce your request rate. You have exceeded the limit on {Describe(party.LastLimit).Resource}."
        );

    private static async Task<bool> WaitAsync(Turn turn, CancellationToken token)
    {
        // The turn itself is canceled, so that it is either granted or canceled, and no place can be lost.
        await using CancellationTokenRegistration registration = token.Register(() => turn.TrySetCanceled(token));
        return await turn.Task;
    }

    private void RecordExcess(PartyId party, Limit limit) =>
        _connections.Rejections.RecordExcess(party.Name, Describe(limit).Resource);

    /// <summary>The timer is started again only at the end, so this never runs concurrently with itself.</summary>
    private void OnTimer()
    {
        bool isAdjusting = Time.GetMonotonicMs() - _adjustedMs >= AdjustIntervalMs - DispatchIntervalMs;
        if (isAdjusting)
        {
            Adjust();
            EvictIfBuffersAreExhausted();
        }

        // A managed build, which may share its process with tests, has no memory target.
        if (!RuntimeFeature.IsDynamicCodeSupported)
        {
            _memory.TrimIfDue();
        }

        bool isAnyoneWaiting;
        lock (_gate)
        {
            _scheduler.Dispatch(Time.GetMonotonicMs());
            isAnyoneWaiting = _scheduler.Waiting > 0;
        }

        ScheduleTimer(isAnyoneWaiting ? DispatchIntervalMs : AdjustIntervalMs);
    }

    private void Adjust()
    {
        // Measuring takes system calls, and cannot matter to a single party. An outdated count only skips one interval.
        CpuLoad load = _scheduler.PartyCount > 1 ? _cpu.Measure() : CpuLoad.Light;
        lock (_gate)
        {
            _adjustedMs = Time.GetMonotonicMs();
            _scheduler.Adjust(load, _adjustedMs);
        }
    }

    /// <summary>The server receives data before a request is admitted, so waiting connections take memory too.</summary>
    private void EvictIfBuffersAreExhausted()
    {
        long allowedBytes = IdleSocketBytes + (_scheduler.InProgress * SocketBytesPerRequest);
        long excessBytes = Sockets.RentedBytes - allowedBytes;
        if (excessBytes <= 0)
        {
            return;
        }

        int wanted = 1 + (int)(excessBytes / SocketBytesPerRequest);
        int evicted = _connections.EvictIdle(wanted);

        // An attacker with many addresses can look like many ordinary clients.
        if (evicted < wanted && excessBytes > IdleSocketBytes)
        {
            _connections.EvictOldestIdle(wanted - evicted);
        }
    }

    private void ScheduleTimer(long delayMs) =>
        _timer.Change(TimeSpan.FromMilliseconds(delayMs), Timeout.InfiniteTimeSpan);

    /// <param name="Buffers">The party's share of the large buffers.</param>
    public readonly record struct Admission(BufferBudget Buffers, bool HasWaited);
}
