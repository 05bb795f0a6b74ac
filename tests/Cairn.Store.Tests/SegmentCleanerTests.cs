using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Maintenance;
using Cairn.Store.Segments;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests relocating data out of segments that are mostly garbage.</summary>
public sealed class SegmentCleanerTests
{
    private const int ObjectBytes = 64 << 10;
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Victim = new(1, "", "victim");
    private static readonly ObjectId Bystander = new(1, "", "bystander");

    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        CapacityBytes = 12 << 20,
        WalFileBytes = 256 << 10,
        MaxWalBytes = 1 << 20,
        IndexMemoryBytes = 8 << 20,
        MaxCacheBytes = 0,
    };

    [Fact]
    public async Task A_corrupt_block_is_not_relocated_as_if_it_were_valid()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);
        var random = new Random(1);
        await Write(store, Victim, random, new CreateCollection());
        await Write(store, Bystander, random);
        await store.DisposeAsync();
        Extent extent = GetExtent(storage, Victim);
        Extent bystanderExtent = GetExtent(storage, Bystander);
        Assert.Equal(extent.Slot, bystanderExtent.Slot);
        storage.Names[$"data/{extent.Slot:d6}"].Flip((extent.Position + 5000) * 8);

        // Three eighths of each segment stay live, so none is free without cleaning. The victim's segment, at one
        // quarter, is the cheapest.
        store = ObjectStore.Open(storage, Options);
        for (int i = 0; i < 220; i++)
        {
            await Write(store, new ObjectId(1, "", i % 8 < 3 ? $"cold{i}" : $"hot{i % 8}"), random);
        }

        await store.CheckpointAsync();
        await Assert.ThrowsAsync<ObjectCorruptException>(() => Read(store, Victim));
        using (StoreBuffer? intact = await Read(store, Bystander))
        {
            Assert.Equal(ObjectBytes, intact!.Memory.Length);
        }

        await store.DisposeAsync();
        Extent after = GetExtent(storage, Bystander);
        // This proves that the segment was cleaned.
        Assert.NotEqual((bystanderExtent.Slot, bystanderExtent.Position), (after.Slot, after.Position));
        Extent victimAfter = GetExtent(storage, Victim);
        Assert.NotEqual((extent.Slot, extent.Position), (victimAfter.Slot, victimAfter.Position));
    }

    /// <param name="removedBytes">
    /// The bytes that are removed from the start of the object. They can shift the blocks of the moved data.
    /// </param>
    [Theory]
    [InlineData(0)]
    [InlineData(100)]
    public async Task A_segment_with_a_corrupt_block_is_emptied_and_only_that_block_stays_unreadable(int removedBytes)
    {
        const int CorruptBlock = 8192;
        const int IntactTail = 16384;
        var id = new ObjectId(1, "", "cold1");
        FaultStorage storage = await CreateFragmentedStore();
        Extent extent = GetExtent(storage, id);
        byte[] original = new byte[ObjectBytes];
        FaultInode file = storage.Names[SegmentTable.GetFileName(extent.Slot)];
        file.Read(extent.Position, original);
        file.Flip((extent.Position + CorruptBlock + 50) * 8);
        await ZeroStart(storage, id, removedBytes);

        EngineContext engine = StoreLoader.Load(storage, Options, destage: true);
        Segment segment = engine.Segments.All[extent.Slot];
        CleanUntilEmpty(engine, segment);
        await ObjectStore.Start(engine).DisposeAsync();

        await using ObjectStore store = ObjectStore.Open(storage, Options);
        await Assert.ThrowsAsync<ObjectCorruptException>(() => ReadRange(store, id, CorruptBlock + 50, 1));
        await Assert.ThrowsAsync<ObjectCorruptException>(() => ReadRange(store, id, CorruptBlock + 4095, 1));
        Assert.Equal(original[100..4096], await ReadRange(store, id, 100, 3996));
        Assert.Equal(original[IntactTail..], await ReadRange(store, id, IntactTail, ObjectBytes - IntactTail));
    }

    /// <summary>Extents that were looked up but not moved must not stay pinned forever.</summary>
    [Fact]
    public async Task A_cleaner_that_runs_out_of_space_unpins_all_segments()
    {
        FaultStorage storage = await CreateFragmentedStore();
        using EngineContext engine = StoreLoader.Load(storage, Options);
        ExhaustSegmentsOnFirstRead(storage, engine, AppendStream.Clean);
        using var mover = new ExtentMover(engine, AppendStream.Clean);
        using var segmentCleaner = new SegmentCleaner(engine, mover);
        segmentCleaner.Run();
        Assert.All(engine.Segments.All, static s => Assert.Equal(0, s.Pins));
    }

    /// <summary>
    /// Segments become empty only at the end of a pass. A pass that selected more than fits would use up the free space
    /// without reclaiming any.
    /// </summary>
    [Fact]
    public async Task The_cleaner_frees_segments_even_if_writers_take_all_the_space_they_are_allowed()
    {
        FaultStorage storage = await CreateFragmentedStore();
        using EngineContext engine = StoreLoader.Load(storage, Options);
        ExhaustSegmentsOnFirstRead(storage, engine, AppendStream.Bulk);
        List<Segment> used = [.. engine.Segments.All.Where(static s => s.LiveBytes > 0)];
        using var mover = new ExtentMover(engine, AppendStream.Clean);
        using var segmentCleaner = new SegmentCleaner(engine, mover);
        segmentCleaner.Run();
        Assert.Contains(used, static s => s.LiveBytes == 0);
    }

    [Fact]
    public async Task Cleaning_that_writers_wait_for_is_counted_as_its_cost()
    {
        FaultStorage storage = await CreateFragmentedStore();
        using EngineContext engine = StoreLoader.Load(storage, Options);
        using var mover = new ExtentMover(engine, AppendStream.Clean);
        using var segmentCleaner = new SegmentCleaner(engine, mover);
        int segmentBytes = engine.Segments.SegmentBytes;
        while (engine.Segments.TryAllocate(AppendStream.Bulk, segmentBytes) is (Segment filled, _))
        {
            engine.Segments.AdjustLiveBytes(filled.Slot, segmentBytes);
        }

        segmentCleaner.Run();

        long freedBytes = segmentBytes - mover.BytesWritten;
        Assert.Equal(new CleaningCost(mover.BytesWritten, freedBytes), engine.CleaningCost.Total);
    }

    [Fact]
    public async Task Segments_with_pending_appends_are_not_cleaned()
    {
        FaultStorage storage = await CreateFragmentedStore();
        using EngineContext engine = StoreLoader.Load(storage, Options);
        foreach (Segment segment in engine.Segments.All)
        {
            segment.Pending.Add(new PendingAppend(segment, 0, 4096, default, 0));
        }

        using var mover = new ExtentMover(engine, AppendStream.Clean);
        using var segmentCleaner = new SegmentCleaner(engine, mover);
        Assert.False(segmentCleaner.Run());
    }

    [Fact]
    public async Task A_corrupt_segment_is_cleaned_again_after_its_slot_is_reused()
    {
        FaultStorage storage = await CreateFragmentedStore();
        using EngineContext engine = StoreLoader.Load(storage, Options);
        var corrupt = new HashSet<string>();
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Read && name.StartsWith("data/", StringComparison.Ordinal))
            {
                corrupt.Add(name);
                throw new IOException("injected");
            }
        };
        using var mover = new ExtentMover(engine, AppendStream.Clean);
        using var segmentCleaner = new SegmentCleaner(engine, mover);
        segmentCleaner.Run();
        storage.Fault = null;
        List<Segment> rewritten =
        [
            .. engine.Segments.All.Where(s => corrupt.Contains(SegmentTable.GetFileName(s.Slot))),
        ];
        foreach (Segment segment in rewritten)
        {
            segment.Generation++;
        }

        segmentCleaner.Run();
        Assert.NotEmpty(rewritten);
        Assert.All(rewritten, static s => Assert.Equal(0, s.LiveBytes));
    }

    /// <summary>Creates a store in which a quarter of each segment is garbage.</summary>
    private static async Task<FaultStorage> CreateFragmentedStore()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);
        var random = new Random(1);
        for (int i = 0; i < 96; i++)
        {
            await Write(store, new ObjectId(1, "", i % 4 == 0 ? "hot" : $"cold{i}"), random, new CreateCollection());
        }

        await store.DisposeAsync();
        return storage;
    }

    /// <summary>Makes the stream allocate every available segment once the cleaner has started reading.</summary>
    private static void ExhaustSegmentsOnFirstRead(FaultStorage storage, EngineContext engine, AppendStream stream)
    {
        storage.Fault = (call, _) =>
        {
            if (call != DiskCall.Read)
            {
                return;
            }

            storage.Fault = null;
            lock (engine.StoreLock)
            {
                while (engine.Segments.TryAllocate(stream, engine.Segments.SegmentBytes) is not null) { }
            }
        };
    }

    private static void CleanUntilEmpty(EngineContext engine, Segment segment)
    {
        using var mover = new ExtentMover(engine, AppendStream.Clean);
        using var segmentCleaner = new SegmentCleaner(engine, mover);
        while (segment.LiveBytes > 0)
        {
            Assert.True(segmentCleaner.Run(), $"the cleaner left {segment.LiveBytes} bytes in the segment");
        }
    }

    private static async Task ZeroStart(FaultStorage storage, ObjectId id, int length)
    {
        await using ObjectStore store = ObjectStore.Open(storage, Options);
        StoreTransaction transaction = new StoreTransaction().Add(new ZeroData(id, 0, (ulong)length));
        await store.SubmitAsync(Pg, transaction, CancellationToken.None);
    }

    private static async Task<byte[]> ReadRange(ObjectStore store, ObjectId id, int offset, int length)
    {
        using StoreBuffer? data = await store.ReadAsync(Pg, id, (ulong)offset, length, CancellationToken.None);
        return data!.Memory.ToArray();
    }

    private static Task<StoreBuffer?> Read(ObjectStore store, ObjectId id) =>
        store.ReadAsync(Pg, id, 0, ObjectBytes, CancellationToken.None).AsTask();

    private static async Task Write(ObjectStore store, ObjectId id, Random random, params StoreOp[] before)
    {
        byte[] data = new byte[ObjectBytes];
        random.NextBytes(data);
        var transaction = new StoreTransaction();
        foreach (StoreOp op in before)
        {
            transaction.Add(op);
        }

        await store.SubmitAsync(Pg, transaction.Add(new WriteData(id, 0, data)), CancellationToken.None);
    }

    private static Extent GetExtent(FaultStorage storage, ObjectId id)
    {
        using EngineContext engine = StoreLoader.Load(storage.Copy(), Options);
        Extent extent = Assert.Single(engine.GetFirstExtents(Pg, id));
        Assert.True(extent.IsStored);
        return extent;
    }
}
