using Cairn.Maps;

namespace Cairn.Pg.Hosting;

/// <summary>
/// The PGs that this OSD leads and has no copy of. Mostly another copy tells of them. If nobody ever had one, the maps since the pool's
/// creation show it; and if all who had one are down, the maps show whom to wait for.
/// </summary>
internal sealed class AbsentPrimaries
{
    /// <summary>
    /// For so long others may tell of a PG whose pool is older than the maps that are kept: they do at once, if they can.
    /// </summary>
    private const long UntoldMs = 5000;

    private readonly SortedDictionary<PgId, Absence> _all = [];

    /// <summary>The PGs whose map history has arrived.</summary>
    public IEnumerable<(PgId Pg, IReadOnlyList<OsdMap> Maps)> Told =>
        _all.Where(static a => a.Value.Maps is not null).Select(static a => (a.Key, a.Value.Maps!));

    /// <param name="absent">All PGs that are absent now.</param>
    /// <returns>The history to fetch for each newly absent PG.</returns>
    public IReadOnlyList<FetchHistory> Update(OsdMap map, IReadOnlyList<PgId> absent)
    {
        foreach (PgId gone in _all.Keys.Except(absent).ToList())
        {
            _all.Remove(gone);
        }

        return [.. absent.Where(pg => _all.TryAdd(pg, new Absence())).Select(pg => new FetchHistory(pg, map.Pools[pg.Pool].CreatedIn))];
    }

    /// <param name="maps">Empty if the maps are no longer kept.</param>
    public void OnHistory(PgId pg, IReadOnlyList<OsdMap> maps, long nowMs)
    {
        if (_all.TryGetValue(pg, out Absence? absence))
        {
            absence.Maps = maps.Count > 0 ? maps : null;
            absence.UntoldSinceMs = nowMs; // A pool that old has been active, so some OSD with a copy will report it.
        }
    }

    /// <returns>The history to fetch for PGs that no OSD has reported. The OSDs that had them are down or gone for good.</returns>
    public IReadOnlyList<FetchHistory> OnTick(long nowMs)
    {
        List<FetchHistory> fetches = [];
        foreach ((PgId pg, Absence absence) in _all)
        {
            if (absence.Maps is null && nowMs - absence.UntoldSinceMs >= UntoldMs)
            {
                absence.UntoldSinceMs = null;
                fetches.Add(new FetchHistory(pg, Epoch.None));
            }
        }

        return fetches;
    }

    public void Forget(PgId pg) => _all.Remove(pg);

    private sealed class Absence
    {
        /// <summary>The maps since the pool was created, or since the oldest one still kept.</summary>
        public IReadOnlyList<OsdMap>? Maps { get; set; }

        /// <summary>When the wait for another OSD's report began; null while maps are being fetched.</summary>
        public long? UntoldSinceMs { get; set; }
    }
}
