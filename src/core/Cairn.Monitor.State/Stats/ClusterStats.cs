using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Google.Protobuf.Collections;

namespace Cairn.Monitor.State.Stats;

/// <summary>
/// What OSDs told the leader of themselves and of their PGs. Volatile and mutable, fed by one thread at a time; lost with the leader, back
/// in seconds.
/// </summary>
public sealed class ClusterStats
{
    /// <summary>OSDs report at least every ten seconds.</summary>
    private const long LoadLifetimeMs = 15_000;

    private const string Peering = "peering";

    /// <summary>
    /// A PG that is mapped alone costs several times as much as one of a whole pool. After so many of them more are sure to follow, as
    /// when a new leader hears of all PGs, or a large pool was made.
    /// </summary>
    private const int MappedAloneMax = 20_000;

    private readonly Dictionary<long, PoolReports> _pgs = [];
    private readonly SortedDictionary<OsdId, Reported> _osds = [];
    private readonly Dictionary<long, IoRates> _poolRates = [];
    private readonly PgStateNames _text = new();
    private ClusterMapping? _lastPlaces;
    private int _mappedAlone;

    private sealed record Reported(OsdStat Stat, long AtMs, IReadOnlyList<ClientLoad> Load);

    public IoRates Rates { get; private set; } = new();

    public RecoveryForecast Recovery { get; } = new();

    public IEnumerable<OsdStat> Osds => _osds.Values.Select(o => o.Stat);

    public OsdStat? OsdStatOf(OsdId osd) => _osds.GetValueOrDefault(osd)?.Stat;

    public IoRates? RatesOf(long pool) => _poolRates.GetValueOrDefault(pool);

    /// <summary>When the OSD last reported; null if it never has.</summary>
    public long? ReportedAtMs(OsdId osd) => _osds.GetValueOrDefault(osd)?.AtMs;

    /// <summary>The client load on each OSD. An OSD that is down or silent is left out, since its last report is out of date.</summary>
    public IEnumerable<(OsdId Osd, IReadOnlyList<ClientLoad> Load)> Loads(OsdMap map, long nowMs) => _osds
        .Where(o => o.Value.Load.Count > 0 && map.IsUp(o.Key) && nowMs - o.Value.AtMs <= LoadLifetimeMs)
        .Select(static o => (o.Key, o.Value.Load));

    /// <summary>The fullest of the OSDs that are in, and the fraction of it in use. The fraction is 0 if no OSD has reported.</summary>
    public (OsdId Osd, double Used) Fullest(OsdMap map) => Osds
        .Where(s => s.CapacityBytes > 0 && map.Osd(new OsdId(s.Osd)) is { In: true })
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
    public void Report(OsdMap map, OsdStat osd, IReadOnlyList<PgStat> pgs, long nowMs, IReadOnlyList<ClientLoad>? load = null)
    {
        OsdId id = new(osd.Osd);
        if (map.Osd(id) is not { } state || state.UpFrom.Value > osd.UpFrom)
        {
            return;
        }

        _osds[id] = new Reported(osd, nowMs, load ?? []);
        if (_mappedAlone > MappedAloneMax)
        {
            (_lastPlaces, _mappedAlone) = (ClusterMapping.Of(map, _lastPlaces), 0);
        }

        ClusterMapping? places = _lastPlaces is not null && map.HasCrushAnswersOf(_lastPlaces.Map) ? _lastPlaces : null;
        foreach (PgStat pg in pgs.Where(pg => pg.ActingPrimary == osd.Osd && pg.ReportedEpoch <= map.Epoch.Value))
        {
            Report(map, places, pg, nowMs);
        }
    }

    /// <summary>Forgets PGs and OSDs that the map no longer has.</summary>
    public void Prune(OsdMap map)
    {
        foreach (long pool in _pgs.Keys.Where(p => !map.Pools.ContainsKey(p)).ToArray())
        {
            _pgs.Remove(pool);
            Recovery.Forget(pool);
        }

        foreach (OsdId osd in _osds.Keys.Where(o => map.Osd(o) is null).ToArray())
        {
            _osds.Remove(osd);
        }

        foreach (long pool in _poolRates.Keys.Where(p => !map.Pools.ContainsKey(p)).ToArray())
        {
            _poolRates.Remove(pool);
        }
    }

