using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Store.Reading;

namespace Cairn.Store;

/// <summary>
/// Stores the objects of one disk. It is thread-safe, but the transactions of one PG must come from one thread at a
/// time.
/// </summary>
public interface IObjectStore : IObjectCatalog, IAsyncDisposable
{
    /// <summary>
    /// Smaller writes are copied when they are submitted. Larger ones may be written straight from the caller's buffer.
    /// </summary>
    const int MinBorrowedBytes = 16 << 10;

    /// <summary>The cluster and OSD this store belongs to, as written by mkfs.</summary>
    StoreIdentity Identity { get; }

    /// <summary>The bad copies of the store's own metadata that were found when it was opened.</summary>
    IReadOnlyList<MetadataRepair> MetadataRepairs { get; }

    /// <summary>The cleaning that has slowed writers down since the store was opened.</summary>
    CleaningCost CleaningCost { get; }

    /// <summary>
    /// Applies a transaction atomically. It is visible to all reads when this method returns, and
    /// <paramref name="sink"/> is notified when it is on stable storage. The transactions of one PG become durable in
    /// submission order.
    /// </summary>
    /// <param name="transaction">
    /// The transaction. The store borrows the data of writes of at least <see cref="MinBorrowedBytes"/> bytes, so it
    /// must not be modified until the sink is notified.
    /// </param>
    /// <exception cref="StoreFullException">
    /// Free space is below the reserve and the transaction does not free space. Nothing was changed.
    /// </exception>
    /// <exception cref="StoreFailedException">
    /// The disk has failed, and the store rejects all further operations.
    /// </exception>
    /// <param name="shouldCache">
    /// Whether clients read these objects from this store, as they do on a PG's primary. If so, small writes stay in
    /// the cache if they fit.
    /// </param>
    /// <param name="more">
    /// Whether the caller will submit more transactions immediately and then call <see cref="Kick"/>. If so, the store
    /// does not start a disk write for this transaction alone.
    /// </param>
    void Submit(
        PgId pg,
        StoreTransaction transaction,
        ICommitSink sink,
        ulong token,
        bool shouldCache = false,
        bool more = false
    );

    /// <summary>
    /// Loads the metadata that a transaction needs, so that submitting it does not wait for the disk.
    /// </summary>
    /// <returns>Null if all of it is cached. The task never fails: the transaction reports any error.</returns>
    Task? Prefetch(PgId pg, StoreTransaction transaction);

    /// <summary>Loads the metadata that the steps of a client's operation probably need.</summary>
    /// <returns>Null if all of it is cached. The task never fails.</returns>
    Task? Prefetch(PgId pg, ObjectId id, IReadOnlyList<ObjectOp> steps);

    /// <summary>Starts writing the transactions that were deferred because more were expected.</summary>
    void Kick();

    /// <summary>
    /// Like <see cref="Submit"/>, but completes when the transaction is durable. Cancellation ends only the wait: the
    /// write continues, and its data is still borrowed.
    /// </summary>
    ValueTask SubmitAsync(PgId pg, StoreTransaction transaction, CancellationToken cancellationToken);

    /// <summary>
    /// Reads data and verifies the checksum of every block. Returns fewer bytes at the end of the object.
    /// </summary>
    /// <returns>A buffer that the caller owns, or null if the object does not exist.</returns>
    /// <exception cref="ObjectCorruptException">
    /// A block does not match its checksum, or the disk could not read it.
    /// </exception>
    ValueTask<StoreBuffer?> ReadAsync(
        PgId pg,
        ObjectId id,
        ulong offset,
        int length,
        CancellationToken cancellationToken
    );

    /// <summary>
    /// Like <see cref="ReadAsync"/>, for a reply to a process on this host. Reading data that is in the page cache may
    /// be deferred (<see cref="ChecksummedMemory.GetDeferredData"/>), in which case only the receiver verifies it. If
    /// verification fails, <see cref="ReadAsync"/> either returns the correct data or reports the corruption.
    /// </summary>
    ValueTask<StoreBuffer?> ReadForSendAsync(
        PgId pg,
        ObjectId id,
        ulong offset,
        int length,
        CancellationToken cancellationToken
    );

