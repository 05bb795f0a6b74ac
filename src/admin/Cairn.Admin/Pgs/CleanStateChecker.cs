using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Admin.Pgs;

/// <summary>
/// Determines whether all data is fully replicated on the right OSDs. PG reports lag slightly, so after a map change a
/// PG may still report active+clean for its old OSDs. Each report must therefore match the OSDs in the latest map.
/// </summary>
internal static class CleanStateChecker
{
    private const int MaxListedPgs = 5;

    /// <summary>Describes the PGs that are not clean, or returns null if all are.</summary>
    public static string? GetUncleanReason(OsdMap map, IReadOnlyList<PgStat> stats)
    {
        Dictionary<PgId, PgStat> byPg = stats.ToDictionary(s => new PgId(s.Pool, s.Seed));
        int pgCount = 0;
        List<string> unclean = [];
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                pgCount++;
                PgId pg = new(pool.Id, seed);
                string? reason = GetPgUncleanReason(map, pool, pg, byPg.GetValueOrDefault(pg));
                if (reason is not null)
                {
                    unclean.Add($"{pg} {reason}");
                }
            }
        }

        if (unclean.Count == 0)
        {
            return null;
        }

        string examples = string.Join(", ", unclean.Take(MaxListedPgs));
        string ellipsis = unclean.Count > MaxListedPgs ? ", ..." : "";
        return $"{unclean.Count} of {pgCount} PGs are not clean: {examples}{ellipsis}";
    }

    /// <summary>
    /// Says why a placement group (PG) is not clean, or returns null if it is. A clean PG has all its copies on the
    /// OSDs that the map assigns to it (its up set), and is not about to move.
    /// </summary>
    private static string? GetPgUncleanReason(OsdMap map, Pool pool, PgId pg, PgStat? stat)
    {
        PgMapping assigned = map.MapPg(pg);
        int copies = assigned.Up.Count(o => o.IsValid);
        if (copies < pool.Size)
        {
            return $"maps to only {copies} of {pool.Size} OSDs (CRUSH cannot find enough OSDs that are up and in)";
        }

        if (stat is null)
        {
            return "has not reported its state";
        }

        if (!stat.States.HasFlag(PgStates.Active | PgStates.Clean))
        {
            return stat.State;
        }

        // A report can lag behind the map, so the OSDs that it names (the acting set) must be the assigned ones.
        bool isReportCurrent = assigned.Up.Select(o => o.Value).SequenceEqual(stat.Acting);
        if (!isReportCurrent)
        {
            return "last reported an acting set that differs from its current up set";
        }

        // A PG that was split from another stays on that parent's OSDs until pgp_num (the number of PGs that the pool
        // places separately) exceeds its number. NoPgChange freezes pgp_num, so the PG is then not about to move.
        bool isPlacedWithParent = pg.Seed >= pool.PgpNum;
        bool mayRaisePgpNum = !pool.Flags.HasFlag(PoolFlags.NoPgChange);
        if (isPlacedWithParent && mayRaisePgpNum)
        {
            return "has split from its parent, and will migrate";
        }

        return null;
    }
}
