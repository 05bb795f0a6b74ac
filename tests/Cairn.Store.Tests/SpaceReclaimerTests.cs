using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Maintenance;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tests.Model;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>Garbage collection, defragmentation, and the space that data and index share.</summary>
public sealed class SpaceReclaimerTests
{
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "ns", "object");
    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        IndexMemoryBytes = 4 << 20,
        IdleTimeout = TimeSpan.FromDays(1),
    };

    private readonly FaultStorage _storage = new();

    [Fact]
    public async Task Nothing_is_left_of_removed_PGs()
    {
        ObjectStore.Create(_storage, TemporaryStore.Identity, Options);
        await using (ObjectStore store = ObjectStore.Open(_storage, Options))
        {
            TransactionGenerator generator = new(seed: 3);
            foreach ((PgId pg, StoreTransaction transaction) in Enumerable.Range(0, 500).Select(_ => generator.Next()))
            {
                await store.SubmitAsync(pg, transaction, CancellationToken.None);
            }

            foreach (PgId pg in store.ListCollections())
            {
                await store.SubmitAsync(pg, new StoreTransaction().Add(new RemoveCollection()), CancellationToken.None);
            }
        }

        using EngineContext engine = Reclaim();
        Assert.Equal((0, 0, 0), (engine.Catalog.ObjectCount, engine.Catalog.DataBytes, engine.Segments.LiveBytes));
        Assert.All(Enum.GetValues<RecordKind>().Except([RecordKind.Summary, RecordKind.SegmentUsage]), k =>
            Assert.Empty(engine.ListRecords(k))
        );
    }

    [Fact]
    public async Task An_old_omap_value_is_kept_exactly_as_long_as_a_clone_sees_it()
    {
        ObjectStore.Create(_storage, TemporaryStore.Identity, Options);
        await using (ObjectStore store = ObjectStore.Open(_storage, Options))
        {
            await Submit(
                store,
                new CreateCollection(),
                Set("a", 1),
                Set("b", 1),
                Clone(1),
                Clone(2),
                Set("a", 2),
                Clone(3),
                Set("a", 3)
            );
            await Submit(store, new RemoveObject(Id.AtSnapshot(2)), new RemoveObject(Id.AtSnapshot(3)));
        }

        using EngineContext engine = Reclaim();
        Assert.Single(engine.ListRecords(RecordKind.OmapHistory));
        Assert.Equal([1], new Reading.StoreView(engine).GetOmap(Pg, Id.AtSnapshot(1), "a"));

        static SetOmap Set(string key, byte value) => new(Id, key, new[] { value });
        static CloneObject Clone(ulong snapshot) => new(Id, Id.AtSnapshot(snapshot));
    }

    [Fact]
    public async Task Idle_time_makes_a_scattered_object_contiguous_again()
    {
        const int Blocks = 1024;
        ObjectStore.Create(_storage, TemporaryStore.Identity, Options with { SegmentBytes = 2 << 20 });
        Random random = new Random(1);
        string content = "";
        await using (ObjectStore store = ObjectStore.Open(_storage, Options))
        {
            await Submit(store, new CreateCollection(), new WriteData(Id, 0, new byte[Blocks * 4096]));
            for (int i = 0; i < Blocks; i++)
            {
                await Submit(
                    store,
                    new WriteData(Id, (ulong)random.Next(Blocks) * 4096, random.GetItems<byte>([1, 2], 4096))
                );
            }

            content = await StoreFormatter.Describe(store);
        }

        int before = await CountReadsAsync(StoreLoader.Load(_storage, Options));
        Assert.InRange(before, Blocks / 4, Blocks);

        // A hard disk that seeks for 8 ms before each read delivers at least a third of its 150 MB/s.
        double transferMs = Blocks * 4096 / 150e3;
        Assert.InRange(transferMs / (transferMs + (8 * await CountReadsAsync(Reclaim()))), 1.0 / 3, 0.99);

        async Task<int> CountReadsAsync(EngineContext engine)
        {
            using (engine)
            {
                int reads = 0;
                _storage.Fault = (call, name) =>
                    reads += call == DiskCall.Read && name.StartsWith("data/", StringComparison.Ordinal) ? 1 : 0;
                Assert.Equal(content, await StoreFormatter.Describe(new Reading.StoreView(engine)));
                _storage.Fault = null;
                return reads;
            }
        }
    }

    /// <summary>Data has had all of the device's space, and the index must take it back.</summary>
    [Fact]
    public async Task A_store_that_its_index_fills_refuses_writes_and_keeps_working()
    {
        StoreOptions options = Options with { CapacityBytes = 28 << 20, MaxWalBytes = 2 << 20 };
        FaultDevice.Create(_storage).Dispose();
        IBlockStorage Open() => new DeviceStorage(_storage.Open(FaultDevice.Name, create: false));
        ObjectStore.Create(Open(), TemporaryStore.Identity, options);
        await using (ObjectStore store = ObjectStore.Open(Open(), options))
        {
            await Submit(store, new CreateCollection());
            for (int round = 0; round < 2; round++)
            {
                int count = await FillAsync(store, static i => new WriteData(GetId(i), 0, new byte[128 << 10]));
                await RemoveAsync(store, count);
                count = await FillAsync(store, static i => new SetOmap(
                    GetId(i / 100),
                    $"{Guid.NewGuid()}",
                    new byte[4000]
                ));
                Assert.InRange(count * 4000L, store.Usage.TotalBytes / 2, options.CapacityBytes);
                await RemoveAsync(store, (count / 100) + 1);
                while (store.Usage.UsedRatio > 0.25)
                {
                    await store.CheckpointAsync().WaitAsync(Hang.Limit);
                }
            }
        }

        Assert.Empty(Fsck.Run(Open(), options).Errors);

        static ObjectId GetId(int number) => new(1, "", $"{number}");
        static Task RemoveAsync(ObjectStore store, int count) =>
            Submit(store, [.. Enumerable.Range(0, count).Select(static i => new RemoveObject(GetId(i)))]);
    }

    public static TheoryData<double, bool> GetEmptyingCases()
    {
        TheoryData<double, bool> cases = new() { { 0.6, true } };
        if (Campaign.IsFull)
        {
            cases.Add(0, false);
            cases.Add(0, true);
            cases.Add(0.6, false);
        }

        return cases;
    }

    /// <summary>
    /// A tombstone is as large as such a record, and the segments that could make room for it all have live data.
    /// </summary>
    [Theory]
    [MemberData(nameof(GetEmptyingCases))]
    public async Task A_store_that_is_full_of_long_omap_keys_can_be_emptied(double fragmentedShare, bool removesKeys)
    {
        StoreOptions options = Options with { CapacityBytes = 28 << 20, MaxWalBytes = 2 << 20 };
        FaultDevice.Create(_storage).Dispose();
        IBlockStorage Open() => new DeviceStorage(_storage.Open(FaultDevice.Name, create: false));
        ObjectStore.Create(Open(), TemporaryStore.Identity, options);
        await using ObjectStore store = ObjectStore.Open(Open(), options);
        await Submit(store, new CreateCollection());
        Random random = new(1);
        int blocks = (int)(store.Usage.TotalBytes * fragmentedShare / 4096);
        foreach (
            int[] some in Enumerable.Range(0, 4 * blocks).Select(i => i < blocks ? i : random.Next(blocks)).Chunk(16)
        )
        {
            await Submit(
                store,
                [.. some.Select(static i => new WriteData(new(1, "", "data"), (ulong)i * 4096, new byte[4096]))]
            );
        }

        List<string> keys = [];
        await FillAsync(store, _ =>
        {
            keys.Add(random.GetHexString(1000));
            return new SetOmap(Id, keys[^1], Array.Empty<byte>());
        });
        foreach (string[] some in keys.Chunk(removesKeys ? 100 : keys.Count))
        {
            await Submit(
                store,
                removesKeys ? [.. some.Select(static key => new RemoveOmap(Id, key))] : [new RemoveObject(Id)]
            );
        }

        while (store.Usage.UsedRatio > fragmentedShare + 0.25)
        {
            await store.CheckpointAsync().WaitAsync(Hang.Limit);
        }
    }

    /// <summary>The cleaner starts when few slots are free, so it must not count on slots for which there is no room.</summary>
    [Fact]
    public async Task An_index_beyond_its_share_takes_slots_before_the_device_is_full()
    {
        const int BlockBytes = 4096;
        const int Blocks = 1024;
        const int BlocksPerWrite = 16;
        StoreOptions options = Options with { CapacityBytes = 30 << 20, MaxWalBytes = 2 << 20 };
        FaultDevice.Create(_storage).Dispose();
        DeviceStorage Open() => new(_storage.Open(FaultDevice.Name, create: false));
        ObjectStore.Create(Open(), TemporaryStore.Identity, options);
        DeviceStorage device = Open();
        await using ObjectStore store = ObjectStore.Open(device, options);
        await Submit(store, new CreateCollection());
        Random random = new(1);
        for (int key = 0; key < 100; key++)
        {
            await Submit(store, new SetOmap(Id, $"{key}", new byte[100 << 10]));
        }

        await store.CheckpointAsync().WaitAsync(Hang.Limit);
        long indexBytes = store.Engine.Manifest.RunBytes;
        lock (store.Engine.StoreLock)
        {
            store.Engine.Segments.RefreshAvailableSlots();
            long slotBytes = (long)store.Engine.Segments.SlotCount * options.SegmentBytes;
            Assert.InRange(slotBytes, 0, device.CapacityBytes - indexBytes);
        }

        // The overwrites add up to twice the size of the device.
        for (long written = 0; written < 2 * device.CapacityBytes; written += BlocksPerWrite * BlockBytes)
        {
            IEnumerable<ulong> offsets = Enumerable
                .Range(0, BlocksPerWrite)
                .Select(_ => (ulong)random.Next(Blocks) * BlockBytes);
            await Submit(store, [.. offsets.Select(static offset => new WriteData(Id, offset, new byte[BlockBytes]))]);
        }

        Assert.False(store.Failed.IsCompleted);
    }

    /// <summary>The removed records are a small part of the index by count, and most of it by size.</summary>
    [Theory]
    [InlineData(0.6)]
    [InlineData(0.95)]
    public async Task An_idle_store_frees_the_space_of_a_few_large_omap_values(double usedRatio)
    {
        StoreOptions options = Options with
        {
            CapacityBytes = 28 << 20,
            MaxWalBytes = 2 << 20,
            IdleTimeout = TimeSpan.FromMilliseconds(1),
        };
        ObjectStore.Create(_storage, TemporaryStore.Identity, options);
        await using ObjectStore store = ObjectStore.Open(_storage, options);
        await Submit(store, new CreateCollection());
        foreach (int[] keys in Enumerable.Range(0, 30_000).Chunk(1000))
        {
            await Submit(store, [.. keys.Select(static key => new SetOmap(Id, $"small {key}", Array.Empty<byte>()))]);
        }

        List<StoreOp> removals = [];
        while (store.Usage.UsedRatio < usedRatio)
        {
            await Submit(store, new SetOmap(Id, $"large {removals.Count}", new byte[100_000]));
            await store.CheckpointAsync();
            removals.Add(new RemoveOmap(Id, $"large {removals.Count}"));
        }

        await Submit(store, [.. removals]);
        Assert.True(SpinWait.SpinUntil(() => store.Usage.UsedRatio < 0.2, Hang.Limit), $"{store.Usage}");
    }

    [Fact]
    public async Task An_idle_store_does_not_merge_its_whole_index_for_new_keys()
    {
        StoreOptions options = Options with
        {
            CapacityBytes = 28 << 20,
            MaxWalBytes = 2 << 20,
            IdleTimeout = TimeSpan.FromMilliseconds(1),
        };
        ObjectStore.Create(_storage, TemporaryStore.Identity, options);
        await using ObjectStore store = ObjectStore.Open(_storage, options);
        await Submit(store, new CreateCollection());
        await Submit(
            store,
            [.. Enumerable.Range(0, 5000).Select(static key => new SetOmap(Id, $"small {key}", new byte[1]))]
        );
        await Submit(
            store,
            [.. Enumerable.Range(0, 30).Select(static key => new SetOmap(Id, $"large {key}", new byte[60_000]))]
        );
        ulong oldest = 0;
        for (int round = 0; round < 5; round++)
        {
            await Submit(
                store,
                [.. Enumerable.Range(0, 50).Select(key => new SetOmap(Id, $"new {round} {key}", new byte[1]))]
            );
            Assert.True(SpinWait.SpinUntil(() => store.Engine.ChangeBytes == 0 && store.IsSettled, Hang.Limit));
            oldest = round == 0 ? store.Engine.Manifest.Runs[0].Tables[0].Id : oldest;
        }

        Assert.Equal(oldest, store.Engine.Manifest.Runs[0].Tables[0].Id);
    }

    [Fact]
    public async Task An_idle_store_does_not_count_overwritten_data_twice()
    {
        StoreOptions options = Options with { CapacityBytes = 28 << 20, IdleTimeout = TimeSpan.FromMilliseconds(1) };
        ObjectStore.Create(_storage, TemporaryStore.Identity, options);
        await using ObjectStore store = ObjectStore.Open(_storage, options);
        await Submit(store, new CreateCollection(), new WriteData(Id, 0, new byte[1 << 20]));
        await store.CheckpointAsync();
        long used = store.Usage.UsedBytes;
        await Submit(
            store,
            [.. Enumerable.Range(0, 32).Select(static i => new WriteData(Id, (ulong)i * 8192, new byte[4096]))]
        );
        Assert.True(
            SpinWait.SpinUntil(() => store.Usage.UsedBytes == used, Hang.Limit),
            $"{store.Usage} instead of {used}"
        );
    }

    private static async Task<int> FillAsync(ObjectStore store, Func<int, StoreOp> create)
    {
        for (int count = 0; ; count++)
        {
            try
            {
                await Submit(store, create(count));
            }
            catch (StoreFullException)
            {
                return count;
            }
        }
    }

    private static Task Submit(ObjectStore store, params StoreOp[] ops) =>
        store
            .SubmitAsync(Pg, ops.Aggregate(new StoreTransaction(), static (t, op) => t.Add(op)), CancellationToken.None)
            .AsTask();

    private EngineContext Reclaim()
    {
        EngineContext engine = StoreLoader.Load(_storage, Options);
        using SpaceReclaimer reclaimer = new(engine, static () => { });
        for (reclaimer.OnDiskIdle(engine.Sequence); reclaimer.RunStep(); ) { }

        return engine;
    }
}
