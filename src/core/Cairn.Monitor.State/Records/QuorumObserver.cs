using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// Remembers one monitor's latest period without a leader. It compares the times of the samples that had a leader, so a
/// period in which the monitor itself was suspended counts too.
/// </summary>
/// <param name="startedAtMs">When the monitor started, by the monotonic clock that all other times use too.</param>
/// <param name="isRestart">Whether the monitor has been part of the cluster before it started.</param>
public sealed class QuorumObserver(long startedAtMs, bool isRestart)
{
    /// <summary>A shorter period without a leader is an ordinary election.</summary>
    public const long MinOutageMs = 5000;

    /// <summary>A period is forgotten this long after its end. By then, the leader has logged it.</summary>
    private const long RetentionMs = 60_000;

    /// <summary>The time of the last sample that had a leader, or null if none has had one.</summary>
    private long? _lastContactMs;
    private Period? _latest;
    private bool _isLeaderless = true;

    /// <summary>Records a sample. Samples are expected at least once per second.</summary>
    public void Observe(bool hasLeader, long nowMs)
    {
        if (hasLeader)
        {
            _latest = GetPeriodEndingAt(nowMs) ?? _latest;
            _lastContactMs = nowMs;
        }

        _isLeaderless = !hasLeader;
    }

    /// <summary>Returns the present period without a leader or else the latest, or null if none is recent.</summary>
    public LeaderlessPeriod? Describe(long nowMs)
    {
        Period? period = GetPeriodEndingAt(nowMs) ?? _latest;
        if (period is null || nowMs - period.EndMs > RetentionMs)
        {
            return null;
        }

        return new LeaderlessPeriod
        {
            BeganMsAgo = nowMs - period.BeginMs,
            EndedMsAgo = nowMs - period.EndMs,
            BeganAtStartup = period.BeganAtStartup,
        };
    }

    /// <summary>Returns the period that would end if a leader appeared now, or null if it is too short.</summary>
    private Period? GetPeriodEndingAt(long nowMs)
    {
        if (_lastContactMs is null)
        {
            return isRestart ? new Period(startedAtMs, nowMs, BeganAtStartup: true) : null;
        }

        long lastContactMs = _lastContactMs.Value;
        if (nowMs - lastContactMs >= MinOutageMs)
        {
            return new Period(lastContactMs, nowMs, BeganAtStartup: false);
        }

        // A monitor that resumes believes in the old leader for a moment, which must not end its period.
        bool isContinuation =
            _isLeaderless && _latest is { BeganAtStartup: false } && nowMs - _latest.EndMs < MinOutageMs;
        return isContinuation ? _latest! with { EndMs = nowMs } : null;
    }

    private sealed record Period(long BeginMs, long EndMs, bool BeganAtStartup);
}
