using Cairn.Maps;

namespace Cairn.Client.Objecter;

/// <summary>
/// Caches the destinations of operations for one map, so that each PG is mapped only once. Guarded by the objecter's
/// lock.
/// </summary>
internal sealed class PgTargetCache(OsdMap map)
{
    private readonly Dictionary<PgId, PgTarget> _targets = [];

    /// <returns>Null if the pool is not in the map.</returns>
    public PgTarget? Find(PendingOp op)
    {
        Pool? pool = map.FindPool(op.Pool, op.PoolIdentity);
        if (pool is null)
        {
            return null;
        }

        PgId pg = op.FixedPg ?? map.ObjectToPg(op.Pool, op.Object!.Hash);
        if (!_targets.TryGetValue(pg, out PgTarget? target))
        {
            target = new PgTarget(pg, map.MapPg(pg), pool, map.Epoch);
            _targets.Add(pg, target);
        }

        return target;
    }
}
