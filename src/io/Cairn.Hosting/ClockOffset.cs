namespace Cairn.Hosting;

/// <summary>Estimates the offset of another host's wall clock from one request and its answer.</summary>
public static class ClockOffset
{
    /// <summary>
    /// How far it is ahead of ours at least; negative: behind; 0: they may agree. The other read its clock sometime between our two
    /// readings, so a busy host or a slow link makes the answer vague, but never wrong.
    /// </summary>
    public static long AheadMs(long askedUnixMs, long otherUnixMs, long answeredUnixMs) =>
        otherUnixMs > answeredUnixMs ? otherUnixMs - answeredUnixMs : Math.Min(0, otherUnixMs - askedUnixMs);
}
