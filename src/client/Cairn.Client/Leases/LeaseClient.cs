using Cairn.Maps.Leases;
using Cairn.Messaging;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Leases;

/// <summary>Acquires, lists and releases the leases behind locks and watches.</summary>
internal static class LeaseClient
{
    /// <summary>How long a disposal waits for a release. After that, the lease expires.</summary>
    private static readonly TimeSpan ReleaseTimeout = TimeSpan.FromSeconds(10);

    /// <summary>Validates a duration that the application has passed, and rounds it up to milliseconds.</summary>
    public static uint ToMilliseconds(TimeSpan duration, string paramName, int minMs = ObjectLimits.MinLeaseMs)
    {
        double milliseconds = duration.TotalMilliseconds;
        if (milliseconds < minMs || milliseconds > ObjectLimits.MaxLeaseMs)
        {
            throw new ArgumentOutOfRangeException(
                paramName,
                duration,
                $"the duration must be from {minMs} ms to a day"
            );
        }

        return (uint)Math.Ceiling(milliseconds);
    }

    public static TimeSpan GetDuration(Lease lease) =>
        lease.DurationMs == 0 ? Timeout.InfiniteTimeSpan : TimeSpan.FromMilliseconds(lease.DurationMs);

    /// <summary>Acquires a lease of the kind and duration that the template describes.</summary>
    /// <returns>The lease, with a new ID and its version.</returns>
    public static async Task<Lease> AcquireAsync(
        PoolContext pool,
        string name,
        Lease template,
        CancellationToken cancellationToken
    )
    {
        cancellationToken.ThrowIfCancellationRequested();

        // Setting the lowest bit avoids the ID 0, which is not valid.
        Lease lease = new(template) { Id = pool.Objecter.NextRandom() | 1 };
        while (true)
        {
            try
            {
                AcquireLeaseOp acquire = new(lease);
                OsdOpReply reply = await pool.ApplyAsync(name, [acquire], cancellationToken).NoContext();
                Lease granted = Lease.Parser.ParseFrom(reply.Results[0].Data.Span);
                return new Lease(lease) { VersionEpoch = granted.VersionEpoch, Version = granted.Version };
            }
            catch (CairnException e) when (e.Status is CairnStatus.OutcomeUnknown or CairnStatus.ResultsLost)
            {
                // The lease may have been granted. Its holder is allowed to acquire it again, so a retry is safe.
            }
            catch (Exception e) when (e is OperationCanceledException or OperationTimeoutException)
            {
                // The abandoned request may still be applied, so the lease is released in the background.
                _ = TryReleaseAsync(pool, name, lease.Id);
                throw;
            }
        }
    }

    /// <summary>Returns the leases of an object's locks and watches that have not expired.</summary>
    public static async Task<IEnumerable<Lease>> ListAsync(
        PoolContext pool,
        string name,
        CancellationToken cancellationToken
    )
    {
        OsdOpReply reply = await pool.ApplyAsync(name, [new ListLeasesOp()], cancellationToken).NoContext();
        return LeaseList.Parser.ParseFrom(reply.Results[0].Data.Span).Leases;
    }

    /// <summary>Releases a lease, but ignores failures and stops waiting after <see cref="ReleaseTimeout"/>.</summary>
    public static async Task TryReleaseAsync(PoolContext pool, string name, ulong id)
    {
        using TimeoutSource limit = new(ReleaseTimeout, pool.Time);
        try
        {
            await pool.ApplyAsync(name, [new ReleaseLeaseOp(id)], limit.Token).NoContext();
        }
        catch (Exception e) when (e is CairnException or OperationCanceledException or ObjectDisposedException)
        {
            // The lease has ended, or will expire.
        }
    }
}
