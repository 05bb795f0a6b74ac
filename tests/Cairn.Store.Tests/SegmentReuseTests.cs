using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Segments;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Segments written anew while readers and caches still know what was there before.</summary>
public sealed class SegmentReuseTests
{
    private const int ObjectBytes = 64 << 10;
    private static readonly PgId Pg = new(1, 0);

    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        CapacityBytes = 8 << 20,
        WalFileBytes = 256 << 10,
        WalBytesMax = 1 << 20,
        IndexMemoryBytes = 8 << 20,
        CacheBytesMax = 16 << 20,
    };

    [Fact]
    public async Task What_a_segment_held_in_its_former_life_is_not_read_from_the_cache()
    {
        ObjectStore store = await Create(new FaultStorage());
        var random = new Random(1);
        for (int i = 0; i < 300; i++)
        {
            ObjectId id = Object(i % 20);
            byte[] written = await Write(store, id, random);
            Assert.True((await Read(store, id)).AsSpan().SequenceEqual(written), $"write {i}");
        }

        await store.DisposeAsync();
    }

    [Fact]
    public async Task A_segment_is_not_written_anew_under_a_reader()
    {
        var storage = new FaultStorage();
        ObjectStore store = await Create(storage);
        var random = new Random(2);
        ObjectId slow = Object(0);
        byte[] written = await Write(store, slow, random);
        await store.DisposeAsync(); // The segment is sealed, and nothing cached.
        store = ObjectStore.Open(storage, Options);

        using var reading = new SemaphoreSlim(0);
        using var mayGoOn = new ManualResetEventSlim();
        int reads = 0;
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Read && name.StartsWith("data/", StringComparison.Ordinal) && Interlocked.Increment(ref reads) == 1)
            {
                reading.Release();
                mayGoOn.Wait();
            }
        };
        Task<byte[]> read = Read(store, slow);
        await reading.WaitAsync();
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new RemoveObject(slow)), CancellationToken.None);
        await store.CheckpointAsync();
        await store.CheckpointAsync();
        for (int i = 1; i <= 30; i++)
        {
            await Write(store, Object(i), random);
        }

        mayGoOn.Set();
        Assert.Equal(written, await read);

        // What it has put into the cache is of the segment's former life.
        await store.CheckpointAsync();
        await store.CheckpointAsync();
        for (int i = 0; i < 60; i++)
        {
            ObjectId id = Object(i % 30);
            byte[] newer = await Write(store, id, random);
            Assert.True((await Read(store, id)).AsSpan().SequenceEqual(newer), $"write {i}");
        }

        await store.DisposeAsync();
    }

    [Fact]
    public async Task A_segment_with_little_left_alive_is_not_written_anew()
    {
        var storage = new FaultStorage();
        ObjectStore store = await Create(storage);
        var random = new Random(3);
        ObjectId id = Object(0);
        byte[] first = await Write(store, id, random);
        byte[] over = new byte[20 << 10];
        random.NextBytes(over);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new WriteData(id, 0, over)), CancellationToken.None);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new TruncateData(id, 24 << 10)), CancellationToken.None);
        byte[] wanted = [.. over, .. first[(20 << 10)..(24 << 10)]];
        await store.DisposeAsync(); // The segment is sealed; of what it has, a block is alive.

        store = ObjectStore.Open(storage, Options);
        await store.CheckpointAsync();
        for (int i = 1; i <= 30; i++)
        {
            await Write(store, Object(i), random);
        }

        await store.CheckpointAsync();
        await store.DisposeAsync();
        store = ObjectStore.Open(storage, Options);
        Assert.Equal(wanted, await Read(store, id));
        await store.DisposeAsync();
    }

    [Fact]
    public void A_segment_that_the_last_checkpoint_may_refer_to_is_not_free_before_the_next_is_durable()
    {
        const int SegmentBytes = 512 << 10;
        using var segments = new SegmentTable(new FaultStorage(), SegmentBytes, slotCount: 16, otherBytes: 0);
        (Segment segment, int position) = segments.TryAllocate(AppendStream.Bulk, SegmentBytes)!.Value;
        var extent = new Extent(0, 4096, segment.Slot, position, 0, 4096, new uint[1]);
        segments.Account(extent, +1);
        Assert.NotNull(segments.TryAllocate(AppendStream.Bulk, 4096)); // The next segment: the first is sealed.
        segments.Account(extent, -1);

        int free = segments.FreeSlots;
        segments.MarkDead(checkpoint: 2);
        Assert.Equal(free, segments.FreeSlots);
        segments.FreeDead(checkpoint: 2);
        Assert.Equal(free + 1, segments.FreeSlots);
    }

    /// <summary>What overwrote its data may not be durable yet: a crash then needs what the checkpoint refers to.</summary>
    [Fact]
    public void A_file_of_the_WAL_that_the_checkpoint_refers_to_is_not_free_when_the_WAL_has_gone_on()
    {
        const int SegmentBytes = 512 << 10;
        using var segments = new SegmentTable(new FaultStorage(), SegmentBytes, slotCount: 16, otherBytes: 0);
        Segment segment = segments.TryTakeForWal()!;
        var extent = new Extent(0, 4096, segment.Slot, 4096, 0, 4096, new uint[1]);
        segments.Account(extent, +1);

        int free = segments.FreeSlots;
        segments.MarkDead(checkpoint: 2);
        segments.Account(extent, -1);
        segments.EndWal(segment.Slot, checkpoint: 2);
        Assert.Equal(free, segments.FreeSlots);
        segments.MarkDead(checkpoint: 3);
        segments.FreeDead(checkpoint: 3);
        Assert.Equal(free + 1, segments.FreeSlots);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Segments_are_written_over_for_the_WAL_ahead_of_need_and_only_where_a_file_system_notes_first_writes(bool notes)
    {
        const int SegmentBytes = 512 << 10;
        var storage = new FaultStorage { NotesFirstWrites = notes };
        using var segments = new SegmentTable(storage, SegmentBytes, slotCount: 80, otherBytes: 0);
        int ahead = 0;
        for (; segments.TakeForWritingAhead() is { } segment; ahead++)
        {
            segments.GiveBack(segment, segments.PrepareForWal(segment));
        }

        int BytesWritten() => storage.Events.OfType<WriteEvent>().Sum(static e => e.Data.Length);
        Assert.Equal(8, ahead);
        Assert.Equal(notes ? 8 * SegmentBytes : 0, BytesWritten());
        for (int i = 0; i < 9; i++)
        {
            segments.PrepareForWal(segments.TryTakeForWal()!);
        }

        Assert.Equal(notes ? 9 * SegmentBytes : 0, BytesWritten());
    }

    /// <summary>Bulk data may be the first to use it, and the sync that covers that data does not say where the file is.</summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_segment_made_ahead_of_need_on_a_device_is_there_after_a_crash(bool forWal)
    {
        var disk = new FaultStorage { NotesFirstWrites = false };
        using var storage = new DeviceStorage(FaultDevice.Make(disk));
        using var segments = new SegmentTable(storage, segmentBytes: 512 << 10, slotCount: 40, otherBytes: 0);
        segments.TryAllocate(AppendStream.Bulk, 4096); // It holds data.
        Segment segment = (forWal ? segments.TakeForWritingAhead() : segments.TakeForPreparing())!;
        segments.GiveBack(segment, forWal ? segments.PrepareForWal(segment) : segments.PrepareFile(segment));

        using var after = new DeviceStorage(disk.Copy().Open(FaultDevice.Name, create: false));
        Assert.True(after.Exists(SegmentTable.NameOf(segment.Slot)));
    }

    [Fact]
    public void There_are_as_many_segments_as_the_file_system_below_has_space_for()
    {
        const int SegmentBytes = 512 << 10;
        var storage = new FaultStorage { FreeBytes = 24 * SegmentBytes };
        using var segments = new SegmentTable(storage, SegmentBytes, slotCount: 80, otherBytes: 4 * SegmentBytes);
        segments.SealAllInUse();
        Assert.Equal(20, segments.SlotCount);
        segments.TryAllocate(AppendStream.Bulk, SegmentBytes);
        storage.FreeBytes = 0; // Others have filled it.
        Assert.Null(segments.TryAllocate(AppendStream.Bulk, SegmentBytes));
        Assert.Equal(1, segments.SlotCount);
        storage.FreeBytes = long.MaxValue;
        Assert.NotNull(segments.TryAllocate(AppendStream.Bulk, SegmentBytes));
        Assert.Equal(80, segments.SlotCount);
    }

    /// <summary>
    /// Of what the file system says is free, some may be kept from this process. What comes on top of that is room all the same.
    /// </summary>
    [Fact]
    public void Having_run_out_of_space_once_does_not_make_a_store_small_for_ever()
    {
        const int SegmentBytes = 512 << 10;
        var storage = new FaultStorage { FreeBytes = 10 * SegmentBytes };
        using var segments = new SegmentTable(storage, SegmentBytes, slotCount: 80, otherBytes: 0);
        segments.TryAllocate(AppendStream.Bulk, SegmentBytes);
        storage.Fault = static (call, _) =>
        {
            if (call == DiskCall.Allocate)
            {
                throw new DiskFullException("injected");
            }
        };
        Assert.Throws<DiskFullException>(() => segments.TryAllocate(AppendStream.Bulk, SegmentBytes));
        Assert.Null(segments.TryAllocate(AppendStream.Bulk, SegmentBytes));
        Assert.Equal(1, segments.SlotCount);

        storage.Fault = null;
        storage.FreeBytes = 30 * SegmentBytes;
        Assert.NotNull(segments.TryAllocate(AppendStream.Bulk, SegmentBytes));
        Assert.Equal(21, segments.SlotCount);

        storage.FreeBytes = 0;
        segments.FollowFileSystem();
        storage.FreeBytes = long.MaxValue;
        segments.FollowFileSystem();
        Assert.Equal(80, segments.SlotCount);
    }

    /// <summary>Without them it could not even make room of its own garbage.</summary>
    [Fact]
    public void What_cleaning_needs_is_there_when_others_take_the_rest_of_the_file_system()
    {
        const int SegmentBytes = 512 << 10;
        var storage = new FaultStorage { FreeBytes = 48 * SegmentBytes };
        using var segments = new SegmentTable(storage, SegmentBytes, slotCount: 80, otherBytes: 0);
        segments.TryAllocate(AppendStream.Bulk, SegmentBytes);
        while (segments.TakeForPreparing() is { } segment)
        {
            segments.GiveBack(segment, segments.PrepareFile(segment));
        }

        int needed = segments.SlotsLeftToCleaning;
        storage.FreeBytes = 0;
        segments.FollowFileSystem();
        Assert.InRange(segments.FreeSlots, needed, int.MaxValue);
    }

    [Fact]
    public async Task A_store_that_was_full_finds_out_by_itself_that_others_have_made_room()
    {
        var storage = new FaultStorage();
        ObjectStore store = await Create(storage, TemporaryStore.Small with { IdleAfter = TimeSpan.FromMilliseconds(1) });
        await Write(store, Object(0), new Random(4));
        long planned = store.Usage.TotalBytes;
        storage.FreeBytes = 0;
        Assert.True(SpinWait.SpinUntil(() => store.Usage.TotalBytes < planned, Hang.Limit));
        storage.FreeBytes = long.MaxValue;
        Assert.True(SpinWait.SpinUntil(() => store.Usage.TotalBytes == planned, Hang.Limit));
        await store.DisposeAsync();
    }

    [Fact]
    public async Task A_store_that_nobody_writes_to_has_segments_ready_for_the_WAL()
    {
        var storage = new FaultStorage { SyncsAsOne = true };
        using var ready = new SemaphoreSlim(0);
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Sync && name.StartsWith("data/", StringComparison.Ordinal))
            {
                ready.Release();
            }
        };
        ObjectStore store = await Create(storage, TemporaryStore.Small with { IdleAfter = TimeSpan.FromMilliseconds(1) });
        for (int i = 0; i < 8; i++)
        {
            Assert.True(await ready.WaitAsync(Hang.Limit), $"{i} segments were made ready, and no more");
        }

        await store.DisposeAsync();
    }

    [Fact]
    public async Task No_segment_is_made_ready_while_somebody_reads_from_the_disk()
    {
        var storage = new FaultStorage { SyncsAsOne = true };
        int ready = 0;
        ObjectStore store = await Create(storage, TemporaryStore.Small with { IdleAfter = TimeSpan.FromMilliseconds(200) });
        await Write(store, Object(0), new Random(4));
        await store.CheckpointAsync();
        using var held = new HeldCalls(storage, static (call, _) => call == DiskCall.Read);
        Task<StoreBuffer?> read = store.ReadStoredAsync(Pg, Object(0), 0, ObjectBytes, CancellationToken.None).AsTask();
        await held.ReachedAsync();
        storage.Fault += (call, name) =>
            Interlocked.Add(ref ready, call == DiskCall.Sync && name.StartsWith("data/", StringComparison.Ordinal) ? 1 : 0);
        int queries = storage.FreeBytesQueries;
        bool hasIdled = SpinWait.SpinUntil(() => storage.FreeBytesQueries > queries + 10 || Volatile.Read(ref ready) > 2, Hang.Limit);
        bool wasWritten = Volatile.Read(ref ready) > 2; // Some may have begun before.
        held.LetGo();
        (await read)!.Dispose();
        await store.DisposeAsync();
        Assert.True(hasIdled);
        Assert.False(wasWritten);
    }

    [Fact]
    public async Task Segments_that_large_writes_emptied_come_back_without_the_store_being_full_or_its_log_long()
    {
        var storage = new FaultStorage();
        ObjectStore store = await Create(storage, TemporaryStore.Small with { WalBytesMax = 64 << 20 });
        using var checkpoint = new SemaphoreSlim(0);
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Rename && name.StartsWith("manifest", StringComparison.Ordinal))
            {
                checkpoint.Release();
            }
        };
        var random = new Random(4);
        for (int i = 0; i < 10 * (TemporaryStore.Small.SegmentBytes / ObjectBytes); i++)
        {
            await Write(store, Object(0), random);
        }

        Assert.True(
            await checkpoint.WaitAsync(Hang.Limit), "ten segments' worth was written over, and no checkpoint gave one back");
        await store.DisposeAsync();
    }

    private static async Task<ObjectStore> Create(FaultStorage storage, StoreOptions? options = null)
    {
        options ??= Options;
        ObjectStore.Create(storage, TemporaryStore.Identity, options);
        ObjectStore store = ObjectStore.Open(storage, options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        return store;
    }

    private static async Task<byte[]> Write(ObjectStore store, ObjectId id, Random random)
    {
        byte[] data = new byte[ObjectBytes];
        random.NextBytes(data);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new WriteData(id, 0, data)), CancellationToken.None);
        return data;
    }

    private static async Task<byte[]> Read(ObjectStore store, ObjectId id)
    {
        using StoreBuffer? data = await store.ReadAsync(Pg, id, 0, ObjectBytes, CancellationToken.None);
        return data!.Memory.ToArray();
    }

    private static ObjectId Object(int number) => new(1, "", $"o{number}");
}
