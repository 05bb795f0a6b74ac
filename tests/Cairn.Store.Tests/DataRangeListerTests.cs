using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tests;

/// <summary>
/// Volumes use this listing to find their data. Unlisted ranges must read as zeroes, and ranges that were never written
/// must not be listed.
/// </summary>
public sealed class DataRangeListerTests
{
    private const ulong Block = 4096;
    private const int Blocks = 200; // Two chunks and part of a third.

    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "o");

    [Fact]
    public async Task The_listed_ranges_are_those_that_were_written_and_not_zeroed_since()
    {
        using var directory = new TemporaryStore(TemporaryStore.Small);
        await using ObjectStore store = await directory.OpenAsync(TemporaryStore.Small);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        Assert.Empty(store.ListAllocatedRanges(Pg, Id, 0, ulong.MaxValue));
        var random = new Random(11);
        bool[] written = new bool[Blocks];
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new TruncateData(Id, Blocks * Block)),
            CancellationToken.None
        );
        for (int i = 0; i < 300; i++)
        {
            int from = random.Next(Blocks);
            int count = random.Next(1, Math.Min(20, Blocks - from) + 1);
            bool isWrite = random.Next(3) > 0;
            StoreOp op = isWrite
                ? new WriteData(Id, (ulong)from * Block, new byte[count * (int)Block])
                : new ZeroData(Id, (ulong)from * Block, (ulong)count * Block);
            await store.SubmitAsync(Pg, new StoreTransaction().Add(op), CancellationToken.None);
            Array.Fill(written, isWrite, from, count);
            AssertSame(written, store.ListAllocatedRanges(Pg, Id, 0, ulong.MaxValue), 0, Blocks);
            AssertSame(written, store.ListAllocatedRanges(Pg, Id, 30 * Block, 70 * Block), 30, 100);
        }

        await store.CheckpointAsync();
        AssertSame(written, store.ListAllocatedRanges(Pg, Id, 0, ulong.MaxValue), 0, Blocks);
    }

    private static void AssertSame(bool[] written, IReadOnlyList<StoredRange> ranges, int from, int to)
    {
        bool[] found = new bool[Blocks];
        ulong end = 0;
        foreach (StoredRange range in ranges)
        {
            Assert.True(
                range.Length > 0 && (end == 0 || range.Offset > end),
                "ranges must be sorted and separated by gaps"
            );
            end = range.End;
            Array.Fill(found, true, (int)(range.Offset / Block), (int)(range.Length / Block));
        }

        Assert.Equal(written.Select((w, i) => w && i >= from && i < to), found);
    }
}
