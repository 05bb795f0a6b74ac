using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Quotas;

/// <summary>
/// Has a pool flagged full when its quota is used up, which makes OSDs refuse writes to it, and no longer when there is room again.
/// </summary>
/// <remarks>
/// Source: Ceph documentation, "Pools", "Setting pool quotas". Writes go on until the statistics show them, so a pool may exceed its quota
/// a little.
/// </remarks>
public static class QuotaJudge
{
    /// <param name="viewPgs">Lists the PGs. That is expensive, so it is only called if a pool has a quota or is flagged full.</param>
    public static ImmutableArray<PoolFull> Judge(OsdMap map, Func<IReadOnlyList<PgView>> viewPgs)
    {
        IReadOnlyList<PgView>? pgs = null;
        var changes = ImmutableArray.CreateBuilder<PoolFull>();
        foreach (Pool pool in map.Pools.Values)
        {
            bool flagged = pool.Flags.HasFlag(PoolFlags.Full);
            if (!flagged && !PoolQuota.IsSet(pool))
            {
                continue;
            }

            pgs ??= viewPgs();
            PgView[] own = [.. pgs.Where(v => v.Pg.Pool == pool.Id)];
            bool full = PoolQuota.WhyFull(pool, PgSummary.Of(own)) is not null;
            // A new leader has not heard from every PG, and partial sums can't show that there is room.
            if (full != flagged && (full || !PoolQuota.IsSet(pool) || own.All(static v => v.Stat is not null)))
            {
                changes.Add(new PoolFull { Pool = pool.Id, Full = full });
            }
        }

        return changes.ToImmutable();
    }
}
