using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Admin.Pgs;

/// <summary>
/// Determines whether all data is fully replicated on the right OSDs. PG reports lag slightly, so after a map change a
/// PG may still report active+clean for its old OSDs. Each report must therefore match the OSDs in the latest map.
/// </summary>
internal static class CleanStateChecker
{
    /// <summary>Describes the PGs that are not clean, or returns null if all are.</summary>
    public static string? GetUncleanReason(OsdMap map, IReadOnlyList<PgStat> stats)
    {
        Dictionary<PgId, PgStat> byPg = stats.ToDictionary(s => new PgId(s.Pool, s.Seed));
        int total = 0;
        List<string> unclean = [];
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                total++;
                PgId pg = new(pool.Id, seed);
                if (GetUncleanReason(map, pool, pg, byPg.GetValueOrDefault(pg)) is { } reason)
                {
                    unclean.Add($"{pg} {reason}");
                }
            }
        }

        return unclean.Count == 0
            ? null
            : $"{unclean.Count} of {total} PGs are not clean: {string.Join(", ", unclean.Take(5))}{(unclean.Count > 5 ? ", ..." : "")}";
    }

    private static string? GetUncleanReason(OsdMap map, Pool pool, PgId pg, PgStat? stat)
    {
        PgMapping expected = map.MapPg(pg);
        int copies = expected.Up.Count(o => o.IsValid);
        return copies < pool.Size
                ? $"maps to only {copies} of {pool.Size} OSDs (CRUSH cannot find enough OSDs that are up and in)"
            : stat is null ? "has not reported its state"
            : !stat.States.HasFlag(PgStates.Active | PgStates.Clean) ? stat.State
            : !expected.Up.Select(o => o.Value).SequenceEqual(stat.Acting)
                ? "last reported an acting set that differs from its current up set"
            : pg.Seed >= pool.PgpNum && !pool.Flags.HasFlag(PoolFlags.NoPgChange)
                ? "has split from its parent, and will migrate"
            : null;
    }
}
