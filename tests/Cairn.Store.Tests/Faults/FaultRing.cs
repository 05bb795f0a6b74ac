using System.Collections.Concurrent;
using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Rings;

namespace Cairn.Store.Tests.Faults;

/// <summary>A ring over the recording disk. As with the kernel's, a durable write makes nothing durable but itself.</summary>
/// <param name="isAttended">A thread of the pool plays its loop. Else only who stands in does anything.</param>
internal sealed class FaultRing(bool isAttended = true) : DiskRing
{
    private const int IoError = 5;

    private readonly ConcurrentQueue<Action> _begun = new();
    private int _reads;
    private int _writes;

    public int Reads => Volatile.Read(ref _reads);

    public int Writes => Volatile.Read(ref _writes);

    internal override int RoomForReads => int.MaxValue;

    internal override bool IsBusy => !_begun.IsEmpty;

    /// <summary>Does something as the ring's loop.</summary>
    public T AsLoop<T>(Func<T> work)
    {
        Current = this;
        try
        {
            return work();
        }
        finally
        {
            Current = null;
        }
    }

    public void AsLoop(Action work) => AsLoop(() =>
    {
        work();
        return 0;
    });

    /// <summary>Commits a transaction as an OSD's loop does.</summary>
    public async Task CommitAsync(ObjectStore store, PgId pg, StoreTransaction transaction)
    {
        var durable = new Durable();
        store.Submit(pg, transaction, durable, 0, more: true);
        AsLoop(store.Kick);
        if (await Task.WhenAny(durable.Task, store.Failed) != durable.Task)
        {
            throw await store.Failed;
        }
    }

    internal override void Read(FilePlace from, BlockPiece buffer, IRingWaiter waiter)
    {
        Interlocked.Increment(ref _reads);
        Begin(waiter, () =>
        {
            unsafe
            {
                from.File.ReadCached(from.Offset, new Span<byte>(buffer.Start, buffer.Length));
            }

            return buffer.Length;
        });
    }

    internal override void WriteDurably(FilePlace to, ReadOnlySpan<BlockPiece> pieces, IRingWaiter waiter)
    {
        Interlocked.Increment(ref _writes);
        BlockPiece[] kept = [.. pieces];
        Begin(waiter, () =>
        {
            int length = (int)BlockPiece.LengthOf(kept);
            to.File.Write(to.Offset, kept);
            ((FaultFile)to.File).Sync(to.Offset, length);
            return length;
        });
    }

    internal override void StandIn(int waitMs)
    {
        while (_begun.TryDequeue(out Action? operation))
        {
            operation();
        }
    }

    private void Begin(IRingWaiter waiter, Func<int> operation)
    {
        _begun.Enqueue(() => waiter.Ended(ResultOf(operation)));
        if (isAttended)
        {
            ThreadPool.QueueUserWorkItem(_ => AsLoop(() => StandIn(0)));
        }
    }

    private static int ResultOf(Func<int> operation)
    {
        try
        {
            return operation();
        }
        catch (ShortWriteException)
        {
            return 512;
        }
        catch (IOException e)
        {
            return e is DiskFullException ? -Posix.NoSpace : -IoError;
        }
    }

    private sealed class Durable() : TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously), ICommitSink
    {
        public void Committed(PgId pg, ulong token) => SetResult();
    }
}
