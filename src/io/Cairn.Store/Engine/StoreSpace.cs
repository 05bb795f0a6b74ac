using Cairn.Store.Layout;
using Cairn.Store.Segments;

namespace Cairn.Store.Engine;

/// <summary>Accounts for the store's capacity. The OSD reads this before each write, so it takes no lock.</summary>
internal sealed class StoreSpace(EngineContext engine)
{
    /// <summary>The space that an index needs as a multiple of its runs, which grow during a merge.</summary>
    private const int IndexSpaceFactor = 2;

    /// <summary>
    /// The share of a large device that is kept for the index. Large objects need a sixth of that, and volumes that have
    /// been overwritten at random need most of it.
    /// </summary>
    private const int IndexShareDivisor = 128;

    /// <summary>An index that takes more than this share of a single device is large, and is merged more eagerly.</summary>
    private const int LargeIndexShareDivisor = 32;

    /// <summary>The slots that do not count as capacity, in addition to those of the cleaner and the WAL.</summary>
    private const int ExtraReservedSlots = 3;

    /// <summary>The room, in segments, below which an index on a single device is out of space.</summary>
    private const int MinIndexGrowthSegments = 8;

    // These thresholds apply to IndexUsage.
    private const double LargeIndexUsage = 0.25;
    private const double NearlyFullIndexUsage = 0.75;
    private const double OutOfSpaceIndexUsage = 1.25;

    /// <summary>The size limit for the index runs on a fast device, or null if there is no such device.</summary>
    private readonly long? _maxIndexBytes = ComputeMaxIndexBytes(engine);

    /// <summary>
    /// The fraction of the fast device's space for the index that is in use, or 0 if there is no fast device.
    /// </summary>
    public double IndexUsage => _maxIndexBytes is long max ? (double)engine.Manifest.RunBytes / Math.Max(max, 1) : 0;

    /// <summary>Whether the index makes up a noticeable part of the usage.</summary>
    public bool IsIndexLarge =>
        HasFastDevice
            ? IndexUsage > LargeIndexUsage
            : engine.Manifest.RunBytes > engine.Superblock.CapacityBytes / LargeIndexShareDivisor;

    /// <summary>Whether the index is so large that the space of deleted records should be reclaimed soon.</summary>
    public bool IsIndexNearlyFull => IndexUsage > NearlyFullIndexUsage || IsIndexCrowdingOutData;

    /// <summary>
    /// Whether the index has grown so far that little more than the next checkpoint and one step of a merge would fit.
    /// Removals get it there, because they are always accepted and a tombstone can be as large as its record.
    /// </summary>
    public bool IsIndexOutOfSpace => IndexUsage > OutOfSpaceIndexUsage || (ExcessIndexBytes > 0 && !CanIndexGrow);

    /// <summary>The space that the index can get on a single device without waiting for the cleaner.</summary>
    public long IndexGrowthBytes
    {
        get
        {
            if (HasFastDevice)
            {
                return long.MaxValue;
            }

            // The limit keeps the sum from overflowing.
            long unallocatedBytes = Math.Min(engine.Storage.UnallocatedBytes, long.MaxValue / 2);
            return unallocatedBytes + engine.Segments.SpareBytes;
        }
    }

    /// <summary>The maximum amount of data, and of index beyond its own share, that the store accepts.</summary>
    public long TotalBytes
    {
        get
        {
            SegmentTable segments = engine.Segments;
            long slotsWithIndex = segments.SlotCount + (ExcessIndexBytes / segments.SegmentBytes);
            long slots = Math.Min(segments.PlannedSlots, slotsWithIndex);
            long reservedSlots = segments.SlotsForCleaning + engine.WalFileManager.SegmentsHeld + ExtraReservedSlots;

            long dataSlots = slots - reservedSlots;
            if (dataSlots <= 0)
            {
                return 0;
            }

            double reserveRatio = CleaningLimits.GetReserveRatio(dataSlots, segments.SegmentBytes);
            return (long)(dataSlots * segments.SegmentBytes * (1 - reserveRatio));
        }
    }

    /// <summary>
    /// The used portion of <see cref="TotalBytes"/>. A store on two devices reports the usage of the fuller one, so
    /// that warnings are raised and writes are rejected before a checkpoint runs out of space. Data that is being moved
    /// may be counted twice or not at all.
    /// </summary>
    public long UsedBytes
    {
        get
        {
            long dataDeviceBytes = engine.Segments.LiveBytes + engine.Staging.Bytes + ExcessIndexBytes;
            long scaledFastDeviceBytes = IndexUsage > 0 ? (long)(TotalBytes * Math.Min(IndexUsage, 1)) : 0;
            return Math.Max(dataDeviceBytes, scaledFastDeviceBytes);
        }
    }

    /// <summary>
    /// The space for new data. It is -1 if the fast device is full, so that even a transaction without data does not
    /// fit.
    /// </summary>
    public long AvailableBytes => IndexUsage >= 1 ? -1 : TotalBytes - UsedBytes;

    private bool HasFastDevice => _maxIndexBytes is not null;

    private bool CanIndexGrow => IndexGrowthBytes >= (long)MinIndexGrowthSegments * engine.Segments.SegmentBytes;

    /// <summary>
    /// Whether the index takes more than 1/16 of the space for data, in a store that is over 90% full.
    /// </summary>
    private bool IsIndexCrowdingOutData => ExcessIndexBytes > TotalBytes / 16 && UsedBytes > TotalBytes / 10 * 9;

    /// <summary>The space that the index takes from the data on a single device, beyond its own share.</summary>
    private long ExcessIndexBytes
    {
        get
        {
            if (HasFastDevice)
            {
                return 0;
            }

            return Math.Max(0, engine.Manifest.RunBytes - GetIndexShareBytes(engine.Superblock));
        }
    }

    /// <summary>Returns the space that the index may use on a single device before it takes any from the data.</summary>
    public static long GetIndexShareBytes(Superblock superblock)
    {
        // A small device would otherwise have too little room for a merge.
        long roomToGrow = (long)MinIndexGrowthSegments * superblock.SegmentBytes;
        long minBytes = Math.Min(roomToGrow, superblock.CapacityBytes / LargeIndexShareDivisor);
        return Math.Max(minBytes, superblock.CapacityBytes / IndexShareDivisor);
    }

    private static long? ComputeMaxIndexBytes(EngineContext engine)
    {
        long? fastBytes = engine.Storage.FastBytes;
        if (fastBytes is null)
        {
            return null;
        }

        // Writers stall once the WAL has grown by twice its limit since a checkpoint began, and the earlier part is
        // retained until the checkpoint ends. The WAL can therefore reach four times its limit.
        long walBytes = 4 * (engine.MaxWalBytes + engine.Superblock.WalFileBytes);
        return (fastBytes.Value - walBytes) / IndexSpaceFactor;
    }
}
