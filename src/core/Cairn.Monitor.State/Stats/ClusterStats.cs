using System.Collections.Immutable;
using System.Diagnostics.CodeAnalysis;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Services;
using Google.Protobuf.Collections;

namespace Cairn.Monitor.State.Stats;

/// <summary>
/// The OSD and PG statistics that OSDs have reported to the leader. The state is mutable, in memory only, and updated
/// by one thread at a time. It is lost on a leader change and rebuilt within seconds.
/// </summary>
public sealed class ClusterStats
{
    /// <summary>OSDs report at least every ten seconds.</summary>
    private const long LoadLifetimeMs = 15_000;

    /// <summary>A busy host can delay a report for a few seconds, however short the interval is.</summary>
    private const long MinReportLifetimeMs = 7000;

    private const string Peering = "peering";

    /// <summary>
    /// Mapping a single PG costs several times as much per PG as mapping an entire pool. After this many, more are sure
    /// to follow, as when a new leader receives reports for all PGs or a large pool was created.
    /// </summary>
    private const int MaxIndividualMappings = 20_000;

    private readonly Dictionary<long, PoolPgStats> _pgs = [];
    private readonly SortedDictionary<OsdId, CachedReport> _osds = [];
    private readonly Dictionary<long, IoRates> _poolRates = [];
    private readonly PgStateParser _stateParser = new();
    private ClusterMapping? _lastMapping;
    private int _individualMappings;

    private sealed record CachedReport(OsdStat Stat, long AtMs, IReadOnlyList<ClientLoad> Load);

    public IoRates Rates { get; private set; } = new();

    public RecoveryEstimator Recovery { get; } = new();

    public ServiceTracker Services { get; } = new();

    public IEnumerable<OsdStat> Osds => _osds.Values.Select(o => o.Stat);

    public OsdStat? GetOsdStat(OsdId osd) => _osds.GetValueOrDefault(osd)?.Stat;

    public IoRates? GetPoolRates(long pool) => _poolRates.GetValueOrDefault(pool);

    /// <summary>Returns when the OSD last reported, or null if it never has.</summary>
    public long? GetLastReportMs(OsdId osd) => _osds.GetValueOrDefault(osd)?.AtMs;

    /// <summary>Lists the reports of the OSDs, up or down, that have not missed one since.</summary>
    public OsdStat[] ListCurrentReports(long nowMs)
    {
        bool IsCurrent(CachedReport report) =>
            nowMs - report.AtMs <= Math.Max(MinReportLifetimeMs, 2 * (long)report.Stat.ReportIntervalMs);

        return [.. _osds.Values.Where(IsCurrent).Select(static report => report.Stat)];
    }

    /// <summary>
    /// Returns the client load on each OSD. Down or silent OSDs are omitted, because their last reports are stale.
    /// </summary>
    public IEnumerable<(OsdId Osd, IReadOnlyList<ClientLoad> Load)> GetClientLoads(OsdMap map, long nowMs)
    {
        foreach ((OsdId osd, CachedReport report) in _osds)
        {
            bool isCurrent = map.IsUp(osd) && nowMs - report.AtMs <= LoadLifetimeMs;
            if (isCurrent && report.Load.Count > 0)
            {
                yield return (osd, report.Load);
            }
        }
    }

    /// <summary>
    /// Returns the fullest OSD that is in, with its utilization. The utilization is 0 if no OSD has reported.
    /// </summary>
    public (OsdId Osd, double Used) GetFullestOsd(OsdMap map)
    {
        IEnumerable<OsdStat> inOsds = Osds.Where(stat => map.GetOsd(new OsdId(stat.Osd)) is { In: true });
        OsdStat? fullest = inOsds.Where(static stat => stat.CapacityBytes > 0).MaxBy(GetUtilization);
        if (fullest is null)
        {
            return default;
        }

        return (new OsdId(fullest.Osd), GetUtilization(fullest));
    }

    public void Clear()
    {
        _pgs.Clear();
        _osds.Clear();
        _poolRates.Clear();
        Recovery.Clear();
        Services.Clear();
        Rates = new IoRates();
    }

