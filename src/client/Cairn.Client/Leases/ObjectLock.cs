using Cairn.Maps.Leases;
using Cairn.Messaging;
using Cairn.Objects.Operations;

namespace Cairn.Client.Leases;

/// <summary>
/// A lock that this client holds, and whose lease it renews.
/// </summary>
/// <remarks>
/// The holder counts the lease from the moment at which it submitted its last successful request. The OSD counts from a
/// later moment, so the holder considers the lock lost before the OSD does. If the holder dies, the lease
/// expires.
/// </remarks>
internal sealed class ObjectLock : IObjectLock
{
    private const int RenewalsPerLease = 3;

    // Each failed attempt to acquire a lock is a write, so a waiter backs off exponentially between these delays.
    private const int MinRetryMs = 10;
    private const int MaxRetryMs = 500;

    /// <summary>A lock without a lease is checked this often, to notice that it was broken.</summary>
    private static readonly TimeSpan CheckInterval = TimeSpan.FromSeconds(10);

    private readonly PoolContext _pool;
    private readonly string _name;
    private readonly TimeSpan _duration;

    /// <summary>Whether <see cref="Lost"/> is canceled when the lease runs out on this client's clock.</summary>
    private readonly bool _expires;

    /// <summary>The source of <see cref="Lost"/>. Each renewal restarts its timeout.</summary>
    private readonly TimeoutSource _lost;

    private readonly Lock _lock = new();

    /// <summary>The timestamp at which the newest successful request was submitted.</summary>
    private long _renewedAt = long.MinValue;

    private bool _isReleased;

    private ObjectLock(PoolContext pool, string name, Lease lease, bool expiresLocally)
    {
        _pool = pool;
        _name = name;
        _duration = LeaseClient.GetDuration(lease);
        _expires = expiresLocally && lease.DurationMs > 0;
        Id = lease.Id;
        FencingToken = new ObjectVersion(lease.VersionEpoch, lease.Version);

        // Closing the client also cancels Lost. Once the lock is lost, the client must no longer refer to it.
        _lost = new TimeoutSource(Timeout.InfiniteTimeSpan, pool.Time, pool.Objecter.Closing);
        Lost = _lost.Token;
        Lost.UnsafeRegister(static lost => ((TimeoutSource)lost!).Unlink(), _lost);
    }

    public ulong Id { get; }

    public ObjectVersion FencingToken { get; }

    public CancellationToken Lost { get; }

    private TimeSpan RenewalInterval => _duration > TimeSpan.Zero ? _duration / RenewalsPerLease : CheckInterval;

    /// <summary>Acquires a lock, and retries for as long as a conflicting one is held.</summary>
    /// <inheritdoc cref="TryAcquireAsync" path="/param"/>
    public static async Task<ObjectLock> AcquireAsync(
        PoolContext pool,
        string name,
        LockOptions options,
        bool expiresLocally,
        CancellationToken cancellationToken
    )
    {
        int delayMs = MinRetryMs;
        while (true)
        {
            ObjectLock? held = await TryAcquireAsync(pool, name, options, expiresLocally, cancellationToken)
                .NoContext();
            if (held is not null)
            {
                return held;
            }

            // Each attempt is a write, so the delay grows exponentially.
            TimeSpan delay = ApplyJitter(delayMs, pool.Objecter.NextRandom());
            await Task.Delay(delay, pool.Time, cancellationToken).NoContext();
            delayMs = Math.Min(2 * delayMs, MaxRetryMs);
        }
    }

    /// <summary>Drops up to half of a delay at random, so that waiters do not retry in step.</summary>
    private static TimeSpan ApplyJitter(int delayMs, ulong random)
    {
        long jitterMs = (long)(random % (uint)delayMs / 2);
        return TimeSpan.FromMilliseconds(delayMs - jitterMs);
    }

