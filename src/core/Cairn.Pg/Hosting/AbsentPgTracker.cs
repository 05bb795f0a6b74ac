using Cairn.Maps;

namespace Cairn.Pg.Hosting;

/// <summary>
/// Tracks the PGs for which this OSD is the primary but has no copy. Usually a replica sends a notify. If the PG never
/// existed on any OSD, the maps since the pool's creation show that; if all OSDs that had it are down, the maps show
/// which ones to wait for.
/// </summary>
internal sealed class AbsentPgTracker
{
    /// <summary>
    /// How long to wait for a notify for a PG whose pool is older than the oldest retained map. Peers that are up send
    /// one immediately.
    /// </summary>
    private const long NotifyTimeoutMs = 5000;

    private readonly SortedDictionary<PgId, AbsentPg> _all = [];

    /// <summary>The PGs whose map history has arrived.</summary>
    public IEnumerable<(PgId Pg, IReadOnlyList<OsdMap> Maps)> WithHistory =>
        _all.Where(static a => a.Value.Maps is not null).Select(static a => (a.Key, a.Value.Maps!));

    /// <param name="absent">All PGs that are absent now.</param>
    /// <returns>The history to fetch for each newly absent PG.</returns>
    public IReadOnlyList<FetchMapHistory> Update(OsdMap map, IReadOnlyList<PgId> absent)
    {
        foreach (PgId gone in _all.Keys.Except(absent).ToList())
        {
            _all.Remove(gone);
        }

        return
        [
            .. absent
                .Where(pg => _all.TryAdd(pg, new AbsentPg()))
                .Select(pg => new FetchMapHistory(pg, map.Pools[pg.Pool].CreatedIn)),
        ];
    }

    /// <param name="maps">Empty if the maps have been trimmed.</param>
    public void OnMapHistoryFetched(PgId pg, IReadOnlyList<OsdMap> maps, long nowMs)
    {
        if (_all.TryGetValue(pg, out AbsentPg? absentPg))
        {
            absentPg.Maps = maps.Count > 0 ? maps : null;
            absentPg.WaitingSinceMs = nowMs; // A pool that old has been active, so some OSD with a copy will report it.
        }
    }

    /// <returns>
    /// The history to fetch for PGs that no OSD has reported. The OSDs that had them are down or permanently lost.
    /// </returns>
    public IReadOnlyList<FetchMapHistory> OnTick(long nowMs)
    {
        List<FetchMapHistory> fetches = [];
        foreach ((PgId pg, AbsentPg absentPg) in _all)
        {
            if (absentPg.Maps is null && nowMs - absentPg.WaitingSinceMs >= NotifyTimeoutMs)
            {
                absentPg.WaitingSinceMs = null;
                fetches.Add(new FetchMapHistory(pg, Epoch.None));
            }
        }

        return fetches;
    }

    public void Remove(PgId pg) => _all.Remove(pg);

    private sealed class AbsentPg
    {
        /// <summary>The maps since the pool was created, or since the oldest retained map.</summary>
        public IReadOnlyList<OsdMap>? Maps { get; set; }

        /// <summary>When the wait for another OSD's report began; null while maps are being fetched.</summary>
        public long? WaitingSinceMs { get; set; }
    }
}
