using Cairn.Common;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Index;
using Cairn.Store.Layout;
using Cairn.Store.Maintenance;
using Cairn.Store.Reading;
using Cairn.Store.Segments;
using Cairn.Store.Staging;
using Cairn.Store.Transactions;
using Cairn.Store.Wal;

namespace Cairn.Store.Engine;

/// <summary>
/// The state shared by the components of an open store. <see cref="StoreLock"/> is the store's lock. It guards the
/// catalog, index, segments, staging table and cache, and is held only for microseconds. No data I/O is done under it.
/// </summary>
internal sealed class EngineContext : IDisposable
{
    private const int StagedBytesFloor = 1 << 20;

    /// <summary>Staged data may take this fraction of the capacity.</summary>
    private const int StagedShareDivisor = 32;

    /// <summary>The WAL between two checkpoints may take this fraction of the capacity.</summary>
    private const int WalShareDivisor = 8;

    /// <summary>The WAL between two checkpoints may take this fraction of a fast device.</summary>
    private const int FastWalShareDivisor = 16;

    /// <summary>However small the store is, the WAL may fill this many files between two checkpoints.</summary>
    private const int MinWalFiles = 4;

    /// <summary><see cref="MaxChangeBytes"/> is this fraction of the index's memory.</summary>
    private const int ChangeShareDivisor = 4;

    /// <summary>The pool of aligned buffers is sized at this fraction of the limit on bytes in flight.</summary>
    private const int BufferPoolShareDivisor = 4;

    private const int MinSegments = 8;

    /// <summary>
    /// The number of WAL files beyond those needed between two checkpoints, since the WAL keeps growing during a
    /// checkpoint.
    /// </summary>
    private const int SpareWalFiles = 3;

    /// <summary>A table addresses its pages with 16 bits.</summary>
    private const int MaxTableBytes = 32 << 20;

    /// <summary>An estimate for a record that has changed but has not been encoded yet.</summary>
    private const int DirtyRecordBytes = 128;

    private readonly Lock _manifestLock = new();
    private readonly TaskCompletionSource<StoreFailedException> _failed = new(
        TaskCreationOptions.RunContinuationsAsynchronously
    );

    private int _waiters;

    /// <summary>Derives the limits of the store, and creates its components for the given checkpoint.</summary>
    public EngineContext(IBlockStorage storage, Superblock superblock, StoreOptions options, Manifest manifest)
    {
        Storage = storage;
        Superblock = superblock;
        Options = options;
        Manifest = manifest;

        MaxStagedBytes = ComputeMaxStagedBytes();
        MaxWalBytes = ComputeMaxWalBytes();
        MaxChangeBytes = options.IndexMemoryBytes / ChangeShareDivisor;
        TableBytes =
            options.IndexTableBytes > 0 ? options.IndexTableBytes : Math.Min(superblock.SegmentBytes, MaxTableBytes);

        Space = new StoreSpace(this);
        CleanerPacer = new WritePacer(StoreLock);
        MergePacer = new WritePacer(StoreLock);
        Buffers = new AlignedBufferPool(options.MaxInFlightBytes / BufferPoolShareDivisor);
        Segments = CreateSegmentTable();

        TableFiles = new TableFiles(storage, manifest.NextTable);
        Index = new IndexStore(TableFiles, Buffers, options.IndexMemoryBytes, options.IndexPool)
        {
            Runs = manifest.Runs,
        };
        IndexReader = new IndexReader(this);

        Cache = new DataBlockCache(options.MaxCacheBytes);
        Catalog = new StoreCatalog(Index, Segments, Staging, Cache, options.OnodeCacheSize);
        Applier = new TransactionApplier(Catalog, Index);
        WalFileManager = CreateWalFileManager();
        StagedBlobPool = new StagedBlobPool(MaxStagedBytes);
        ReadBufferPool = options.ReadBufferPool ?? new ReadBufferPool(options.MaxReadBytes);
    }

    public StoreLock StoreLock { get; } = new();

    public IBlockStorage Storage { get; }

    public Superblock Superblock { get; }

    public StoreOptions Options { get; }

    /// <summary>
    /// The limit for staged small writes: the configured value, but at most 1/32 of the capacity. Destaging all of it
    /// must not consume the segments that the cleaner needs.
    /// </summary>
    public long MaxStagedBytes { get; }

    /// <summary>
    /// Whether so much data is staged that writers will soon stall. Destaging then runs at full speed, even though it
    /// loads the disk.
    /// </summary>
    public bool IsStagingNearlyFull => Staging.MemoryBytes > MaxStagedBytes / 4 * 3;

