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
/// Tests the count of each PG's metadata. Fsck also checks it after random workloads and power failures.
/// </summary>
public sealed class MetadataUsageTests
{
    /// <summary>What an object with a name of one letter counts for.</summary>
    private const int ObjectBytes = 129;

    /// <summary>What an omap entry with a key of one letter counts for, in addition to its value.</summary>
    private const int EntryBytes = 17;

    private static readonly PgId Pg = new(1, 0);
    private static readonly PgId Child = new(1, 1);
    private static readonly ObjectId Id = new(1, "", "o");
    private static readonly StoreOptions Options = TemporaryStore.Small;

    private readonly FaultStorage _storage = new();

    public MetadataUsageTests() => ObjectStore.Create(_storage, TemporaryStore.Identity, Options);

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task The_count_follows_objects_xattrs_and_omaps_and_survives_a_restart(bool isCleanShutdown)
    {
        ObjectStore store = ObjectStore.Open(_storage, Options);
        await SubmitAsync(store, new CreateCollection(), new TouchObject(Id));
        Assert.Equal(ObjectBytes, store.GetMetadataBytes(Pg));

        await SubmitAsync(store, Set(Id, "a", 1000), Set(Id, "b", 50), new SetXattr(Id, "x", new byte[300]));
        await store.CheckpointAsync();
        await SubmitAsync(store, Set(Id, "a", 700), new RemoveOmap(Id, "b"), new RemoveOmap(Id, "c"));
        await (isCleanShutdown ? store.DisposeAsync() : store.CloseWithoutCheckpointAsync());

        await using ObjectStore again = ObjectStore.Open(_storage, Options);
        Assert.Equal(ObjectBytes + EntryBytes + 700 + 309, again.GetMetadataBytes(Pg));
        await SubmitAsync(again, new ClearOmap(Id), new RemoveXattr(Id, "x"));
        Assert.Equal(ObjectBytes, again.GetMetadataBytes(Pg));
        await SubmitAsync(again, Set(Id, "a", 1), new RemoveObject(Id));
        Assert.Equal(0, again.GetMetadataBytes(Pg));
    }

    [Fact]
    public async Task The_old_values_of_a_recovered_object_count_until_no_clone_needs_them()
    {
        await using ObjectStore store = ObjectStore.Open(_storage, Options);
        ObjectId temp = Id.TempId;
        await SubmitAsync(store, new CreateCollection(), Set(temp, "a", 1000), Set(temp, "b", 5));
        await SubmitAsync(store, new CloneObject(temp, temp.AtSnapshot(1)), Set(temp, "a", 200));
        await SubmitAsync(store, new CloneObject(temp, temp.AtSnapshot(2)), Set(temp, "a", 30));
        Assert.Equal(0, store.GetMetadataBytes(Pg));

        await SubmitAsync(store, new RenameObject(temp, Id));
        Assert.Equal((3 * ObjectBytes) + (4 * EntryBytes) + 1235, store.GetMetadataBytes(Pg));

        await SubmitAsync(store, new RemoveObject(Id.AtSnapshot(2)));
        Assert.True(SpinWait.SpinUntil(() => store.IsSettled, Hang.Limit));
        Assert.Equal((2 * ObjectBytes) + (3 * EntryBytes) + 1035, store.GetMetadataBytes(Pg));
    }

    [Fact]
    public async Task Each_half_of_a_split_counts_its_own_omaps()
    {
        await using ObjectStore store = ObjectStore.Open(_storage, Options);
        IEnumerable<StoreOp> entries = "abcdefghij".Select(static name => Set(new ObjectId(1, "", $"{name}"), "k", 99));
        await SubmitAsync(store, [new CreateCollection(), .. entries]);
        await SubmitAsync(store, new SplitCollection(Child, 2));
        Assert.True(SpinWait.SpinUntil(() => store.IsSettled, Hang.Limit));

        foreach (PgId pg in new[] { Pg, Child })
        {
            int objects = store.ListObjects(pg, null, 99).Count;
            Assert.Equal(objects * (ObjectBytes + EntryBytes + 99), store.GetMetadataBytes(pg));
        }
    }

    [Fact]
    public async Task A_large_omap_of_the_first_release_is_measured_exactly_although_it_changes_after_every_step()
    {
        const int Keys = 5000;
        await using (ObjectStore store = ObjectStore.Open(_storage, Options))
        {
            IEnumerable<StoreOp> entries = Enumerable.Range(0, Keys).Select(static key => Set(Id, $"{key}", 3));
            await SubmitAsync(store, [new CreateCollection(), .. entries, new CloneObject(Id, Id.AtSnapshot(1))]);
        }

        // Release 0.1 stored neither the sizes of omaps nor the counts of a PG.
        using EngineContext engine = StoreLoader.Load(_storage, Options);
        Collection collection = engine.Catalog.Find(Pg)!;
        engine.Index.Delete(Assert.Single(engine.ListRecords(RecordKind.OmapSize)).Key);
        engine.Catalog.Usage.Discard(collection);

        UsageCounter counter = new(engine);
        Random random = new(1);
        for (int step = 0; step < 20; step++)
        {
            counter.RunStep();
            var changes = new StoreTransaction();
            for (int i = 0; i < 10; i++)
            {
                changes.Add(Set(Id, $"{random.Next(2 * Keys)}", random.Next(50)));
                changes.Add(new RemoveOmap(Id, $"{random.Next(Keys)}"));
            }

            engine.Applier.Apply(Pg, changes, []);
        }

        Assert.True(collection.Usage.IsComplete);
        Assert.Empty(Fsck.Run(engine).Errors);
        collection.Usage.MetadataBytes++;
        Assert.Single(Fsck.Run(engine).Errors);
    }

    private static SetOmap Set(ObjectId id, string key, int bytes) => new(id, key, new byte[bytes]);

    private static Task SubmitAsync(ObjectStore store, params StoreOp[] ops)
    {
        var transaction = new StoreTransaction();
        foreach (StoreOp op in ops)
        {
            transaction.Add(op);
        }

        return store.SubmitAsync(Pg, transaction, CancellationToken.None).AsTask();
    }
}
