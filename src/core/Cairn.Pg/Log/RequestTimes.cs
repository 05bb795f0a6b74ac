using Cairn.Objects;

namespace Cairn.Pg.Log;

/// <summary>
/// Since when the requests of a PG's log have been carried out, at the latest. One that comes again and is not in the log was never carried
/// out if it was first sent after all that the log has forgotten.
/// </summary>
/// <remarks>
/// No wall clock is used, since that of a dead primary may have been wrong. Each copy notes by its own monotonic clock when it learned of a
/// version, which is after the change was made. Copies exchange only ages. So every error makes a request look younger, and a doubtful
/// request is refused.
/// </remarks>
internal sealed class RequestTimes
{
    /// <summary>Writes within this period share one mark.</summary>
    private const long StepMs = 100;

    /// <summary>The gap between two marks may be their age divided by this.</summary>
    private const int SpreadDivisor = 8;

    /// <summary>Marks are thinned out at this count. About 100 remain for a log that covers a day.</summary>
    private const int MarksMax = 160;

    /// <summary>Older releases only send wall clock times. We assume that their hosts' clocks differ by less than this.</summary>
    private const long OlderSkewMaxMs = 10_000;

    private const long NeverMs = long.MinValue / 2;

    /// <summary>Each mark says that all requests up to a version had been carried out by a time. Both fields ascend.</summary>
    private readonly List<(ulong UpTo, long AtMs)> _marks = [];
    private long? _forgottenAtMs;
    private long _newestBeganMs = NeverMs;

    public PgTime Now { get; set; }

    /// <summary>
    /// When the newest forgotten request was carried out, in wall clock time for older releases; 0 if nothing was forgotten.
    /// </summary>
    public long ForgottenUnixMs => _forgottenAtMs is { } atMs ? Math.Max(1, Now.UnixMs - (Now.MonotonicMs - atMs)) : 0;

    /// <summary>Whether no forgotten request can have been first sent this long ago or more recently.</summary>
    public bool AreAllRememberedSince(long ageMs) =>
        _forgottenAtMs is not { } atMs || ageMs + (ageMs / PgTime.DriftDivisor) < Now.MonotonicMs - atMs;

    /// <summary>The log has this version from now on.</summary>
    public void Note(ulong version)
    {
        long nowMs = Now.MonotonicMs;
        if (_marks.Count > 0 && nowMs - _newestBeganMs < StepMs)
        {
            _marks[^1] = (version, nowMs);
            return;
        }

        if (_marks.Count >= MarksMax)
        {
            ThinOut();
        }

        _newestBeganMs = nowMs;
        _marks.Add((version, nowMs));
    }

    /// <summary>Records that the log has forgotten the requests up to this version.</summary>
    public void Forget(ulong version)
    {
        int covers = _marks.FindIndex(m => m.UpTo >= version);
        NoteForgotten(covers < 0 ? Now.MonotonicMs : _marks[covers].AtMs);
        _marks.RemoveRange(0, covers < 0 ? _marks.Count : covers);
    }

    /// <summary>Drops the marks after this version. Those changes were undone, and their numbers will be reused.</summary>
    public void RewindTo(ulong version)
    {
        int after = _marks.FindIndex(m => m.UpTo > version);
        if (after >= 0)
        {
            _marks[after] = (version, _marks[after].AtMs);
            _marks.RemoveRange(after + 1, _marks.Count - after - 1);
            _newestBeganMs = NeverMs;
        }
    }

    public IReadOnlyList<RequestAge> List()
    {
        List<RequestAge> ages = new(_marks.Count + 1);
        if (_forgottenAtMs is { } atMs)
        {
            ages.Add(new RequestAge(0, Now.MonotonicMs - atMs));
        }

        ages.AddRange(_marks.Where(static m => m.UpTo > 0).Select(m => new RequestAge(m.UpTo, Now.MonotonicMs - m.AtMs)));
        return ages;
    }

    /// <summary>Takes over the request ages of another copy's log, or of this copy's stored log.</summary>
    public void Learn(LogSegment log)
    {
        foreach (RequestAge age in log.Ages.Count > 0 ? log.Ages : AgesByWallClock(log))
        {
            long atMs = Now.MonotonicMs - Math.Max(0, age.AgeMs);
            if (age.UpTo == 0)
            {
                NoteForgotten(atMs);
            }
            else
            {
                _marks.Add((age.UpTo, atMs));
            }
        }

        // If a later version is known to be done by an earlier time, that time also holds for all versions before it.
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

        _newestBeganMs = NeverMs;
    }

    public RequestTimes Copy()
    {
        RequestTimes copy = new() { Now = Now, _forgottenAtMs = _forgottenAtMs };
        copy._marks.AddRange(_marks);
        return copy;
    }

    private void NoteForgotten(long atMs) => _forgottenAtMs = Math.Max(_forgottenAtMs ?? long.MinValue, atMs);

    /// <summary>Drops each mark that the next one can replace without making its requests look much younger.</summary>
    private void ThinOut()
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

    /// <summary>
    /// Of a log that a program of before this type sent or stored. All that it says of time is the wall clock of who was the primary.
    /// </summary>
    private IEnumerable<RequestAge> AgesByWallClock(LogSegment log)
    {
        if (log.ForgottenUnixMs != 0)
        {
            yield return new RequestAge(0, AgeSince(log.ForgottenUnixMs));
            foreach (LogEntry entry in log.Entries)
            {
                yield return new RequestAge(entry.Version.Version, AgeSince(entry.ModifiedUnixMs));
            }
        }
    }

    private long AgeSince(long unixMs) => Math.Max(0, Now.UnixMs - unixMs - OlderSkewMaxMs);
}
