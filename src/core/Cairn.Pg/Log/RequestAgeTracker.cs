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
    private readonly List<Mark> _marks = [];

    /// <summary>
    /// The time by which all requests that are no longer tracked had been executed, or null if there are none.
    /// </summary>
    private long? _lastTrimmedAtMs;

    /// <summary>When the newest mark was added. Writes update that mark for <see cref="StepMs"/> from then.</summary>
    private long _newestMarkStartMs = NeverMs;

    public PgTime Now { get; set; }

    /// <summary>Whether the log has dropped any request.</summary>
    public bool HasUntrackedRequests => _lastTrimmedAtMs is not null;

    /// <summary>
    /// Whether every executed request that was first sent this long ago or more recently is still tracked.
    /// </summary>
    public bool CanDetectDupsWithin(long ageMs)
    {
        if (_lastTrimmedAtMs is null)
        {
            return true;
        }

        long ageWithDriftMs = ageMs + (ageMs / PgTime.DriftDivisor);
        long untrackedAgeMs = Now.MonotonicMs - _lastTrimmedAtMs.Value;
        return ageWithDriftMs < untrackedAgeMs;
    }

    /// <summary>Records that the log contains this version as of now.</summary>
    public void Record(ulong version)
    {
        long nowMs = Now.MonotonicMs;
        if (_marks.Count > 0 && nowMs - _newestMarkStartMs < StepMs)
        {
            _marks[^1] = new Mark(version, nowMs);
            return;
        }

        if (_marks.Count >= MaxMarks)
        {
            Compact();
        }

        _newestMarkStartMs = nowMs;
        _marks.Add(new Mark(version, nowMs));
    }

    /// <summary>Records that the log no longer tracks the requests up to this version.</summary>
    public void Trim(ulong version)
    {
        int covering = _marks.FindIndex(m => m.UpTo >= version);
        if (covering < 0)
        {
            RecordTrimmed(Now.MonotonicMs);
            _marks.Clear();
            return;
        }

        RecordTrimmed(_marks[covering].AtMs);
        _marks.RemoveRange(0, covering);
    }

    /// <summary>
    /// Drops the marks after this version. Those changes were rolled back, and their numbers will be reused.
    /// </summary>
    public void RewindTo(ulong version)
    {
        int firstNewer = _marks.FindIndex(m => m.UpTo > version);
        if (firstNewer < 0)
        {
            return;
        }

        // The first newer mark may also cover versions that remain, so it is shortened instead of dropped.
        _marks[firstNewer] = new Mark(version, _marks[firstNewer].AtMs);
        int keptCount = firstNewer + 1;
        _marks.RemoveRange(keptCount, _marks.Count - keptCount);
        _newestMarkStartMs = NeverMs;
    }

    /// <summary>Converts the marks to ages, which can be stored or sent to another replica.</summary>
    public IReadOnlyList<RequestAge> ListAges()
    {
        long nowMs = Now.MonotonicMs;
        List<RequestAge> ages = new(_marks.Count + 1);
        if (_lastTrimmedAtMs is not null)
        {
            ages.Add(new RequestAge(UpTo: 0, nowMs - _lastTrimmedAtMs.Value));
        }

        foreach (Mark mark in _marks)
        {
            if (mark.UpTo > 0)
            {
                ages.Add(new RequestAge(mark.UpTo, nowMs - mark.AtMs));
            }
        }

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
                _marks.Add(new Mark(age.UpTo, atMs));
            }
        }

        _marks.Sort(CompareByVersionThenLatestFirst);
        RemoveRedundantMarks();
        _newestMarkStartMs = NeverMs;
    }

    public RequestAgeTracker Copy()
    {
        RequestAgeTracker copy = new() { Now = Now, _lastTrimmedAtMs = _lastTrimmedAtMs };
        copy._marks.AddRange(_marks);
        return copy;
    }

    private void RecordTrimmed(long atMs) => _lastTrimmedAtMs = Math.Max(_lastTrimmedAtMs ?? long.MinValue, atMs);

    private static int CompareByVersionThenLatestFirst(Mark a, Mark b) =>
        a.UpTo != b.UpTo ? a.UpTo.CompareTo(b.UpTo) : b.AtMs.CompareTo(a.AtMs);

    /// <summary>
    /// Removes each mark whose time is not earlier than that of a mark after it. If a later version is known to have
    /// been executed by some time, that time also holds for all versions before it.
    /// </summary>
    private void RemoveRedundantMarks()
    {
        long earliestMs = long.MaxValue;
        for (int i = _marks.Count - 1; i >= 0; i--)
        {
            if (_marks[i].AtMs < earliestMs)
            {
                earliestMs = _marks[i].AtMs;
            }
            else
            {
                _marks.RemoveAt(i);
            }
        }
    }

    /// <summary>Drops each mark that the next one can replace without making its requests look much younger.</summary>
    private void Compact()
    {
        // The marks that are kept are collected at the end of the list, starting with the newest.
        int oldestKept = _marks.Count - 1;
        for (int i = oldestKept - 1; i >= 0; i--)
        {
            Mark next = _marks[oldestKept];
            long gapMs = next.AtMs - _marks[i].AtMs;
            long allowedGapMs = (Now.MonotonicMs - next.AtMs) / SpreadDivisor;
            if (gapMs > allowedGapMs)
            {
                oldestKept--;
                _marks[oldestKept] = _marks[i];
            }
        }

        _marks.RemoveRange(0, oldestKept);
    }

    /// <param name="UpTo">The <see cref="Eversion.Version"/> up to which the mark applies.</param>
    /// <param name="AtMs">The monotonic time by which those requests had been executed.</param>
    private readonly record struct Mark(ulong UpTo, long AtMs);
}