    /// <summary>Every PG of the map, in order.</summary>
    /// <param name="places">The mapping of all PGs.</param>
    /// <param name="nowMs">The time now.</param>
    /// <param name="staleAfterMs">If a primary is silent for this long, its PGs are shown as stale.</param>
    public PgView[] Pgs(ClusterMapping places, long nowMs, long staleAfterMs)
    {
        (_lastPlaces, _mappedAlone) = (places, 0);
        OsdMap map = places.Map;
        bool[] vouches = new bool[map.Osds.Length];
        foreach ((OsdId osd, Reported reported) in _osds.Where(o => o.Key.Value < vouches.Length))
        {
            vouches[osd.Value] = nowMs - reported.AtMs <= staleAfterMs;
        }

        var views = new PgView[map.Pools.Values.Sum(static p => p.PgNum)];
        int next = 0;
        foreach (Pool pool in map.Pools.Values)
        {
            (PoolReports reports, PoolMapping mappings) = (ReportsOf(pool), places[pool.Id]);
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                // Most PGs have not changed since the last call. Reusing their views saves hundreds of thousands of allocations.
                (PgStat? stat, PgView? view) = (reports.Stats[seed], reports.Views[seed]);
                PgMapping mapping = view is not null && mappings.IsAt(seed, view.Mapping) ? view.Mapping : mappings[seed];
                bool isSame = view is not null && ReferenceEquals(view.Stat, stat) && ReferenceEquals(view.Mapping, mapping);
                string state = stat is null ? "unknown" : StateOf(map, mapping, stat, vouches, isSame && view!.State != Peering);
                views[next++] = isSame && view!.State == state ? view
                    : reports.Views[seed] = new PgView(new PgId(pool.Id, seed), stat, state, _text.Parse(state), mapping);
            }
        }

        return views;
    }

    private PoolReports ReportsOf(Pool pool)
    {
        if (!_pgs.TryGetValue(pool.Id, out PoolReports? reports))
        {
            _pgs[pool.Id] = reports = new PoolReports();
        }

        reports.Reserve(pool.PgNum);
        return reports;
    }

    /// <param name="hasAgreed">The sets of this report were found to be those of this mapping before, and need not be read again.</param>
    private string StateOf(OsdMap map, PgMapping mapping, PgStat stat, bool[] vouches, bool hasAgreed)
    {
        if (!mapping.ActingPrimary.IsReal)
        {
            return _text.Stale(stat.State);
        }

        OsdId reporter = new(stat.ActingPrimary);
        bool sameInterval = mapping.ActingPrimary == reporter
            && (hasAgreed || (Same(mapping.Acting, stat.Acting) && Same(mapping.Up, stat.Up)))
            && map.Osd(reporter)!.UpFrom.Value <= stat.ReportedEpoch;
        if (!sameInterval)
        {
            // The interval has changed and the primary has not reported since, so the PG must be peering.
            return Peering;
        }

        return vouches[reporter.Value] ? stat.State : _text.Stale(stat.State);
    }

    /// <param name="places">They have CRUSH's answers for this map. Null: none such are at hand.</param>
    private void Report(OsdMap map, ClusterMapping? places, PgStat pg, long nowMs)
    {
        PgId id = new(pg.Pool, pg.Seed);
        if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool) || pg.Seed >= pool.PgNum)
        {
            return;
        }

        PoolReports reports = ReportsOf(pool);
        PgStat? before = reports.Stats[pg.Seed];
        bool samePrimary = before?.ActingPrimary == pg.ActingPrimary;
        if (samePrimary)
        {
            if (before!.ReportedEpoch > pg.ReportedEpoch
                || (before.ReportedEpoch == pg.ReportedEpoch && before.ReportedSequence >= pg.ReportedSequence))
            {
                return;
            }
        }
        else
        {
            // Only who leads a PG speaks for it. Mapping takes too long for every report, so just the first one of an OSD is checked. Its
            // later epochs count for nothing here: a former primary must not keep the next one out by newer and newer ones.
            PgMapping mapping = places is null ? map.MapPg(id) : places[pg.Pool].In(map, pg.Seed);
            _mappedAlone += places is null ? 1 : 0;
            if (mapping.ActingPrimary.Value != pg.ActingPrimary || reports.LedSince[pg.Seed] > pg.ReportedEpoch)
            {
                return;
            }

            reports.LedSince[pg.Seed] = pg.ReportedEpoch;
        }

        pg.State = _text.Shared(pg.State);
        Recovery.Note(id, pg, pool.Size, _text.Parse(pg.State).HasFlag(PgStates.Active), nowMs);
        if (!_poolRates.TryGetValue(pg.Pool, out IoRates? rates))
        {
            _poolRates[pg.Pool] = rates = new IoRates();
        }

        PgStat? comparable = samePrimary ? before : null;
        rates.Add(comparable, pg, nowMs);
        Rates.Add(comparable, pg, nowMs);
        reports.Keep(pg);
    }

    private static bool Same(ImmutableArray<OsdId> a, RepeatedField<int> b)
    {
        bool same = a.Length == b.Count;
        for (int i = 0; same && i < b.Count; i++)
        {
            same = a[i].Value == b[i];
        }

        return same;
    }
}
