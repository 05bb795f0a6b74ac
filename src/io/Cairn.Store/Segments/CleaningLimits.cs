using Cairn.Store.Extents;

namespace Cairn.Store.Segments;

/// <summary>
/// The limits that let the cleaner always make progress. A full store has a segment with less live data than
/// <see cref="GetMaxLiveRatio"/>, and moving that data packs it more densely.
/// </summary>
internal static class CleaningLimits
{
    /// <summary>The share of a segment that cleaning it must gain, even if its data is packed as badly as possible.</summary>
    private const double MinGainRatio = 0.02;

    /// <summary>The distance between the average segment of a full store and the fullest that is worth cleaning.</summary>
    private const double MarginRatio = 0.01;

    /// <summary>Small segments rarely waste as much as they could, so a segment up to this ratio is always cleaned.</summary>
    private const double AlwaysCleanedRatio = 0.9;

    /// <summary>The largest share of its slots that a small store reserves.</summary>
    private const double MaxReserveRatio = 0.15;

    /// <summary>
    /// A store reserves at least this many slots, because its open segments, its WAL files and the slots that wait for a
    /// checkpoint come out of the reserve.
    /// </summary>
    private const int MinReserveSlots = 36;

    /// <summary>Returns the share of live data above which a segment is not worth cleaning.</summary>
    public static double GetMaxLiveRatio(int segmentBytes) =>
        Math.Max(AlwaysCleanedRatio, 1 - GetMaxWasteRatio(segmentBytes) - MinGainRatio);

    /// <summary>
    /// Returns the share of the slots that data may not use, which is 5% on a large device. That suffices for data that is
    /// rarely overwritten. Other workloads need a store that is less full, and <see cref="CleaningCostMeter"/> shows when.
    /// </summary>
    public static double GetReserveRatio(long slots, int segmentBytes)
    {
        double neededForProgress = GetMaxWasteRatio(segmentBytes) + MinGainRatio + MarginRatio;
        double neededForOpenSlots = (double)MinReserveSlots / slots;
        return Math.Min(MaxReserveRatio, Math.Max(neededForProgress, neededForOpenSlots));
    }

    /// <summary>A segment that the cleaner has written contains padding, and may end with less room than a chunk needs.</summary>
    private static double GetMaxWasteRatio(int segmentBytes) =>
        (1.0 / ExtentLayout.PaddingDivisor) + ((double)ExtentLayout.ChunkBytes / segmentBytes);
}
