using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>The clones of an object share all unchanged data, including across cleaning and restarts.</summary>
public sealed class SnapshotCloneStorageTests
{
    private const int Block = 4096;
    private const int Blocks = 100; // Four chunks.

    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "o");

    [Fact]
    public async Task A_clone_takes_no_data_space_and_a_later_write_takes_only_its_own_size()
    {
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();
        await Submit(store, new CreateCollection(), new WriteData(Id, 0, new byte[Blocks * Block]));
        long before = store.Usage.DataBytes;
        await Submit(store, new CloneObject(Id, Id.AtSnapshot(1)));
        await Submit(store, new CloneObject(Id, Id.AtSnapshot(2)));
        Assert.Equal(before, store.Usage.DataBytes);
        await Submit(
            store,
            new WriteData(Id, 5 * Block, new byte[Block]),
            new WriteData(Id, 5 * Block, new byte[Block])
        );
        Assert.Equal(before + Block, store.Usage.DataBytes);
        Assert.Equal([new StoredRange(5 * Block, Block)], store.ListChangedRanges(Pg, Id.AtSnapshot(2)));
        Assert.Empty(store.ListChangedRanges(Pg, Id.AtSnapshot(1)));
        await Submit(store, new RemoveObject(Id.AtSnapshot(2)));
        Assert.Equal(before + Block, store.Usage.DataBytes); // The other clone still references the data.
        Assert.Equal([new StoredRange(5 * Block, Block)], store.ListChangedRanges(Pg, Id.AtSnapshot(1)));
        await Submit(store, new RemoveObject(Id.AtSnapshot(1)));
        Assert.Equal(before, store.Usage.DataBytes);
        await Submit(store, new CloneObject(Id, Id.AtSnapshot(3)), new TruncateData(Id, 0));
        Assert.Equal(before, store.Usage.DataBytes);
        await Submit(store, new RemoveObject(Id));
        Assert.Equal(0, store.Usage.DataBytes);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_lost_range_fails_reads_in_each_version_that_has_not_overwritten_it(bool isCleanShutdown)
    {
        const ulong LostAt = 31 * Block; // The two lost blocks are in different chunks.
        byte[] data = [.. Enumerable.Repeat((byte)7, Blocks * Block)];
        using var directory = new TemporaryStore();
        ObjectStore store = await directory.OpenAsync();
        await Submit(store, new CreateCollection(), new WriteData(Id, 0, data), new CloneObject(Id, Id.AtSnapshot(1)));
        await Submit(store, new MarkDataLost(Id, LostAt, 2 * Block), new CloneObject(Id, Id.AtSnapshot(2)));
        await Submit(store, new WriteData(Id, LostAt, data.AsMemory(0, Block + 1)));
        await (isCleanShutdown ? store.DisposeAsync() : store.CloseWithoutCheckpointAsync());

        await using ObjectStore again = await directory.OpenAsync();
        await AssertReadableAsync(Id.AtSnapshot(1), 0, data.Length);
        await AssertReadableAsync(Id.AtSnapshot(2), 0, (int)LostAt);
        await AssertReadableAsync(Id, LostAt, Block + 1);
        await AssertReadableAsync(Id, LostAt + (2 * Block), Block);
        await Assert.ThrowsAsync<ObjectCorruptException>(() => AssertReadableAsync(Id.AtSnapshot(2), LostAt, 1));
        await Assert.ThrowsAsync<ObjectCorruptException>(() => AssertReadableAsync(Id, LostAt, Block + 2));

        // The rebuild of a parity shard relies on this, because the two versions may have lost different data.
        await Submit(again, new CloneObject(Id, Id.AtSnapshot(3)), new MarkDataLost(Id, LostAt + Block + 1, 9));
        Assert.Equal([new StoredRange(LostAt + Block + 1, 9)], again.ListChangedRanges(Pg, Id.AtSnapshot(3)));

        await Submit(again, new RemoveObject(Id));
        Assert.Equal(0, again.Usage.DataBytes);

        async Task AssertReadableAsync(ObjectId id, ulong offset, int length)
        {
            using StoreBuffer? read = await again.ReadAsync(Pg, id, offset, length, CancellationToken.None);
            Assert.Equal(data[..length], read!.Memory.ToArray());
        }
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task The_bytes_of_clones_follow_a_split_and_survive_a_restart(bool isCleanShutdown)
    {
        using var directory = new TemporaryStore();
        ObjectStore store = await directory.OpenAsync();
        PgId child = new(1, 1);
        ObjectId[] ids = [.. Enumerable.Range(0, 8).Select(static i => new ObjectId(1, "", $"o{i}"))];
        await Submit(store, new CreateCollection());
        foreach (ObjectId id in ids)
        {
            await Submit(store, new WriteData(id, 0, new byte[Blocks * Block]), new CloneObject(id, id.AtSnapshot(1)));
            await Submit(store, new WriteData(id, 0, new byte[Block]), new ZeroData(id, 70 * Block, 2 * Block));
            await Submit(store, new WriteData(id, Blocks * Block, new byte[Block])); // The clone has no data there.
        }

        Assert.Equal(8 * 3 * Block, store.GetCloneBytes(Pg));
        await Submit(store, new SplitCollection(child, 2));
        int moved = store.ListObjects(child, null, 9).Count;
        Assert.InRange(moved, 1, 7);
        (long, long) expected = ((8 - moved) * 3 * Block, moved * 3 * Block);
        Assert.Equal(expected, (store.GetCloneBytes(Pg), store.GetCloneBytes(child)));

        await (isCleanShutdown ? store.DisposeAsync() : store.CloseWithoutCheckpointAsync());
        await using ObjectStore again = await directory.OpenAsync();
        Assert.Equal(expected, (again.GetCloneBytes(Pg), again.GetCloneBytes(child)));
        await Submit(again, [.. again.ListObjects(Pg, null, 9).Select(static o => new RemoveObject(o.Id))]);
        Assert.Equal((0, expected.Item2), (again.GetCloneBytes(Pg), again.GetCloneBytes(child)));
    }

    /// <summary>Otherwise lookups and listings would have to scan all clones.</summary>
    [Fact]
    public async Task An_object_with_many_clones_is_listed_once_and_each_clone_has_its_own_sort_key()
    {
        const int CloneCount = 500;
        using var directory = new TemporaryStore();
        ObjectStore store = await directory.OpenAsync();
        ObjectId other = new(1, "", "other");
        await Submit(store, new CreateCollection(), new TouchObject(Id), new TouchObject(other));
        for (ulong i = 1; i <= CloneCount; i++)
        {
            await Submit(store, new CloneObject(Id, Id.AtSnapshot(i)));
        }

        Assert.Equal(new[] { Id, other }.Order(), store.ListObjects(Pg, null, 9).Select(static o => o.Id));
        await store.DisposeAsync();
        store = await directory.OpenAsync();
        Assert.Equal(new[] { Id, other }.Order(), store.ListObjects(Pg, null, 9).Select(static o => o.Id));
        Assert.Equal(CloneCount + 1, ObjectCloneQuery.ListHeadAndClones(store, Pg, Id).Count());
        await store.DisposeAsync();
    }

    /// <summary>The chain is as deep as a history of hourly snapshots, and the store is cleaned concurrently.</summary>
    [Theory]
    [MemberData(nameof(Campaign.GetSeeds), 2, MemberType = typeof(Campaign))]
    public async Task Each_clone_keeps_its_content_while_other_clones_are_created_and_removed(int seed)
    {
        StoreOptions options = TemporaryStore.Small with
        {
            CapacityBytes = 12 << 20,
            MaxWalBytes = 2 << 20,
            WalFileBytes = 256 << 10,
        };
        using var directory = new TemporaryStore(options);
        ObjectStore store = await directory.OpenAsync(options);
        await Submit(store, new CreateCollection(), new TouchObject(Id));
        var random = new Random(seed);
        byte[] current = [];
        SortedDictionary<ulong, byte[]> clones = [];
        for (ulong i = 1; i <= 1500; i++)
        {
            switch (random.Next(12))
            {
                case 0:
                    clones[i] = current;
                    await Submit(store, new CloneObject(Id, Id.AtSnapshot(i)));
                    break;
                case 1 when clones.Count > 0:
                    ulong removed = clones.Keys.ElementAt(random.Next(clones.Count));
                    clones.Remove(removed);
                    await Submit(store, new RemoveObject(Id.AtSnapshot(removed)));
                    break;
                case 2:
                    int size = random.Next(Blocks * Block);
                    current = Resize(current, size);
                    await Submit(store, new TruncateData(Id, (ulong)size));
                    break;
                case 3:
                    int zeroes = random.Next(1, 20 * Block),
                        from = random.Next(Math.Max(1, current.Length));
                    current = Resize(current, Math.Max(current.Length, from + zeroes));
                    Array.Clear(current, from, zeroes);
                    await Submit(store, new ZeroData(Id, (ulong)from, (ulong)zeroes));
                    break;
                default:
                    byte[] data = new byte[random.Next(3) == 0 ? random.Next(1, 80_000) : Block];
                    random.NextBytes(data);
                    int at = random.Next((Blocks * Block) - data.Length) / Block * Block;
                    current = Resize(current, Math.Max(current.Length, at + data.Length));
                    data.CopyTo(current, at);
                    await Submit(store, new WriteData(Id, (ulong)at, data));
                    break;
            }

            if (random.Next(300) == 0)
            {
                await store.DisposeAsync();
                store = await directory.OpenAsync(options);
            }

            if (i % 50 == 0)
            {
                await AssertContent(store, Id, current);
                foreach (var (snapshot, earlier) in clones)
                {
                    await AssertContent(store, Id.AtSnapshot(snapshot), earlier);
                }

                AssertChangesReported(store, [.. clones, new(ObjectId.Head, current)]);
                long headBytes = store.ListAllocatedRanges(Pg, Id, 0, ulong.MaxValue).Sum(static r => (long)r.Length);
                Assert.Equal(store.Usage.DataBytes - headBytes, store.GetCloneBytes(Pg));
            }
        }

        await store.DisposeAsync();
        using IBlockStorage storage = BlockStorageFactory.Open(directory.Directory);
        Assert.Empty(Fsck.Run(storage, options).Errors);
    }

    /// <summary>Snapshots also fill a store, so removing them must not require free space.</summary>
    [Fact]
    public async Task Removing_clones_frees_space_in_a_full_store()
    {
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();
        await Submit(store, new CreateCollection());
        ulong clones = 0;
        byte[] data = new byte[1 << 20];
        while (true)
        {
            try
            {
                await Submit(store, new WriteData(Id, 0, data));
                await Submit(store, new CloneObject(Id, Id.AtSnapshot(++clones)));
            }
            catch (StoreFullException)
            {
                break;
            }
        }

        Assert.True(clones > 10);
        for (ulong i = 1; i < clones; i++)
        {
            await Submit(store, new RemoveObject(Id.AtSnapshot(i)));
        }

        for (int i = 0; i < 10; i++)
        {
            await Submit(store, new WriteData(Id.AtSnapshot(ObjectId.Head), (ulong)i << 20, data));
        }
    }

    /// <summary>The allocations count the extents that are assembled under the store's lock.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(77)]
    public async Task The_cost_of_reading_a_clone_does_not_depend_on_the_fragmentation_of_other_ranges(int stride)
    {
        Assert.InRange(await Measure(fragments: 10_000), 0, 2 * await Measure(fragments: 100));

        async Task<long> Measure(int fragments)
        {
            using var directory = new TemporaryStore();
            await using ObjectStore store = await directory.OpenAsync();
            await Submit(store, new CreateCollection(), new TruncateData(Id, Blocks * Block));
            foreach (int[] batch in Enumerable.Range(0, fragments).Chunk(500))
            {
                await Submit(
                    store,
                    [.. batch.Select(static i => new WriteData(Id, (ulong)((2 * Block) + (2 * i)), new byte[1]))]
                );
            }

            await Submit(store, new CloneObject(Id, Id.AtSnapshot(1)));
            long allocated = 0;
            for (int i = 0; i < 100; i++)
            {
                long before = GC.GetAllocatedBytesForCurrentThread();
                ValueTask<StoreBuffer?> read = store.ReadAsync(
                    Pg,
                    Id.AtSnapshot(1),
                    (ulong)(i * stride),
                    1,
                    CancellationToken.None
                );
                store.ListAllocatedRanges(Pg, Id.AtSnapshot(1), (ulong)(i * stride), 1);

                // The first reads may start a readahead.
                allocated += i < 10 ? 0 : GC.GetAllocatedBytesForCurrentThread() - before;
                (await read)!.Dispose();
            }

            return allocated;
        }
    }

    private static byte[] Resize(byte[] data, int size)
    {
        byte[] after = new byte[size];
        data.AsSpan(0, Math.Min(size, data.Length)).CopyTo(after);
        return after;
    }

    private static async Task AssertContent(ObjectStore store, ObjectId id, byte[] expected)
    {
        using StoreBuffer? read = await store.ReadAsync(Pg, id, 0, expected.Length + 10, CancellationToken.None);
        Assert.True(read!.Memory.Span.SequenceEqual(expected), $"the content of {id} has changed");
    }

    /// <summary>Backups copy only the ranges that are reported as changed.</summary>
    private static void AssertChangesReported(ObjectStore store, KeyValuePair<ulong, byte[]>[] versions)
    {
        for (int i = 1; i < versions.Length; i++)
        {
            byte[] earlier = versions[i - 1].Value;
            byte[] later = versions[i].Value;
            Assert.True(store.TryStat(Pg, Id.AtSnapshot(versions[i - 1].Key), out ObjectStat older));
            Assert.True(store.TryStat(Pg, Id.AtSnapshot(versions[i].Key), out ObjectStat newer));
            int at = 0;
            foreach (
                StoredRange reported in ObjectCloneQuery.ListChangesSinceClone(
                    store,
                    Pg,
                    (Id.AtSnapshot(versions[i - 1].Key), older),
                    newer
                )
            )
            {
                AssertUnchanged(at, (int)reported.Offset);
                at = (int)reported.End;
            }

            AssertUnchanged(at, later.Length);

            void AssertUnchanged(int from, int to) =>
                Assert.True(
                    from >= to || earlier.AsSpan(from, to - from).SequenceEqual(later.AsSpan(from, to - from)),
                    $"unreported change in range {from} to {to} between clones {versions[i - 1].Key} and {versions[i].Key}"
                );
        }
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
}
