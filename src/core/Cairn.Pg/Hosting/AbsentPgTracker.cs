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

    /// <summary>
    /// Lists the PGs whose map history has arrived. The caller may remove PGs while it goes through the list.
    /// </summary>
    public List<(PgId Pg, IReadOnlyList<OsdMap> Maps)> ListWithHistory()
    {
        List<(PgId Pg, IReadOnlyList<OsdMap> Maps)> found = [];
        foreach ((PgId pg, AbsentPg absentPg) in _all)
        {
            if (absentPg.Maps is not null)
            {
                found.Add((pg, absentPg.Maps));
            }
        }

        return found;
    }

    /// <summary>Starts tracking the PGs that have become absent, and forgets those that no longer are.</summary>
    /// <param name="absent">All PGs that are absent now.</param>
    /// <returns>The history to fetch for each newly absent PG.</returns>
    public IReadOnlyList<FetchMapHistory> Update(OsdMap map, IReadOnlyList<PgId> absent)
    {
        List<PgId> noLongerAbsent = _all.Keys.Except(absent).ToList();
        foreach (PgId pg in noLongerAbsent)
        {
            _all.Remove(pg);
        }

        List<FetchMapHistory> fetches = [];
        foreach (PgId pg in absent)
        {
            if (_all.TryAdd(pg, new AbsentPg()))
            {
                fetches.Add(new FetchMapHistory(pg, map.Pools[pg.Pool].CreatedIn));
            }
        }

        return fetches;
    }

    /// <param name="maps">Empty if the maps have been trimmed.</param>
    public void OnMapHistoryFetched(PgId pg, IReadOnlyList<OsdMap> maps, long nowMs)
    {
        if (!_all.TryGetValue(pg, out AbsentPg? absentPg))
        {
            return;
        }

        // A pool whose first maps have been trimmed is old enough to have been active, so some OSD with a copy of the
        // PG will report it. The wait for that report begins now.
        absentPg.Maps = maps.Count > 0 ? maps : null;
        absentPg.WaitingSinceMs = nowMs;
    }

    /// <returns>
    /// The history to fetch for PGs that no OSD has reported. The OSDs that had them are down or permanently lost.
    /// </returns>
    public IReadOnlyList<FetchMapHistory> OnTick(long nowMs)
    {
        List<FetchMapHistory> fetches = [];
        foreach ((PgId pg, AbsentPg absentPg) in _all)
        {
            if (absentPg.HasTimedOut(nowMs))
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

        /// <summary>Whether the maps were not available, and no OSD has reported the PG in time.</summary>
        public bool HasTimedOut(long nowMs)
        {
            if (Maps is not null || WaitingSinceMs is null)
            {
                return false;
            }

            return nowMs - WaitingSinceMs.Value >= NotifyTimeoutMs;
        }
    }
}
