using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests deferred transactions, for which the submitter starts a single disk write.</summary>
public sealed class KickTests
{
    private const int Count = 200;
    private const int Rounds = 20;

    private static readonly PgId Pg = new(1, 0);

    /// <summary>
    /// Options under which only the submitter starts disk writes. Few transactions may be in flight, so most
    /// submissions wait for earlier ones that nothing else would start.
    /// </summary>
    private static readonly StoreOptions ThrottledOptions = TemporaryStore.Small with
    {
        MaxInFlightTransactions = 3,
        WalSealDelay = Timeout.InfiniteTimeSpan,
    };

    [Fact]
    public async Task Deferred_transactions_become_durable_when_the_submitter_kicks_or_is_throttled()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, ThrottledOptions);
        await using ObjectStore store = ObjectStore.Open(storage, ThrottledOptions);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        for (int round = 1; round <= Rounds; round++)
        {
            int count = Count / round;
            var sink = new CountingSink(count);
            await Task.Run(() => SubmitAll(store, sink, count), TestContext.Current.CancellationToken);
            await sink.AllDurable;
        }
    }

    [Fact]
    public async Task A_disk_that_becomes_idle_waits_for_all_deferred_transactions()
    {
        StoreOptions options = TemporaryStore.Small with { WalSealDelay = Timeout.InfiniteTimeSpan };
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, options);
        await using ObjectStore store = ObjectStore.Open(storage, options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        int commits = 0;
        storage.Fault = (call, name) => commits += call == DiskCall.Sync && CallBlocker.IsWal(name) ? 1 : 0;
        using var busy = new CallBlocker(storage, static (call, name) =>
            call == DiskCall.Sync && CallBlocker.IsWal(name)
        );
        var first = new CountingSink(1);
        store.Submit(Pg, new StoreTransaction().Add(new SetMeta("n", new byte[1])), first, 0);
        await busy.WaitUntilBlockedAsync();
        var sink = new CountingSink(2);
        store.Submit(Pg, new StoreTransaction().Add(new SetMeta("n", new byte[2])), sink, 0, more: true);
        busy.Release();
        await first.AllDurable;
        store.Submit(Pg, new StoreTransaction().Add(new SetMeta("n", new byte[3])), sink, 1, more: true);
        store.Kick();
        await sink.AllDurable;

        Assert.Equal(2, commits);
    }

    /// <summary>
    /// The store delays a batch for submitters that are being notified, so that their next transactions can join it,
    /// but not forever.
    /// </summary>
    [Fact]
    public async Task A_commit_continuation_can_block_on_its_next_transaction()
    {
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();
        await Task.Run(async () =>
        {
            await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
            using var isDurable = new ManualResetEventSlim();
            store.Submit(
                Pg,
                new StoreTransaction().Add(new SetMeta("n", new byte[1])),
                new SignalingSink(isDurable),
                0
            );
            Assert.True(isDurable.Wait(Hang.Limit));
        });
    }

    private static void SubmitAll(ObjectStore store, CountingSink sink, int count)
    {
        for (int i = 0; i < count; i++)
        {
            var write = new WriteData(new ObjectId(1, "", $"o{i % 7}"), 0, new byte[100]);
            store.Submit(Pg, new StoreTransaction().Add(write), sink, (ulong)i, more: true);
        }

        store.Kick();
    }

    private sealed class SignalingSink(ManualResetEventSlim isDurable) : ICommitSink
    {
        public void OnCommitted(PgId pg, ulong token) => isDurable.Set();
    }

    private sealed class CountingSink(int expected) : ICommitSink
    {
        private readonly TaskCompletionSource _all = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private int _durable;

        public Task AllDurable => _all.Task;

        public void OnCommitted(PgId pg, ulong token)
        {
            Assert.Equal((ulong)_durable, token);
            if (++_durable == expected)
            {
                _all.SetResult();
            }
        }
    }
}
