using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.Daemons;

/// <summary>
/// A connection that an <see cref="AddressLimiter"/> counts. The server reports its requests here, because only a
/// connection on which none is being served can be closed without harm.
/// </summary>
public sealed class LimitedConnection
{
    private readonly AddressLimiter _limiter;
    private readonly TimeProvider _time;
    private volatile bool _hasReceivedRequest;
    private bool _hasServed;
    private int _serving;
    private long _lastUsedAt;

    internal LimitedConnection(
        ConnectionContext context,
        string address,
        long costMs,
        AddressLimiter limiter,
        TimeProvider time
    )
    {
        Context = context;
        Address = address;
        CostMs = costMs;
        _limiter = limiter;
        _time = time;
        _lastUsedAt = time.GetTimestamp();
    }

    internal ConnectionContext Context { get; }

    internal string Address { get; }

    /// <summary>The time for which opening this connection has used up the allowance of its address.</summary>
    internal long CostMs { get; }

    internal bool HasReceivedRequest => _hasReceivedRequest;

    /// <summary>Whether no request is being served. One may be waiting for its turn.</summary>
    internal bool IsIdle => Volatile.Read(ref _serving) == 0;

    internal long LastUsedAt => Volatile.Read(ref _lastUsedAt);

    public static LimitedConnection Of(HttpContext http) => http.Features.GetRequiredFeature<LimitedConnection>();

    /// <summary>Ends the timeout for the first request.</summary>
    public void OnRequestReceived() => _hasReceivedRequest = true;

    /// <summary>Marks the connection as busy until <see cref="EndServing"/>.</summary>
    /// <returns>Whether this is the first request that is served. The address then no longer pays for the connection.</returns>
    public bool BeginServing()
    {
        Interlocked.Increment(ref _serving);
        bool hasServed = Interlocked.Exchange(ref _hasServed, true);
        if (hasServed)
        {
            return false;
        }

        _limiter.Refund(this);
        return true;
    }

    public void EndServing()
    {
        Volatile.Write(ref _lastUsedAt, _time.GetTimestamp());
        Interlocked.Decrement(ref _serving);
    }
}