    /// <summary>The WAL growth since the last checkpoint that triggers the next one.</summary>
    public long MaxWalBytes { get; }

    /// <summary>The size of the changes to the index that triggers a checkpoint.</summary>
    public long MaxChangeBytes { get; set; }

    /// <summary>The estimated size of the changes that the next checkpoint must write.</summary>
    public long ChangeBytes => Index.ChangeBytes + ((long)Catalog.DirtyCount * DirtyRecordBytes);

    /// <summary>Whether all further changes must wait for the next checkpoint to begin.</summary>
    public bool AreChangesAtLimit => ChangeBytes > 2 * MaxChangeBytes;

    /// <summary>Whether transactions must wait while merging or cleaning makes room for the index.</summary>
    public bool IsWaitingForIndexSpace { get; set; }

    /// <summary>The size at which a table of the index is closed.</summary>
    public int TableBytes { get; }

    public StoreSpace Space { get; }

    /// <summary>
    /// Slows writers down when the cleaner falls behind. It counts the bytes of data that are written.
    /// </summary>
    public WritePacer CleanerPacer { get; }

    public CleaningCostMeter CleaningCost { get; } = new();

    /// <summary>
    /// Slows writers down when merging falls behind. It counts the bytes that are added to the index.
    /// </summary>
    public WritePacer MergePacer { get; }

    public TableFiles TableFiles { get; }

    public IndexReader IndexReader { get; }

    public Manifest Manifest { get; private set; }

    public SegmentTable Segments { get; }

    public StagingTable Staging { get; } = new();

    public IndexStore Index { get; }

    public StoreCatalog Catalog { get; }

    public TransactionApplier Applier { get; }

    public WalFileManager WalFileManager { get; }

    public DataBlockCache Cache { get; }

    /// <summary>Buffers for bulk data that cannot be written from or read into the caller's memory.</summary>
    public AlignedBufferPool Buffers { get; }

    public IReadBufferPool ReadBufferPool { get; }

    public StagedBlobPool StagedBlobPool { get; }

    /// <summary>The sequence number of the last applied transaction.</summary>
    public ulong Sequence { get; set; }

    /// <summary>
    /// The number of reads that are using the store's memory and files: readahead, and reads on rings or the thread
    /// pool. Closing the store waits for them.
    /// </summary>
    public int ReadsInFlight { get; set; }

    /// <summary>Whether a read has missed the cache since the maintenance loop last checked.</summary>
    public bool WasReadFromDisk { get; set; }

    public Task<StoreFailedException> Failed => _failed.Task;

    public bool HasFailed => _failed.Task.IsCompleted;

    /// <summary>Durably replaces the manifest.</summary>
    public void UpdateManifest(Func<Manifest, Manifest> change)
    {
        lock (_manifestLock)
        {
            Manifest manifest = change(Manifest) with { NextTable = TableFiles.NextId };
            Invariant.Require(
                manifest.Checkpoint >= Manifest.Checkpoint && manifest.Sequence >= Manifest.Sequence,
                $"the manifest must not go back from checkpoint {Manifest.Checkpoint} at {Manifest.Sequence}"
            );

            WriteManifest(manifest);
            lock (StoreLock)
            {
                Manifest = manifest;
                Index.Runs = manifest.Runs;
            }
        }
    }

    public IndexRunWriter CreateRunWriter() => new(TableFiles, TableBytes, () => FreeSpaceForIndex(isUrgent: true));

    /// <summary>
    /// Completes a checkpoint of the index alone, whose changes must have been frozen. The store must not be running.
    /// </summary>
    public void WriteFrozenRun()
    {
        using MemTable changes = Index.Unfreeze();
        using IndexRunWriter writer = CreateRunWriter();
        writer.Add(changes);
        IndexRun[] written = writer.Finish();
        UpdateManifest(old => old with { Runs = [.. old.Runs, .. written] });
    }

    /// <summary>
    /// Deletes the file of a free segment, because data may have taken all of the device before the index grew.
    /// </summary>
    /// <param name="isUrgent">
    /// Whether the store would fail otherwise. If so, even the slots for cleaning are given up.
    /// </param>
    /// <returns>False if there is no such segment.</returns>
    public bool FreeSpaceForIndex(bool isUrgent)
    {
        Segment? segment = AcquireSegmentToDelete(isUrgent);
        if (segment is null)
        {
            return false;
        }

        // The file is deleted outside the lock, and its slot is then returned as one that has no file.
        Storage.Delete(SegmentTable.GetFileName(segment.Slot));
        lock (StoreLock)
        {
            Segments.ReturnSlot(segment, file: null);
        }

        return true;
    }

