using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Index;
using Cairn.Store.Layout;
using Cairn.Store.Reading;
using Cairn.Store.Segments;
using Cairn.Store.Staging;
using Cairn.Store.Transactions;
using Cairn.Store.Wal;

namespace Cairn.Store.Engine;

/// <summary>
/// What the parts of an open store share. <see cref="Gate"/> is the store's lock. It guards catalog, index, segments, staging and cache,
/// and is held for microseconds. No data is read or written under it.
/// </summary>
internal sealed class EngineContext : IDisposable
{
    private const int StagedBytesFloor = 1 << 20;

    /// <summary>
    /// How many files the WAL has in addition to those between two checkpoints: it goes on while a checkpoint is being made.
    /// </summary>
    private const int WalFilesSpare = 3;

    /// <summary>
    /// An index needs several times the space of its runs: as much again while they are merged, and its scratch files, which hold larger
    /// records and their garbage.
    /// </summary>
    private const int IndexRoomFactor = 6;

    private readonly TaskCompletionSource<StoreFailedException> _failed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private int _waiters;

    public EngineContext(IBlockStorage storage, Superblock superblock, StoreOptions options, Manifest manifest)
    {
        Storage = storage;
        Superblock = superblock;
        Options = options;
        Manifest = manifest;
        StagedBytesMax = Math.Min(options.StagedBytesMax, Math.Max(StagedBytesFloor, superblock.CapacityBytes / 32));
        long forWal = Math.Min(superblock.CapacityBytes / 8, (storage.FastBytes / 16) ?? long.MaxValue);
        WalBytesMax = Math.Min(options.WalBytesMax, Math.Max(forWal, 4L * superblock.WalFileBytes));
        // Writers wait once the WAL has grown by twice its bound since a checkpoint began, and the earlier part is kept until the
        // checkpoint ends.
        IndexBytesMax = (storage.FastBytes - (4 * (WalBytesMax + superblock.WalFileBytes))) / IndexRoomFactor;
        long forOthers = storage.FastBytes is null ? WalBytesMax + superblock.CapacityBytes / 32 : 0; // For WAL and index.
        Segments = new SegmentTable(storage, superblock.SegmentBytes, (int)Math.Max(
            8, (superblock.CapacityBytes - forOthers) / superblock.SegmentBytes), forOthers);
        Index = new IndexStore(storage, options.IndexMemoryBytes, manifest.Runs.Sum(static r => r.Entries), options.IndexPool);
        Cache = new UnitCache(options.CacheBytesMax);
        Catalog = new StoreCatalog(Index, Segments, Staging, Cache, options.OnodesCached);
        Applier = new TransactionApplier(Catalog);
        WalFiles = new WalFiles(
            storage,
            superblock.WalFileBytes,
            (int)(WalBytesMax / superblock.WalFileBytes) + WalFilesSpare,
            storage.SyncsAsOne && superblock.SegmentBytes >= superblock.WalFileBytes ? Segments : null,
            Gate);
        StagedBuffers = new StagedBuffers(StagedBytesMax);
        Buffers = new AlignedBufferPool(options.InFlightBytesMax / 4);
        ReadArrays = options.ReadArrays ?? new ReadBuffers(options.ReadBytesMax);
    }

    public StoreGate Gate { get; } = new();

    public IBlockStorage Storage { get; }

    public Superblock Superblock { get; }

    public StoreOptions Options { get; }

    /// <summary>
    /// How much small data may be staged: as much as the options say, but at most a 32nd of the capacity. If all of it were moved at once,
    /// it must not take the segments that cleaning needs.
    /// </summary>
    public long StagedBytesMax { get; }

    /// <summary>
    /// Whether so much is staged that writers will soon have to wait for it to be moved. It is moved at full speed then, though the disk
    /// becomes busy.
    /// </summary>
    public bool StagedIsNearlyFull => Staging.MemoryBytes > StagedBytesMax / 4 * 3;

    /// <summary>When the WAL has grown by this much since the last checkpoint, the next one begins.</summary>
    public long WalBytesMax { get; }

    /// <summary>How large the index's runs may become on a fast device; null if there is no such device.</summary>
    public long? IndexBytesMax { get; }

    /// <summary>How much of <see cref="IndexBytesMax"/> is used: 1 is all of it. 0 without a fast device.</summary>
    public double IndexUse => IndexBytesMax is { } max ? (double)Manifest.RunBytes / Math.Max(max, 1) : 0;

    /// <summary>Whether the index is so large that what was removed from it should give its space back soon.</summary>
    public bool IndexIsCrowded => IndexUse > 0.75;

    public Manifest Manifest { get; private set; }

    public SegmentTable Segments { get; }

    public StagingTable Staging { get; } = new();

    public IndexStore Index { get; }

    public StoreCatalog Catalog { get; }

    public TransactionApplier Applier { get; }

    public WalFiles WalFiles { get; }

    public UnitCache Cache { get; }

    /// <summary>Buffers for large data that can't be written from its own memory, or read into it.</summary>
    public AlignedBufferPool Buffers { get; }

    public IReadArrays ReadArrays { get; }

    public StagedBuffers StagedBuffers { get; }

    /// <summary>The number of the last transaction that was applied.</summary>
    public ulong Sequence { get; set; }

    /// <summary>
    /// How many reads use the store's memory and files: readahead, and reads on rings or in the pool. Closing the store waits for them.
    /// </summary>
    public int ReadsUnderWay { get; set; }

    /// <summary>Whether a read has missed the store's memory since the maintenance loop last looked.</summary>
    public bool WasReadFromDisk { get; set; }

    public Task<StoreFailedException> Failed => _failed.Task;

    public bool HasFailed => _failed.Task.IsCompleted;

    /// <summary>Makes a manifest the valid one, from now on and after a crash.</summary>
    public void Publish(Manifest manifest)
    {
        manifest.Write(Storage);
        Manifest = manifest;
    }

    public void ThrowIfFailed()
    {
        if (_failed.Task.IsCompleted)
        {
            throw new StoreFailedException(_failed.Task.Result.Message, _failed.Task.Result);
        }
    }

    /// <summary>
    /// Stops the store because the disk has failed. From now on it refuses everything, with the first reason that was given.
    /// </summary>
    public StoreFailedException Fail(Exception reason)
    {
        StoreFailedException failure = reason as StoreFailedException ?? new StoreFailedException(
            $"store failed: {reason.Message}", reason);
        _failed.TrySetResult(failure);
        lock (Gate)
        {
            Monitor.PulseAll(Gate);
        }

        return failure;
    }

    /// <summary>
    /// Announces that the caller will wait for a change. It holds the lock, and must look once more before it waits: changes that are made
    /// without the lock are told only to those who have announced themselves.
    /// </summary>
    public Wait BeginWait() => new(this);

    /// <summary>Wakes those who wait for a change. To be called after the change, without the lock.</summary>
    public void NotifyWaiters()
    {
        if (Volatile.Read(ref _waiters) > 0)
        {
            lock (Gate)
            {
                Monitor.PulseAll(Gate);
            }
        }
    }

    public void Dispose()
    {
        Index.Dispose();
        lock (Gate)
        {
            Cache.Dispose();
        }

        Segments.Dispose();
        Buffers.Dispose();
        Storage.Dispose();
    }

    /// <summary>An announced wait.</summary>
    public readonly struct Wait : IDisposable
    {
        private readonly EngineContext _engine;

        public Wait(EngineContext engine)
        {
            _engine = engine;
            Interlocked.Increment(ref engine._waiters);
        }

        public void Dispose() => Interlocked.Decrement(ref _engine._waiters);
    }
}