    /// <summary>
    /// Records an OSD's report about itself and the PGs whose primary it is. A report from an earlier incarnation of
    /// the OSD is dropped. So is one that is too large, and numbers that are out of range are changed in place.
    /// </summary>
    public void Record(
        OsdMap map,
        OsdStat osd,
        IReadOnlyList<PgStat> pgStats,
        long nowMs,
        IReadOnlyList<ClientLoad>? load = null
    )
    {
        OsdId id = new(osd.Osd);
        OsdState? state = map.GetOsd(id);

        // UpFrom is the epoch (version) of the map in which the OSD was marked up, so it grows with each restart.
        bool isFromEarlierIncarnation = state is not null && state.UpFrom.Value > osd.UpFrom;
        if (state is null || isFromEarlierIncarnation || ReportLimits.IsTooLarge(osd))
        {
            return;
        }

        if (load is null || !ReportLimits.IsPlausible(load))
        {
            load = [];
        }

        ReportLimits.Clamp(osd);
        _osds[id] = new CachedReport(osd, nowMs, load);

        ClusterMapping? clusterMapping = RefreshCachedMapping(map);
        foreach (PgStat pg in pgStats)
        {
            bool claimsToBePrimary = pg.ActingPrimary == osd.Osd;
            bool isFromKnownEpoch = pg.ReportedEpoch <= map.Epoch.Value;
            if (claimsToBePrimary && isFromKnownEpoch && !ReportLimits.IsTooLarge(pg))
            {
                ReportLimits.Clamp(pg);
                RecordPg(map, clusterMapping, pg, nowMs);
            }
        }
    }

    /// <summary>Removes the PGs and OSDs that are no longer in the map.</summary>
    public void Prune(OsdMap map)
    {
        foreach (long pool in _pgs.Keys.Where(p => !map.Pools.ContainsKey(p)).ToArray())
        {
            _pgs.Remove(pool);
            Recovery.RemovePool(pool);
        }

        foreach (OsdId osd in _osds.Keys.Where(o => map.GetOsd(o) is null).ToArray())
        {
            _osds.Remove(osd);
        }

        foreach (long pool in _poolRates.Keys.Where(p => !map.Pools.ContainsKey(p)).ToArray())
        {
            _poolRates.Remove(pool);
        }
    }

    /// <summary>Returns a view of every PG in the map, in order.</summary>
    /// <param name="clusterMapping">The mapping of all PGs.</param>
    /// <param name="nowMs">The current time.</param>
    /// <param name="staleAfterMs">If a primary is silent for this long, its PGs are shown as stale.</param>
    public PgView[] GetPgViews(ClusterMapping clusterMapping, long nowMs, long staleAfterMs)
    {
        // The mapping is kept, so that later reports can be verified without running CRUSH. That restarts the
        // count of PGs that had to be mapped one by one because the previous mapping was outdated.
        _lastMapping = clusterMapping;
        _individualMappings = 0;

        OsdMap map = clusterMapping.Map;
        bool[] hasOsdReportedRecently = FindFreshOsds(map, nowMs, staleAfterMs);
        var views = new PgView[map.Pools.Values.Sum(static pool => pool.PgNum)];
        int next = 0;
        foreach (Pool pool in map.Pools.Values)
        {
            PoolPgStats reports = GetReports(pool);
            PoolMapping mappings = clusterMapping[pool.Id];
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                views[next] = RefreshView(map, new PgId(pool.Id, seed), reports, mappings, hasOsdReportedRecently);
                next++;
            }
        }

