using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Transactions submitted with more to come: the submitter sets the disk going, once for all of them.</summary>
public sealed class KickTests
{
    private const int Count = 200;
    private const int Rounds = 20;

    private static readonly PgId Pg = new(1, 0);

    /// <summary>
    /// Nothing sets the disk going but the submitter. Little may be under way: most submissions wait for those before them, which nobody
    /// else sets going.
    /// </summary>
    private static readonly StoreOptions Narrow =
        TemporaryStore.Small with { InFlightTransactionsMax = 3, WalSealAfter = Timeout.InfiniteTimeSpan };

    [Fact]
    public async Task They_become_durable_when_the_submitter_says_so_or_waits_for_room()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Narrow);
        await using ObjectStore store = ObjectStore.Open(storage, Narrow);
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
    public async Task The_disk_that_becomes_idle_meanwhile_waits_for_all_of_them()
    {
        StoreOptions options = TemporaryStore.Small with { WalSealAfter = Timeout.InfiniteTimeSpan };
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, options);
        await using ObjectStore store = ObjectStore.Open(storage, options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        int commits = 0;
        storage.Fault = (call, name) => commits += call == DiskCall.Sync && HeldCalls.IsWal(name) ? 1 : 0;
        using var busy = new HeldCalls(storage, static (call, name) => call == DiskCall.Sync && HeldCalls.IsWal(name));
        var first = new CountingSink(1);
        store.Submit(Pg, new StoreTransaction().Add(new SetMeta("n", new byte[1])), first, 0);
        await busy.ReachedAsync();
        var sink = new CountingSink(2);
        store.Submit(Pg, new StoreTransaction().Add(new SetMeta("n", new byte[2])), sink, 0, more: true);
        busy.LetGo();
        await first.AllDurable;
        store.Submit(Pg, new StoreTransaction().Add(new SetMeta("n", new byte[3])), sink, 1, more: true);
        store.Kick();
        await sink.AllDurable;

        Assert.Equal(2, commits);
    }

    /// <summary>The store waits for who is being told of a commit, that its next transaction shares the next: not for ever.</summary>
    [Fact]
    public async Task Who_is_told_may_wait_there_for_what_it_submits_next()
    {
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();
        await Task.Run(async () =>
        {
            await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
            using var isDurable = new ManualResetEventSlim();
            store.Submit(Pg, new StoreTransaction().Add(new SetMeta("n", new byte[1])), new SettingSink(isDurable), 0);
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

    private sealed class SettingSink(ManualResetEventSlim isDurable) : ICommitSink
    {
        public void Committed(PgId pg, ulong token) => isDurable.Set();
    }

    private sealed class CountingSink(int expected) : ICommitSink
    {
        private readonly TaskCompletionSource _all = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private int _durable;

        public Task AllDurable => _all.Task;

        public void Committed(PgId pg, ulong token)
        {
            Assert.Equal((ulong)_durable, token);
            if (++_durable == expected)
            {
                _all.SetResult();
            }
        }
    }
}
