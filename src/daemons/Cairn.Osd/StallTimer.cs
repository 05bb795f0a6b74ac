namespace Cairn.Osd;

/// <summary>
/// Measures how long a disk or a shard has been stuck. The OSD still answers heartbeats then, so no other OSD would
/// take over its PGs. It counts checks instead of reading a clock, which excludes time during which the entire process
/// was paused.
/// </summary>
internal sealed class StallTimer
{
    private ulong _progress;
    private int _checks;

    /// <summary>
    /// The duration of the current stall. The first check that finds no progress does not count, because the work may
    /// have only just arrived.
    /// </summary>
    public int Seconds => Math.Max(0, _checks - 1);

    /// <summary>Records whether pending work has made progress. It must be called every second.</summary>
    /// <param name="progress">A counter that changes whenever work is completed.</param>
    /// <returns><see cref="Seconds"/>.</returns>
    public int Check(ulong progress, bool hasWork)
    {
        bool isStalled = hasWork && progress == _progress;
        _checks = isStalled ? _checks + 1 : 0;
        _progress = progress;
        return Seconds;
    }
}
