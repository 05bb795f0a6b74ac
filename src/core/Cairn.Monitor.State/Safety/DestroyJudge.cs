using Cairn.Maps;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>
/// Whether the data of OSDs may be given up without a question. PGs do not wait for one that is no longer in the map: with it would go what
/// only it holds, which being out says nothing of.
/// </summary>
/// <remarks>As with Ceph's <c>osd safe-to-destroy</c>, an OSD is unneeded only when all PGs are clean without it.</remarks>
public static class DestroyJudge
{
    public static Verdict Judge(OsdMap map, IEnumerable<OsdId> osds, IEnumerable<PgView> pgs)
    {
        // An OSD that never served, or was already destroyed, holds no data.
        OsdId[] holding = [.. osds.Where(o => map.Osd(o) is { Destroyed: false } state && state.UpFrom != Epoch.None)];
        if (holding.Length == 0)
        {
            return Verdict.Yes;
        }

        const PgStates Settled = PgStates.Active | PgStates.Clean;
        PgView[] all = [.. pgs];
        PgView[] served = [.. all.Where(v => v.Mapping.Acting.Concat(v.Mapping.Up).Any(holding.Contains))];
        if (served.Length > 0)
        {
            OsdId[] inUse = [.. holding.Where(o => served.Any(v => v.Mapping.Acting.Contains(o) || v.Mapping.Up.Contains(o)))];
            return Verdict.No(
                ErrorCode.OsdHasPgs,
                $"{served.Length} PGs have a copy on {string.Join(", ", inUse)}: "
                + $"'cairn osd out {string.Join(' ', inUse.Select(o => o.Value))}' moves them away",
                [.. served.Select(v => $"pg {v.Pg} is {v.State}, acting [{string.Join(",", v.Mapping.Acting.Select(o => o.Value))}]")]);
        }

        PgView[] open = [.. all.Where(v => (v.States & (Settled | PgStates.Stale)) != Settled)];
        return open.Length == 0
            ? Verdict.Yes
            : Verdict.No(
                ErrorCode.UnsafeToDestroy,
                $"{open.Length} PGs are not clean, such as {open[0].Pg} ({open[0].State}), "
                + $"and may need what only {string.Join(", ", holding)} {(holding.Length == 1 ? "holds" : "hold")}",
                [.. open.Select(v => $"pg {v.Pg} is {v.State}")]);
    }
}
