using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Segments;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests reusing segments while readers and caches still refer to their old content.</summary>
public sealed class SegmentReuseTests
{
    private const int ObjectBytes = 64 << 10;
    private static readonly PgId Pg = new(1, 0);

    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        CapacityBytes = 8 << 20,
        WalFileBytes = 256 << 10,
        MaxWalBytes = 1 << 20,
        IndexMemoryBytes = 8 << 20,
        MaxCacheBytes = 16 << 20,
    };

    [Fact]
    public async Task Cached_content_of_an_earlier_segment_generation_is_not_returned()
    {
        ObjectStore store = await Create(new FaultStorage());
        var random = new Random(1);
        for (int i = 0; i < 300; i++)
        {
            ObjectId id = GetObjectId(i % 20);
            byte[] written = await Write(store, id, random);
            Assert.True((await Read(store, id)).AsSpan().SequenceEqual(written), $"write {i}");
        }

        await store.DisposeAsync();
    }

    [Fact]
    public async Task A_segment_is_not_reused_while_a_read_is_in_flight()
    {
        var storage = new FaultStorage();
        ObjectStore store = await Create(storage);
        var random = new Random(2);
        ObjectId slow = GetObjectId(0);
        byte[] written = await Write(store, slow, random);
        await store.DisposeAsync(); // The segment is now sealed, and nothing is cached.
        store = ObjectStore.Open(storage, Options);

        using var reading = new SemaphoreSlim(0);
        using var released = new ManualResetEventSlim();
        int reads = 0;
        storage.Fault = (call, name) =>
        {
            if (
                call == DiskCall.Read
                && name.StartsWith("data/", StringComparison.Ordinal)
                && Interlocked.Increment(ref reads) == 1
            )
            {
                reading.Release();
                released.Wait();
            }
        };
        Task<byte[]> read = Read(store, slow);
        await reading.WaitAsync();
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new RemoveObject(slow)), CancellationToken.None);
        await store.CheckpointAsync();
        await store.CheckpointAsync();
        for (int i = 1; i <= 30; i++)
        {
            await Write(store, GetObjectId(i), random);
        }

        released.Set();
        Assert.Equal(written, await read);

        // The data that the read has cached belongs to the segment's previous generation.
        await store.CheckpointAsync();
        await store.CheckpointAsync();
        for (int i = 0; i < 60; i++)
        {
            ObjectId id = GetObjectId(i % 30);
            byte[] newer = await Write(store, id, random);
            Assert.True((await Read(store, id)).AsSpan().SequenceEqual(newer), $"write {i}");
        }

        await store.DisposeAsync();
    }

    [Fact]
    public async Task A_segment_with_a_little_live_data_is_not_reused()
    {
        var storage = new FaultStorage();
        ObjectStore store = await Create(storage);
        var random = new Random(3);
        ObjectId id = GetObjectId(0);
        byte[] first = await Write(store, id, random);
        byte[] overwrite = new byte[20 << 10];
        random.NextBytes(overwrite);
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new WriteData(id, 0, overwrite)),
            CancellationToken.None
        );
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new TruncateData(id, 24 << 10)), CancellationToken.None);
        byte[] expected = [.. overwrite, .. first[(20 << 10)..(24 << 10)]];
        await store.DisposeAsync(); // The segment is now sealed, and one of its blocks is live.

        store = ObjectStore.Open(storage, Options);
        await store.CheckpointAsync();
        for (int i = 1; i <= 30; i++)
        {
            await Write(store, GetObjectId(i), random);
        }

        await store.CheckpointAsync();
        await store.DisposeAsync();
        store = ObjectStore.Open(storage, Options);
        Assert.Equal(expected, await Read(store, id));
        await store.DisposeAsync();
    }

    [Fact]
    public void A_segment_that_the_last_checkpoint_may_reference_is_not_freed_until_the_next_is_durable()
    {
        const int SegmentBytes = 512 << 10;
        using var segments = new SegmentTable(new FaultStorage(), SegmentBytes, slotCount: 16, otherBytes: 0);
        (Segment segment, int position) = segments.TryAllocate(AppendStream.Bulk, SegmentBytes)!.Value;
        var extent = new Extent(0, 4096, segment.Slot, position, 0, 4096, new uint[1]);
        segments.AdjustLiveBytes(extent.Slot, extent.Length);

        // This opens the next segment and seals the first.
        Assert.NotNull(segments.TryAllocate(AppendStream.Bulk, 4096));
        segments.AdjustLiveBytes(extent.Slot, -extent.Length);

        int free = segments.FreeSlots;
        segments.MarkDeadSegments(checkpoint: 2);
        Assert.Equal(free, segments.FreeSlots);
        segments.FreeDeadSegments(checkpoint: 2);
        Assert.Equal(free + 1, segments.FreeSlots);
    }

    /// <summary>
    /// The overwrite may not be durable yet, so a crash would need the data that the checkpoint references.
    /// </summary>
    [Fact]
    public void A_WAL_segment_that_the_checkpoint_references_is_not_freed_when_the_WAL_releases_it()
    {
        const int SegmentBytes = 512 << 10;
        using var segments = new SegmentTable(new FaultStorage(), SegmentBytes, slotCount: 16, otherBytes: 0);
        Segment segment = segments.TryAcquireForWal()!;
        var extent = new Extent(0, 4096, segment.Slot, 4096, 0, 4096, new uint[1]);
        segments.AdjustLiveBytes(extent.Slot, extent.Length);

        int free = segments.FreeSlots;
        segments.MarkDeadSegments(checkpoint: 2);
        segments.AdjustLiveBytes(extent.Slot, -extent.Length);
        segments.ReleaseFromWal(segment.Slot, checkpoint: 2);
        Assert.Equal(free, segments.FreeSlots);
        segments.MarkDeadSegments(checkpoint: 3);
        segments.FreeDeadSegments(checkpoint: 3);
        Assert.Equal(free + 1, segments.FreeSlots);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void WAL_segments_are_zeroed_in_advance_only_if_first_writes_are_expensive(bool hasFirstWritePenalty)
    {
        const int SegmentBytes = 512 << 10;
        var storage = new FaultStorage { NotesFirstWrites = hasFirstWritePenalty };
        using var segments = new SegmentTable(storage, SegmentBytes, slotCount: 80, otherBytes: 0);
        var preallocator = new SegmentPreallocator(segments);
        int ahead = 0;
        for (; preallocator.AcquireForPrezeroing() is { } segment; ahead++)
        {
            segments.ReturnSlot(segment, segments.PrepareForWal(segment));
        }

        int GetBytesWritten() => storage.Events.OfType<WriteEvent>().Sum(static e => e.Data.Length);
        Assert.Equal(8, ahead);
        Assert.Equal(hasFirstWritePenalty ? 8 * SegmentBytes : 0, GetBytesWritten());
        for (int i = 0; i < 9; i++)
        {
            segments.PrepareForWal(segments.TryAcquireForWal()!);
        }

        Assert.Equal(hasFirstWritePenalty ? 9 * SegmentBytes : 0, GetBytesWritten());
    }

    /// <summary>
    /// Bulk data may be the first to use the segment, and the sync that covers that data does not persist the file's
    /// location.
    /// </summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_preallocated_segment_on_a_device_survives_a_crash(bool forWal)
    {
        var disk = new FaultStorage { NotesFirstWrites = false };
        using var storage = new DeviceStorage(FaultDevice.Create(disk));
        using var segments = new SegmentTable(storage, segmentBytes: 512 << 10, slotCount: 40, otherBytes: 0);
        segments.TryAllocate(AppendStream.Bulk, 4096); // Make the store non-empty.
        var preallocator = new SegmentPreallocator(segments);
        Segment segment = forWal ? preallocator.AcquireForPrezeroing()! : preallocator.AcquireForPreallocation()[0];
        segments.ReturnSlot(
            segment,
            forWal ? segments.PrepareForWal(segment) : segments.Files.Preallocate([segment])[0]
        );

        using var after = new DeviceStorage(disk.Copy().Open(FaultDevice.Name, create: false));
        Assert.True(after.Exists(SegmentTable.GetFileName(segment.Slot)));
    }

    [Fact]
    public void The_slot_count_follows_the_free_space_of_the_file_system()
    {
        const int SegmentBytes = 512 << 10;
        var storage = new FaultStorage { FreeBytes = 24 * SegmentBytes };
        using var segments = new SegmentTable(storage, SegmentBytes, slotCount: 80, otherBytes: 4 * SegmentBytes);
        segments.RebuildSegmentStates();
        Assert.Equal(20, segments.SlotCount);
        segments.TryAllocate(AppendStream.Bulk, SegmentBytes);
        storage.FreeBytes = 0; // Other processes have filled the file system.
        Assert.Null(segments.TryAllocate(AppendStream.Bulk, SegmentBytes));
        Assert.Equal(1, segments.SlotCount);
        storage.FreeBytes = long.MaxValue;
        Assert.NotNull(segments.TryAllocate(AppendStream.Bulk, SegmentBytes));
        Assert.Equal(80, segments.SlotCount);
    }

    /// <summary>
    /// Some of the reported free space may be unavailable to this process, but any space beyond that is usable.
    /// </summary>
    [Fact]
    public void Running_out_of_space_once_does_not_shrink_the_store_permanently()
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
        segments.RefreshAvailableSlots();
        storage.FreeBytes = long.MaxValue;
        segments.RefreshAvailableSlots();
        Assert.Equal(80, segments.SlotCount);
    }

    /// <summary>Without these slots, the store could not even reclaim its own garbage.</summary>
    [Fact]
    public void The_slots_for_cleaning_remain_available_when_the_file_system_fills_up()
    {
        const int SegmentBytes = 512 << 10;
        var storage = new FaultStorage { FreeBytes = 48 * SegmentBytes };
        using var segments = new SegmentTable(storage, SegmentBytes, slotCount: 80, otherBytes: 0);
        segments.TryAllocate(AppendStream.Bulk, SegmentBytes);
        var preallocator = new SegmentPreallocator(segments);
        while (preallocator.AcquireForPreallocation() is [var segment])
        {
            segments.ReturnSlot(segment, segments.Files.Preallocate([segment])[0]);
        }

        int needed = 3; // One each for the WAL, destaging and cleaning.
        storage.FreeBytes = 0;
        segments.RefreshAvailableSlots();
        Assert.InRange(segments.FreeSlots, needed, int.MaxValue);
    }

    [Fact]
    public async Task A_full_store_detects_that_other_processes_have_freed_space()
    {
        var storage = new FaultStorage();
        ObjectStore store = await Create(
            storage,
            TemporaryStore.Small with
            {
                IdleTimeout = TimeSpan.FromMilliseconds(1),
            }
        );
        await Write(store, GetObjectId(0), new Random(4));
        long planned = store.Usage.TotalBytes;
        storage.FreeBytes = 0;
        Assert.True(SpinWait.SpinUntil(() => store.Usage.TotalBytes < planned, Hang.Limit));
        storage.FreeBytes = long.MaxValue;
        Assert.True(SpinWait.SpinUntil(() => store.Usage.TotalBytes == planned, Hang.Limit));
        await store.DisposeAsync();
    }

    [Fact]
    public async Task An_idle_store_prepares_segments_for_the_WAL()
    {
        var storage = new FaultStorage { HasSharedSync = true };
        using var ready = new SemaphoreSlim(0);
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Sync && name.StartsWith("data/", StringComparison.Ordinal))
            {
                ready.Release();
            }
        };
        ObjectStore store = await Create(
            storage,
            TemporaryStore.Small with
            {
                IdleTimeout = TimeSpan.FromMilliseconds(1),
            }
        );
        for (int i = 0; i < 8; i++)
        {
            Assert.True(await ready.WaitAsync(Hang.Limit), $"only {i} segments were prepared");
        }

        await store.DisposeAsync();
    }

    [Fact]
    public async Task No_segment_is_prepared_while_a_disk_read_is_in_flight()
    {
        var storage = new FaultStorage { HasSharedSync = true };
        int ready = 0;
        ObjectStore store = await Create(
            storage,
            TemporaryStore.Small with
            {
                IdleTimeout = TimeSpan.FromMilliseconds(200),
            }
        );
        await Write(store, GetObjectId(0), new Random(4));
        await store.CheckpointAsync();
        using var held = new CallBlocker(storage, static (call, _) => call == DiskCall.Read);
        Task<StoreBuffer?> read = store
            .ReadUncachedAsync(Pg, GetObjectId(0), 0, ObjectBytes, CancellationToken.None)
            .AsTask();
        await held.WaitUntilBlockedAsync();
        storage.Fault += (call, name) =>
            Interlocked.Add(
                ref ready,
                call == DiskCall.Sync && name.StartsWith("data/", StringComparison.Ordinal) ? 1 : 0
            );
        int queries = storage.FreeBytesQueries;
        bool hasIdled = SpinWait.SpinUntil(
            () => storage.FreeBytesQueries > queries + 10 || Volatile.Read(ref ready) > 2,
            Hang.Limit
        );
        bool wasWritten = Volatile.Read(ref ready) > 2; // Some may have started earlier.
        held.Release();
        (await read)!.Dispose();
        await store.DisposeAsync();
        Assert.True(hasIdled);
        Assert.False(wasWritten);
    }

    [Fact]
    public async Task Segments_emptied_by_large_writes_trigger_a_checkpoint_that_frees_them()
    {
        var storage = new FaultStorage();
        ObjectStore store = await Create(storage, TemporaryStore.Small with { MaxWalBytes = 64 << 20 });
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
            await Write(store, GetObjectId(0), random);
        }

        Assert.True(
            await checkpoint.WaitAsync(Hang.Limit),
            "no checkpoint ran after ten segments of data were overwritten"
        );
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

    private static ObjectId GetObjectId(int number) => new(1, "", $"o{number}");
}
