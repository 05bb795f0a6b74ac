using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>
/// Sets or clears <c>pg_temp</c>. A primary requests it so that other OSDs serve its PG while the up set is backfilled.
/// </summary>
internal static class PgTempHandler
{
    public static ChangeResult Apply(Draft draft, PgTempRequest request)
    {
        OsdId osd = new(request.Osd);
        OsdState? state = draft.Map.GetOsd(osd);
        if (state is not { Up: true } || state.UpFrom.Value != request.UpFrom)
        {
            return ChangeResult.Refused(
                ErrorCode.OsdDown,
                $"{osd} is down or has restarted since it sent this request"
            );
        }

        foreach (PgTempRequest.Types.Entry entry in request.Entries)
        {
            ImmutableArray<OsdId> acting = [.. entry.Acting.Select(id => new OsdId(id))];
            SetPgTemp(draft, osd, new PgId(entry.Pool, entry.Seed), acting);
        }

        return ChangeResult.Ok();
    }

    /// <summary>
    /// Sets or clears a PG's <c>pg_temp</c> entry, which lists the OSDs that serve it in place of its regular ones (the
    /// up set), as <paramref name="osd"/> has requested. A request that does not fit the map is dropped silently.
    /// </summary>
    private static void SetPgTemp(Draft draft, OsdId osd, PgId pg, ImmutableArray<OsdId> acting)
    {
        OsdMap map = draft.Map;
        if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool) || pg.Seed >= pool.PgNum)
        {
            return;
        }

        // Only the current primary of the serving OSDs (the acting set) or of the up set may change the entry. A late
        // request from an earlier primary is dropped.
        PgMapping mapping = map.MapPg(pg);
        if (mapping.ActingPrimary != osd && mapping.UpPrimary != osd)
        {
            return;
        }

        // Without an entry, the up set serves the PG.
        if (acting.IsEmpty || acting.SequenceEqual(mapping.Up))
        {
            draft.Map = map with { PgTemp = map.PgTemp.Remove(pg) };
            return;
        }

        // An invalid ID stands for an unfilled position in the list, not for an OSD that is down.
        bool hasDownMember = acting.Any(member => member.IsValid && !map.IsUp(member));
        if (hasDownMember || acting.Length > pool.Size)
        {
            return;
        }

        if (!draft.IsFromRelease01 && !IsWellFormed(pool, acting))
        {
            return;
        }

        if (!HasSamePgTemp(map, pg, acting))
        {
            draft.Map = map with { PgTemp = map.PgTemp.SetItem(pg, acting) };
        }
    }

    /// <summary>
    /// Whether an acting set has the form on which other OSDs rely. In a replicated pool, an OSD that is listed twice
    /// would count as two replicas. An erasure-coded pool has one position for each shard, and an OSD may fill several.
    /// </summary>
    private static bool IsWellFormed(Pool pool, ImmutableArray<OsdId> acting)
    {
        if (acting.Any(static member => member.Value < 0))
        {
            return false;
        }

        if (pool.Type == PoolType.Erasure)
        {
            return acting.Length == pool.Size;
        }

        return acting.Distinct().Count() == acting.Length;
    }

    /// <summary>
    /// Whether the entry already has this value. A request that is repeated before its map arrives must not cause
    /// another epoch.
    /// </summary>
    private static bool HasSamePgTemp(OsdMap map, PgId pg, ImmutableArray<OsdId> acting) =>
        map.PgTemp.TryGetValue(pg, out ImmutableArray<OsdId> present) && present.SequenceEqual(acting);
}
