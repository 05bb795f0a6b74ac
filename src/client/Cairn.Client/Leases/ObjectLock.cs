using Cairn.Maps.Leases;
using Cairn.Messaging;
using Cairn.Objects.Operations;

namespace Cairn.Client.Leases;

/// <summary>
/// A held lock. Its lease counts from the moment at which the last successful request was submitted, and the OSD's from
/// a later one, so the holder gives up first.
/// </summary>
internal sealed class ObjectLock : IObjectLock
{
    private const int RenewalsPerLease = 3;

    /// <summary>Each failed attempt is a write, so a waiter backs off.</summary>
    private const int MinRetryMs = 10,
        MaxRetryMs = 500;

    /// <summary>A lock without a lease is checked this often, to notice that it was broken.</summary>
    private static readonly TimeSpan CheckInterval = TimeSpan.FromSeconds(10);

    private readonly PoolContext _pool;
    private readonly string _name;
    private readonly TimeSpan _duration;
    private readonly bool _expires;
    private readonly TimeoutSource _lost;
    private readonly Lock _lock = new();
    private long _renewedAt = long.MinValue;
    private bool _isReleased;

    private ObjectLock(PoolContext pool, string name, Lease lease, bool expiresLocally)
    {
        (_pool, _name, _duration, Id) = (pool, name, LeaseClient.GetDuration(lease), lease.Id);
        _expires = expiresLocally && lease.DurationMs > 0;
        FencingToken = new(lease.VersionEpoch, lease.Version);
        _lost = new TimeoutSource(Timeout.InfiniteTimeSpan, pool.Time, pool.Objecter.Closing);
        Lost = _lost.Token;
        Lost.UnsafeRegister(static lost => ((TimeoutSource)lost!).Unlink(), _lost);
    }

    public ulong Id { get; }

    public ObjectVersion FencingToken { get; }

    public CancellationToken Lost { get; }

    private TimeSpan RenewalInterval => _duration > TimeSpan.Zero ? _duration / RenewalsPerLease : CheckInterval;

    /// <inheritdoc cref="TryAcquireAsync"/>
    public static async Task<ObjectLock> AcquireAsync(
        PoolContext pool,
        string name,
        LockOptions options,
        bool expiresLocally,
        CancellationToken cancellationToken
    )
    {
        for (int delayMs = MinRetryMs; ; delayMs = Math.Min(2 * delayMs, MaxRetryMs))
        {
            if (await TryAcquireAsync(pool, name, options, expiresLocally, cancellationToken).NoContext() is { } held)
            {
                return held;
            }

            long jitterMs = (long)(pool.Objecter.NextRandom() % (uint)delayMs / 2);
            await Task.Delay(TimeSpan.FromMilliseconds(delayMs - jitterMs), pool.Time, cancellationToken).NoContext();
        }
    }

    /// <param name="expiresLocally">
    /// False if the holder relies only on the OSD's answers, and so can wait out any outage.
    /// </param>
    public static async Task<ObjectLock?> TryAcquireAsync(
        PoolContext pool,
        string name,
        LockOptions options,
        bool expiresLocally,
        CancellationToken cancellationToken
    )
    {
        Lease request = new()
        {
            Kind = options.Shared ? LeaseKind.Shared : LeaseKind.Exclusive,
            Name = options.Name,
            Tag = options.Tag,
            Description = options.Description,
            DurationMs =
                options.Lease == Timeout.InfiniteTimeSpan
                    ? 0
                    : LeaseClient.ToMilliseconds(options.Lease, nameof(options)),
        };
        while (true)
        {
            long submittedAt = pool.Time.GetTimestamp();
            ObjectLock? held = null;
            try
            {
                held = new(
                    pool,
                    name,
                    await LeaseClient.AcquireAsync(pool, name, request, cancellationToken).NoContext(),
                    expiresLocally
                );
                while (held._expires && pool.Time.GetElapsedTime(submittedAt) > held.RenewalInterval)
                {
                    submittedAt = pool.Time.GetTimestamp(); // The request has waited for much of the lease.
                    await pool.ApplyAsync(name, [new RenewLockOp(held.Id)], cancellationToken).NoContext();
                }

                held.Extend(submittedAt);
                _ = options.AutoRenew ? held.KeepRenewingAsync() : null;
                return held;
            }
            catch (Exception e) when (e is CairnException or OperationCanceledException)
            {
                _ = held?.AbandonAndReleaseAsync();
                if (e is CairnException { Status: CairnStatus.Locked })
                {
                    return null;
                }

                if (e is not LockLostException)
                {
                    throw;
                }
            }
        }
    }

    public async Task RenewAsync(CancellationToken cancellationToken = default)
    {
        using CancellationTokenSource wait = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, Lost);
        try
        {
            long submittedAt = _pool.Time.GetTimestamp();
            await _pool.ApplyAsync(_name, [new RenewLockOp(Id)], wait.Token).NoContext();
            Extend(submittedAt);
            Lost.ThrowIfCancellationRequested();
        }
        catch (OperationCanceledException) when (Lost.IsCancellationRequested)
        {
            throw new LockLostException($"the lock on '{_name}' has expired or was released");
        }
        catch (CairnException e) when (!e.IsTransient)
        {
            await AbandonAsync().NoContext();
            throw;
        }
    }

    public async Task ReleaseAsync(CancellationToken cancellationToken = default)
    {
        await AbandonAsync().NoContext();
        await _pool.ApplyAsync(_name, [new ReleaseLeaseOp(Id)], cancellationToken).NoContext();
        _isReleased = true;
    }

    public ValueTask DisposeAsync() => new(AbandonAndReleaseAsync());

    /// <summary>Stops renewing the lease, without releasing it.</summary>
    public async Task AbandonAsync() => await _lost.CancelNoContext();

    private async Task AbandonAndReleaseAsync()
    {
        await AbandonAsync().NoContext();
        if (!Interlocked.Exchange(ref _isReleased, true))
        {
            await LeaseClient.TryReleaseAsync(_pool, _name, Id).NoContext();
        }
    }

    private void Extend(long submittedAt)
    {
        lock (_lock)
        {
            _renewedAt = Math.Max(_renewedAt, submittedAt);
            if (_expires)
            {
                _lost.Restart(
                    TimeSpan.FromTicks(Math.Max(0, (_duration - _pool.Time.GetElapsedTime(_renewedAt)).Ticks))
                );
            }
        }
    }

    private async Task KeepRenewingAsync()
    {
        while (!Lost.IsCancellationRequested)
        {
            try
            {
                TimeSpan delay = RenewalInterval - _pool.Time.GetElapsedTime(Volatile.Read(ref _renewedAt));
                await Task.Delay(delay > RenewalInterval / 10 ? delay : RenewalInterval / 10, _pool.Time, Lost)
                    .NoContext(ConfigureAwaitOptions.SuppressThrowing);
                await (Lost.IsCancellationRequested ? Task.CompletedTask : RenewAsync()).NoContext();
            }
            catch (Exception e) when (e is CairnException or ObjectDisposedException)
            {
                // The token is canceled if the error is permanent.
            }
        }
    }
}
