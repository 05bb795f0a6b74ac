using System.Diagnostics;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Rings;
using Cairn.Store.Segments;
using Cairn.Store.Wal;

namespace Cairn.Store.Commit;

/// <summary>
/// Makes one batch durable, and keeps the figures of what is. Only the present writer of the <see cref="CommitQueue"/> may call its
/// methods. Any thread may read the figures.
/// </summary>
internal sealed class WalCommit : IDisposable
{
    private readonly EngineContext _engine;
    private readonly BulkWriter _bulk;
    private readonly Action _awaitBulk;
    private readonly WriteGroup _writes = new();
    private long _begun;
    private int _written;
    private int _inFlight;
    private long _inFlightBytes;
    private long _walBytes;
    private long _bytesWritten;
    private ulong _durableSequence;

    /// <param name="awaitBulk">Waits until the large data of <see cref="Batch"/> is written, so that the coming sync covers it.</param>
    public WalCommit(EngineContext engine, WalWriter wal, BulkWriter bulk, Action awaitBulk)
    {
        (_engine, Wal, _bulk, _awaitBulk) = (engine, wal, bulk, awaitBulk);
        _durableSequence = engine.Sequence;
        _walBytes = engine.WalFiles.InUseBytes;
        UnsealedSince = _walBytes > 0 ? Stopwatch.GetTimestamp() : null;
    }

    public WalWriter Wal { get; }

    /// <summary>The batch that is being written.</summary>
    public CommitBatch Batch { get; set; } = new();

    /// <summary>When the last batch became durable, if no batch has followed it: see <see cref="Seal"/>.</summary>
    public long? UnsealedSince { get; private set; }

    public LatencyMeter Latency { get; } = new();

    public int InFlight => Volatile.Read(ref _inFlight);

    public long InFlightBytes => Volatile.Read(ref _inFlightBytes);

    public ulong DurableSequence => Volatile.Read(ref _durableSequence);

    public long WalBytes => Volatile.Read(ref _walBytes);

    public long BytesWritten => Volatile.Read(ref _bytesWritten);

    /// <summary>Any thread may call this.</summary>
    public void CountWalFromHere() => Volatile.Write(ref _walBytes, 0);

    /// <summary>Any thread may call this.</summary>
    public void CountSubmitted(PendingTransaction transaction)
    {
        Interlocked.Add(ref _inFlightBytes, transaction.Bytes);
        Interlocked.Increment(ref _inFlight);
    }

    /// <summary>Returns when the batch is durable.</summary>
    public void Write()
    {
        _begun = Stopwatch.GetTimestamp();
        if (Batch.HasBulk)
        {
            _bulk.BeginLittle(_writes);
        }

        _written = Wal.Write(Batch.Buffer, Batch.Transactions[0].Sequence, _writes);
        _writes.End();
        if (Batch.HasBulk)
        {
            _bulk.EndLittle();
            _awaitBulk();
        }

        Wal.Sync();
        NoteDurable();
    }

    /// <summary>
    /// Where a ring would write a batch. It can if one write is all that the batch needs: no large data, no next file of the WAL.
    /// </summary>
    public FilePlace? PlaceForRing(CommitBatch batch) => batch.HasBulk ? null : Wal.FindNext(batch.Buffer);

    /// <summary>Begins to write the batch. The waiter has to call <see cref="EndOnRing"/>.</summary>
    public void BeginOnRing(DiskRing ring, FilePlace place, IRingWaiter waiter)
    {
        _begun = Stopwatch.GetTimestamp();
        _written = Wal.Place(Batch.Buffer, Batch.Transactions[0].Sequence);
        Batch.Buffer.WriteTo(ring, place, waiter);
    }

    /// <summary>Returns when the batch is durable, which it usually is already.</summary>
    /// <exception cref="IOException">The disk has failed.</exception>
    public void EndOnRing(FilePlace place, int result)
    {
        if (result < 0 && -result is not (Posix.Interrupted or Posix.WouldBlock or Posix.Cancelled))
        {
            throw Posix.Failure("write", place.File.Name, -result);
        }

        if (result != _written)
        {
            // The kernel has cut it short. The same bytes go to the same place once more.
            Batch.Buffer.WriteTo(place.File, place.Offset, _writes);
            _writes.End();
            place.File.Sync();
        }

        NoteDurable();
    }

    /// <summary>
    /// Writes an empty batch behind the last one. It proves that the last one was written completely. If a bit flips in that later, a start
    /// knows that it is damaged, and does not take it for a write that a crash has cut short. A busy WAL needs no seals, since each batch
    /// proves the one before it.
    /// </summary>
    public void Seal()
    {
        _written = Wal.Write(Batch.Buffer, DurableSequence + 1, _writes);
        _writes.End();
        Wal.Sync();
        UnsealedSince = null;
        CountWritten();
    }

    public void Dispose()
    {
        Wal.Dispose();
        _writes.Dispose();
        Batch.Dispose();
    }

    private void NoteDurable()
    {
        Latency.Note(_begun);
        long bytes = 0;
        (int? slot, int position) = Wal.BlocksAt;
        foreach (PendingTransaction transaction in Batch.Transactions)
        {
            // If the WAL's file is a segment, this may be the place of small data for good.
            transaction.SetPlaces(slot, position);
            position += transaction.BlockBytes;
            bytes += transaction.Bytes;
        }

        UnsealedSince = Stopwatch.GetTimestamp();
        CountWritten();
        Volatile.Write(ref _durableSequence, Batch.Transactions[^1].Sequence);
        if (Batch.HasBulk)
        {
            using (_engine.Gate.Enter())
            {
                ForgetAppends();
            }
        }

        Interlocked.Add(ref _inFlightBytes, -bytes);
        Interlocked.Add(ref _inFlight, -Batch.Count);
        _engine.NotifyWaiters();
    }

    private void CountWritten()
    {
        Interlocked.Add(ref _walBytes, _written);
        Interlocked.Add(ref _bytesWritten, _written);
    }

    /// <summary>From now on reads take this large data from the disk, and no longer from memory.</summary>
    private void ForgetAppends()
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
