using System.Collections.Concurrent;
using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Rings;

namespace Cairn.Store.Tests.Faults;

/// <summary>
/// A ring over the simulated disk. As with io_uring, a durable write makes only its own data durable.
/// </summary>
/// <param name="isPolled">
/// Whether a thread pool thread acts as the ring's loop. Otherwise, operations run only when the ring is polled
/// explicitly.
/// </param>
internal sealed class FaultRing(bool isPolled = true) : DiskRing
{
    private const int IoError = 5;
    private const int ShortWriteBytes = 512;

    private readonly ConcurrentQueue<(IRingWaiter Waiter, Func<int> Run)> _pending = new();
    private int _reads;
    private int _writes;

    public int Reads => Volatile.Read(ref _reads);

    public int Writes => Volatile.Read(ref _writes);

    internal override int FreeReadSlots => int.MaxValue;

    internal override bool IsBusy => !_pending.IsEmpty;

    /// <summary>Runs a function as the ring's loop.</summary>
    public T RunOnLoop<T>(Func<T> work)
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

    public void RunOnLoop(Action work) =>
        RunOnLoop(() =>
        {
            work();
            return 0;
        });

    /// <summary>Commits a transaction the way an OSD's loop does.</summary>
    public async Task CommitAsync(ObjectStore store, PgId pg, StoreTransaction transaction)
    {
        var commitCompletion = new CommitCompletion();
        store.Submit(pg, transaction, commitCompletion, 0, more: true);
        RunOnLoop(store.Kick);
        Task first = await Task.WhenAny(commitCompletion.Task, store.Failed);
        if (first != commitCompletion.Task)
        {
            throw await store.Failed;
        }
    }

    /// <summary>
    /// Completes the pending operations as the ring's loop and the commit thread can: at the same moment.
    /// </summary>
    public void CompleteOnTwoThreads()
    {
        (IRingWaiter Waiter, int Result)[] done =
        [
            .. _pending.Select(static operation => (operation.Waiter, GetResult(operation.Run))),
        ];
        _pending.Clear();
        int arrived = 0;
        void Complete(int first)
        {
            // Each thread waits for the other, and then completes every second operation.
            Interlocked.Increment(ref arrived);
            while (Volatile.Read(ref arrived) < 2)
            {
                Thread.SpinWait(1);
            }

            for (int i = first; i < done.Length; i += 2)
            {
                done[i].Waiter.OnCompleted(done[i].Result);
            }
        }

        Thread other = new(() => Complete(1));
        other.Start();
        Complete(0);
        other.Join();
    }

    internal override void Read(FileLocation from, IoBuffer buffer, IRingWaiter waiter, bool usesPageCache = true)
    {
        Interlocked.Increment(ref _reads);
        Enqueue(waiter, () =>
        {
            unsafe
            {
                Span<byte> bytes = new(buffer.Start, buffer.Length);
                if (usesPageCache)
                {
                    from.File.ReadBuffered(from.Offset, bytes);
                }
                else
                {
                    from.File.Read(from.Offset, bytes);
                }
            }

            return buffer.Length;
        });
    }

    internal override void WriteDurably(FileLocation to, ReadOnlySpan<IoBuffer> pieces, IRingWaiter waiter)
    {
        Interlocked.Increment(ref _writes);
        IoBuffer[] copy = [.. pieces];
        Enqueue(waiter, () =>
        {
            int length = (int)IoBuffer.GetTotalLength(copy);
            to.File.Write(to.Offset, copy);
            ((FaultFile)to.File).Sync(to.Offset, length);
            return length;
        });
    }

    internal override void Poll(int waitMs)
    {
        while (_pending.TryDequeue(out var operation))
        {
            operation.Waiter.OnCompleted(GetResult(operation.Run));
        }
    }

    private void Enqueue(IRingWaiter waiter, Func<int> operation)
    {
        _pending.Enqueue((waiter, operation));
        if (isPolled)
        {
            ThreadPool.QueueUserWorkItem(_ => RunOnLoop(() => Poll(0)));
        }
    }

    private static int GetResult(Func<int> operation)
    {
        try
        {
            return operation();
        }
        catch (ShortWriteException)
        {
            return ShortWriteBytes;
        }
        catch (IOException e)
        {
            return e is DiskFullException ? -Posix.NoSpace : -IoError;
        }
    }

    private sealed class CommitCompletion()
        : TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously),
            ICommitSink
    {
        public void OnCommitted(PgId pg, ulong token) => SetResult();
    }
}
