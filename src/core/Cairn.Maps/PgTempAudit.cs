using System.Collections.Immutable;

namespace Cairn.Maps;

/// <summary>Finds the entries of <c>pg_temp</c> that name the up set, and so change nothing.</summary>
/// <remarks>
/// While a rack is backfilled there are tens of thousands of entries, and several epochs a second. So CRUSH's results are cached from one
/// audit to the next, as long as they are valid. The cache does not change what is found.
/// </remarks>
public sealed class PgTempAudit
{
    private readonly OsdMap? _map;
    private readonly ImmutableDictionary<PgId, int[]> _raw;

    private PgTempAudit(OsdMap? map, ImmutableDictionary<PgId, int[]> raw, IReadOnlyList<PgId> idle) =>
        (_map, _raw, Idle) = (map, raw, idle);

    public static PgTempAudit None { get; } = new(null, ImmutableDictionary<PgId, int[]>.Empty, []);

    /// <summary>The PGs whose entries change nothing.</summary>
    public IReadOnlyList<PgId> Idle { get; }

    /// <summary>Audits another map, whose entries must all be of PGs that exist.</summary>
    public PgTempAudit Next(OsdMap map)
    {
        if (map.PgTemp.IsEmpty)
        {
            return None;
        }

        ImmutableDictionary<PgId, int[]>.Builder known = (_map is not null && map.HasCrushAnswersOf(_map) ? _raw : None._raw).ToBuilder();
        List<PgId> idle = [];
        Pool? pool = null;
        int[] set = [];
        foreach ((PgId pg, ImmutableArray<OsdId> acting) in map.PgTemp)
        {
            if (pool is null || pool.Id != pg.Pool)
            {
                pool = map.Pools[pg.Pool];
                set = new int[map.MaxPlaces(pool)];
            }

            if (!known.TryGetValue(pg, out int[]? raw))
            {
                int found = map.MapRaw(pool, pg, set);
                known[pg] = raw = set[..found];
            }

            raw.CopyTo(set, 0);
            if (AreSame(acting, set.AsSpan(0, map.RawToUp(pool, pg, set, raw.Length, out _))))
            {
                idle.Add(pg);
            }
        }

        return new PgTempAudit(map, known.ToImmutable(), idle);
    }

    private static bool AreSame(ImmutableArray<OsdId> acting, ReadOnlySpan<int> up)
    {
        bool isSame = acting.Length == up.Length;
        for (int i = 0; isSame && i < up.Length; i++)
        {
            isSame = acting[i].Value == up[i];
        }

        return isSame;
    }
}
