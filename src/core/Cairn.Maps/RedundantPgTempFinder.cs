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
    /// Returns a finder whose <see cref="Redundant"/> lists the PGs whose temporary OSD list (<c>pg_temp</c>) equals
    /// their regular one (the up set). All entries must refer to existing PGs.
    /// </summary>
    public RedundantPgTempFinder Update(OsdMap map)
    {
        if (map.PgTemp.IsEmpty)
        {
            return None;
        }

        // A finder also caches each PG's placement (its CRUSH result), so that the next update can reuse it.
        ImmutableDictionary<PgId, int[]>.Builder crushResults = GetReusableCrushResults(map).ToBuilder();
        List<PgId> redundant = [];
        Pool? pool = null;
        int[] buffer = [];
        foreach ((PgId pg, ImmutableArray<OsdId> tempOsds) in map.PgTemp)
        {
            // The entries are sorted by pool, so one lookup and one buffer serve all PGs of a pool.
            if (pool is null || pool.Id != pg.Pool)
            {
                pool = map.Pools[pg.Pool];
                buffer = new int[map.GetMaxSetSize(pool)];
            }

            // This adds the PG to crushResults if it is missing, and returns a slice of the buffer.
            ReadOnlySpan<int> up = ComputeUpSet(map, pool, pg, crushResults, buffer);
            if (PgPlacement.AreSameSet(tempOsds, up))
            {
                redundant.Add(pg);
            }
        }

        return new RedundantPgTempFinder(map, crushResults.ToImmutable(), redundant);
    }

    /// <summary>Returns the CRUSH results of the previous check, or none if the inputs of CRUSH have changed.</summary>
    private ImmutableDictionary<PgId, int[]> GetReusableCrushResults(OsdMap map)
    {
        bool isCacheValid = _map is not null && map.HasSameCrushInputs(_map);
        return isCacheValid ? _rawSets : None._rawSets;
    }

    /// <summary>
    /// Computes a PG's up set in the buffer. CRUSH runs only if its result is not cached, and that result is then added
    /// to the cache.
    /// </summary>
    private static ReadOnlySpan<int> ComputeUpSet(
        OsdMap map,
        Pool pool,
        PgId pg,
        ImmutableDictionary<PgId, int[]>.Builder crushResults,
        int[] buffer
    )
    {
        if (!crushResults.TryGetValue(pg, out int[]? raw))
        {
            int rawCount = map.ComputeRawSet(pool, pg, buffer);
            raw = buffer[..rawCount];
            crushResults[pg] = raw;
        }

        // The up set is computed in place, so the cached raw set is copied first.
        raw.CopyTo(buffer, 0);
        int upCount = map.ConvertRawToUp(pool, pg, buffer, raw.Length, out _);
        return buffer.AsSpan(0, upCount);
    }
}
