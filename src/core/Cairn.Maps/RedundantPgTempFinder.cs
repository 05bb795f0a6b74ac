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
    private readonly ImmutableDictionary<PgId, int[]> _rawSets;

    private RedundantPgTempFinder(OsdMap? map, ImmutableDictionary<PgId, int[]> rawSets, IReadOnlyList<PgId> redundant)
    {
        _map = map;
        _rawSets = rawSets;
        Redundant = redundant;
    }

    public static RedundantPgTempFinder None { get; } = new(null, ImmutableDictionary<PgId, int[]>.Empty, []);

    /// <summary>The PGs whose entries are redundant.</summary>
    public IReadOnlyList<PgId> Redundant { get; }

    /// <summary>
    /// Returns a finder whose <see cref="Redundant"/> lists the <c>pg_temp</c> entries of a map that equal their up
    /// sets. All entries must refer to existing PGs.
    /// </summary>
    public RedundantPgTempFinder Update(OsdMap map)
    {
        if (map.PgTemp.IsEmpty)
        {
            return None;
        }

        // Each PG's raw CRUSH result is reused from the previous check, unless the inputs of CRUSH have changed.
        bool isCacheValid = _map is not null && map.HasSameCrushInputs(_map);
        ImmutableDictionary<PgId, int[]> reusable = isCacheValid ? _rawSets : None._rawSets;
        ImmutableDictionary<PgId, int[]>.Builder rawSets = reusable.ToBuilder();

        List<PgId> redundant = [];
        Pool? pool = null;
        int[] buffer = [];
        foreach ((PgId pg, ImmutableArray<OsdId> acting) in map.PgTemp)
        {
            // The entries are sorted by pool, so one lookup and one buffer serve all PGs of a pool.
            if (pool is null || pool.Id != pg.Pool)
            {
                pool = map.Pools[pg.Pool];
                buffer = new int[map.GetMaxSetSize(pool)];
            }

            if (!rawSets.TryGetValue(pg, out int[]? raw))
            {
                int rawCount = map.ComputeRawSet(pool, pg, buffer);
                raw = buffer[..rawCount];
                rawSets[pg] = raw;
            }

            // The up set is computed in place, so the cached raw set is copied first.
            raw.CopyTo(buffer, 0);
            int upCount = map.ConvertRawToUp(pool, pg, buffer, raw.Length, out _);
            if (PgPlacement.AreSameSet(acting, buffer.AsSpan(0, upCount)))
            {
                redundant.Add(pg);
            }
        }

        return new RedundantPgTempFinder(map, rawSets.ToImmutable(), redundant);
    }
}
