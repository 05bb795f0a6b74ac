using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Maintenance;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>A checkpoint is consistent as of one transaction, regardless of concurrent writes.</summary>
public sealed class CheckpointTests
{
    private static readonly PgId Pg = new(1, 0);

    [Fact]
    public async Task A_checkpoint_excludes_a_concurrent_transaction_that_never_became_durable()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        ObjectStore store = ObjectStore.Open(storage, TemporaryStore.Small);
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new CreateCollection()).Add(SetNumber(1)),
            CancellationToken.None
        );

        storage.Fault = static (call, name) =>
        {
            if (call == DiskCall.Write && CallBlocker.IsWal(name))
            {
                throw new IOException($"{name}: injected");
            }
        };
        using var committing = new CallBlocker(storage, static (call, name) =>
            call == DiskCall.Write && CallBlocker.IsWal(name)
        );
        using var beginning = new CallBlocker(storage, static (call, name) =>
            call == DiskCall.Open && name.EndsWith(".run", StringComparison.Ordinal)
        );
        Task checkpoint = store.CheckpointAsync();
        await beginning.WaitUntilBlockedAsync(); // The checkpoint is frozen, but nothing has been written yet.
        Task second = store.SubmitAsync(Pg, new StoreTransaction().Add(SetNumber(2)), CancellationToken.None).AsTask();
        beginning.Release();
        await checkpoint;
        committing.Release();
        await Assert.ThrowsAsync<StoreFailedException>(() => second);
        await store.DisposeAsync();

        storage.Fault = null;
        store = ObjectStore.Open(storage, TemporaryStore.Small);
        Assert.Equal([1], store.GetMeta(Pg, "n"));
        await store.DisposeAsync();
    }

    [Fact]
    public async Task Many_transactions_trigger_a_checkpoint_regardless_of_their_size()
    {
        StoreOptions options = TemporaryStore.Small with { MaxWalTransactions = 100 };
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, options);
        await using ObjectStore store = ObjectStore.Open(storage, options);
        using var checkpoint = new CallBlocker(storage, static (call, name) =>
            call == DiskCall.Open && name.EndsWith(".run", StringComparison.Ordinal)
        );
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        for (byte i = 0; i < 100; i++)
        {
            await store.SubmitAsync(Pg, new StoreTransaction().Add(SetNumber(i)), CancellationToken.None);
        }

        await checkpoint.WaitUntilBlockedAsync();
        checkpoint.Release();
    }

    /// <summary>Startup inserts some records into the index while it reads others.</summary>
    [Fact]
    public async Task Startup_loads_every_record_of_a_checkpoint_of_several_MiB()
    {
        using var directory = new TemporaryStore();
        ObjectStore store = await directory.OpenAsync();
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await Task.WhenAll(
            Enumerable
                .Range(0, 4000)
                .Select(i =>
                    store
                        .SubmitAsync(
                            Pg,
                            new StoreTransaction().Add(new SetMeta($"k{i}", GetValue(i))),
                            CancellationToken.None
                        )
                        .AsTask()
                )
        );

        await store.DisposeAsync();
        store = await directory.OpenAsync();
        Assert.All(Enumerable.Range(0, 4000), i => Assert.Equal(GetValue(i), store.GetMeta(Pg, $"k{i}")));
        await store.DisposeAsync();

        static byte[] GetValue(int number) => [.. BitConverter.GetBytes(number), .. new byte[1000]];
    }

    [Fact]
    public async Task A_deleted_key_stays_deleted_when_only_the_newer_runs_are_merged()
    {
        using var directory = new TemporaryStore();
        ObjectStore store = await directory.OpenAsync();
        var many = new StoreTransaction().Add(new CreateCollection());
        for (int i = 0; i < 500; i++)
        {
            many.Add(new SetMeta($"k{i}", new byte[100]));
        }

        StoreTransaction[] transactions =
        [
            many,
            new StoreTransaction().Add(new RemoveMeta("k7")),
            new StoreTransaction().Add(SetNumber(1)),
        ];
        foreach (StoreTransaction transaction in transactions)
        {
            await store.SubmitAsync(Pg, transaction, CancellationToken.None);
            await store.CheckpointAsync(); // The first run is large and is left alone; the two newer runs are merged.
        }

        await store.DisposeAsync();
        store = await directory.OpenAsync();
        Assert.Null(store.GetMeta(Pg, "k7"));
        Assert.Equal([1], store.GetMeta(Pg, "n"));
        await store.DisposeAsync();
    }

    [Fact]
    public void A_checkpoint_contains_the_frozen_value_of_an_onode_that_changes_later()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        using EngineContext engine = StoreLoader.Load(storage, TemporaryStore.Small);
        Onode onode = engine.Catalog.CreateOnode(engine.Catalog.Collections.Create(Pg), new ObjectId(1, "", "a"));
        onode.Size = 1;
        engine.Catalog.FreezeForCheckpoint();
        engine.Catalog.MarkDirty(onode);
        onode.Size = 2;
        engine.Catalog.FlushFrozenEntries(int.MaxValue);
        Assert.True(engine.Index.Frozen!.TryGet(onode.GetKey(new RecordKey()), out ReadOnlySpan<byte> frozen));
        Assert.Equal(1UL, OnodeCodec.DecodeStat(frozen, out _).Size);
    }

    private static SetMeta SetNumber(byte number) => new("n", new[] { number });
}
