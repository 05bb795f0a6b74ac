using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

public sealed class ExtentCoalescerTests
{
    private const int ObjectBytes = 100_000;

    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "o");
    private static readonly StoreOptions Options = TemporaryStore.Small;

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public async Task One_byte_changes_leave_few_extents_and_the_right_data_after_a_crash(
        bool punchesHoles,
        bool replaysWal
    )
    {
        FaultStorage storage = new();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);

        // The first half of the object is a hole, which the rewrite must keep as zeroes.
        Random random = new(1);
        byte[] original = new byte[ObjectBytes];
        random.NextBytes(original.AsSpan(ObjectBytes / 2));
        StoreTransaction create = new StoreTransaction()
            .Add(new CreateCollection())
            .Add(new WriteData(Id, ObjectBytes / 2, original.AsMemory(ObjectBytes / 2)))
            .Add(new CloneObject(Id, Id.AtSnapshot(1)));
        await store.SubmitAsync(Pg, create, CancellationToken.None);

        byte[] expected = [.. original];
        for (int round = 0; round < 50; round++)
        {
            var changes = new StoreTransaction();
            for (int i = 0; i < 100; i++)
            {
                int offset = random.Next(ObjectBytes);
                expected[offset] = punchesHoles ? (byte)0 : (byte)random.Next();
                byte[] data = [expected[offset]];
                changes.Add(punchesHoles ? new ZeroData(Id, (ulong)offset, 1) : new WriteData(Id, (ulong)offset, data));
            }

            await store.SubmitAsync(Pg, changes, CancellationToken.None);
            if (round % 10 == 0)
            {
                await store.CheckpointAsync();
            }
        }

        // This commit makes a rewrite durable that the last round may have caused.
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new TouchObject(Id)), CancellationToken.None);
        if (replaysWal)
        {
            // The destager merges extents in the background, which a replay does not repeat. The limit therefore holds
            // again only after the next write.
            await store.CloseWithoutCheckpointAsync();
            store = ObjectStore.Open(storage, Options);
            Assert.Equal(expected, await ReadAsync(store, Id));
            WriteData sameByte = new(Id, 0, expected.AsMemory(0, 1));
            await store.SubmitAsync(Pg, new StoreTransaction().Add(sameByte), CancellationToken.None);
        }

        await store.CheckpointAsync();
        await store.CloseWithoutCheckpointAsync();
        using (EngineContext engine = StoreLoader.Load(storage, Options))
        {
            Assert.InRange(engine.GetFirstExtents(Pg, Id).Length, 1, Chunk.MaxExtents);
            Assert.InRange(engine.GetFirstExtents(Pg, Id.AtSnapshot(1)).Length, 1, Chunk.MaxExtents);
            Assert.Empty(Fsck.Run(engine).Errors);
        }

        await using ObjectStore again = ObjectStore.Open(storage, Options);
        Assert.Equal(expected, await ReadAsync(again, Id));
        Assert.Equal(original, await ReadAsync(again, Id.AtSnapshot(1)));
    }

    /// <summary>The head stays small here, and the clones get extents from it and from those that are removed.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public async Task Clones_keep_few_extents_and_their_data_while_they_inherit_single_bytes(int seed)
    {
        FaultStorage storage = new();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);

        Random random = new(seed);
        byte[] head = new byte[ObjectBytes];
        random.NextBytes(head.AsSpan(ObjectBytes / 2));
        StoreTransaction create = new StoreTransaction()
            .Add(new CreateCollection())
            .Add(new WriteData(Id, ObjectBytes / 2, head[(ObjectBytes / 2)..]));
        await store.SubmitAsync(Pg, create, CancellationToken.None);

        Dictionary<ulong, byte[]> clones = [];
        for (ulong snapshot = 1; snapshot <= 30; snapshot++)
        {
            clones[snapshot] = [.. head];
            StoreTransaction changes = new StoreTransaction().Add(new CloneObject(Id, Id.AtSnapshot(snapshot)));
            for (int i = random.Next(50, 700); i > 0; i--)
            {
                // Each byte of the first half is zeroed again, which leaves no extent in the head.
                int offset = random.Next(i % 20 == 0 ? ObjectBytes : ObjectBytes / 2);
                changes.Add(new WriteData(Id, (ulong)offset, new byte[] { 1 }));
                changes.Add(new ZeroData(Id, (ulong)offset, 1));
                head[offset] = 0;
            }

            await store.SubmitAsync(Pg, changes, CancellationToken.None);
            if (snapshot > 1 && random.Next(3) > 0)
            {
                ulong removed = clones.Keys.ElementAt(random.Next(clones.Count));
                clones.Remove(removed);
                StoreTransaction removal = new StoreTransaction().Add(new RemoveObject(Id.AtSnapshot(removed)));
                await store.SubmitAsync(Pg, removal, CancellationToken.None);
            }

            if (snapshot % 12 == 0)
            {
                await store.CheckpointAsync();
            }
        }

        // This commit makes the last rewrites durable.
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new TouchObject(Id)), CancellationToken.None);
        await store.CloseWithoutCheckpointAsync();
        using (EngineContext engine = StoreLoader.Load(storage, Options))
        {
            Assert.All(clones.Keys, snapshot =>
                Assert.InRange(engine.GetFirstExtents(Pg, Id.AtSnapshot(snapshot)).Length, 1, Chunk.MaxExtents)
            );
            Assert.Empty(Fsck.Run(engine).Errors);
        }

        await using ObjectStore again = ObjectStore.Open(storage, Options);
        Assert.Equal(head, await ReadAsync(again, Id));
        foreach ((ulong snapshot, byte[] content) in clones)
        {
            Assert.Equal(content, await ReadAsync(again, Id.AtSnapshot(snapshot)));
        }
    }

    private static async Task<byte[]> ReadAsync(ObjectStore store, ObjectId id)
    {
        using StoreBuffer? data = await store.ReadAsync(Pg, id, 0, 2 * ObjectBytes, CancellationToken.None);
        return data!.Memory.ToArray();
    }
}
