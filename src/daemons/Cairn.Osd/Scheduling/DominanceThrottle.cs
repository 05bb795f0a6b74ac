namespace Cairn.Osd.Scheduling;

/// <summary>
/// Decides how far a shard restricts a dominant client, which is one that causes most of its load. Taking turns does not
/// protect a client that waits for each reply, because it has no backlog, and each of its requests finds the disks and
/// the CPUs busy with those of the dominant client. That client must therefore leave them idle for part of the time.
/// </summary>
/// <remarks>
/// The level rises while the other clients spend a significant part of the time waiting for this shard, and falls
/// otherwise. An occasional request of another client therefore costs the dominant one nothing. The constants
/// were chosen with <c>scripts/soak hostile</c>, so that the other client keeps more than half of its rate on three OSDs
/// that share two cores. Larger hosts have more shards, and so leave more to the dominant client. Callers pass in the
/// time, in microseconds of one monotonic clock.
/// </remarks>
internal sealed class DominanceThrottle
{
    public const int MaxLevel = 7;

    private const long IntervalUs = 100_000;

    /// <summary>The other clients are busy if their latencies add up to this part of the time.</summary>
    private const double BusyRatio = 0.2;

    /// <summary>The level rises faster than it falls, because delayed replies arrive in bursts.</summary>
    private const int LevelsPerBusyInterval = 2;

    /// <summary>Smaller requests are restricted by the window alone. Each multiple of this size adds to the pause.</summary>
    private const long PauseStepBytes = 128 << 10;

    /// <summary>The assumed speed of a request's transfer, which is not part of its latency in the shard.</summary>
    private const int TransferBytesPerUs = 1500;

    /// <summary>The pause after any request, for each level. It is about the CPU time of a small read on both sides.</summary>
    private const long RequestPauseUs = 10;

    private long _intervalStartUs;
    private long _waitedUs;
    private int _level;

    /// <summary>Returns the level, from 0 for no restriction to <see cref="MaxLevel"/>. Each halves the window.</summary>
    public int GetLevel(long nowUs)
    {
        Advance(nowUs);
        return _level;
    }

    /// <summary>
    /// Returns the pause that every request of a dominant client causes. The window does not restrict requests that are
    /// answered at once, such as those that are denied or are served from a cache.
    /// </summary>
    public long GetRequestPauseUs(long nowUs) => GetLevel(nowUs) * RequestPauseUs;

    /// <summary>Returns the time from the start of a dominant client's request until it is due to start the next.</summary>
    /// <param name="bytes">The data that the request has written and returned.</param>
    /// <param name="latencyUs">The time that the request took.</param>
    /// <param name="nowUs">The current time.</param>
    /// <returns>0 if the request needs no pause.</returns>
    public long GetSpacingUs(long bytes, long latencyUs, long nowUs)
    {
        long pauseFactor = Math.Min(bytes / PauseStepBytes, GetLevel(nowUs));
        if (pauseFactor == 0)
        {
            return 0;
        }

        long busyUs = latencyUs + (bytes / TransferBytesPerUs);
        return busyUs + (pauseFactor * busyUs);
    }

    /// <summary>Records the latency of a request of a client that is not dominant.</summary>
    public void RecordLatency(long latencyUs, long nowUs)
    {
        Advance(nowUs);
        _waitedUs += latencyUs;
    }

    private void Advance(long nowUs)
    {
        long elapsedUs = nowUs - _intervalStartUs;
        if (elapsedUs < IntervalUs)
        {
            return;
        }

        bool areOthersBusy = _waitedUs >= BusyRatio * elapsedUs;
        long change = areOthersBusy ? LevelsPerBusyInterval : -(elapsedUs / IntervalUs);
        _level = (int)Math.Clamp(_level + change, 0, MaxLevel);
        _intervalStartUs = nowUs;
        _waitedUs = 0;
    }
}
