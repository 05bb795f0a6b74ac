using System.Text;
using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tests.PowerLoss;

namespace Cairn.Store.Tests;

/// <summary>Tests rare orders of events around a commit, which random histories reach only with some seeds.</summary>
public sealed class CommitOrderTests
{
    private static readonly PgId Pg = new(1, 0);

    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        WalSealDelay = Timeout.InfiniteTimeSpan,
    };

    private readonly FaultStorage _storage = new();

    /// <summary>An OSD reports what it has replayed to its peers, so it must not lose that afterward.</summary>
    [Fact]
    public async Task A_batch_that_a_killed_process_did_not_sync_is_durable_once_it_has_been_replayed()
    {
        const int PowerLosses = 20;
        FaultStorage killed = await KillBeforeSyncOf(new SetMeta("unsynced", new byte[1]));

        await using ObjectStore restarted = ObjectStore.Open(killed, Options);
        IReadOnlyList<DiskEvent> events = killed.GetEventsAfter(0);
        Assert.NotNull(restarted.GetMeta(Pg, "unsynced"));

        for (int seed = 0; seed < PowerLosses; seed++)
        {
            FaultStorage image = new PowerLossSimulator(events).CreateImageAt(events.Count, seed);
            await using ObjectStore store = ObjectStore.Open(image, Options);
            Assert.NotNull(store.GetMeta(Pg, "unsynced"));
        }
    }

    /// <summary>
    /// A notifier is a pool thread that resumes a submitter, and then writes the submitter's next transaction to the
    /// WAL. This test slows those writes, and submits another transaction during each.
    /// </summary>
    [Fact]
    public async Task The_commit_thread_does_not_write_while_a_notifier_is_writing()
    {
        const int SlowWrites = 5;
        TimeSpan slowWriteDuration = TimeSpan.FromMilliseconds(20);
        await using ObjectStore store = await CreateStore();
        var overlap = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        int writers = 0;
        int slowWrites = 0;
        _storage.Fault = (call, name) =>
        {
            bool isNotifier = Thread.CurrentThread.IsThreadPoolThread;
            bool isCommitThread = Thread.CurrentThread.Name == "store-commit";
            if (call != DiskCall.Write || !CallBlocker.IsWal(name) || !(isNotifier || isCommitThread))
            {
                return;
            }

            if (Interlocked.Increment(ref writers) > 1)
            {
                overlap.TrySetResult();
            }

            if (isNotifier && Volatile.Read(ref slowWrites) < SlowWrites)
            {
                _ = Submit(store, new SetMeta("other", new byte[1]));
                _storage.WaitForEvents(1, slowWriteDuration);
                Interlocked.Increment(ref slowWrites);
            }

            Interlocked.Decrement(ref writers);
        };

        Task submitter = Task.Run(async () =>
        {
            while (Volatile.Read(ref slowWrites) < SlowWrites)
            {
                await Submit(store, new SetMeta("key", new byte[1]));
            }
        });
        await Task.WhenAny(submitter, overlap.Task).WaitAsync(Hang.Limit);
        _storage.Fault = null;

        Assert.False(overlap.Task.IsCompleted, "two threads wrote to the WAL at once");
        await submitter;
    }

    private static Task Submit(ObjectStore store, StoreOp op) =>
        store.SubmitAsync(Pg, new StoreTransaction().Add(op), CancellationToken.None).AsTask();

    private async Task<ObjectStore> CreateStore()
    {
        ObjectStore.Create(_storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(_storage, Options);
        await Submit(store, new CreateCollection());
        return store;
    }

    /// <summary>Returns the disk of a process that was killed between writing an operation and syncing it.</summary>
    private async Task<FaultStorage> KillBeforeSyncOf(SetMeta op)
    {
        await using ObjectStore store = await CreateStore();
        await Submit(store, op);

        byte[] key = Encoding.UTF8.GetBytes(op.Key);
        List<DiskEvent> events = [.. _storage.GetEventsAfter(0)];
        int write = events.FindIndex(e => e is WriteEvent written && written.Data.AsSpan().IndexOf(key) >= 0);
        return FaultStorage.CreateAfterKill(events, write + 1);
    }
}
