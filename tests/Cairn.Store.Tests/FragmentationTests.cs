using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Index;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests data overwritten in tiny pieces, whose extent map must still be stored in the index.</summary>
public sealed class FragmentationTests
{
    private const int WritesPerTransaction = 1024;

    [Fact]
    public async Task Overwriting_an_object_byte_by_byte_does_not_fail_the_store()
    {
        StoreOptions options = TemporaryStore.Small with { CapacityBytes = 256 << 20, SegmentBytes = 4 << 20 };
        using var directory = new TemporaryStore(options);
        var pg = new PgId(1, 0);
        var id = new ObjectId(1, "", "a");
        byte[] data = new byte[128 << 10];
        ObjectStore store = await directory.OpenAsync(options);
        await store.SubmitAsync(pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);

        // A larger offset in the segment takes one more byte to encode.
        await store.SubmitAsync(
            pg,
            new StoreTransaction().Add(new WriteData(new ObjectId(1, "", "b"), 0, new byte[3 << 20])),
            CancellationToken.None
        );
        await store.SubmitAsync(
            pg,
            new StoreTransaction().Add(new WriteData(id, 0, data.ToArray())),
            CancellationToken.None
        );
        for (int left = ObjectLimits.MaxAttributeBytes - 1024; left > 0; left -= ObjectLimits.MaxXattrValueBytes)
        {
            byte[] value = new byte[Math.Min(left, ObjectLimits.MaxXattrValueBytes)];
            await store.SubmitAsync(
                pg,
                new StoreTransaction().Add(new SetXattr(id, $"x{left}", value)),
                CancellationToken.None
            );
        }

        await store.CheckpointAsync();
        for (int from = 0; from < data.Length; from += 2 * WritesPerTransaction)
        {
            var transaction = new StoreTransaction();
            for (int at = from; at < from + (2 * WritesPerTransaction); at += 2)
            {
                data[at] = (byte)at;
                transaction.Add(new WriteData(id, (ulong)at, data.AsMemory(at, 1).ToArray()));
            }

            await store.SubmitAsync(pg, transaction, CancellationToken.None);
        }

        await store.CheckpointAsync();
        await store.DisposeAsync();
        store = await directory.OpenAsync(options);
        using StoreBuffer? read = await store.ReadAsync(pg, id, 4096, 1024, CancellationToken.None);
        Assert.True(read!.Memory.Span.SequenceEqual(data.AsSpan(4096, 1024)));
        await store.DisposeAsync();
    }
}
