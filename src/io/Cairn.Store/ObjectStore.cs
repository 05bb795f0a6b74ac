using System.Numerics;
using System.Security.Cryptography;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Store.Commit;
using Cairn.Store.Conversion;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Layout;
using Cairn.Store.Maintenance;
using Cairn.Store.Reading;
using Cairn.Store.Transactions;

namespace Cairn.Store;

/// <summary>
/// The object store of one disk. Recent writes are in a WAL, and data is in log-structured segments. The index is kept
/// in memory and on disk, and is checkpointed in the background. See the project's README for the design and the
/// on-disk format.
/// </summary>
public sealed class ObjectStore : IObjectStore
{
    private const int MinSegmentBytes = 512 << 10;
    private const int MinWalFileBytes = 256 << 10;
    private const int MinCapacityBytes = 16 << 20;

    private readonly EngineContext _engine;
    private readonly CommitQueue _commits;
    private readonly MaintenanceLoop _maintenance;
    private readonly TransactionSubmitter _submitter;
    private int _disposed;

    private ObjectStore(EngineContext engine)
    {
        _engine = engine;
        _commits = new CommitQueue(engine, () => _maintenance?.WakeIfNeeded());
        _maintenance = new MaintenanceLoop(engine, _commits);
        _submitter = new TransactionSubmitter(engine, _commits, _maintenance.Wake);
        View = new StoreView(engine);
        _maintenance.Start(_submitter);
    }

    public StoreIdentity Identity => _engine.Superblock.Identity;

    public IReadOnlyList<MetadataRepair> MetadataRepairs { get; private init; } = [];

    public Task<StoreFailedException> Failed => _engine.Failed;

    public StoreUsage Usage =>
        new(_engine.Space.TotalBytes, _engine.Space.UsedBytes, _engine.Catalog.DataBytes, _engine.Catalog.ObjectCount);

    public CleaningCost CleaningCost => _engine.CleaningCost.Total;

    public LatencyMeter CommitLatency => _commits.Latency;

    public LatencyMeter ReadLatency => View.DiskLatency;

    public ulong DurableSequence => _commits.DurableSequence;

    public bool HasPending => _commits.InFlight > 0;

    public bool NeedsPrefetching => _engine.IndexReader.HasMissedRecently;

    /// <summary>The total number of bytes written to the disk since the store was opened.</summary>
    public long BytesWritten => _commits.BytesWritten + _maintenance.BytesWritten;

    /// <summary>The memory used by the data cache.</summary>
    public long CacheBytes
    {
        get
        {
            lock (_engine.StoreLock)
            {
                return _engine.Cache.Bytes;
            }
        }
    }

    /// <summary>The number of 4 KiB units evicted from the data cache since the store was opened.</summary>
    public long CacheEvictions
    {
        get
        {
            lock (_engine.StoreLock)
            {
                return _engine.Cache.Evictions;
            }
        }
    }

    /// <summary>
    /// Sets a new limit for the data cache. Memory above the limit is released to the operating system before this
    /// method returns.
    /// </summary>
    public void SetCacheLimit(long maxBytes)
    {
        lock (_engine.StoreLock)
        {
            _engine.Cache.MaxBytes = maxBytes;
        }

        // The lock is released after each slab, so that a large reduction does not hold it for long.
        bool hasMore = true;
        while (hasMore)
        {
            lock (_engine.StoreLock)
            {
                hasMore = _engine.Cache.ShrinkByOneSlab();
            }
        }
    }

    /// <summary>
    /// Creates an empty store (mkfs), either in a file in the directory or on the entire block device specified in the
    /// options.
    /// </summary>
    /// <exception cref="StoreFormatException">
    /// The directory already contains a store, or the device is not empty.
    /// </exception>
    public static void Create(string directory, StoreIdentity identity, StoreOptions options)
    {
        using IBlockStorage storage = BlockStorageFactory.Create(directory, identity, options);
        long capacity = storage.DeviceCapacityBytes ?? options.CapacityBytes;
        Create(storage, identity, options with { CapacityBytes = capacity });
        BlockStorageFactory.CompleteCreation(directory, storage);
    }