        return views;
    }

    /// <summary>Maps all PGs at once if so many have been mapped individually that this is cheaper.</summary>
    /// <returns>The cached mapping if its CRUSH results are valid for the map, and otherwise null.</returns>
    private ClusterMapping? RefreshCachedMapping(OsdMap map)
    {
        if (_individualMappings > MaxIndividualMappings)
        {
            _lastMapping = ClusterMapping.Compute(map, _lastMapping);
            _individualMappings = 0;
        }

        bool canReuseMapping = _lastMapping is not null && map.HasSameCrushInputs(_lastMapping.Map);
        return canReuseMapping ? _lastMapping : null;
    }

    /// <summary>Returns, indexed by OSD ID, whether each OSD has reported recently.</summary>
    private bool[] FindFreshOsds(OsdMap map, long nowMs, long staleAfterMs)
    {
        bool[] hasOsdReportedRecently = new bool[map.Osds.Length];
        foreach ((OsdId osd, CachedReport report) in _osds)
        {
            if (osd.Value < hasOsdReportedRecently.Length)
            {
                hasOsdReportedRecently[osd.Value] = nowMs - report.AtMs <= staleAfterMs;
            }
        }

        return hasOsdReportedRecently;
    }

    /// <summary>
    /// Returns the current view of a PG: its last report, its OSDs and its state. The cached view is reused if none of
    /// the three has changed, which saves hundreds of thousands of allocations.
    /// </summary>
    private PgView RefreshView(
        OsdMap map,
        PgId pg,
        PoolPgStats reports,
        PoolMapping mappings,
        bool[] hasOsdReportedRecently
    )
    {
        PgView? cached = reports.Views[pg.Seed];
        PgStat? stat = reports.Stats[pg.Seed];
        PgMapping mapping = GetMappingReusingCached(mappings, pg, cached);
        string state = stat is null
            ? "unknown"
            : GetEffectivePgState(map, mapping, stat, hasOsdReportedRecently, cached);

        if (IsBuiltFrom(cached, stat, mapping) && cached.State == state)
        {
            return cached;
        }

        PgView view = new(pg, stat, state, _stateParser.Parse(state), mapping);
        reports.Views[pg.Seed] = view;
        return view;
    }

    /// <summary>Returns a PG's mapping. If it has not changed, the cached view's instance is returned.</summary>
    private static PgMapping GetMappingReusingCached(PoolMapping mappings, PgId pg, PgView? cached)
    {
        if (cached is not null && mappings.IsUnchanged(pg.Seed, cached.Mapping))
        {
            return cached.Mapping;
        }

        return mappings[pg.Seed];
    }

    /// <summary>Whether a view exists, and was built from this very report and mapping.</summary>
    private static bool IsBuiltFrom([NotNullWhen(true)] PgView? view, PgStat? stat, PgMapping mapping)
    {
        return view is not null && ReferenceEquals(view.Stat, stat) && ReferenceEquals(view.Mapping, mapping);
    }

    /// <summary>Like <see cref="HasSameSets"/>, but takes the answer from the cached view if possible.</summary>
    private static bool HasSameSetsUsingCache(PgMapping mapping, PgStat stat, PgView? cached)
    {
        // Different sets would have given the cached view the state "peering".
        bool wereFoundEqual = IsBuiltFrom(cached, stat, mapping) && cached.State != Peering;
        return wereFoundEqual || HasSameSets(mapping, stat);
    }

    private PoolPgStats GetReports(Pool pool)
    {
        if (!_pgs.TryGetValue(pool.Id, out PoolPgStats? reports))
        {
            reports = new PoolPgStats();
            _pgs[pool.Id] = reports;
        }

        reports.EnsureCapacity(pool.PgNum);
        return reports;
    }

    /// <summary>
    /// Returns the reported state of a PG, unless the map or the report's age shows it to be outdated.
    /// </summary>
    /// <param name="cached">The PG's previous view, if any. It only saves work.</param>
    private string GetEffectivePgState(
        OsdMap map,
        PgMapping mapping,
        PgStat stat,
        bool[] hasOsdReportedRecently,
        PgView? cached
    )
    {
        // A state is stale if the PG has no primary (leading OSD) to report it, or if that OSD has fallen silent.
        if (!mapping.ActingPrimary.IsValid)
        {
            return _stateParser.AddStalePrefix(stat.State);
        }

        // If the PG's OSDs have changed since the report, they must be peering (agreeing on its state).
        OsdId reporter = new(stat.ActingPrimary);
        if (mapping.ActingPrimary != reporter)
        {
            return Peering;
        }

        if (!HasSameSetsUsingCache(mapping, stat, cached))
        {
            return Peering;
        }

        // UpFrom is the epoch in which the OSD last came up. A restart also forces the PG to peer again.
        bool hasPrimaryRestarted = map.GetOsd(reporter)!.UpFrom.Value > stat.ReportedEpoch;
        if (hasPrimaryRestarted)
        {
            return Peering;
        }

        return hasOsdReportedRecently[reporter.Value] ? stat.State : _stateParser.AddStalePrefix(stat.State);
    }

    /// <summary>Records the report of one PG, unless it is outdated or does not come from the PG's primary.</summary>
    /// <param name="clusterMapping">
    /// A mapping whose CRUSH results are valid for this map, or null if none is available.
    /// </param>
    private void RecordPg(OsdMap map, ClusterMapping? clusterMapping, PgStat pg, long nowMs)
    {
        PgId id = new(pg.Pool, pg.Seed);
        if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool) || pg.Seed >= pool.PgNum)
        {
            return;
        }

        // A report's ActingPrimary is its sender. Only reports from the same sender can be compared.
        PoolPgStats reports = GetReports(pool);
        PgStat? previous = reports.Stats[pg.Seed];
        PgStat? previousFromSameOsd = previous?.ActingPrimary == pg.ActingPrimary ? previous : null;
        if (previousFromSameOsd is not null && !IsNewer(pg, previousFromSameOsd))
        {
            return;
        }

        // Mapping the PG for every report is too slow, so only the first report from an OSD is verified.
        if (previousFromSameOsd is null)
        {
            if (!IsFromCurrentPrimary(map, clusterMapping, pg, reports))
            {
                return;
            }

            reports.PrimarySince[pg.Seed] = pg.ReportedEpoch;
        }

        pg.State = _stateParser.Intern(pg.State);
        bool isActive = _stateParser.Parse(pg.State).HasFlag(PgStates.Active);
        Recovery.Record(id, pg, pool.Size, isActive, nowMs);

        // Each primary counts from zero, so the counters of different primaries cannot be compared.
        AddToRates(previousFromSameOsd, pg, nowMs);
        reports.Store(pg);
    }

    /// <summary>
    /// Whether the first report of an OSD for a PG comes from the primary in the map, and is not older than the first
    /// report of the previous primary. The later reports of that one do not count, so that it cannot lock out its
    /// successor by reporting ever newer epochs.
    /// </summary>
    private bool IsFromCurrentPrimary(OsdMap map, ClusterMapping? clusterMapping, PgStat pg, PoolPgStats reports)
    {
        PgMapping mapping = MapPg(map, clusterMapping, new PgId(pg.Pool, pg.Seed));
        bool isPrimaryInMap = mapping.ActingPrimary.Value == pg.ActingPrimary;
        bool predatesPreviousPrimary = pg.ReportedEpoch < reports.PrimarySince[pg.Seed];
        return isPrimaryInMap && !predatesPreviousPrimary;
    }

    /// <summary>Maps a PG with the cached CRUSH results if there are any, and otherwise by running CRUSH.</summary>
    private PgMapping MapPg(OsdMap map, ClusterMapping? clusterMapping, PgId pg)
    {
        if (clusterMapping is not null)
        {
            return clusterMapping[pg.Pool].RecomputeMapping(map, pg.Seed);
        }

        _individualMappings++;
        return map.MapPg(pg);
    }

    private void AddToRates(PgStat? previous, PgStat current, long nowMs)
    {
        if (!_poolRates.TryGetValue(current.Pool, out IoRates? poolRates))
        {
            poolRates = new IoRates();
            _poolRates[current.Pool] = poolRates;
        }

        poolRates.Add(previous, current, nowMs);
        Rates.Add(previous, current, nowMs);
    }

    private static double GetUtilization(OsdStat stat) => 1 - ((double)stat.AvailableBytes / stat.CapacityBytes);

    /// <summary>Whether a report is newer than the previous one from the same primary.</summary>
    private static bool IsNewer(PgStat report, PgStat previous)
    {
        if (report.ReportedEpoch != previous.ReportedEpoch)
        {
            return report.ReportedEpoch > previous.ReportedEpoch;
        }

        return report.ReportedSequence > previous.ReportedSequence;
    }

    private static bool HasSameSets(PgMapping mapping, PgStat stat) =>
        AreEqual(mapping.Acting, stat.Acting) && AreEqual(mapping.Up, stat.Up);

    private static bool AreEqual(ImmutableArray<OsdId> mapped, RepeatedField<int> reported)
    {
        if (mapped.Length != reported.Count)
        {
            return false;
        }

        for (int i = 0; i < mapped.Length; i++)
        {
            if (mapped[i].Value != reported[i])
            {
                return false;
            }
        }

        return true;
    }
}
