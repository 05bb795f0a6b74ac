using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Quotas;

/// <summary>
/// Decides when to set a pool's full flag, which makes OSDs reject writes to it, and when to clear it again.
/// </summary>
/// <remarks>
/// Source: Ceph documentation, "Pools", "Setting pool quotas". Writes continue until the statistics reflect them, so a
/// pool may slightly exceed its quota.
/// </remarks>
public static class QuotaEvaluator
{
    /// <summary>Returns a change for each pool whose full flag does not match its usage.</summary>
    /// <param name="getPgs">
    /// Lists the PGs. That is expensive, so it is only called if a pool has a quota or is flagged full.
    /// </param>
    public static ImmutableArray<PoolFull> Evaluate(OsdMap map, Func<IReadOnlyList<PgView>> getPgs)
    {
        IReadOnlyList<PgView>? pgs = null;
        var changes = ImmutableArray.CreateBuilder<PoolFull>();
        foreach (Pool pool in map.Pools.Values)
        {
            bool isFlagged = pool.Flags.HasFlag(PoolFlags.Full);
            if (!isFlagged && !PoolQuota.IsSet(pool))
            {
                continue;
            }

            pgs ??= getPgs();
            PgView[] poolPgs = [.. pgs.Where(view => view.Pg.Pool == pool.Id)];
            bool isFull = PoolQuota.GetFullReason(pool, PgSummary.Compute(poolPgs)) is not null;
            bool setsFlag = isFull && !isFlagged;
            bool clearsFlag = !isFull && isFlagged && CanClearFlag(pool, poolPgs);
            if (setsFlag || clearsFlag)
            {
                changes.Add(new PoolFull { Pool = pool.Id, Full = isFull });
            }
        }

        return changes.ToImmutable();
    }

    /// <summary>
    /// Whether the reports can prove that a pool is below its quota. A new leader does not have reports for every PG,
    /// and partial totals prove nothing.
    /// </summary>
    private static bool CanClearFlag(Pool pool, PgView[] pgs) =>
        !PoolQuota.IsSet(pool) || pgs.All(static v => v.Stat is not null);
}
