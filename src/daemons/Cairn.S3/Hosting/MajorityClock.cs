namespace Cairn.S3.Hosting;

/// <summary>
/// The time on which most monitors and this host agree. Retention and expiry depend on it, and neither can be undone,
/// so one wrong clock must not matter. Between updates, it follows the monotonic clock.
/// </summary>
internal sealed class MajorityClock(TimeProvider time)
{
    /// <summary>Within this difference, the host's clock is preferred, because a monitor's reply takes time.</summary>
    private const long ToleranceMs = 10_000;

    private readonly long _started = time.GetTimestamp();
    private long _offsetMs;

    public bool IsSet => Volatile.Read(ref _offsetMs) != 0;

    public long NowMs => Volatile.Read(ref _offsetMs) + ElapsedMs;

    public string? Problem =>
        Math.Abs(HostMs - NowMs) <= 60_000
            ? null
            : $"the host's clock shows {FormatIsoTime(HostMs)}, but the cluster's time is {FormatIsoTime(NowMs)}; check its time service";

    private long HostMs => time.GetUtcNow().ToUnixTimeMilliseconds();

    private long ElapsedMs => (long)time.GetElapsedTime(_started).TotalMilliseconds;

    /// <param name="monitors">The present time of each monitor that has answered.</param>
    public void Update(IReadOnlyList<DateTimeOffset> monitors)
    {
        long[] others = [.. monitors.Select(static t => t.ToUnixTimeMilliseconds()).Order()];
        if (others.Length > 0)
        {
            (long host, long previous) = (HostMs, IsSet ? NowMs : others[(others.Length - 1) / 2]);
            long[] all = [.. others.Append(host).Order()];

            // In a tie, the side whose clocks have not jumped wins.
            long median = all[((all.Length - 1) / 2)..((all.Length / 2) + 1)].MinBy(ms => Math.Abs(ms - previous));
            Volatile.Write(ref _offsetMs, (Math.Abs(median - host) <= ToleranceMs ? host : median) - ElapsedMs);
        }
    }
}
