using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests the order of bulk data and the WAL on a device, where one sync covers both.</summary>
public sealed class BulkWriteTests
{
    private static readonly PgId Pg = new(1, 0);

    [Fact]
    public async Task A_batch_waits_for_bulk_data_that_the_bulk_thread_has_taken_over()
    {
        StoreOptions options = TemporaryStore.Small with
        {
            SegmentBytes = 4 << 20,
            WalSealDelay = Timeout.InfiniteTimeSpan,
        };
        FaultStorage storage = new() { HasSharedSync = true };
        ObjectStore.Create(storage, TemporaryStore.Identity, options);
        await using ObjectStore store = ObjectStore.Open(storage, options);
        Task Submit(StoreOp op) =>
            store.SubmitAsync(Pg, new StoreTransaction().Add(op), CancellationToken.None).AsTask();
        Task Write(int bytes) => Submit(new WriteData(new ObjectId(1, "", $"{bytes}"), 0, new byte[bytes]));
        await Submit(new CreateCollection());

        Thread? committer = null;
        using CallBlocker wal = new(storage, IsWalWrite);
        using CallBlocker bulk = new(storage, static (_, _) => Thread.CurrentThread.Name == "store-bulk");
        Task small = Write(1);
        await wal.WaitUntilBlockedAsync();
        Task batched = Write(128 << 10),
            large = Write(1 << 20); // The second one starts the bulk thread, which takes both.
        await bulk.WaitUntilBlockedAsync();
        ulong before = store.DurableSequence;
        storage.Fault = (call, name) =>
        {
            if (IsWalWrite(call, name))
            {
                Volatile.Write(ref committer, Thread.CurrentThread);
            }
        };
        wal.Release();
        await Task.Run(() =>
            SpinWait.SpinUntil(
                () =>
                    batched.IsCompleted
                    || Volatile.Read(ref committer)?.ThreadState.HasFlag(ThreadState.WaitSleepJoin) == true,
                Hang.Limit
            )
        );
        ulong whileBlocked = store.DurableSequence;
        bulk.Release();
        await Task.WhenAll(small, batched, large);

        Assert.InRange(whileBlocked, before, before + 1);
    }

    private static bool IsWalWrite(DiskCall call, string name) => call == DiskCall.Write && CallBlocker.IsWal(name);
}