    /// <summary>Acquires a lock, or returns null if a conflicting one is held.</summary>
    /// <remarks>
    /// A lock is a lease that the OSD grants for a limited time. If anything fails after the grant, the lease is
    /// released in the background.
    /// </remarks>
    /// <param name="expiresLocally">
    /// Whether the lock counts as lost once its lease runs out on the local clock. If not, only the OSD can report the
    /// loss.
    /// </param>
    public static async Task<ObjectLock?> TryAcquireAsync(
        PoolContext pool,
        string name,
        LockOptions options,
        bool expiresLocally,
        CancellationToken cancellationToken
    )
    {
        Lease request = CreateRequest(options);
        while (true)
        {
            // The lease is counted from the request, so that it ends here before it ends on the OSD.
            long submittedAt = pool.Time.GetTimestamp();
            ObjectLock? held = null;
            try
            {
                Lease lease = await LeaseClient.AcquireAsync(pool, name, request, cancellationToken).NoContext();
                held = new ObjectLock(pool, name, lease, expiresLocally);

                // A slow request has used up much of the lease, so the lock is renewed before the caller gets it. Each
                // renewal restarts the lease from its own request, and is repeated if it was slow too.
                while (held.IsRenewalOverdue(submittedAt))
                {
                    submittedAt = pool.Time.GetTimestamp();
                    await pool.ApplyAsync(name, [new RenewLockOp(held.Id)], cancellationToken).NoContext();
                }

                held.StartLease(submittedAt, options.AutoRenew);
                return held;
            }
            catch (LockLostException)
            {
                // The lock was lost before it could be renewed, so the loop acquires a new one.
                _ = held?.AbandonAndReleaseAsync();
            }
            catch (CairnException e) when (e.Status == CairnStatus.Locked)
            {
                // Another holder has a conflicting lock.
                _ = held?.AbandonAndReleaseAsync();
                return null;
            }
            catch (Exception e) when (e is CairnException or OperationCanceledException)
            {
                _ = held?.AbandonAndReleaseAsync();
                throw;
            }
        }
    }

    /// <summary>Counts the lease from the given timestamp and, if requested, renews it in the background.</summary>
    private void StartLease(long submittedAt, bool autoRenew)
    {
        RestartLease(submittedAt);
        if (autoRenew)
        {
            _ = KeepRenewingAsync();
        }
    }

    public async Task RenewAsync(CancellationToken cancellationToken = default)
    {
        using CancellationTokenSource wait = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, Lost);
        try
        {
            long submittedAt = _pool.Time.GetTimestamp();
            await _pool.ApplyAsync(_name, [new RenewLockOp(Id)], wait.Token).NoContext();
            RestartLease(submittedAt);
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

    private static Lease CreateRequest(LockOptions options)
    {
        bool isIndefinite = options.Lease == Timeout.InfiniteTimeSpan;
        return new Lease
        {
            Kind = options.Shared ? LeaseKind.Shared : LeaseKind.Exclusive,
            Name = options.Name,
            Tag = options.Tag,
            Description = options.Description,
            DurationMs = isIndefinite ? 0 : LeaseClient.ToMilliseconds(options.Lease, nameof(options)),
        };
    }

    private bool IsRenewalOverdue(long submittedAt) =>
        _expires && _pool.Time.GetElapsedTime(submittedAt) > RenewalInterval;

    private async Task AbandonAndReleaseAsync()
    {
        await AbandonAsync().NoContext();

        bool wasReleased = Interlocked.Exchange(ref _isReleased, true);
        if (!wasReleased)
        {
            await LeaseClient.TryReleaseAsync(_pool, _name, Id).NoContext();
        }
    }

    /// <summary>Restarts the local lease from the moment at which a successful request was submitted.</summary>
    private void RestartLease(long submittedAt)
    {
        lock (_lock)
        {
            _renewedAt = Math.Max(_renewedAt, submittedAt);
            if (_expires)
            {
                TimeSpan remaining = _duration - _pool.Time.GetElapsedTime(_renewedAt);
                _lost.Restart(remaining > TimeSpan.Zero ? remaining : TimeSpan.Zero);
            }
        }
    }

    /// <summary>Renews the lease in the background until the lock is lost or released.</summary>
    private async Task KeepRenewingAsync()
    {
        while (!Lost.IsCancellationRequested)
        {
            try
            {
                Task delay = Task.Delay(GetRenewalDelay(), _pool.Time, Lost);
                await delay.NoContext(ConfigureAwaitOptions.SuppressThrowing);
                if (!Lost.IsCancellationRequested)
                {
                    await RenewAsync().NoContext();
                }
            }
            catch (Exception e) when (e is CairnException or ObjectDisposedException)
            {
                // A permanent error has canceled Lost, which ends the loop. After any other, the renewal is retried.
            }
        }
    }

    /// <summary>
    /// Returns the time until the next renewal. It has a minimum, so that a failed renewal is not retried in a tight
    /// loop.
    /// </summary>
    private TimeSpan GetRenewalDelay()
    {
        long renewedAt = Volatile.Read(ref _renewedAt);
        TimeSpan delay = RenewalInterval - _pool.Time.GetElapsedTime(renewedAt);
        TimeSpan minDelay = RenewalInterval / 10;
        return delay > minDelay ? delay : minDelay;
    }
}
