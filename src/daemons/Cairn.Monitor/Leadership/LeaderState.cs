using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// The statistics and failure reports that only the leader has, and that are lost on a leader change. A lock protects
/// them, because calls come from many threads.
/// </summary>
internal sealed class LeaderState(TimeProvider time)
{
    /// <summary>The leader checks twice a second, so a longer gap means that it stalled.</summary>
    private const long MaxStallMs = 2_000;

    private readonly Lock _gate = new();
    private readonly ClusterStats _stats = new();
    private readonly OsdLivenessTracker _liveness = new();
    private readonly Lock _mappingGate = new();
    private ClusterMapping? _cachedMapping;
    private long _leaderSinceMs;
    private long _activeMs;
    private long _sampledAtMs;

    /// <summary>The term that this state belongs to, or 0 while another monitor is the leader.</summary>
    public long Term { get; private set; }

    /// <summary>
    /// Identifies this period of leadership. It changes after each restart, even in the same term, so that OSDs report
    /// everything again.
    /// </summary>
    public ulong LeadershipId { get; private set; }

    /// <summary>Starts a period of leadership, without the statistics and reports of any earlier one.</summary>
    public void BeginTerm(long term)
    {
        lock (_gate)
        {
            LeadershipId = (ulong)Random.Shared.NextInt64(1, long.MaxValue);
            _stats.Clear();
            _liveness.Clear();
            _leaderSinceMs = SampleClockMs();
            Term = term;
        }
    }

    public void EndTerm()
    {
        lock (_gate)
        {
            Term = 0;
        }
    }

    /// <summary>How long this monitor has been the leader, without the time during which it stalled.</summary>
    public long LeaderForMs
    {
        get
        {
            lock (_gate)
            {
                return SampleClockMs() - _leaderSinceMs;
            }
        }
    }

    /// <summary>
    /// Advances and returns a clock that counts only the time during which this monitor could receive reports. The wall
    /// clock may jump by hours, and a monitor may stall because it is suspended or its host is overloaded. OSDs whose
    /// reports are merely waiting to be read would then all appear silent.
    /// </summary>
    /// <remarks>The caller holds <see cref="_gate"/>.</remarks>
    private long SampleClockMs()
    {
        long elapsedMs = (long)time.GetElapsedTime(0).TotalMilliseconds;
        _activeMs += Math.Min(elapsedMs - _sampledAtMs, MaxStallMs);
        _sampledAtMs = elapsedMs;
        return _activeMs;
    }

    public void RecordStats(
        OsdMap map,
        OsdStat osd,
        IReadOnlyList<PgStat> pgStats,
        IReadOnlyList<ClientLoad>? load = null
    )
    {
        lock (_gate)
        {
            _stats.Record(map, osd, pgStats, SampleClockMs(), load);
        }
    }

    public void RecordServiceReport(string id, ServiceCondition condition)
    {
        lock (_gate)
        {
            _stats.Services.Record(id, condition, SampleClockMs());
        }
    }

    /// <inheritdoc cref="ServiceTracker.TryAdmitChange"/>
    public bool TryAdmitServiceChange(string client)
    {
        lock (_gate)
        {
            return _stats.Services.TryAdmitChange(client, SampleClockMs());
        }
    }

    /// <inheritdoc cref="ServiceTracker.FindSilent"/>
    public IReadOnlyList<Change> FindSilentServices(ServiceRegistry registry, OsdMap map)
    {
        lock (_gate)
        {
            return _stats.Services.FindSilent(registry, map, SampleClockMs());
        }
    }

    public void AddFailureReport(OsdMap map, FailureReport failure)
    {
        lock (_gate)
        {
            _liveness.AddFailureReport(map, failure, SampleClockMs());
        }
    }

    /// <inheritdoc cref="OsdLivenessTracker.WithAllies"/>
    public OsdBooted WithAllies(OsdMap map, OsdBooted boot)
    {
        lock (_gate)
        {
            return _liveness.WithAllies(map, boot, SampleClockMs());
        }
    }

    /// <summary>Returns the OSDs to mark down, because of failure reports or because they stopped reporting.</summary>
    public ImmutableArray<OsdMarkDown> EvaluateFailures(OsdMap map, LivenessOptions options)
    {
        lock (_gate)
        {
            return _liveness.Evaluate(map, _stats, options, SampleClockMs());
        }
    }

    /// <summary>
    /// Reads the statistics under the lock. The function's second argument is the current time, by the clock that they
    /// use.
    /// </summary>
    public T ReadStats<T>(Func<ClusterStats, long, T> read)
    {
        lock (_gate)
        {
            return read(_stats, SampleClockMs());
        }
    }

    /// <summary>Returns a view of every PG in the map.</summary>
    public PgView[] GetPgViews(OsdMap map, long staleAfterMs)
    {
        ClusterMapping cachedMapping = GetMapping(map);
        return ReadStats((stats, now) => stats.GetPgViews(cachedMapping, now, staleAfterMs));
    }

    /// <summary>Returns what is known about the map's PGs and OSDs. The monitors are left out.</summary>
    public ClusterObservation ObserveStorage(OsdMap map, long staleAfterMs)
    {
        PgView[] pgs = GetPgViews(map, staleAfterMs);
        OsdStat[] osds = ReadStats(static (stats, _) => stats.Osds.ToArray());
        return new ClusterObservation(pgs, osds, Monitors: []);
    }

    public void PruneStats(OsdMap map)
    {
        lock (_gate)
        {
            _stats.Prune(map);
        }
    }

    /// <summary>
    /// Maps all PGs, under a separate lock. With many PGs this takes seconds after a CRUSH change, and reports must not
    /// wait for it. The cache keeps the mapping of the newest epoch.
    /// </summary>
    private ClusterMapping GetMapping(OsdMap map)
    {
        lock (_mappingGate)
        {
            ClusterMapping? cached = _cachedMapping;
            if (cached is not null && ReferenceEquals(cached.Map, map))
            {
                return cached;
            }

            ClusterMapping mapping = ClusterMapping.Compute(map, cached);
            if (cached is null || map.Epoch > cached.Map.Epoch)
            {
                _cachedMapping = mapping;
            }

            return mapping;
        }
    }
}
