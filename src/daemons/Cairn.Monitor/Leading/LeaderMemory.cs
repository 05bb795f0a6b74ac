using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Leading;

/// <summary>
/// What only the leader knows, and loses with the lead: statistics and failure reports. One lock: calls come from many threads.
/// </summary>
internal sealed class LeaderMemory(TimeProvider time)
{
    /// <summary>A leader looks twice a second.</summary>
    private const long StillMaxMs = 2_000;

    private readonly Lock _gate = new();
    private readonly ClusterStats _stats = new();
    private readonly FailureJudge _failures = new();
    private readonly SilenceJudge _silence = new();
    private readonly Lock _mapping = new();
    private ClusterMapping? _places;
    private long _leadingSinceMs;
    private long _listenedMs;
    private long _lookedAtMs;

    /// <summary>The term of the lead that this memory belongs to; 0 while another monitor leads.</summary>
    public long Term { get; private set; }

    /// <summary>Names this lead: another after each restart, even in the same term, so that OSDs know to report everything again.</summary>
    public ulong LeadId { get; private set; }

    public void Begin(long term)
    {
        lock (_gate)
        {
            LeadId = (ulong)Random.Shared.NextInt64(1, long.MaxValue);
            _stats.Clear();
            _failures.Clear();
            _silence.Clear();
            _leadingSinceMs = NowMs;
            Term = term;
        }
    }

    public void End()
    {
        lock (_gate)
        {
            Term = 0;
        }
    }

    public long LeadingForMs
    {
        get
        {
            lock (_gate)
            {
                return NowMs - _leadingSinceMs;
            }
        }
    }

    /// <summary>
    /// Time in which this monitor could listen. The wall clock may jump by hours, and a monitor may stand still, halted or on a host that
    /// is too busy: every OSD would seem silent at once whose reports only wait to be read.
    /// </summary>
    private long NowMs
    {
        get
        {
            long passedMs = (long)time.GetElapsedTime(0).TotalMilliseconds;
            _listenedMs += Math.Min(passedMs - _lookedAtMs, StillMaxMs);
            _lookedAtMs = passedMs;
            return _listenedMs;
        }
    }

    public void Report(OsdMap map, OsdStat osd, IReadOnlyList<PgStat> pgs, IReadOnlyList<ClientLoad>? load = null)
    {
        lock (_gate)
        {
            _stats.Report(map, osd, pgs, NowMs, load);
        }
    }

    public void AddFailure(OsdMap map, FailureReport report)
    {
        lock (_gate)
        {
            _failures.Add(map, report, NowMs);
        }
    }

    public ImmutableArray<OsdMarkDown> JudgeFailures(OsdMap map, LivenessOptions options)
    {
        lock (_gate)
        {
            return
            [
                .. _failures.Judge(map, options, NowMs),
                .. _silence.Judge(map, _stats, _failures, options, NowMs),
            ];
        }
    }

    /// <summary>
    /// Looks at the statistics with nobody changing them; the second argument is the time now, by the clock that they go by.
    /// </summary>
    public T Read<T>(Func<ClusterStats, long, T> read)
    {
        lock (_gate)
        {
            return read(_stats, NowMs);
        }
    }

    /// <summary>Every PG of the map.</summary>
    public PgView[] Pgs(OsdMap map, long staleAfterMs)
    {
        ClusterMapping places = PlacesIn(map);
        return Read((stats, now) => stats.Pgs(places, now, staleAfterMs));
    }

    public void Prune(OsdMap map)
    {
        lock (_gate)
        {
            _stats.Prune(map);
        }
    }

    // Under a lock of its own: after a change of the CRUSH map it takes seconds where PGs are many, and reports must not wait for it.
    private ClusterMapping PlacesIn(OsdMap map)
    {
        lock (_mapping)
        {
            if (_places is { } known && known.Map.Epoch >= map.Epoch)
            {
                return ReferenceEquals(known.Map, map) ? known : ClusterMapping.Of(map, known);
            }

            return _places = ClusterMapping.Of(map, _places);
        }
    }
}