    /// <summary>
    /// Opens a store and runs crash recovery. Afterwards it contains every acknowledged transaction in full.
    /// </summary>
    /// <exception cref="StoreFormatException">There is no store, or it has an unsupported format version.</exception>
    /// <exception cref="StoreInUseException">Another process has the store open.</exception>
    /// <exception cref="StoreFailedException">The store is corrupt and cannot be recovered from the WAL.</exception>
    public static Task<ObjectStore> OpenAsync(
        string directory,
        StoreOptions options,
        CancellationToken cancellationToken
    ) => Task.Run(() => Open(BlockStorageFactory.Open(directory), options), cancellationToken);

    public void Submit(
        PgId pg,
        StoreTransaction transaction,
        ICommitSink sink,
        ulong token,
        bool shouldCache = false,
        bool more = false
    ) => _submitter.Submit(pg, transaction, sink, token, shouldCache, more);

    public Task? Prefetch(PgId pg, StoreTransaction transaction) =>
        _engine.IndexReader.Prefetch((_engine.Catalog, pg, transaction), static state =>
            TransactionPrefetcher.Prefetch(state.Catalog, state.pg, state.transaction)
        );

    public Task? Prefetch(PgId pg, ObjectId id, IReadOnlyList<ObjectOp> steps) =>
        _engine.IndexReader.Prefetch((_engine.Catalog, pg, id, steps), static state =>
            TransactionPrefetcher.Prefetch(state.Catalog, state.pg, state.id, state.steps)
        );

    public void Kick() => _commits.Kick();

    public ValueTask SubmitAsync(PgId pg, StoreTransaction transaction, CancellationToken cancellationToken)
    {
        if (cancellationToken.IsCancellationRequested)
        {
            return ValueTask.FromCanceled(cancellationToken);
        }

        // The store completes the pooled waiter when the transaction is durable. Awaiting it returns it to the pool.
        CommitWaiter waiter = CommitWaiter.Rent();
        ValueTask durable = waiter.Task;
        try
        {
            Submit(pg, transaction, waiter, token: 0);
        }
        catch (Exception e)
        {
            // The waiter will never be awaited, so it is returned here.
            waiter.Return();
            return ValueTask.FromException(e);
        }

        if (!cancellationToken.CanBeCanceled)
        {
            return durable;
        }

        // Cancellation ends only the wait. The transaction is still committed.
        Task cancelableWait = durable.AsTask().WaitAsync(cancellationToken);
        return new ValueTask(cancelableWait);
    }

    public ValueTask<StoreBuffer?> ReadAsync(
        PgId pg,
        ObjectId id,
        ulong offset,
        int length,
        CancellationToken cancellationToken
    ) => View.ReadAsync(pg, id, offset, length, CacheMode.Random, cancellationToken);

    public ValueTask<StoreBuffer?> ReadForSendAsync(
        PgId pg,
        ObjectId id,
        ulong offset,
        int length,
        CancellationToken cancellationToken
    ) => View.ReadAsync(pg, id, offset, length, CacheMode.RandomForSend, cancellationToken);

    public ValueTask<StoreBuffer?> ReadUncachedAsync(
        PgId pg,
        ObjectId id,
        ulong offset,
        int length,
        CancellationToken cancellationToken
    ) => View.ReadAsync(pg, id, offset, length, CacheMode.Bypass, cancellationToken);

    /// <summary>Completes when all previously submitted transactions are in a durable checkpoint.</summary>
    public Task CheckpointAsync() => _maintenance.CheckpointAsync();

    public bool CollectionExists(PgId pg) => View.CollectionExists(pg);

    public IReadOnlyList<PgId> ListCollections() => View.ListCollections();

    public bool TryStat(PgId pg, ObjectId id, out ObjectStat stat) => View.TryStat(pg, id, out stat);

    public IReadOnlyList<StoredRange> ListAllocatedRanges(PgId pg, ObjectId id, ulong offset, ulong length) =>
        View.ListAllocatedRanges(pg, id, offset, length);

    public IReadOnlyList<StoredRange> ListChangedRanges(PgId pg, ObjectId clone) => View.ListChangedRanges(pg, clone);

