using Cairn.Maps;

namespace Cairn.Client.Objecter;

/// <summary>Caches where operations go under one map, so that each PG is mapped only once. The objecter's lock guards this.</summary>
internal sealed class PgTargets(OsdMap map)
{
    private readonly Dictionary<PgId, PgTarget> _targets = [];

    /// <returns>Null: the map has no such pool.</returns>
    public PgTarget? Find(PendingOp op)
    {
        if (!map.Pools.TryGetValue(op.Pool, out Pool? pool))
        {
            return null;
        }

        PgId pg = op.FixedPg ?? map.ObjectToPg(op.Pool, op.Object!.Hash);
        if (!_targets.TryGetValue(pg, out PgTarget? target))
        {
            target = new PgTarget(pg, map.MapPg(pg), pool);
            _targets.Add(pg, target);
        }

        return target;
    }
}
