using System.Diagnostics;
using Cairn.Common;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Rings;
using Cairn.Store.Segments;
using Cairn.Store.Wal;

namespace Cairn.Store.Commit;

/// <summary>
/// Makes one batch at a time durable and maintains the commit counters. Only the current writer of the
/// <see cref="CommitQueue"/> may call its methods, but any thread may read the counters.
/// </summary>
/// <remarks>
/// A batch counts as durable only after its bulk data and its WAL records have been written and synced. A crash before
/// that loses only transactions that were never acknowledged: replay discards a torn batch, and
/// <see cref="LastBatchVerifier"/> detects a batch that reached the disk without its bulk data.
/// </remarks>
internal sealed class WalCommitter : IDisposable
{
    private readonly EngineContext _engine;
    private readonly BulkWriter _bulk;
    private readonly Action _waitForBulk;
    private readonly WriteGroup _writes = new();

    /// <summary>The <see cref="Stopwatch"/> timestamp at which the write of the current batch began.</summary>
    private long _startedAt;

    /// <summary>The size of the current batch in the WAL, including padding.</summary>
    private int _batchBytes;

    private int _inFlight;
    private long _inFlightBytes;
    private long _walBytes;
    private long _bytesWritten;
    private ulong _durableSequence;

    /// <param name="waitForBulk">
    /// Waits until the bulk data of <see cref="Batch"/> has been written, so that the next sync covers it.
    /// </param>
    public WalCommitter(EngineContext engine, WalWriter wal, BulkWriter bulk, Action waitForBulk)
    {
        _engine = engine;
        Wal = wal;
        _bulk = bulk;
        _waitForBulk = waitForBulk;
        _durableSequence = engine.Sequence;
        _walBytes = engine.WalFileManager.InUseBytes;
        UnsealedSince = _walBytes > 0 ? Stopwatch.GetTimestamp() : null;
    }

    public WalWriter Wal { get; }

    /// <summary>The batch that is being written.</summary>
    public CommitBatch Batch { get; set; } = new();

    /// <summary>
    /// The time at which the last batch became durable, if no batch has followed it. See <see cref="WriteSealBatch"/>.
    /// </summary>
    public long? UnsealedSince { get; private set; }

    public LatencyMeter Latency { get; } = new();

    public int InFlight => Volatile.Read(ref _inFlight);

    public long InFlightBytes => Volatile.Read(ref _inFlightBytes);

    public ulong DurableSequence => Volatile.Read(ref _durableSequence);

    public long WalBytes => Volatile.Read(ref _walBytes);

    public long BytesWritten => Volatile.Read(ref _bytesWritten);

    /// <summary>Resets the WAL byte count. Thread-safe.</summary>
    public void ResetWalBytes() => Volatile.Write(ref _walBytes, 0);

    /// <summary>Adds a transaction to the in-flight counters. Thread-safe.</summary>
    public void RecordSubmitted(PendingTransaction transaction)
    {
        Interlocked.Add(ref _inFlightBytes, transaction.Bytes);
        Interlocked.Increment(ref _inFlight);
    }

    /// <summary>Writes the batch and waits until it is durable.</summary>
    public void Write()
    {
        _startedAt = Stopwatch.GetTimestamp();
        if (Batch.HasBulk)
        {
            _bulk.BeginInlineWrite(_writes);
        }

        _batchBytes = Wal.Write(Batch.Buffer, Batch.Transactions[0].Sequence, _writes);
        _writes.SubmitAndWait();
        if (Batch.HasBulk)
        {
            _bulk.EndInlineWrite();
            _waitForBulk();
        }

        Wal.Sync();
        MarkDurable();
    }

    /// <summary>
    /// Returns the location at which a ring can write the batch, or null if one write is not enough because the batch
    /// has bulk data or needs a new WAL file.
    /// </summary>
    public FileLocation? FindRingWriteLocation(CommitBatch batch) =>
        batch.HasBulk ? null : Wal.FindNextLocation(batch.Buffer);

    /// <summary>Starts writing the batch. The waiter must call <see cref="EndRingWrite"/>.</summary>
    public void BeginRingWrite(DiskRing ring, FileLocation location, IRingWaiter waiter)
    {
        _startedAt = Stopwatch.GetTimestamp();
        _batchBytes = Wal.Reserve(Batch.Buffer, Batch.Transactions[0].Sequence);
        Batch.Buffer.WriteTo(ring, location, waiter);
    }

