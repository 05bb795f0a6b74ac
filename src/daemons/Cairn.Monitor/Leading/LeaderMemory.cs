using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Leading;

/// <summary>
/// The statistics and failure reports that only the leader has, and loses with the lead. A lock guards them, because calls come from many
/// threads.
/// </summary>
internal sealed class LeaderMemory(TimeProvider time)
{
    /// <summary>The leader checks twice a second, so a longer gap means that it stalled.</summary>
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

    /// <summary>
    /// Identifies this period of leadership. It changes after each restart, even in the same term, so that OSDs report everything again.
    /// </summary>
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
    /// A clock that counts only the time in which this monitor could listen. The wall clock may jump by hours, and a monitor may stall
    /// because it is stopped or its host is too busy. OSDs whose reports are only waiting to be read would then all seem silent.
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
    /// Reads the statistics under the lock. The function's second argument is the current time, by the clock that they use.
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

    // Maps all PGs, under a separate lock. With many PGs this takes seconds after a CRUSH change, and reports must not wait for it.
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
