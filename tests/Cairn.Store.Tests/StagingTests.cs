using Cairn.Store.Extents;
using Cairn.Store.Staging;

namespace Cairn.Store.Tests;

public sealed class StagingTests
{
    [Fact]
    public void A_released_blob_is_reused_with_its_state_reset()
    {
        var buffers = new StagedBlobPool(1 << 20);
        var table = new StagingTable();
        StagedBlob first = buffers.Rent(new StagedWriteId(1, 0), [1, 2, 3]);
        table.Add(first);
        table.Add(buffers.Rent(new StagedWriteId(2, 0), [4]));
        table.AddReference(first.Id, new ChunkId(7, 0));
        table.AddReference(first.Id, new ChunkId(7, 1));
        table.RemoveReference(first.Id);
        table.RemoveReference(first.Id);
        table.Drop(table.Oldest!);

        StagedBlob again = buffers.Rent(new StagedWriteId(3, 1), [5, 6]);
        Assert.Same(first, again);
        Assert.Equal(
            (new StagedWriteId(3, 1), 2, 0, 0, null),
            (again.Id, again.Length, again.ExtentRefs, again.ChunkCount, again.Newer)
        );
        Assert.Equal([5, 6], again.Data.ToArray());
    }

    [Fact]
    public void A_blob_returns_to_the_pool_only_after_both_the_table_and_the_commit_release_it()
    {
        var buffers = new StagedBlobPool(1 << 20);
        StagedBlob blob = buffers.Rent(default, [1]);
        blob.AddRef();
        blob.Release();
        Assert.NotSame(blob, buffers.Rent(default, [2]));
        blob.Release();
        Assert.Same(blob, buffers.Rent(default, [3]));
    }

    [Fact]
    public void Idle_blobs_of_other_sizes_are_evicted_in_favor_of_sizes_in_use()
    {
        var buffers = new StagedBlobPool(8 * 4096);
        Release(RentMany(8, 4096));
        StagedBlob[] small = RentMany(128, 256);
        Release(small);
        Assert.Equal(small.Reverse(), RentMany(128, 256));

        StagedBlob[] RentMany(int count, int length) =>
            [.. Enumerable.Range(0, count).Select(_ => buffers.Rent(default, new byte[length]))];

        static void Release(StagedBlob[] blobs)
        {
            foreach (StagedBlob blob in blobs)
            {
                blob.Release();
            }
        }
    }

    [Fact]
    public void Deferred_writes_keep_their_order_while_later_ones_are_dropped()
    {
        var buffers = new StagedBlobPool(1 << 20);
        var table = new StagingTable();
        StagedBlob[] blobs = [.. Enumerable.Range(1, 5).Select(i => buffers.Rent(new StagedWriteId((ulong)i, 0), [1]))];
        foreach (StagedBlob blob in blobs)
        {
            table.Add(blob);
        }

        table.DeferToDestager(blobs[1]);
        table.DeferToDestager(blobs[0]); // Deferring an earlier write afterwards changes nothing.
        table.Drop(blobs[2]);
        table.DeferToDestager(blobs[3]);
        table.Drop(blobs[4]);
        table.Add(buffers.Rent(new StagedWriteId(6, 0), [1]));
        Assert.Equal([1, 2, 4, 6], ListSequences());

        table.Drop(blobs[0]);
        table.Drop(blobs[1]);
        table.Drop(blobs[3]);
        Assert.Equal(6UL, table.NextCandidate!.Id.Sequence);
        table.Drop(table.NextCandidate);
        Assert.Equal((null, null, 0L), (table.Oldest, table.NextCandidate, table.Bytes));

        IEnumerable<ulong> ListSequences()
        {
            for (StagedBlob? blob = table.Oldest; blob is not null; blob = blob.Newer)
            {
                yield return blob.Id.Sequence;
            }
        }
    }

    [Fact]
    public void The_memory_use_of_one_byte_writes_includes_their_overhead()
    {
        var buffers = new StagedBlobPool(1 << 20);
        var table = new StagingTable();
        for (ulong i = 1; i <= 1000; i++)
        {
            table.Add(buffers.Rent(new StagedWriteId(i, 0), [1]));
        }

        Assert.Equal(1000, table.Bytes);
        Assert.InRange(table.MemoryBytes, 200_000, 500_000);
        while (table.Count > 0)
        {
            table.Drop(table.Oldest!);
        }

        Assert.Equal((0, 0), (table.Bytes, table.MemoryBytes));
    }
}
