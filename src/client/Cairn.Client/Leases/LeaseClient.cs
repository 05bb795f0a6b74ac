using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Maps.Leases;
using Cairn.Messaging;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Leases;

/// <summary>Acquires and releases the leases behind locks and watches.</summary>
internal static class LeaseClient
{
    /// <summary>How long a disposal waits for a release. After that, the lease expires.</summary>
    private static readonly TimeSpan ReleaseTimeout = TimeSpan.FromSeconds(10);

    public static uint ToMilliseconds(TimeSpan duration, string name, int min = ObjectLimits.MinLeaseMs) =>
        duration.TotalMilliseconds >= min && duration.TotalMilliseconds <= ObjectLimits.MaxLeaseMs
            ? (uint)Math.Ceiling(duration.TotalMilliseconds)
            : throw new ArgumentOutOfRangeException(name, duration, $"the duration must be from {min} ms to a day");

    public static TimeSpan GetDuration(Lease lease) =>
        lease.DurationMs == 0 ? Timeout.InfiniteTimeSpan : TimeSpan.FromMilliseconds(lease.DurationMs);

    /// <returns>The lease, with a new ID and its version.</returns>
    public static async Task<Lease> AcquireAsync(
        PoolContext pool,
        string name,
        Lease template,
        CancellationToken cancellationToken
    )
    {
        cancellationToken.ThrowIfCancellationRequested();
        Lease lease = new(template) { Id = pool.Objecter.NextRandom() | 1 };
        while (true)
        {
            try
            {
                OsdOpReply reply = await pool.ApplyAsync(name, [new AcquireLeaseOp(lease)], cancellationToken)
                    .NoContext();
                Lease granted = Lease.Parser.ParseFrom(reply.Results[0].Data.Span);
                return new Lease(lease) { VersionEpoch = granted.VersionEpoch, Version = granted.Version };
            }
            catch (CairnException e) when (e.Status is CairnStatus.OutcomeUnknown or CairnStatus.ResultsLost)
            {
                // The holder can repeat the step.
            }
            catch (Exception e) when (e is OperationCanceledException or OperationTimeoutException)
            {
                _ = TryReleaseAsync(pool, name, lease.Id);
                throw;
            }
        }
    }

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
