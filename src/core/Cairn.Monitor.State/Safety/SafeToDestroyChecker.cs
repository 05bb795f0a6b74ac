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
    /// <summary>
    /// Returns whether the OSDs can be destroyed. If any of them may have data, no PG can be mapped to it, and all PGs
    /// must be clean.
    /// </summary>
    public static SafetyVerdict Check(OsdMap map, IEnumerable<OsdId> osds, IEnumerable<PgView> pgs)
    {
        OsdId[] withData = [.. osds.Where(osd => MayHaveData(map.GetOsd(osd)))];
        if (withData.Length == 0)
        {
            return SafetyVerdict.Safe;
        }

        PgView[] allPgs = [.. pgs];
        PgView[] mapped = [.. allPgs.Where(view => withData.Any(osd => IsMappedTo(view, osd)))];
        if (mapped.Length > 0)
        {
            return CreateStillMappedVerdict(map, withData, mapped);
        }

        PgView[] unclean = [.. allPgs.Where(static view => !IsKnownClean(view))];
        if (unclean.Length > 0)
        {
            return SafetyVerdict.CreateUnsafe(
                ErrorCode.UnsafeToDestroy,
                $"{unclean.Length} PG(s) are not clean, including {unclean[0].Pg} ({unclean[0].State}), "
                    + $"and may need data that is stored only on {string.Join(", ", withData)}",
                [.. unclean.Select(view => $"pg {view.Pg} is {view.State}")]
            );
        }

        return SafetyVerdict.Safe;
    }

    /// <summary>
    /// Checks whether stopped OSDs can discard acknowledged writes without harming the other replicas.
    /// </summary>
    /// <remarks>
    /// Peering trusts each member of the last activation to have every acknowledged write, so an OSD that has lost some
    /// can make the others roll them back. Once a PG has been activated without the OSD, its replica is merely out of
    /// date. All PGs are checked, because a stopped OSD stores the objects of a new PG in its parent.
    /// </remarks>
    public static SafetyVerdict CheckOfflineDiscard(OsdMap map, IEnumerable<OsdId> osds, IEnumerable<PgView> pgs)
    {
        foreach (OsdId osd in osds)
        {
            if (map.IsUp(osd))
            {
                return SafetyVerdict.CreateUnsafe(ErrorCode.PgUnavailable, $"{osd} is still marked up");
            }

            string? reason = DrainChecker.CheckDiscard(map, osd, pgs);
            if (reason is not null)
            {
                return SafetyVerdict.CreateUnsafe(ErrorCode.PgUnavailable, reason);
            }
        }

        return SafetyVerdict.Safe;
    }

    /// <summary>An OSD that never served, or was already destroyed, holds no data.</summary>
    private static bool MayHaveData(OsdState? osd) => osd is { Destroyed: false } && osd.UpFrom != Epoch.None;

    private static bool IsMappedTo(PgView view, OsdId osd) =>
        view.Mapping.Acting.Contains(osd) || view.Mapping.Up.Contains(osd);

    private static bool IsKnownClean(PgView view) =>
        view.States.HasFlag(PgStates.Active | PgStates.Clean) && !view.States.HasFlag(PgStates.Stale);

    private static SafetyVerdict CreateStillMappedVerdict(OsdMap map, OsdId[] osds, PgView[] mapped)
    {
        OsdId[] inUse = [.. osds.Where(osd => mapped.Any(view => IsMappedTo(view, osd)))];
        int[] stillIn = [.. inUse.Where(osd => map.GetOsd(osd)!.In).Select(osd => osd.Value)];
        string advice =
            stillIn.Length > 0
                ? $"run 'cairn osd out {string.Join(' ', stillIn)}' to migrate them to other OSDs"
                : "wait until they have been migrated; see 'cairn status'";
        return SafetyVerdict.CreateUnsafe(
            ErrorCode.OsdHasPgs,
            $"{mapped.Length} PG(s) are still mapped to {string.Join(", ", inUse)}: {advice}",
            [.. mapped.Select(DescribeMappedPg)]
        );
    }

    private static string DescribeMappedPg(PgView view)
    {
        string acting = string.Join(",", view.Mapping.Acting.Select(osd => osd.Value));
        return $"pg {view.Pg} is {view.State}, acting [{acting}]";
    }
}