    public long GetCloneBytes(PgId pg) => View.GetCloneBytes(pg);

    public long GetMetadataBytes(PgId pg) => View.GetMetadataBytes(pg);

    public IReadOnlyList<UsageEntry>? ListUsage(PgId pg, UsageQuery query, int max) => View.ListUsage(pg, query, max);

    public byte[]? GetXattr(PgId pg, ObjectId id, string name) => View.GetXattr(pg, id, name);

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetXattrs(PgId pg, ObjectId id) => View.GetXattrs(pg, id);

    public byte[]? GetOmap(PgId pg, ObjectId id, string key) => View.GetOmap(pg, id, key);

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListOmap(PgId pg, ObjectId id, OmapRange range, int max) =>
        View.ListOmap(pg, id, range, max);

    public IReadOnlyList<(ObjectId Id, ObjectStat Stat)> ListObjects(PgId pg, ObjectId? after, int max) =>
        View.ListObjects(pg, after, max);

    public IReadOnlyList<ObjectId> ListByNamespace(PgId pg, ObjectId? after, int max, Func<ObjectId, bool> isSkipped) =>
        View.ListByNamespace(pg, after, max, isSkipped);

    public byte[]? GetMeta(PgId pg, string key) => View.GetMeta(pg, key);

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListMeta(PgId pg, string from, string to) =>
        View.ListMeta(pg, from, to);

    public IReadOnlyList<KeyValuePair<Eversion, byte[]>> ListLog(PgId pg) => View.ListLog(pg);

    /// <summary>
    /// Makes all transactions durable, writes a checkpoint to speed up the next startup, and closes the store.
    /// </summary>
    public async ValueTask DisposeAsync()
    {
        bool wasDisposed = Interlocked.Exchange(ref _disposed, 1) != 0;
        if (wasDisposed)
        {
            return;
        }

        if (!_engine.HasFailed)
        {
            try
            {
                await CheckpointAsync();
            }
            catch (StoreFailedException)
            {
                // The disk failed during the checkpoint. The next startup replays the WAL.
            }
        }

        await StopAsync();
        TrimWalUnlessFailed();
        _engine.Dispose();
    }

    /// <summary>Discards the WAL if the checkpoint covers all of it. Writing must have stopped.</summary>
    private void TrimWalUnlessFailed()
    {
        try
        {
            if (!_engine.HasFailed)
            {
                _maintenance.TrimWalOnShutdown();
            }
        }
        catch (IOException e)
        {
            _engine.Fail(e); // Nothing is lost: the next startup replays more of the WAL.
        }
    }

    /// <summary>Writes an empty store to the storage: its manifest, directories and superblock.</summary>
    internal static void Create(IBlockStorage storage, StoreIdentity identity, StoreOptions options)
    {
        long capacity = options.CapacityBytes;
        bool usesDefaultSegmentSize = options.SegmentBytes == 0;
        if (capacity < MinCapacityBytes && usesDefaultSegmentSize)
        {
            throw new ArgumentException($"a store of {capacity} bytes is too small; the minimum is 16 MiB");
        }

        int segmentBytes = ChooseSegmentBytes(options);
        int walFileBytes = ChooseWalFileBytes(options, segmentBytes);
        ValidateFileSizes(segmentBytes, walFileBytes);
        ulong salt = BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(sizeof(ulong)));

        var manifest = new Manifest(Checkpoint: 0, Sequence: 0, WalFile: 1, WalSequence: 1, NextTable: 1, Runs: []);
        manifest.Write(storage);
        CreateSubdirectories(storage);

