namespace Cairn.Store.Engine;

/// <summary>Accounts for the store's capacity. The OSD reads this before each write, so it takes no lock.</summary>
internal sealed class StoreSpace(EngineContext engine)
{
    /// <summary>The space that an index needs as a multiple of its runs, which grow during a merge.</summary>
    private const int IndexSpaceFactor = 2;

    /// <summary>The index may use this fraction of a single device before it takes space from the data.</summary>
    public const int IndexShareDivisor = 32;

    /// <summary>
    /// The size limit for the index runs on a fast device, or null if there is no such device. Writers stall once the
    /// WAL has grown by twice its limit since a checkpoint began, and the earlier part is retained until the checkpoint
    /// ends.
    /// </summary>
    private readonly long? _maxIndexBytes =
        (engine.Storage.FastBytes - (4 * (engine.MaxWalBytes + engine.Superblock.WalFileBytes))) / IndexSpaceFactor;

    /// <summary>
    /// The fraction of the fast device's space for the index that is in use, or 0 if there is no fast device.
    /// </summary>
    public double IndexUsage => _maxIndexBytes is { } max ? (double)engine.Manifest.RunBytes / Math.Max(max, 1) : 0;

    /// <summary>Whether the index makes up a noticeable part of the usage.</summary>
    public bool IsIndexLarge => IndexUsage > 0.25 || ExcessIndexBytes > 0;

    /// <summary>Whether the index is so large that the space of deleted records should be reclaimed soon.</summary>
    public bool IsIndexNearlyFull =>
        IndexUsage > 0.75 || (ExcessIndexBytes > TotalBytes / 16 && UsedBytes > TotalBytes / 10 * 9);

    /// <summary>
    /// Whether the index has grown so far that little more than the next checkpoint and one step of a merge would fit.
    /// Removals get it there, because they are always accepted and a tombstone can be as large as its record.
    /// </summary>
    public bool IsIndexOutOfSpace =>
        IndexUsage > 1.25 || (ExcessIndexBytes > 0 && IndexGrowthBytes < 8L * engine.Segments.SegmentBytes);

    /// <summary>The space that the index can get on a single device without waiting for the cleaner.</summary>
    public long IndexGrowthBytes =>
        _maxIndexBytes is null
            ? Math.Min(engine.Storage.UnallocatedBytes, long.MaxValue / 2) + engine.Segments.SpareBytes
            : long.MaxValue;

    /// <summary>The maximum amount of data, and of index beyond its own share, that the store accepts.</summary>
    public long TotalBytes
    {
        get
        {
            Segments.SegmentTable segments = engine.Segments;
            long slots = Math.Min(
                segments.PlannedSlots,
                segments.SlotCount + (ExcessIndexBytes / segments.SegmentBytes)
            );
            slots -= segments.SlotsForCleaning + engine.WalFileManager.SegmentsHeld + 3;
            return Math.Max(0, (long)(slots * segments.SegmentBytes * (1 - engine.Options.ReserveRatio)));
        }
    }

    /// <summary>
    /// The used portion of <see cref="TotalBytes"/>. A store on two devices reports the usage of the fuller one, so
    /// that warnings are raised and writes are rejected before a checkpoint runs out of space. Data that is being moved
    /// may be counted twice or not at all.
    /// </summary>
    public long UsedBytes =>
        Math.Max(
            engine.Segments.LiveBytes + engine.Staging.Bytes + ExcessIndexBytes,
            IndexUsage > 0 ? (long)(TotalBytes * Math.Min(IndexUsage, 1)) : 0
        );

    public long AvailableBytes => IndexUsage >= 1 ? -1 : TotalBytes - UsedBytes;

    private long ExcessIndexBytes =>
        _maxIndexBytes is null
            ? Math.Max(0, engine.Manifest.RunBytes - (engine.Superblock.CapacityBytes / IndexShareDivisor))
            : 0;
}
