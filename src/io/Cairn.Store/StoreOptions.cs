namespace Cairn.Store;

/// <summary>The layout and memory limits of a store. Configured in the <c>[osd]</c> section.</summary>
public sealed record StoreOptions
{
    /// <summary>The onode cache gets one entry for this many bytes of the memory target.</summary>
    private const int TargetBytesPerOnode = 10 << 10;

    private const int MaxDerivedOnodes = 1 << 20;

    /// <summary><c>osd_store_size</c>: the capacity of the store in bytes. Fixed at mkfs.</summary>
    public long CapacityBytes { get; init; } = 10L << 30;

    /// <summary>
    /// <c>osd_store_block</c>: the block device for the store, which uses all of it. If null, the store is created in a
    /// sparse file in the data directory. Used only by mkfs.
    /// </summary>
    public string? BlockDevice { get; init; }

    /// <summary>
    /// <c>osd_store_db</c>: a dedicated fast block device for the WAL and the index. If null, they are stored with the
    /// data. Used only by mkfs.
    /// </summary>
    public string? FastDevice { get; init; }

    /// <summary>
    /// <c>osd_store_separate_files</c>: whether a store without a block device keeps its WAL, segments and index in
    /// separate files. A large write then takes two syncs, one for its data and one for the WAL. Used only by mkfs.
    /// </summary>
    public bool SeparateFiles { get; init; }

    /// <summary>
    /// The size of a data segment, a power of two. Fixed at mkfs. 0 selects 1/256 of the capacity, between 1 and 32
    /// MiB. Small segments are cleaned in smaller steps, while large ones need fewer files. About ten segments are
    /// always idle or half full.
    /// </summary>
    public int SegmentBytes { get; init; }

    /// <summary>
    /// The size of a WAL file; 0 selects it based on the capacity. Fixed at mkfs. A record must fit in half a file.
    /// </summary>
    public int WalFileBytes { get; init; }

    /// <summary>
    /// The amount of WAL written since the last checkpoint that triggers the next one. This limits replay after a crash
    /// to about a second.
    /// </summary>
    public long MaxWalBytes { get; init; } = 256L << 20;

    /// <summary>
    /// The number of transactions since the last checkpoint that triggers the next one. Small transactions take longer
    /// to replay than their size suggests: 30 us each if the index exceeds memory. The default equals the number of 4
    /// KiB writes in 256 MiB.
    /// </summary>
    public int MaxWalTransactions { get; init; } = 64 << 10;

    /// <summary>
    /// The idle time after which the last WAL batch is sealed with an empty one. Until then, corruption in it cannot be
    /// distinguished from a torn write. At most ten seals per second is a negligible load.
    /// </summary>
    public TimeSpan WalSealDelay { get; init; } = TimeSpan.FromMilliseconds(100);

    /// <summary>
    /// The time without disk reads or writes after which the store starts background work that would otherwise slow
    /// them down.
    /// </summary>
    public TimeSpan IdleTimeout { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>
    /// The minimum size of a bulk write, which goes directly to a segment and is only referenced by the WAL. Measured:
    /// 4 MiB writes through a log reach only a seventh of the disk's throughput.
    /// </summary>
    public int MinBulkBytes { get; init; } = 64 << 10;

    /// <summary>
    /// The memory limit for small writes that have not yet been destaged from the WAL to segments. Submit blocks above
    /// it.
    /// </summary>
    public long MaxStagedBytes { get; init; } = 48L << 20;

    /// <summary>
    /// The number of transactions after which a small, fully written object is destaged in place. An object that is
    /// written piece by piece normally receives its next piece within this window.
    /// </summary>
    internal int InPlaceDestageDelay { get; init; } = 64;

    /// <summary>The maximum number of bytes submitted but not yet durable. Submit blocks above it.</summary>
    public long MaxInFlightBytes { get; init; } = 64L << 20;

    /// <summary>The maximum number of transactions submitted but not yet durable. Submit blocks above it.</summary>
    public int MaxInFlightTransactions { get; init; } = 4096;

    /// <summary>
    /// The memory limit for the rented and idle buffers of large reads. Idle buffers are released above it.
    /// </summary>
    public long MaxReadBytes { get; init; } = 32L << 20;

    /// <summary>
    /// The pool of arrays for large reads. If null, the store uses its own, limited by <see cref="MaxReadBytes"/>.
    /// </summary>
    public IReadBufferPool? ReadBufferPool { get; init; }

    /// <summary>The memory limit for caching recently read or destaged data.</summary>
    public long MaxCacheBytes { get; init; } = 64L << 20;

    /// <summary>
    /// The maximum readahead window, which is also limited to 1/16 of the cache. Values below 128 KiB disable
    /// readahead.
    /// </summary>
    public int MaxReadaheadBytes { get; init; } = 1 << 20;

    /// <summary>
    /// The size of the index's cache. Changes that are not in a checkpoint yet normally take up to half as much again.
    /// </summary>
    public long IndexMemoryBytes { get; init; } = 64L << 20;

    /// <summary>
    /// The index pool of a process that opens many stores in sequence with these options; otherwise null.
    /// </summary>
    internal Index.IndexCache.Pool? IndexPool { get; init; }

    /// <summary>The size at which a table of the index is closed, or 0 for the size of a segment.</summary>
    internal int IndexTableBytes { get; init; }

    /// <summary>The maximum number of decoded onodes in the cache.</summary>
    public int OnodeCacheSize { get; init; } = 16 << 10;

    /// <summary>
    /// Derives the limits from a process's memory target: 1/8 each for the index and in-flight data, 1/16 each for
    /// staged data (including spare arrays) and large read buffers, 1/32 for aligned copies, and a proportional onode
    /// count. These limits are rarely all reached together. The cache starts at 1/8, and the owner then assigns it the
    /// remaining memory (<see cref="ObjectStore.SetCacheLimit"/>). Not included are the network buffers that hold
    /// in-flight data, the PGs, the executable, garbage, and about 10 MiB per terabyte.
    /// </summary>
    public StoreOptions WithMemoryTarget(long bytes) =>
        this with
        {
            MaxCacheBytes = bytes / 8,
            IndexMemoryBytes = bytes / 8,
            MaxInFlightBytes = bytes / 8,
            MaxStagedBytes = bytes / 16,
            MaxReadBytes = bytes / 16,
            OnodeCacheSize = (int)Math.Min(bytes / TargetBytesPerOnode, MaxDerivedOnodes),
        };
}
