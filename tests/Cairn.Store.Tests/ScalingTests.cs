using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Engine;
using Cairn.Store.Maintenance;
using Cairn.Store.Segments;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>
/// No step grows with the size of the store, a pool or an omap. Each test counts the work of one step in a store that
/// has just been opened, and in one that is a hundred times as large.
/// </summary>
public sealed class ScalingTests(ScalingTests.Stores stores) : IClassFixture<ScalingTests.Stores>
{
    private const int SmallCount = 1000;
    private const int SnapshotObjects = 10;
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Bucket = new(1, "", "bucket");

    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        CapacityBytes = 512 << 20,
        MaxWalBytes = 32 << 20,
        IndexMemoryBytes = 16 << 20,
        OnodeCacheSize = 1024,
    };

    public static TheoryData<string> Names => [.. Steps.Keys];

    private static Dictionary<string, Func<ObjectStore, Task>> Steps =>
        new()
        {
            ["read"] = static async s => (await s.ReadAsync(Pg, GetId(500), 0, 100, CancellationToken.None))!.Dispose(),
            ["overwrite"] = static s => Submit(s, new WriteData(GetId(500), 10, new byte[10])),
            ["create"] = static s => Submit(s, new WriteData(new ObjectId(1, "", "new"), 0, new byte[10])),
            ["remove"] = static s => Submit(s, new RemoveObject(GetId(500))),
            ["list objects"] = static s => Task.FromResult(s.ListObjects(Pg, GetId(500), 10)),
            ["list omap"] = static s => Task.FromResult(s.GetOmapRange(Pg, Bucket, "key 5", 10)),
            ["snapshot omap"] = static s =>
                Submit(s, new CloneObject(Bucket, Bucket.AtSnapshot(9)), new SetOmap(Bucket, "key 5", new byte[1])),
            ["find the clones of a snapshot"] = static s =>
                Task.Run(() =>
                    Assert.Equal(
                        SnapshotObjects,
                        s.ListByNamespace(Pg, null, 64, static id => id.Snapshot != 2)
                            .Count(static id => id.Snapshot == 2)
                    )
                ),
        };

    /// <summary>On a device, each sync of the directory writes an entry for every file.</summary>
    [Theory]
    [InlineData(4000)]
    [InlineData(400_000)]
    public void A_new_segment_costs_a_bounded_part_of_the_file_table(int slots)
    {
        const int Added = 500;
        FaultStorage storage = new();
        long entries = 0;
        storage.Fault = (call, _) => entries += call == DiskCall.SyncDirectory ? slots : 0;
        using SegmentTable segments = new(storage, segmentBytes: 4096, slots + (2 * Added), otherBytes: 0);
        SegmentPreallocator preallocator = new(segments);
        for (int slot = 0; slot < slots; slot++)
        {
            segments.RetainForReplay(slot);
        }

        for (int i = 0; i < Added; i++)
        {
            segments.TryAllocate(AppendStream.Bulk, 4096);
            if (preallocator.AcquireForPreallocation() is [_, ..] batch)
            {
                foreach (var (segment, file) in batch.Zip(segments.Files.Preallocate(batch)))
                {
                    segments.ReturnSlot(segment, file);
                }
            }
        }

        Assert.InRange(entries / Added, 1, 8192);
    }

    [Theory]
    [MemberData(nameof(Names))]
    public async Task An_operation_costs_the_same_and_reads_nothing_under_the_lock(string name) =>
        await AssertFlat(async storage =>
        {
            ObjectStore store = ObjectStore.Open(storage, Options);
            long blockingReads = store.Engine.Index.BlockingReads;
            long records = store.Engine.Index.RecordsTouched;
            await Steps[name](store);
            await store.CloseWithoutCheckpointAsync();
            Assert.Equal(blockingReads, store.Engine.Index.BlockingReads);
            return (store.Engine.IndexReader.Reads, store.Engine.Index.RecordsTouched - records);
        });

    /// <summary>A split leaves the count of usage to the background, which does not run in a loaded engine.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public Task A_split_and_a_step_of_its_count_cost_the_same_and_read_nothing_under_the_lock(int countSteps) =>
        AssertFlat(storage =>
        {
            using EngineContext engine = StoreLoader.Load(storage, Options);
            long blockingReads = engine.Index.BlockingReads;
            long records = engine.Index.RecordsTouched;
            engine.Applier.Apply(Pg, new StoreTransaction().Add(new SplitCollection(new PgId(1, 1), 2)), []);
            for (int i = 0; i < countSteps; i++)
            {
                new UsageCounter(engine).RunStep();
            }

            Assert.Equal(blockingReads, engine.Index.BlockingReads);
            return Task.FromResult((engine.IndexReader.Reads, engine.Index.RecordsTouched - records));
        });

    [Fact]
    public Task Startup_costs_the_same() =>
        AssertFlat(static storage =>
        {
            using EngineContext engine = StoreLoader.Load(storage, Options);
            return Task.FromResult((engine.Index.BlockingReads, engine.Index.RecordsTouched));
        });

    /// <summary>One at a time, the lookups of a large store would take most of the startup after a crash.</summary>
    [Fact]
    public async Task Replay_reads_the_index_for_many_transactions_together()
    {
        FaultStorage storage = stores.Large.Copy();
        ObjectStore store = ObjectStore.Open(storage, Options);
        long readsWithoutReplay = store.Engine.Index.BlockingReads;
        for (int i = 0; i < 200; i++)
        {
            await Submit(store, new WriteData(GetId(400 * i), 10, new byte[10]));
        }

        await store.CloseWithoutCheckpointAsync();

        using EngineContext engine = StoreLoader.Load(storage, Options);
        Assert.InRange(engine.Index.BlockingReads, 0, readsWithoutReplay + 20);
        Assert.NotEqual(0, engine.IndexReader.Reads);
    }

    /// <summary>The deletion itself is left to the background.</summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public Task Removing_a_PG_or_an_omap_costs_the_same(bool isPg) =>
        AssertFlat(storage =>
        {
            using EngineContext engine = StoreLoader.Load(storage, Options);
            long reads = engine.Index.BlockingReads;
            long records = engine.Index.RecordsTouched;
            engine.Applier.Apply(
                Pg,
                new StoreTransaction().Add(isPg ? new RemoveCollection() : new RemoveObject(Bucket)),
                []
            );
            Assert.True(new GarbageCollector(engine).RunStep());
            return Task.FromResult((engine.Index.BlockingReads - reads, engine.Index.RecordsTouched - records));
        });

    [Fact]
    public Task Cleaning_a_segment_costs_the_same() =>
        AssertFlat(static storage =>
        {
            using EngineContext engine = StoreLoader.Load(storage, Options);
            using ExtentMover mover = new(engine, AppendStream.Clean);
            using SegmentCleaner cleaner = new(engine, mover);
            long blockingReads = engine.Index.BlockingReads;
            long records = engine.Index.RecordsTouched;
            Assert.True(cleaner.Run());
            Assert.Equal(blockingReads, engine.Index.BlockingReads);
            return Task.FromResult((engine.IndexReader.Reads, engine.Index.RecordsTouched - records));
        });

    [Fact]
    public async Task A_prefetch_completes_when_two_threads_poll_its_ring()
    {
        await using ObjectStore store = ObjectStore.Open(stores.Large.Copy(), Options);
        FaultRing ring = new(isPolled: false);
        Random random = new(1);
        for (int round = 0; round < Campaign.Choose(quick: 60, full: 300); round++)
        {
            StoreTransaction write = new();
            for (int i = 0; i < 100; i++)
            {
                write.Add(new WriteData(GetId(random.Next(70_000)), 0, new byte[1]));
            }

            Task? prefetch = ring.RunOnLoop(() => store.Prefetch(Pg, write));
            ring.CompleteOnTwoThreads();
            await (prefetch ?? Task.CompletedTask).WaitAsync(Hang.Limit, TestContext.Current.CancellationToken);
        }
    }

    [Fact]
    public async Task After_a_prefetch_an_operation_reads_no_index()
    {
        FaultStorage storage = stores.Large.Copy();
        AsyncLocal<bool> isClient = new();
        int reads = 0;
        await using ObjectStore store = ObjectStore.Open(storage, Options);
        StoreTransaction write = new StoreTransaction().Add(new WriteData(GetId(7), 10, new byte[10]));
        await Assert.IsType<Task>(store.Prefetch(Pg, write), exactMatch: false);
        await Assert.IsType<Task>(
            store.Prefetch(Pg, GetId(70_000), [new Objects.Operations.ReadOp(0, 100)]),
            exactMatch: false
        );

        // The store's background threads also read the index, at any time.
        isClient.Value = true;
        storage.Fault = (call, name) =>
            Interlocked.Add(
                ref reads,
                isClient.Value && call == DiskCall.Read && name.EndsWith(".run", StringComparison.Ordinal) ? 1 : 0
            );
        await store.SubmitAsync(Pg, write, CancellationToken.None);
        (await store.ReadAsync(Pg, GetId(70_000), 0, 100, CancellationToken.None))!.Dispose();

        Assert.Equal(0, reads);
        Assert.True(store.NeedsPrefetching);
        (await store.ReadAsync(Pg, GetId(30_000), 0, 100, CancellationToken.None))!.Dispose();
        Assert.NotEqual(0, reads);
    }

    private static ObjectId GetId(int number) => new(1, "volume", $"object {number}");

    private static Task Submit(ObjectStore store, params StoreOp[] ops) =>
        store
            .SubmitAsync(Pg, ops.Aggregate(new StoreTransaction(), static (t, op) => t.Add(op)), CancellationToken.None)
            .AsTask();

    /// <summary>The larger store may have a few more runs, and another level in its tables.</summary>
    private async Task AssertFlat(Func<FaultStorage, Task<(long Reads, long Records)>> measure)
    {
        (long reads, long records) = await measure(stores.Small.Copy());
        (long largeReads, long largeRecords) = await measure(stores.Large.Copy());
        Assert.InRange(largeReads, 0, (3 * reads) + 40);
        Assert.InRange(largeRecords, 0, (2 * records) + 40);
    }

    /// <summary>
    /// Stores of one PG with small objects, an omap with as many keys, a snapshot of all objects and a later one of a
    /// few. Half of the data in the first segments is garbage.
    /// </summary>
    public sealed class Stores : IAsyncLifetime
    {
        internal FaultStorage Small { get; private set; } = null!;

        internal FaultStorage Large { get; private set; } = null!;

        public async ValueTask InitializeAsync()
        {
            Small = await CreateAsync(SmallCount);
            Large = await CreateAsync(100 * SmallCount);
        }

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;

        private static async Task<FaultStorage> CreateAsync(int count)
        {
            FaultStorage storage = new();
            ObjectStore.Create(storage, TemporaryStore.Identity, Options);
            await using (ObjectStore store = ObjectStore.Open(storage, Options))
            {
                await Submit(store, new CreateCollection());
                for (int i = 0; i < 48; i++)
                {
                    await Submit(
                        store,
                        new WriteData(new ObjectId(1, "", i % 8 == 0 ? $"cold {i}" : "hot"), 0, new byte[64 << 10])
                    );
                }

                foreach (int[] batch in Enumerable.Range(0, count).Chunk(100))
                {
                    await Submit(
                        store,
                        [
                            .. batch.SelectMany(static i =>
                                (StoreOp[])
                                    [
                                        new WriteData(GetId(i), 0, new byte[100]),
                                        new SetOmap(Bucket, $"key {i}", new byte[20]),
                                        new CloneObject(GetId(i), GetId(i).AtSnapshot(i < SnapshotObjects ? 2UL : 1)),
                                    ]
                            ),
                        ]
                    );
                }
            }

            using (EngineContext engine = StoreLoader.Load(storage, Options))
            {
                for (IndexRunCompactor compactor = new(engine); compactor.RunStep(); ) { }
            }

            return storage.Copy();
        }
    }
}