    /// <summary>Completes a ring write and ensures that the batch is durable, which it usually already is.</summary>
    /// <exception cref="IOException">The disk has failed.</exception>
    public void EndRingWrite(FileLocation location, int result)
    {
        if (result < 0 && !IsRetryable(errno: -result))
        {
            throw Posix.CreateException("write", location.File.Name, -result);
        }

        if (result != _batchBytes)
        {
            // The write was short or interrupted, so the same bytes are written to the same location again.
            Batch.Buffer.WriteTo(location.File, location.Offset, _writes);
            _writes.SubmitAndWait();
            location.File.Sync();
        }

        MarkDurable();
    }

    /// <summary>
    /// Writes an empty batch after the last one, as proof that the last one was written completely. If that batch is
    /// later corrupted, replay reports the corruption instead of treating it as a torn write. A busy WAL needs no
    /// seals, since each batch serves as proof for the previous one.
    /// </summary>
    public void WriteSealBatch()
    {
        _batchBytes = Wal.Write(Batch.Buffer, DurableSequence + 1, _writes);
        _writes.SubmitAndWait();
        Wal.Sync();
        UnsealedSince = null;
        RecordBytesWritten();
    }

    public void Dispose()
    {
        Wal.Dispose();
        Batch.Dispose();
    }

    private static bool IsRetryable(int errno) => errno is Posix.Interrupted or Posix.WouldBlock or Posix.Cancelled;

    /// <summary>
    /// Publishes that the batch is durable, and wakes the threads that wait for the counters to change.
    /// </summary>
    private void MarkDurable()
    {
        Invariant.Require(
            Batch.Transactions[0].Sequence == DurableSequence + 1,
            $"transaction {Batch.Transactions[0].Sequence} must directly follow {DurableSequence} in the WAL"
        );

        Latency.Record(_startedAt);

        // This notes where the WAL has put each small write, and also returns the total size of the transactions.
        long completedBytes = RecordDataLocations();

        // This starts the idle timer after which an empty batch (a seal) is written to prove that this one is complete.
        UnsealedSince = Stopwatch.GetTimestamp();
        RecordBytesWritten();
        Volatile.Write(ref _durableSequence, Batch.Transactions[^1].Sequence);

        ReleaseBulkDataInMemory();

        // Submitters that are throttled by the in-flight limits may now continue.
        Interlocked.Add(ref _inFlightBytes, -completedBytes);
        Interlocked.Add(ref _inFlight, -Batch.Count);
        _engine.NotifyWaiters();
    }

    /// <summary>Records in each transaction where the WAL has put the data of its small writes.</summary>
    /// <returns>The total size of the transactions.</returns>
    private long RecordDataLocations()
    {
        long completedBytes = 0;
        (int? slot, int position) = Wal.BlocksLocation;
        foreach (PendingTransaction transaction in Batch.Transactions)
        {
            // If the WAL file is a segment, this may be the permanent location of small writes.
            transaction.SetBlobLocations(slot, position);
            position += transaction.BlockBytes;
            completedBytes += transaction.Bytes;
        }

        return completedBytes;
    }

    /// <summary>The bulk data is now on disk, so reads no longer need its copy in memory.</summary>
    private void ReleaseBulkDataInMemory()
    {
        if (Batch.HasBulk)
        {
            using (_engine.StoreLock.Enter())
            {
                RemovePendingAppends();
            }
        }
    }

    private void RecordBytesWritten()
    {
        Interlocked.Add(ref _walBytes, _batchBytes);
        Interlocked.Add(ref _bytesWritten, _batchBytes);
    }

    /// <summary>
    /// Removes the pending appends, so that reads get the bulk data from disk instead of from memory. The caller holds
    /// the store's lock.
    /// </summary>
    private void RemovePendingAppends()
    {
        foreach (PendingTransaction transaction in Batch.Transactions)
        {
            foreach (PendingAppend append in transaction.Appends)
            {
                append.Segment.Pending.Remove(append);
                Interlocked.Add(ref _bytesWritten, AlignedBuffer.RoundUp(append.Length));
            }
        }
    }
}