    /// <summary>Takes a free segment whose deletion gives the index space, or returns null.</summary>
    private Segment? AcquireSegmentToDelete(bool isUrgent)
    {
        lock (StoreLock)
        {
            // If there is a fast device, the index is stored there and gains nothing from deleting a segment.
            if (Storage.FastBytes is not null)
            {
                return null;
            }

            return Segments.AcquireForDeletion(isUrgent);
        }
    }

    public void ThrowIfFailed()
    {
        if (_failed.Task.IsCompleted)
        {
            throw new StoreFailedException(_failed.Task.Result.Message, _failed.Task.Result);
        }
    }

    /// <summary>
    /// Marks the store as failed after a disk error. All further operations fail with the first recorded reason.
    /// </summary>
    public StoreFailedException Fail(Exception reason)
    {
        StoreFailedException failure =
            reason as StoreFailedException
            ?? new StoreFailedException($"unrecoverable error: {reason.Message}", reason);
        _failed.TrySetResult(failure);

        lock (StoreLock)
        {
            Monitor.PulseAll(StoreLock);
        }

        return failure;
    }

    /// <summary>
    /// Registers the caller as a waiter. The caller holds the lock and must recheck its condition before waiting,
    /// because changes made without the lock signal only registered waiters.
    /// </summary>
    public WaitScope RegisterWaiter() => new(this);

    /// <summary>Wakes the registered waiters. Must be called after the change, without the lock.</summary>
    public void NotifyWaiters()
    {
        if (Volatile.Read(ref _waiters) > 0)
        {
            lock (StoreLock)
            {
                Monitor.PulseAll(StoreLock);
            }
        }
    }

    public void Dispose()
    {
        lock (StoreLock)
        {
            Index.Dispose();
            Cache.Dispose();
        }

        TableFiles.Dispose();
        Segments.Dispose();
        Buffers.Dispose();
        Storage.Dispose();
    }

    private long ComputeMaxStagedBytes()
    {
        long budget = Math.Max(StagedBytesFloor, Superblock.CapacityBytes / StagedShareDivisor);
        return Math.Min(Options.MaxStagedBytes, budget);
    }

    private long ComputeMaxWalBytes()
    {
        long budget = Superblock.CapacityBytes / WalShareDivisor;
        if (Storage.FastBytes is long fastBytes)
        {
            budget = Math.Min(budget, fastBytes / FastWalShareDivisor);
        }

        budget = Math.Max(budget, (long)MinWalFiles * Superblock.WalFileBytes);
        return Math.Min(Options.MaxWalBytes, budget);
    }

    private SegmentTable CreateSegmentTable()
    {
        // Without a fast device, the WAL and the index share the capacity with the segments.
        long metadataBytes = 0;
        if (Storage.FastBytes is null)
        {
            metadataBytes = MaxWalBytes + StoreSpace.GetIndexShareBytes(Superblock);
        }

        long dataBytes = Superblock.CapacityBytes - metadataBytes;
        int slotCount = (int)Math.Max(MinSegments, dataBytes / Superblock.SegmentBytes);
        return new SegmentTable(Storage, Superblock.SegmentBytes, slotCount, metadataBytes);
    }

    private WalFileManager CreateWalFileManager()
    {
        int maxRetainedFiles = (int)(MaxWalBytes / Superblock.WalFileBytes) + SpareWalFiles;
        bool canUseSegments = Storage.HasSharedSync && Superblock.SegmentBytes >= Superblock.WalFileBytes;
        SegmentTable? segments = canUseSegments ? Segments : null;
        return new WalFileManager(Storage, Superblock.WalFileBytes, maxRetainedFiles, segments, StoreLock);
    }

    /// <summary>Writes the manifest. If the disk is full, free segments are deleted until it fits.</summary>
    private void WriteManifest(Manifest manifest)
    {
        while (true)
        {
            try
            {
                manifest.Write(Storage);
                return;
            }
            catch (DiskFullException)
            {
                bool freedSpace = FreeSpaceForIndex(isUrgent: true);
                if (!freedSpace)
                {
                    throw;
                }
            }
        }
    }

    /// <summary>A waiter registration, which ends when it is disposed.</summary>
    public readonly struct WaitScope : IDisposable
    {
        private readonly EngineContext _engine;

        public WaitScope(EngineContext engine)
        {
            _engine = engine;
            Interlocked.Increment(ref engine._waiters);
        }

        public void Dispose() => Interlocked.Decrement(ref _engine._waiters);
    }
}
