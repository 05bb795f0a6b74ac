using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Maintenance;
using Cairn.Store.Staging;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Transactions;

namespace Cairn.Store.Tests;

/// <summary>Tests destaging small writes while other writes continue.</summary>
public sealed class DestagerTests
{
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "a");

    [Fact]
    public async Task Destaging_older_data_does_not_overwrite_a_concurrent_write()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        ObjectStore store = ObjectStore.Open(storage, TemporaryStore.Small);
        await Submit(store, new CreateCollection(), new WriteData(Id, 0, CreateBytes(12_288, 1)));
        await Submit(store, new WriteData(GetObjectId(0), 0, CreateBytes(4096, 1)));

        using CallBlocker moving = BlockSegmentWrites(storage);
        Task checkpoint = store.CheckpointAsync();
        await moving.WaitUntilBlockedAsync();
        await Submit(store, new WriteData(Id, 4096, CreateBytes(4096, 2)));
        await Submit(store, new TruncateData(Id, 10_000));
        await Submit(store, new WriteData(GetObjectId(0), 0, CreateBytes(4096, 2)));
        moving.Release();
        await checkpoint;

        byte[] expected = [.. CreateBytes(4096, 1), .. CreateBytes(4096, 2), .. CreateBytes(10_000 - 8192, 1)];
        Assert.Equal(expected, await Read(store));
        Assert.Equal(CreateBytes(4096, 2), await Read(store, GetObjectId(0)));
        await store.DisposeAsync();
        store = ObjectStore.Open(storage, TemporaryStore.Small);
        Assert.Equal(expected, await Read(store));
        Assert.Equal(CreateBytes(4096, 2), await Read(store, GetObjectId(0)));
        await store.DisposeAsync();
    }

    [Fact]
    public async Task Writes_during_a_checkpoint_stay_in_the_retained_part_of_the_WAL()
    {
        StoreOptions options = TemporaryStore.Small with { WalFileBytes = 256 << 10 };
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, options);
        ObjectStore store = ObjectStore.Open(storage, options);
        await Submit(store, new CreateCollection(), new WriteData(Id, 0, CreateBytes(12_288, 1)));

        using CallBlocker moving = BlockSegmentWrites(storage);
        Task checkpoint = store.CheckpointAsync();
        await moving.WaitUntilBlockedAsync();
        for (byte i = 0; i < 60; i++) // Three WAL files, so the checkpoint ends in a different file than the first of these writes.
        {
            await Submit(store, new WriteData(GetObjectId(i), 0, CreateBytes(12_288, i)));
        }

        moving.Release();
        await checkpoint;
        await store.CloseWithoutCheckpointAsync();
        store = ObjectStore.Open(storage, options);
        for (byte i = 0; i < 60; i++)
        {
            Assert.Equal(CreateBytes(12_288, i), await Read(store, GetObjectId(i)));
        }

        await store.DisposeAsync();
    }

    [Fact]
    public void Durable_writes_are_destaged_in_place_and_uncommitted_writes_only_when_required()
    {
        var storage = new FaultStorage { HasSharedSync = true };
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        using EngineContext engine = StoreLoader.Load(storage, TemporaryStore.Small, destage: false);
        using var destager = new Destager(engine);
        Onode onode = engine.Catalog.CreateOnode(engine.Catalog.Collections.Create(Pg), Id);
        int slot = engine.Segments.TryAcquireForWal()!.Slot;
        Stage(1).SetLocation(slot, 8192);
        StagedBlob inFlight = Stage(2);
        int events = storage.EventCount;

        Assert.True(destager.Run(sequence: 1, static () => false));
        Extent[] extents = engine.Catalog.FindChunk(onode, 0)!.Extents.ToArray();
        Assert.Equal((true, slot, 8192), (extents[0].IsStored, extents[0].Slot, extents[0].Position));
        Assert.Equal((true, inFlight.Id), (extents[1].IsStaged, extents[1].Write));
        Assert.Equal(events, storage.EventCount);

        Assert.True(destager.Run(sequence: 2, static () => false));
        Assert.True(engine.Catalog.FindChunk(onode, 0)!.Extents[1].IsStored);
        Assert.Contains(storage.GetEventsAfter(events).OfType<WriteEvent>(), static e =>
            e.Data.AsSpan().IndexOf(CreateBytes(4096, 2)) >= 0
        );
        Assert.Equal(0, engine.Staging.Count);

        StagedBlob Stage(byte sequence)
        {
            StagedBlob blob = engine.StagedBlobPool.Rent(new StagedWriteId(sequence, 0), CreateBytes(4096, sequence));
            engine.Staging.Add(blob);
            engine.Catalog.PutExtent(onode, 0, Extent.CreateStaged((sequence - 1) * 4096, 4096, blob.Id, 0));
            return blob;
        }
    }

    [Fact]
    public void Later_submitters_destage_single_extent_objects_in_place_and_defer_the_others()
    {
        var storage = new FaultStorage { HasSharedSync = true };
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        using EngineContext engine = StoreLoader.Load(storage, TemporaryStore.Small, destage: false);
        var inPlaceDestager = new InPlaceDestager(engine);
        Collection collection = engine.Catalog.Collections.Create(Pg);
        int slot = engine.Segments.TryAcquireForWal()!.Slot;
        Write(1, Id, 0).SetLocation(slot, 4096);
        Write(2, GetObjectId(0), 0).SetLocation(slot, 8192);
        Write(3, GetObjectId(0), 4096).SetLocation(slot, 12_288);
        Write(4, GetObjectId(1), 0); // Not durable.
        Write(5, GetObjectId(2), 0).SetLocation(slot, 16_384);

        engine.Sequence = 10;
        inPlaceDestager.DestageDurableWrites();
        Assert.Equal(5, engine.Staging.Count); // The next piece may still arrive.

        engine.Sequence = 1000;
        inPlaceDestager.DestageDurableWrites();
        Extent extent = Assert.Single(engine.GetFirstExtents(Pg, Id));
        Assert.Equal((true, slot, 4096), (extent.IsStored, extent.Slot, extent.Position));
        Assert.All(engine.GetFirstExtents(Pg, GetObjectId(0)), static e => Assert.True(e.IsStaged));
        Assert.Equal(
            (4, 2UL, 4UL),
            (engine.Staging.Count, engine.Staging.OldestSequence, engine.Staging.NextCandidate!.Id.Sequence)
        );

        StagedBlob Write(ulong sequence, ObjectId id, int offset)
        {
            StagedBlob blob = engine.StagedBlobPool.Rent(
                new StagedWriteId(sequence, 0),
                CreateBytes(4096, (byte)sequence)
            );
            engine.Staging.Add(blob);
            engine.Applier.Apply(
                Pg,
                new StoreTransaction().Add(new WriteData(id, (ulong)offset, blob.Data.ToArray())),
                [new WriteDataLocation(blob, [])]
            );
            return blob;
        }
    }

    private static ObjectId GetObjectId(int number) => new(1, "", $"n{number}");

    private static CallBlocker BlockSegmentWrites(FaultStorage storage) =>
        new(storage, static (call, name) =>
            call == DiskCall.Write && name.StartsWith("data/", StringComparison.Ordinal)
        );

    private static async Task Submit(ObjectStore store, params StoreOp[] ops)
    {
        var transaction = new StoreTransaction();
        foreach (StoreOp op in ops)
        {
            transaction.Add(op);
        }

        await store.SubmitAsync(Pg, transaction, CancellationToken.None);
    }

    private static async Task<byte[]> Read(ObjectStore store, ObjectId? id = null)
    {
        using StoreBuffer? data = await store.ReadAsync(Pg, id ?? Id, 0, 20_000, CancellationToken.None);
        return data!.Memory.ToArray();
    }

    private static byte[] CreateBytes(int length, byte value)
    {
        byte[] bytes = new byte[length];
        Array.Fill(bytes, value);
        return bytes;
    }
}
