using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Maintenance;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>
/// Tests the counts of allocated bytes by namespace. Fsck also checks them after random workloads and power failures.
/// </summary>
public sealed class UsageTableTests
{
    private const int Block = 4096;

    private static readonly PgId Pg = new(1, 0);
    private static readonly PgId Child = new(1, 1);
    private static readonly StoreOptions Options = TemporaryStore.Small;

    private readonly FaultStorage _storage = new();

    public UsageTableTests() => ObjectStore.Create(_storage, TemporaryStore.Identity, Options);

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task The_counts_follow_writes_clones_and_renames_and_survive_a_restart(bool isCleanShutdown)
    {
        ObjectId id = new(1, "a", "o");
        ObjectId recovered = new(1, "ab", "o");
        ObjectStore store = ObjectStore.Open(_storage, Options);
        await SubmitAsync(store, new CreateCollection(), Write(id, 100 * Block, 4), Write(new(1, "b", "o"), 0, 1));
        Assert.Equal([Count("a", ObjectId.Head, 4)], store.ListUsage(Pg, new("a", IsPrefix: false), 9));

        await SubmitAsync(store, new CloneObject(id, id.AtSnapshot(7)), new ZeroData(id, 100 * Block, Block));
        await SubmitAsync(store, Write(id, 101 * Block, 1), Write(id.PendingId, 0, 1), Write(recovered.TempId, 0, 3));
        await SubmitAsync(store, new RenameObject(recovered.TempId, recovered));
        await (isCleanShutdown ? store.DisposeAsync() : store.CloseWithoutCheckpointAsync());

        await using ObjectStore again = ObjectStore.Open(_storage, Options);
        UsageQuery totals = new("a", IsPrefix: true);
        Assert.Equal(
            [Count("a", 7, 2), Count("a", ObjectId.Head, 3)],
            again.ListUsage(Pg, new("a", IsPrefix: false), 9)
        );
        Assert.Equal([Count("a", UsageKey.Total, 5)], again.ListUsage(Pg, totals, max: 1));

        await SubmitAsync(again, new RemoveObject(id));
        Assert.Equal([Count("ab", UsageKey.Total, 3)], again.ListUsage(Pg, totals, 9));
        Assert.Empty(again.ListUsage(Pg, totals with { After = new("ab", UsageKey.Total) }, 9)!);
    }

    [Fact]
    public async Task Both_halves_of_a_split_are_counted_again_in_the_background()
    {
        await FillAsync(objects: 100);
        await using ObjectStore store = ObjectStore.Open(_storage, Options);
        UsageQuery query = new("n", IsPrefix: true);
        Assert.Equal(100 * Block, store.ListUsage(Pg, query, 999)!.Sum(static entry => entry.Bytes));

        await SubmitAsync(store, new SplitCollection(Child, 2));
        foreach (PgId pg in new[] { Pg, Child })
        {
            bool IsCounted() => store.ListUsage(pg, query, 1) is not null;
            Assert.True(SpinWait.SpinUntil(IsCounted, Hang.Limit));
            long expected = store.ListObjects(pg, null, 999).Count * Block;
            Assert.Equal(expected, store.ListUsage(pg, query, 999)!.Sum(static entry => entry.Bytes));
        }
    }

    [Fact]
    public async Task A_count_is_exact_although_objects_change_between_its_reads_and_its_commit()
    {
        List<ObjectId> ids = await FillAsync(objects: 100);
        using EngineContext engine = StoreLoader.Load(_storage, Options);
        Collection collection = engine.Catalog.Find(Pg)!;
        engine.Catalog.Usage.Discard(collection);

        UsageCounter counter = new(engine);
        Random random = new(1);
        while (!collection.Usage.IsComplete)
        {
            UsageCounter.Batch batch = counter.ReadNextBatch(collection);
            for (int i = 0; i < 5; i++)
            {
                ZeroData zero = new(ids[random.Next(ids.Count)], (ulong)random.Next(Block), 1);
                engine.Applier.Apply(Pg, new StoreTransaction().Add(zero), []);
            }

            counter.Commit(collection, batch);
        }

        Assert.Empty(Fsck.Run(engine).Errors);
        collection.Usage.Add("n0", ObjectId.Head, 1);
        Assert.Single(Fsck.Run(engine).Errors);
    }

    [Fact]
    public void Invented_namespaces_take_bounded_memory_even_if_nothing_runs_in_the_background()
    {
        using EngineContext engine = StoreLoader.Load(_storage, Options);
        Collection collection = engine.Catalog.Collections.Create(Pg);
        for (int i = 0; i < UsageTable.MaxChanges; i++)
        {
            engine.Catalog.Usage.Add(new Onode(1, 1, collection, new ObjectId(1, $"n{i}", "o")), 1);
        }

        Assert.InRange(collection.Usage.Changes.Count, 0, UsageTable.MaxChanges);
        UsageCounter counter = new(engine);
        while (counter.HasWork)
        {
            counter.RunStep();
        }

        Assert.InRange(collection.Usage.Changes.Count, 0, UsageTable.MaxIdleChanges);

        engine.Catalog.Collections.Remove(collection);
        GarbageCollector garbage = new(engine);
        while (garbage.HasWork)
        {
            garbage.RunStep();
        }

        Assert.Empty(engine.ListRecords(RecordKind.Usage));
    }

    private static WriteData Write(ObjectId id, ulong offset, int blocks) => new(id, offset, new byte[blocks * Block]);

    private static UsageEntry Count(string nspace, ulong snapshot, int blocks) =>
        new(new UsageKey(nspace, snapshot), blocks * Block);

    private static Task SubmitAsync(ObjectStore store, params StoreOp[] ops)
    {
        var transaction = new StoreTransaction();
        foreach (StoreOp op in ops)
        {
            transaction.Add(op);
        }

        return store.SubmitAsync(Pg, transaction, CancellationToken.None).AsTask();
    }

    /// <summary>Writes objects of one block into several namespaces, and closes the store.</summary>
    private async Task<List<ObjectId>> FillAsync(int objects)
    {
        List<ObjectId> ids =
        [
            .. Enumerable.Range(0, objects).Select(static i => new ObjectId(1, $"n{i % 40}", $"o{i}")),
        ];
        await using ObjectStore store = ObjectStore.Open(_storage, Options);
        await SubmitAsync(store, [new CreateCollection(), .. ids.Select(static id => Write(id, 0, 1))]);
        return ids;
    }
}