        // The superblock is written last, because the store does not exist until it has one.
        var superblock = new Superblock(identity, salt, capacity, segmentBytes, walFileBytes);
        superblock.Write(storage);
    }

    private static void CreateSubdirectories(IBlockStorage storage)
    {
        // Creating a placeholder file in a directory also creates the directory.
        string[] subdirectories = ["wal", "data", "index"];
        foreach (string subdirectory in subdirectories)
        {
            storage.Open(subdirectory + "/.keep", create: true).Dispose();
            storage.SyncDirectory(subdirectory);
        }
    }

    /// <summary>Recovers the store and starts its threads. If recovery fails, the storage is disposed.</summary>
    internal static ObjectStore Open(IBlockStorage storage, StoreOptions options)
    {
        EngineContext engine;
        List<MetadataRepair> repairs;
        try
        {
            // ReadSuperblock rejects an unsupported format. It comes before any write, so such a store stays unchanged.
            Superblock superblock = StoreLoader.ReadSuperblock(storage);
            repairs = MetadataCopies.Repair(storage);
            if (storage is SplitStorage pair)
            {
                // Both devices get a new shared token, so that an older copy of either is rejected from now on.
                pair.RotatePairingToken();
            }

            StoreConverter.ConvertIfNeeded(storage, superblock);
            GrowToDevices(storage, superblock);

            // Destaging lets the replay move small writes from the WAL to data files.
            engine = StoreLoader.Load(storage, options, destage: true);
        }
        catch
        {
            storage.Dispose();
            throw;
        }

        return new ObjectStore(engine) { MetadataRepairs = repairs };
    }

    /// <summary>
    /// Takes over the space that the devices have gained: first in their labels, and then in the superblock. Each step
    /// depends only on what is on the disk, so the next start finishes the work after a crash.
    /// </summary>
    private static void GrowToDevices(IBlockStorage storage, Superblock superblock)
    {
        storage.Grow();

        long capacity = storage.DeviceCapacityBytes ?? superblock.CapacityBytes;
        if (capacity > superblock.CapacityBytes)
        {
            Superblock grown = superblock with { CapacityBytes = capacity };
            grown.Write(storage);
        }
    }

    internal static ObjectStore Start(EngineContext engine) => new(engine);

    internal StoreView View { get; }

    internal EngineContext Engine => _engine;

    /// <summary>Whether no space is being reclaimed and no runs are being merged, and neither is needed.</summary>
    internal bool IsSettled => _maintenance.IsSettled;

    /// <summary>Completes when a shutdown has only commits left to finish.</summary>
    internal Task MaintenanceCompletion => _maintenance.Completion;

    /// <summary>
    /// Closes the store without a checkpoint. This is like a crash, except that the threads are stopped.
    /// </summary>
    internal async ValueTask CloseWithoutCheckpointAsync()
    {
        _disposed = 1;
        await StopAsync();
        _engine.Dispose();
    }

    private async Task StopAsync()
    {
        await View.StopAsync();
        await _maintenance.DisposeAsync();
        await _commits.DisposeAsync();
    }

    private static int ChooseSegmentBytes(StoreOptions options)
    {
        if (options.SegmentBytes > 0)
        {
            return options.SegmentBytes;
        }

        return ClampToPowerOfTwo(options.CapacityBytes / 256, min: 1 << 20, max: 32 << 20);
    }

    private static int ChooseWalFileBytes(StoreOptions options, int segmentBytes)
    {
        if (options.WalFileBytes > 0)
        {
            return options.WalFileBytes;
        }

        int preferredBytes = ClampToPowerOfTwo(options.CapacityBytes / 128, min: 1 << 20, max: 16 << 20);
        return Math.Min(preferredBytes, segmentBytes);
    }

    private static void ValidateFileSizes(int segmentBytes, int walFileBytes)
    {
        bool isSegmentSizeValid = BitOperations.IsPow2(segmentBytes) && segmentBytes >= MinSegmentBytes;
        bool isWalFileSizeValid = walFileBytes % IBlockFile.BlockSize == 0 && walFileBytes >= MinWalFileBytes;
        if (!isSegmentSizeValid || !isWalFileSizeValid)
        {
            throw new ArgumentException(
                $"the segment size must be a power of two of at least {MinSegmentBytes} bytes, "
                    + "and the WAL file size must be a multiple of the block size "
                    + $"and at least {MinWalFileBytes} bytes"
            );
        }
    }

    /// <summary>Rounds a value up to a power of two, and limits the result to the given range.</summary>
    private static int ClampToPowerOfTwo(long value, int min, int max)
    {
        long powerOfTwo = (long)BitOperations.RoundUpToPowerOf2((ulong)value);
        return (int)Math.Clamp(powerOfTwo, min, max);
    }
}
