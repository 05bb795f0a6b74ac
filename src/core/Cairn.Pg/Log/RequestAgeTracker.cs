using Cairn.Objects;

namespace Cairn.Pg.Log;

/// <summary>
/// Tracks upper bounds on when the requests in a PG's log were executed. A resent request that is not in the log was
/// never executed if it was first sent after all requests that the log no longer tracks.
/// </summary>
/// <remarks>
/// The wall clock is not used, because a failed primary's clock may have been wrong. Each replica records on its own
/// monotonic clock when it learned of a version, which is after the change was made, and replicas exchange only ages.
/// Any error therefore makes a request look younger, and a request in doubt is rejected.
/// </remarks>
internal sealed class RequestAgeTracker
{
    /// <summary>Writes within this period share one mark.</summary>
    private const long StepMs = 100;

    /// <summary>The gap between two marks may be up to their age divided by this value.</summary>
    private const int SpreadDivisor = 8;

    /// <summary>Marks are thinned out at this count. About 100 remain for a log that covers a day.</summary>
    private const int MaxMarks = 160;

    private const long NeverMs = long.MinValue / 2;

    /// <summary>
    /// Each mark records that all requests up to a version had been executed by a given time. Both fields ascend.
    /// </summary>
    private readonly List<(ulong UpTo, long AtMs)> _marks = [];
    private long? _lastTrimmedAtMs;
    private long _newestMarkStartMs = NeverMs;

    public PgTime Now { get; set; }

    /// <summary>Whether the log has dropped any request.</summary>
    public bool HasUntrackedRequests => _lastTrimmedAtMs is not null;

    /// <summary>
    /// Whether every executed request that was first sent this long ago or more recently is still tracked.
    /// </summary>
    public bool CanDetectDupsWithin(long ageMs) =>
        _lastTrimmedAtMs is not { } atMs || ageMs + (ageMs / PgTime.DriftDivisor) < Now.MonotonicMs - atMs;

    /// <summary>Records that the log contains this version as of now.</summary>
    public void Record(ulong version)
    {
        long nowMs = Now.MonotonicMs;
        if (_marks.Count > 0 && nowMs - _newestMarkStartMs < StepMs)
        {
            _marks[^1] = (version, nowMs);
            return;
        }

        if (_marks.Count >= MaxMarks)
        {
            Compact();
        }

        _newestMarkStartMs = nowMs;
        _marks.Add((version, nowMs));
    }

    /// <summary>Records that the log no longer tracks the requests up to this version.</summary>
    public void Trim(ulong version)
    {
        int covers = _marks.FindIndex(m => m.UpTo >= version);
        RecordTrimmed(covers < 0 ? Now.MonotonicMs : _marks[covers].AtMs);
        _marks.RemoveRange(0, covers < 0 ? _marks.Count : covers);
    }

    /// <summary>
    /// Drops the marks after this version. Those changes were rolled back, and their numbers will be reused.
    /// </summary>
    public void RewindTo(ulong version)
    {
        int after = _marks.FindIndex(m => m.UpTo > version);
        if (after >= 0)
        {
            _marks[after] = (version, _marks[after].AtMs);
            _marks.RemoveRange(after + 1, _marks.Count - after - 1);
            _newestMarkStartMs = NeverMs;
        }
    }

    public IReadOnlyList<RequestAge> ListAges()
    {
        List<RequestAge> ages = new(_marks.Count + 1);
        if (_lastTrimmedAtMs is { } atMs)
        {
            ages.Add(new RequestAge(0, Now.MonotonicMs - atMs));
        }

        ages.AddRange(
            _marks.Where(static m => m.UpTo > 0).Select(m => new RequestAge(m.UpTo, Now.MonotonicMs - m.AtMs))
        );
        return ages;
    }

    /// <summary>Merges in the request ages of another replica's log, or of this replica's stored log.</summary>
    public void Merge(LogSegment log)
    {
        foreach (RequestAge age in log.Ages)
        {
            long atMs = Now.MonotonicMs - Math.Max(0, age.AgeMs);
            if (age.UpTo == 0)
            {
                RecordTrimmed(atMs);
            }
            else
            {
                _marks.Add((age.UpTo, atMs));
            }
        }

        // If a later version is known to have been executed by an earlier time, that time also holds for all versions
        // before it.
        _marks.Sort(static (a, b) => a.UpTo != b.UpTo ? a.UpTo.CompareTo(b.UpTo) : b.AtMs.CompareTo(a.AtMs));
        long earliest = long.MaxValue;
        for (int i = _marks.Count - 1; i >= 0; i--)
        {
            if (_marks[i].AtMs < earliest)
            {
                earliest = _marks[i].AtMs;
            }
            else
            {
                _marks.RemoveAt(i);
            }
        }

        _newestMarkStartMs = NeverMs;
    }

    public RequestAgeTracker Copy()
    {
        RequestAgeTracker copy = new() { Now = Now, _lastTrimmedAtMs = _lastTrimmedAtMs };
        copy._marks.AddRange(_marks);
        return copy;
    }

    private void RecordTrimmed(long atMs) => _lastTrimmedAtMs = Math.Max(_lastTrimmedAtMs ?? long.MinValue, atMs);

    /// <summary>Drops each mark that the next one can replace without making its requests look much younger.</summary>
    private void Compact()
    {
        int kept = _marks.Count - 1;
        for (int i = kept - 1; i >= 0; i--)
        {
            if (_marks[kept].AtMs - _marks[i].AtMs > (Now.MonotonicMs - _marks[kept].AtMs) / SpreadDivisor)
            {
                _marks[--kept] = _marks[i];
            }
        }

        _marks.RemoveRange(0, kept);
    }
}
