using System.Security.Cryptography;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Commit;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Layout;
using Cairn.Store.Maintenance;
using Cairn.Store.Segments;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tools;
using Cairn.Store.Wal;

namespace Cairn.Store.Tests;

/// <summary>Tests small writes that are destaged in place, in WAL files that become segments.</summary>
public sealed class WalSegmentTests
{
    private static readonly PgId Pg = new(1, 0);
    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        IndexMemoryBytes = 8 << 20,
        MaxCacheBytes = 0,
        OnodeCacheSize = 100,
    };

    [Fact]
    public async Task A_small_write_is_written_only_once_and_read_from_its_WAL_location()
    {
        FaultStorage disk = CreateDisk(hasSharedSync: true);
        ObjectStore store = ObjectStore.Open(disk, Options);
        byte[][] data =
        [
            .. Enumerable.Range(0, 50).Select(static i => RandomNumberGenerator.GetBytes(4096 * (1 + i % 3))),
        ];
        await Submit(store, new CreateCollection());
        await Task.WhenAll(data.Select((bytes, i) => Submit(store, new WriteData(GetObjectId(i), 0, bytes))));
        await store.CheckpointAsync();
        await AssertContent(store, data);
        await store.DisposeAsync();

        Assert.All(data, bytes =>
            Assert.Single(disk.Events.OfType<WriteEvent>(), e => e.Data.AsSpan().IndexOf(bytes) >= 0)
        );
        store = ObjectStore.Open(disk, Options);
        await AssertContent(store, data);
        await store.DisposeAsync();
    }

    [Fact]
    public async Task A_stray_file_that_is_named_like_a_spare_is_ignored()
    {
        const string Stray = "wal/spare.3.bak";
        FaultStorage disk = CreateDisk(hasSharedSync: true);
        disk.Open(Stray, create: true).Dispose();

        ObjectStore store = ObjectStore.Open(disk, Options);
        await store.DisposeAsync();

        Assert.True(disk.Exists(Stray));
    }

    [Fact]
    public async Task A_partially_overwritten_small_write_is_still_readable()
    {
        FaultStorage disk = CreateDisk(hasSharedSync: true);
        ObjectStore store = ObjectStore.Open(disk, Options);
        byte[] data = RandomNumberGenerator.GetBytes(20_480);
        await Submit(store, new CreateCollection(), new WriteData(GetObjectId(0), 0, data));
        await Submit(store, new WriteData(GetObjectId(0), 5000, new byte[100]));
        data.AsSpan(5000, 100).Clear();
        for (int i = 0; i < 2; i++)
        {
            await store.CheckpointAsync();
            await AssertContent(store, [data]);
            await store.CloseWithoutCheckpointAsync();
            store = ObjectStore.Open(disk, Options);
        }

        await store.DisposeAsync();
    }

    [Theory]
    [InlineData(2, 2)]
    [InlineData(20, 1)]
    public async Task Many_adjacent_writes_are_coalesced_and_a_few_are_left_in_place(int writes, int extents)
    {
        FaultStorage disk = CreateDisk(hasSharedSync: true);
        ObjectStore store = ObjectStore.Open(disk, Options);
        await Submit(store, new CreateCollection());
        for (int i = 0; i < writes; i++)
        {
            await Submit(store, new WriteData(GetObjectId(0), (ulong)i * 4096, RandomNumberGenerator.GetBytes(4096)));
        }

        await store.DisposeAsync();
        using EngineContext engine = StoreLoader.Load(disk, Options);
        Extent[] found = engine.GetFirstExtents(Pg, GetObjectId(0));
        Assert.Equal(extents, found.Length);
        Assert.All(found, static e => Assert.True(e.IsStored));
    }

    /// <summary>This applies when one file's sync does not cover the others, or no segment can be spared.</summary>
    [Fact]
    public async Task The_WAL_uses_dedicated_files_when_it_cannot_use_segments()
    {
        FaultStorage disk = CreateDisk(hasSharedSync: false);
        ObjectStore store = ObjectStore.Open(disk, Options);
        byte[] data = RandomNumberGenerator.GetBytes(4096);
        await Submit(store, new CreateCollection(), new WriteData(GetObjectId(0), 0, data));
        Assert.All(WalFormat.List(disk), static f => Assert.Null(f.Slot));
        await store.CheckpointAsync();
        await AssertContent(store, [data]);
        await store.DisposeAsync();
    }

    [Fact]
    public async Task A_WAL_segment_that_was_never_written_is_released_at_the_next_startup()
    {
        FaultStorage disk = CreateDisk(hasSharedSync: true);
        for (int i = 0; i < 40; i++)
        {
            ObjectStore store = ObjectStore.Open(disk, Options);
            await Submit(store, new CreateCollection());
            await store.CloseWithoutCheckpointAsync();
        }

        // At most one WAL file per startup.
        Assert.InRange(WalFormat.List(disk).Count + disk.List("data").Count, 1, 45);
    }

    /// <summary>
    /// A crash may leave a segment under its WAL file name. The checkpoint needs that file, but the WAL does not.
    /// </summary>
    [Fact]
    public async Task Truncating_a_corrupt_WAL_keeps_segments_that_still_have_a_WAL_name()
    {
        FaultStorage disk = CreateDisk(hasSharedSync: true);
        ObjectStore store = ObjectStore.Open(disk, Options);
        byte[] data = RandomNumberGenerator.GetBytes(4096);
        await Submit(store, new CreateCollection(), new WriteData(GetObjectId(0), 0, data));
        await store.DisposeAsync();
        int slot;
        using (EngineContext engine = StoreLoader.Load(disk.Copy(), Options))
        {
            slot = Assert.Single(engine.GetFirstExtents(Pg, GetObjectId(0))).Slot;
        }

        store = ObjectStore.Open(disk, Options);
        await Submit(store, new SetMeta("lost", new byte[1]));
        await Submit(store, new SetMeta("lost too", new byte[1]));
        await store.CloseWithoutCheckpointAsync();
        ulong first = Manifest.Read(disk).WalFile;
        disk.Names[WalFormat.List(disk).First(f => f.Number >= first && disk.Names[f.Name].Length > 0).Name]
            .Flip(30 * 8);
        disk.Rename(SegmentTable.GetFileName(slot), new WalFile(first - 1, slot).Name);

        Assert.NotNull(WalRepair.Truncate(disk).Description);
        store = ObjectStore.Open(disk, Options);
        await AssertContent(store, [data]);
        await store.DisposeAsync();
    }

    /// <summary>
    /// The next file with that number may get the same location on a raw device, and the truncated batches would then
    /// appear after the new ones.
    /// </summary>
    [Fact]
    public async Task Files_removed_by_WAL_truncation_are_zeroed()
    {
        FaultStorage disk = CreateDisk(hasSharedSync: true);
        ObjectStore store = ObjectStore.Open(disk, Options);
        await Submit(store, new CreateCollection());
        for (int i = 0; i < 30; i++)
        {
            await Submit(store, new WriteData(GetObjectId(i), 0, RandomNumberGenerator.GetBytes(60_000)));
        }

        await store.CloseWithoutCheckpointAsync();
        ulong first = Manifest.Read(disk).WalFile;
        FaultInode[] files = [.. WalFormat.List(disk).Where(f => f.Number >= first).Select(f => disk.Names[f.Name])];
        Assert.True(files.Length > 2);
        files[0].Flip(30 * 8);
        Assert.NotNull(WalRepair.Truncate(disk).Description);
        byte[] firstBlock = new byte[4096];
        files[1].Read(0, firstBlock);
        Assert.DoesNotContain(firstBlock, static b => b != 0);
    }

    /// <summary>
    /// This happens if no segment was free for the data during the last checkpoint, but one became free before the
    /// stop.
    /// </summary>
    [Fact]
    public async Task A_clean_stop_keeps_the_WAL_that_the_checkpoint_references_even_if_the_data_was_destaged_since()
    {
        FaultStorage disk = CreateDisk(hasSharedSync: true);
        ObjectStore store = ObjectStore.Open(disk, Options);
        byte[] data = RandomNumberGenerator.GetBytes(4096);
        await Submit(store, new CreateCollection(), new WriteData(GetObjectId(0), 0, data));
        await store.CloseWithoutCheckpointAsync();
        using (EngineContext engine = StoreLoader.Load(disk, Options, destage: true))
        {
            await using var commits = new CommitQueue(engine, static () => { });
            var checkpointer = new Checkpointer(engine, commits);
            checkpointer.Run();
            using var destager = new Destager(engine);
            Assert.True(destager.Run(engine.Sequence, static () => false));
            Assert.Equal(0, engine.Staging.Count);
            checkpointer.TrimWalOnShutdown();
        }

        store = ObjectStore.Open(disk, Options);
        await AssertContent(store, [data]);
        await store.DisposeAsync();
    }

    [Fact]
    public async Task Segments_written_before_a_restart_are_not_zeroed_again_for_the_WAL()
    {
        FaultStorage disk = CreateDisk(hasSharedSync: true);
        ObjectStore store = ObjectStore.Open(disk, Options);
        await Submit(store, new CreateCollection());
        for (int i = 0; i < 60; i++)
        {
            await Submit(store, new WriteData(GetObjectId(i % 2), 0, RandomNumberGenerator.GetBytes(200_000)));
        }

        await store.DisposeAsync();
        store = ObjectStore.Open(disk, Options);
        await store.CheckpointAsync(); // This frees the segments that became dead since the last checkpoint.
        int before = disk.EventCount;
        for (int i = 0; i < 60; i++)
        {
            await Submit(store, new WriteData(GetObjectId(2), 0, RandomNumberGenerator.GetBytes(40_960)));
        }

        await store.DisposeAsync();
        Assert.DoesNotContain(disk.GetEventsAfter(before).OfType<WriteEvent>(), static e =>
            e.Data.Length >= 100_000 && !e.Data.AsSpan().ContainsAnyExcept((byte)0)
        );
    }

    /// <summary>This includes objects that have since been evicted from the cache, overwritten or cloned.</summary>
    [Theory]
    [InlineData(1, 0, 8)]
    [InlineData(2, 20, 8)]
    [InlineData(3, 20, 100)]
    public async Task In_place_destaging_during_concurrent_writes_preserves_the_latest_data(
        int seed,
        int after,
        int cached
    )
    {
        StoreOptions options = Options with
        {
            OnodeCacheSize = cached,
            MaxCacheBytes = 64 << 10,
            InPlaceDestageDelay = after,
        };
        FaultStorage disk = CreateDisk(hasSharedSync: true);
        ObjectStore store = ObjectStore.Open(disk, options);
        var random = new Random(seed);
        byte[][] data = new byte[30][];
        byte[]?[] clones = new byte[]?[data.Length];
        await Submit(store, new CreateCollection());
        for (int i = 0; i < 3000; i++)
        {
            int to = i < data.Length ? i : random.Next(data.Length);
            if (i >= data.Length && random.Next(10) == 0)
            {
                clones[to] = data[to];
                await Submit(store, new CloneObject(GetObjectId(to), GetObjectId(to).AtSnapshot(7)));
                continue;
            }

            Task durable = SubmitRandomWrite(store, random, data, to);
            if (random.Next(3) == 0)
            {
                await durable;
            }

            if (random.Next(500) == 0)
            {
                await store.CheckpointAsync();
            }

            if (random.Next(10) == 0)
            {
                await AssertContent(store, data[..Math.Min(i + 1, data.Length)]);
            }
        }

        await AssertContent(store, data);
        await store.CloseWithoutCheckpointAsync();
        store = ObjectStore.Open(disk, options);
        await AssertContent(store, data);
        for (int i = 0; i < data.Length; i++)
        {
            using StoreBuffer? read = await store.ReadAsync(
                Pg,
                GetObjectId(i).AtSnapshot(7),
                0,
                1 << 20,
                CancellationToken.None
            );
            Assert.Equal(clones[i], read?.Memory.ToArray());
        }

        await store.DisposeAsync();
    }

    private static FaultStorage CreateDisk(bool hasSharedSync)
    {
        var disk = new FaultStorage { HasSharedSync = hasSharedSync };
        ObjectStore.Create(disk, TemporaryStore.Identity, Options);
        return disk;
    }

    private static ObjectId GetObjectId(int number) => new(1, "", $"o{number}");

    /// <summary>Replaces the data of an object, both in the store and in <paramref name="data"/>.</summary>
    private static Task SubmitRandomWrite(ObjectStore store, Random random, byte[][] data, int index)
    {
        byte[] bytes = new byte[random.Next(5) == 0 ? 5000 : 4096];
        random.NextBytes(bytes);
        bool isOverwrite = data[index]?.Length <= bytes.Length && random.Next(2) == 0;
        data[index] = bytes;

        ObjectId id = GetObjectId(index);
        return Submit(store, isOverwrite ? new TouchObject(id) : new TruncateData(id, 0), new WriteData(id, 0, bytes));
    }

    private static Task Submit(ObjectStore store, params StoreOp[] ops)
    {
        var transaction = new StoreTransaction();
        foreach (StoreOp op in ops)
        {
            transaction.Add(op);
        }

        return store.SubmitAsync(Pg, transaction, CancellationToken.None).AsTask();
    }

    private static async Task AssertContent(ObjectStore store, byte[][] data)
    {
        for (int i = 0; i < data.Length; i++)
        {
            using StoreBuffer? read = await store.ReadAsync(Pg, GetObjectId(i), 0, 1 << 20, CancellationToken.None);
            Assert.Equal(data[i], read!.Memory.ToArray());
        }
    }
}
