using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Reading;

namespace Cairn.Store;

/// <summary>
/// Stores the objects of one disk. It is thread-safe, but the transactions of one PG must come from one thread at a time.
/// </summary>
public interface IObjectStore : IObjectCatalog, IAsyncDisposable
{
    /// <summary>Smaller writes are copied when they are submitted. Larger ones may be written straight from the caller's buffer.</summary>
    const int LentBytesMin = 16 << 10;

    /// <summary>The cluster and OSD this store belongs to, as written by mkfs.</summary>
    StoreIdentity Identity { get; }

    /// <summary>
    /// Applies a transaction whole or not at all. When this returns, every read sees it; <paramref name="sink"/> is told when it is
    /// on stable media. Transactions of one PG become durable in the order submitted.
    /// </summary>
    /// <param name="transaction">
    /// The store borrows the data of writes of at least <see cref="LentBytesMin"/> bytes. Don't change it until the sink is told.
    /// </param>
    /// <exception cref="StoreFullException">
    /// Free space is under the reserve and the transaction is not one that frees space. Nothing was changed.
    /// </exception>
    /// <exception cref="StoreFailedException">The disk failed before; the store refuses all further work.</exception>
    /// <param name="isRead">
    /// Whether clients read these objects from this store, as they do on a PG's primary. Small data then stays in the cache if there is
    /// room.
    /// </param>
    /// <param name="more">
    /// Whether the caller has more to submit at once, and will then call <see cref="Kick"/>. The store does not start a disk write for this
    /// transaction alone.
    /// </param>
    void Submit(PgId pg, StoreTransaction transaction, ICommitSink sink, ulong token, bool isRead = false, bool more = false);

    /// <summary>Starts writing the transactions that were submitted with more to come.</summary>
    void Kick();

    /// <summary>
    /// As <see cref="Submit"/>; completes when durable. Cancelling ends the wait, not the write, and not the loan of its data.
    /// </summary>
    ValueTask SubmitAsync(PgId pg, StoreTransaction transaction, CancellationToken cancellationToken);

    /// <summary>Reads data with every block's checksum verified. Reads fewer bytes at the end of the object.</summary>
    /// <returns>A buffer that the caller owns, or null if the object does not exist.</returns>
    /// <exception cref="ObjectCorruptException">A block does not match its checksum, or the disk could not read it.</exception>
    ValueTask<StoreBuffer?> ReadAsync(PgId pg, ObjectId id, ulong offset, int length, CancellationToken cancellationToken);

    /// <summary>
    /// As <see cref="ReadAsync"/>, for an answer to a process of this machine: bytes that the kernel has in memory may be unread yet
    /// (<see cref="SummedMemory.UnreadOf"/>). Only their receiver verifies those; if they are wrong, <see cref="ReadAsync"/> finds the
    /// right ones, or that there are none.
    /// </summary>
    ValueTask<StoreBuffer?> ReadToSendAsync(PgId pg, ObjectId id, ulong offset, int length, CancellationToken cancellationToken);

    /// <summary>
    /// As <see cref="ReadAsync"/>, to check what is on the disk: neither from the cache, which would hide what the disk has lost, nor into
    /// it.
    /// </summary>
    ValueTask<StoreBuffer?> ReadStoredAsync(PgId pg, ObjectId id, ulong offset, int length, CancellationToken cancellationToken);

    /// <summary>Number of the last transaction that is on the disk.</summary>
    ulong DurableSequence { get; }

    /// <summary>Whether any transactions are not durable yet.</summary>
    bool HasPending { get; }

    /// <summary>Whether the store's lock can't be taken within half a second. The call may block for that long.</summary>
    bool IsLocked { get; }

    StoreUsage Usage { get; }

    /// <summary>How long the disk takes to make a batch of transactions durable.</summary>
    LatencyMeter CommitLatency { get; }

    /// <summary>How long reads from the disk take. Reads from the kernel's page cache don't count.</summary>
    LatencyMeter ReadLatency { get; }

    /// <summary>Completes, with the reason, when the disk failed and the daemon must stop.</summary>
    Task<StoreFailedException> Failed { get; }
}

/// <summary>Is told of durable transactions on the store's commit thread, so it must return at once.</summary>
public interface ICommitSink
{
    void Committed(PgId pg, ulong token);
}

public sealed record StoreIdentity(Guid Fsid, Guid OsdUuid, int OsdId);

/// <param name="TotalBytes">Space the store may use.</param>
/// <param name="UsedBytes">
/// Live data, WAL and index. Overwritten data that is not cleaned yet does not count, since the cleaner frees it when needed.
/// </param>
/// <param name="DataBytes">Object data as its readers count it: holes do not, clones do.</param>
public readonly record struct StoreUsage(long TotalBytes, long UsedBytes, long DataBytes, long ObjectCount)
{
    public double UsedRatio => TotalBytes == 0 ? 1 : (double)UsedBytes / TotalBytes;
}

/// <summary>Bytes in a pooled array. The receiver owns the buffer, and must dispose or abandon it exactly once.</summary>
public sealed class StoreBuffer(byte[] array, int start, int length, Action<byte[]> release, Action<byte[]>? forget = null) : IDisposable
{
    private Action<byte[]>? _release = release;
    private SummedMemory? _summed;
    private UnreadBytes? _unread;

    /// <summary>
    /// The bytes. They carry their blocks' checksums (<see cref="SummedMemory"/>) if all came from the disk as they were written.
    /// </summary>
    public ReadOnlyMemory<byte> Memory => _summed?.Memory ?? array.AsMemory(start, length);

    internal void KnowSums(uint[] sums) => _summed = new SummedMemory(array, start, length, sums);

    internal void KnowWhere(UnreadBytes unread, uint[] sums)
    {
        _unread = unread;
        _summed = new SummedMemory(array, start, length, sums, unread);
    }

    public void Dispose()
    {
        if (Interlocked.Exchange(ref _release, null) is { } release)
        {
            _unread?.Dispose();
            release(array);
        }
    }

    /// <summary>Leaves the array to the garbage collector, for cases where it is not known when the bytes are no longer needed.</summary>
    public void Abandon()
    {
        if (Interlocked.Exchange(ref _release, null) is not null)
        {
            _unread?.ReadBeforeItGoes();
            forget?.Invoke(array);
        }
    }
}

/// <summary>The store has no room left. Removing objects still works.</summary>
public sealed class StoreFullException(string message) : IOException(message), IHasErrorCode
{
    public ErrorCode Code => ErrorCode.NoSpace;
}

/// <summary>The disk failed a write or the files are damaged beyond what the WAL can heal. The daemon must stop.</summary>
public sealed class StoreFailedException(string message, Exception? inner = null) : IOException(message, inner), IHasErrorCode
{
    public ErrorCode Code => ErrorCode.StoreFailed;
}

/// <summary>The bytes on disk are not those that were written.</summary>
public sealed class ObjectCorruptException(string message, Exception? inner = null) : IOException(message, inner), IHasErrorCode
{
    public ErrorCode Code => ErrorCode.DataCorrupt;
}
