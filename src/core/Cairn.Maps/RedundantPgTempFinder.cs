using System.Collections.Immutable;

namespace Cairn.Maps;

/// <summary>Finds the <c>pg_temp</c> entries that equal the up set and are therefore redundant.</summary>
/// <remarks>
/// While a rack is backfilling, there are tens of thousands of entries and several epochs per second. CRUSH results are
/// therefore cached between checks for as long as they are valid. The cache does not affect the result.
/// </remarks>
public sealed class RedundantPgTempFinder
{
    private readonly OsdMap? _map;
    private readonly ImmutableDictionary<PgId, int[]> _raw;

    private RedundantPgTempFinder(OsdMap? map, ImmutableDictionary<PgId, int[]> raw, IReadOnlyList<PgId> redundant) =>
        (_map, _raw, Redundant) = (map, raw, redundant);

    public static RedundantPgTempFinder None { get; } = new(null, ImmutableDictionary<PgId, int[]>.Empty, []);

    /// <summary>The PGs whose entries are redundant.</summary>
    public IReadOnlyList<PgId> Redundant { get; }

    /// <summary>Checks another map, whose entries must all refer to existing PGs.</summary>
    public RedundantPgTempFinder Update(OsdMap map)
    {
        if (map.PgTemp.IsEmpty)
        {
            return None;
        }

        ImmutableDictionary<PgId, int[]>.Builder cached = (
            _map is not null && map.HasSameCrushInputs(_map) ? _raw : None._raw
        ).ToBuilder();
        List<PgId> redundant = [];
        Pool? pool = null;
        int[] set = [];
        foreach ((PgId pg, ImmutableArray<OsdId> acting) in map.PgTemp)
        {
            if (pool is null || pool.Id != pg.Pool)
            {
                pool = map.Pools[pg.Pool];
                set = new int[map.GetMaxSetSize(pool)];
            }

            if (!cached.TryGetValue(pg, out int[]? raw))
            {
                int found = map.ComputeRawSet(pool, pg, set);
                cached[pg] = raw = set[..found];
            }

            raw.CopyTo(set, 0);
            if (MatchesUpSet(acting, set.AsSpan(0, map.ConvertRawToUp(pool, pg, set, raw.Length, out _))))
            {
                redundant.Add(pg);
            }
        }

        return new RedundantPgTempFinder(map, cached.ToImmutable(), redundant);
    }

    private static bool MatchesUpSet(ImmutableArray<OsdId> acting, ReadOnlySpan<int> up)
    {
        bool isSame = acting.Length == up.Length;
        for (int i = 0; isSame && i < up.Length; i++)
        {
            isSame = acting[i].Value == up[i];
        }

        return isSame;
    }
}