    /// <summary>
    /// Like <see cref="ReadAsync"/>, for verifying the data on disk. It neither reads from the cache, which would hide
    /// corruption, nor fills it.
    /// </summary>
    ValueTask<StoreBuffer?> ReadUncachedAsync(
        PgId pg,
        ObjectId id,
        ulong offset,
        int length,
        CancellationToken cancellationToken
    );

    /// <summary>The sequence number of the last durable transaction.</summary>
    ulong DurableSequence { get; }

    /// <summary>Whether any transactions are not durable yet.</summary>
    bool HasPending { get; }

    /// <summary>
    /// Whether any recent lookup had to read the index from the disk, so that prefetching is worth its cost.
    /// </summary>
    bool NeedsPrefetching { get; }

    StoreUsage Usage { get; }

    /// <summary>The time that the disk takes to make a batch of transactions durable.</summary>
    LatencyMeter CommitLatency { get; }

    /// <summary>The latency of disk reads. Reads served from the kernel's page cache are excluded.</summary>
    LatencyMeter ReadLatency { get; }

    /// <summary>Completes with the reason when the disk has failed and the daemon must stop.</summary>
    Task<StoreFailedException> Failed { get; }
}

/// <summary>
/// Receives commit notifications. It is called on the thread that completes the commit, such as the store's commit
/// thread or an event loop, and must not block.
/// </summary>
public interface ICommitSink
{
    void OnCommitted(PgId pg, ulong token);
}

public sealed record StoreIdentity(Guid Fsid, Guid OsdUuid, int OsdId);

/// <param name="TotalBytes">The space available to the store.</param>
/// <param name="UsedBytes">
/// The space used by live data, the WAL and the index. Overwritten data that has not been cleaned yet is excluded,
/// since the cleaner reclaims it on demand.
/// </param>
/// <param name="DataBytes">The logical size of the object data, excluding holes and including clones.</param>
public readonly record struct StoreUsage(long TotalBytes, long UsedBytes, long DataBytes, long ObjectCount)
{
    public double UsedRatio => TotalBytes == 0 ? 1 : (double)UsedBytes / TotalBytes;
}

/// <summary>Bytes in a pooled array. The receiver owns the buffer, and must dispose it exactly once.</summary>
public sealed class StoreBuffer(byte[] array, int start, int length, Action<byte[]> release) : IDisposable
{
    private Action<byte[]>? _release = release;
    private ChecksummedMemory? _checksummed;
    private DeferredRead? _deferred;

    /// <summary>
    /// The data. It carries its block checksums (<see cref="ChecksummedMemory"/>) if all of it was read from disk in
    /// the units in which it was written.
    /// </summary>
    public ReadOnlyMemory<byte> Memory => _checksummed?.Memory ?? array.AsMemory(start, length);

    internal void SetChecksums(uint[] checksums) =>
        _checksummed = new ChecksummedMemory(array, start, length, checksums);

    internal void SetDeferredData(DeferredRead deferred, uint[] checksums)
    {
        _deferred = deferred;
        _checksummed = new ChecksummedMemory(array, start, length, checksums, deferred);
    }

    public void Dispose()
    {
        Action<byte[]>? releaseArray = Interlocked.Exchange(ref _release, null);
        if (releaseArray is null)
        {
            return;
        }

        _deferred?.Dispose();
        releaseArray(array);
    }
}

/// <summary>The store is full. Objects can still be removed.</summary>
public sealed class StoreFullException(string message) : IOException(message), IHasErrorCode
{
    public ErrorCode Code => ErrorCode.NoSpace;
}

/// <summary>
/// A disk write failed, or the store's files are corrupt and cannot be recovered from the WAL. The daemon must stop.
/// </summary>
public sealed class StoreFailedException(string message, Exception? inner = null)
    : IOException(message, inner),
        IHasErrorCode
{
    public ErrorCode Code => ErrorCode.StoreFailed;
}

/// <summary>The data on disk differs from what was written.</summary>
public sealed class ObjectCorruptException(string message, Exception? inner = null)
    : IOException(message, inner),
        IHasErrorCode
{
    public ErrorCode Code => ErrorCode.DataCorrupt;
}
