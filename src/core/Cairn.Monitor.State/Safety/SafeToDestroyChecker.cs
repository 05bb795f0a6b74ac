using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>
/// Checks whether OSDs can be destroyed without risking data. PGs do not wait for an OSD that is no longer in the map,
/// so any data that only it stores would be lost. An OSD that is out may still store such data.
/// </summary>
/// <remarks>
/// As with Ceph's <c>osd safe-to-destroy</c>, an OSD is safe to destroy only when all PGs are clean without it.
/// </remarks>
public static class SafeToDestroyChecker
{
    public static SafetyVerdict Check(OsdMap map, IEnumerable<OsdId> osds, IEnumerable<PgView> pgs)
    {
        // An OSD that never served, or was already destroyed, holds no data.
        OsdId[] withData =
        [
            .. osds.Where(o => map.GetOsd(o) is { Destroyed: false } state && state.UpFrom != Epoch.None),
        ];
        if (withData.Length == 0)
        {
            return SafetyVerdict.Safe;
        }

        const PgStates Settled = PgStates.Active | PgStates.Clean;
        PgView[] all = [.. pgs];
        PgView[] mapped = [.. all.Where(v => v.Mapping.Acting.Concat(v.Mapping.Up).Any(withData.Contains))];
        if (mapped.Length > 0)
        {
            OsdId[] inUse =
            [
                .. withData.Where(o => mapped.Any(v => v.Mapping.Acting.Contains(o) || v.Mapping.Up.Contains(o))),
            ];
            int[] stillIn = [.. inUse.Where(o => map.GetOsd(o)!.In).Select(o => o.Value)];
            return SafetyVerdict.CreateUnsafe(
                ErrorCode.OsdHasPgs,
                $"{mapped.Length} PG(s) are still mapped to {string.Join(", ", inUse)}: "
                    + (
                        stillIn.Length > 0
                            ? $"run 'cairn osd out {string.Join(' ', stillIn)}' to migrate them to other OSDs"
                            : "wait until they have been migrated; see 'cairn status'"
                    ),
                [
                    .. mapped.Select(v =>
                        $"pg {v.Pg} is {v.State}, acting [{string.Join(",", v.Mapping.Acting.Select(o => o.Value))}]"
                    ),
                ]
            );
        }

        PgView[] unclean = [.. all.Where(v => (v.States & (Settled | PgStates.Stale)) != Settled)];
        return unclean.Length == 0
            ? SafetyVerdict.Safe
            : SafetyVerdict.CreateUnsafe(
                ErrorCode.UnsafeToDestroy,
                $"{unclean.Length} PG(s) are not clean, including {unclean[0].Pg} ({unclean[0].State}), "
                    + $"and may need data that is stored only on {string.Join(", ", withData)}",
                [.. unclean.Select(v => $"pg {v.Pg} is {v.State}")]
            );
    }

    /// <summary>
    /// Checks whether stopped OSDs can discard acknowledged writes without harming the other replicas.
    /// </summary>
    /// <remarks>
    /// Peering trusts each member of the last activation to have every acknowledged write, so an OSD that has lost some
    /// can make the others roll them back. Once a PG has been activated without the OSD, its replica is merely out of
    /// date. All PGs are checked, because a stopped OSD stores the objects of a new PG in its parent.
    /// </remarks>
    public static SafetyVerdict CheckOfflineDiscard(OsdMap map, IEnumerable<OsdId> osds, IEnumerable<PgView> pgs) =>
        osds.Select(osd => map.IsUp(osd) ? $"{osd} is still marked up" : DrainChecker.CheckDiscard(map, osd, pgs))
            .FirstOrDefault(static reason => reason is not null)
            is { } first
            ? SafetyVerdict.CreateUnsafe(ErrorCode.PgUnavailable, first)
            : SafetyVerdict.Safe;
}
