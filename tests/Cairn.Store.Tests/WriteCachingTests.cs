using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Commit;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests small writes that stay in the cache after they are destaged.</summary>
public sealed class WriteCachingTests
{
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "a");

    [Theory]
    [InlineData(true, 0)]
    [InlineData(false, 3)]
    public async Task Writes_marked_for_caching_are_read_without_disk_access(bool shouldCache, int expectedReads)
    {
        var disk = new FaultStorage();
        ObjectStore.Create(disk, TemporaryStore.Identity, TemporaryStore.Small);
        ObjectStore store = ObjectStore.Open(disk, TemporaryStore.Small);
        await Submit(store, shouldCache, new CreateCollection(), new WriteData(Id, 0, CreateBytes(10_000, 1)));
        await store.CheckpointAsync();
        await Submit(store, shouldCache, new WriteData(Id, 4096, CreateBytes(4096, 2)));
        await store.CheckpointAsync();

        int reads = 0;
        disk.Fault = (call, name) =>
            reads += call == DiskCall.Read && name.StartsWith("data/", StringComparison.Ordinal) ? 1 : 0;
        Assert.Equal(CreateBytes(4096, 1), await Read(store, 0));
        Assert.Equal(CreateBytes(4096, 2), await Read(store, 4096));
        Assert.Equal(CreateBytes(10_000 - 8192, 1), await Read(store, 8192));
        Assert.Equal(expectedReads, reads);
        disk.Fault = null;
        await store.CloseWithoutCheckpointAsync();
    }

    private static async Task<byte[]> Read(ObjectStore store, ulong offset)
    {
        using StoreBuffer? read = await store.ReadAsync(Pg, Id, offset, 4096, CancellationToken.None);
        return read!.Memory.ToArray();
    }

    private static async Task Submit(ObjectStore store, bool shouldCache, params StoreOp[] ops)
    {
        var transaction = new StoreTransaction();
        foreach (StoreOp op in ops)
        {
            transaction.Add(op);
        }

        CommitWaiter waiter = CommitWaiter.Rent();
        ValueTask durable = waiter.Task;
        store.Submit(Pg, transaction, waiter, 0, shouldCache);
        await durable;
    }

    private static byte[] CreateBytes(int length, byte value)
    {
        byte[] data = new byte[length];
        Array.Fill(data, value);
        return data;
    }
}
