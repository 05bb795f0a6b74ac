using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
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

    public IEnumerable<OsdStat> Osds => _osds.Values.Select(o => o.Stat);

    public OsdStat? GetOsdStat(OsdId osd) => _osds.GetValueOrDefault(osd)?.Stat;

    public IoRates? GetPoolRates(long pool) => _poolRates.GetValueOrDefault(pool);

    /// <summary>Returns when the OSD last reported, or null if it never has.</summary>
    public long? GetLastReportMs(OsdId osd) => _osds.GetValueOrDefault(osd)?.AtMs;

    /// <summary>
    /// Returns the client load on each OSD. Down or silent OSDs are omitted, because their last reports are stale.
    /// </summary>
    public IEnumerable<(OsdId Osd, IReadOnlyList<ClientLoad> Load)> GetClientLoads(OsdMap map, long nowMs) =>
        _osds
            .Where(o => o.Value.Load.Count > 0 && map.IsUp(o.Key) && nowMs - o.Value.AtMs <= LoadLifetimeMs)
            .Select(static o => (o.Key, o.Value.Load));

    /// <summary>
    /// Returns the fullest OSD that is in, with its utilization. The utilization is 0 if no OSD has reported.
    /// </summary>
    public (OsdId Osd, double Used) GetFullestOsd(OsdMap map) =>
        Osds.Where(s => s.CapacityBytes > 0 && map.GetOsd(new OsdId(s.Osd)) is { In: true })
            .Select(static s => (Osd: new OsdId(s.Osd), Used: 1 - ((double)s.AvailableBytes / s.CapacityBytes)))
            .DefaultIfEmpty()
            .MaxBy(static o => o.Used);

    public void Clear()
    {
        _pgs.Clear();
        _osds.Clear();
        _poolRates.Clear();
        Recovery.Clear();
        Rates = new IoRates();
    }

    /// <summary>Records a report. A report from an earlier incarnation of the OSD is dropped.</summary>
    public void Record(
        OsdMap map,
        OsdStat osd,
        IReadOnlyList<PgStat> pgStats,
        long nowMs,
        IReadOnlyList<ClientLoad>? load = null
    )
    {
        OsdId id = new(osd.Osd);
        if (map.GetOsd(id) is not { } state || state.UpFrom.Value > osd.UpFrom)
        {
            return;
        }

        _osds[id] = new CachedReport(osd, nowMs, load ?? []);
        if (_individualMappings > MaxIndividualMappings)
        {
            (_lastMapping, _individualMappings) = (ClusterMapping.Compute(map, _lastMapping), 0);
        }

        ClusterMapping? clusterMapping =
            _lastMapping is not null && map.HasSameCrushInputs(_lastMapping.Map) ? _lastMapping : null;
        foreach (PgStat pg in pgStats.Where(pg => pg.ActingPrimary == osd.Osd && pg.ReportedEpoch <= map.Epoch.Value))
        {
            Record(map, clusterMapping, pg, nowMs);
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
        (_lastMapping, _individualMappings) = (clusterMapping, 0);
        OsdMap map = clusterMapping.Map;
        bool[] isFresh = new bool[map.Osds.Length];
        foreach ((OsdId osd, CachedReport cachedReport) in _osds.Where(o => o.Key.Value < isFresh.Length))
        {
            isFresh[osd.Value] = nowMs - cachedReport.AtMs <= staleAfterMs;
        }

        var views = new PgView[map.Pools.Values.Sum(static p => p.PgNum)];
        int next = 0;
        foreach (Pool pool in map.Pools.Values)
        {
            (PoolPgStats reports, PoolMapping mappings) = (GetReports(pool), clusterMapping[pool.Id]);
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                // Most PGs have not changed since the last call. Reusing their views saves hundreds of thousands of
                // allocations.
                (PgStat? stat, PgView? view) = (reports.Stats[seed], reports.Views[seed]);
                PgMapping mapping =
                    view is not null && mappings.IsUnchanged(seed, view.Mapping) ? view.Mapping : mappings[seed];
                bool isSame =
                    view is not null && ReferenceEquals(view.Stat, stat) && ReferenceEquals(view.Mapping, mapping);
                string state = stat is null
                    ? "unknown"
                    : GetEffectivePgState(map, mapping, stat, isFresh, isSame && view!.State != Peering);
                views[next++] =
                    isSame && view!.State == state
                        ? view
                        : reports.Views[seed] = new PgView(
                            new PgId(pool.Id, seed),
                            stat,
                            state,
                            _stateParser.Parse(state),
                            mapping
                        );
            }
        }

        return views;
    }

    private PoolPgStats GetReports(Pool pool)
    {
        if (!_pgs.TryGetValue(pool.Id, out PoolPgStats? reports))
        {
            _pgs[pool.Id] = reports = new PoolPgStats();
        }

        reports.EnsureCapacity(pool.PgNum);
        return reports;
    }

    /// <param name="setsVerified">
    /// Whether the sets in this report were already verified against this mapping, and need not be compared again.
    /// </param>
    private string GetEffectivePgState(OsdMap map, PgMapping mapping, PgStat stat, bool[] isFresh, bool setsVerified)
    {
        if (!mapping.ActingPrimary.IsValid)
        {
            return _stateParser.AddStalePrefix(stat.State);
        }

        OsdId reporter = new(stat.ActingPrimary);
        bool sameInterval =
            mapping.ActingPrimary == reporter
            && (setsVerified || (AreEqual(mapping.Acting, stat.Acting) && AreEqual(mapping.Up, stat.Up)))
            && map.GetOsd(reporter)!.UpFrom.Value <= stat.ReportedEpoch;
        if (!sameInterval)
        {
            // The interval has changed and the primary has not reported since, so the PG must be peering.
            return Peering;
        }

        return isFresh[reporter.Value] ? stat.State : _stateParser.AddStalePrefix(stat.State);
    }

    /// <param name="clusterMapping">
    /// A mapping whose CRUSH results are valid for this map, or null if none is available.
    /// </param>
    private void Record(OsdMap map, ClusterMapping? clusterMapping, PgStat pg, long nowMs)
    {
        PgId id = new(pg.Pool, pg.Seed);
        if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool) || pg.Seed >= pool.PgNum)
        {
            return;
        }

        PoolPgStats reports = GetReports(pool);
        PgStat? before = reports.Stats[pg.Seed];
        bool samePrimary = before?.ActingPrimary == pg.ActingPrimary;
        if (samePrimary)
        {
            if (
                before!.ReportedEpoch > pg.ReportedEpoch
                || (before.ReportedEpoch == pg.ReportedEpoch && before.ReportedSequence >= pg.ReportedSequence)
            )
            {
                return;
            }
        }
        else
        {
            // Only a PG's primary can report for it. Mapping the PG for every report is too slow, so only the first
            // report from an OSD is verified. Its later epochs are ignored here, so that a former primary cannot lock
            // out its successor by reporting ever newer ones.
            PgMapping mapping = clusterMapping is null
                ? map.MapPg(id)
                : clusterMapping[pg.Pool].RecomputeMapping(map, pg.Seed);
            _individualMappings += clusterMapping is null ? 1 : 0;
            if (mapping.ActingPrimary.Value != pg.ActingPrimary || reports.PrimarySince[pg.Seed] > pg.ReportedEpoch)
            {
                return;
            }

            reports.PrimarySince[pg.Seed] = pg.ReportedEpoch;
        }

        pg.State = _stateParser.Intern(pg.State);
        Recovery.Record(id, pg, pool.Size, _stateParser.Parse(pg.State).HasFlag(PgStates.Active), nowMs);
        if (!_poolRates.TryGetValue(pg.Pool, out IoRates? rates))
        {
            _poolRates[pg.Pool] = rates = new IoRates();
        }

        PgStat? comparable = samePrimary ? before : null;
        rates.Add(comparable, pg, nowMs);
        Rates.Add(comparable, pg, nowMs);
        reports.Store(pg);
    }

    private static bool AreEqual(ImmutableArray<OsdId> a, RepeatedField<int> b)
    {
        bool isEqual = a.Length == b.Count;
        for (int i = 0; isEqual && i < b.Count; i++)
        {
            isEqual = a[i].Value == b[i];
        }

        return isEqual;
    }
}
