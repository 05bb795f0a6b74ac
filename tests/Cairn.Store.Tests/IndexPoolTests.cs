using Cairn.Store.Index;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>The cleared index memory of one store is reused by the next.</summary>
public sealed class IndexPoolTests
{
    private const long MemoryBytes = 8 << 20;
    private readonly IndexPool _pool = new();

    [Fact]
    public void A_reused_index_contains_no_records_of_the_previous_store()
    {
        IndexTable first = Rent();
        for (int owner = 0; owner < 5000; owner++)
        {
            first.Put(GetKey(owner), new byte[100], isNew: true);
        }

        _pool.Return(first);
        IndexTable second = Rent();
        Assert.Same(first, second);
        Assert.Equal(0, second.Count);
        Assert.DoesNotContain(Enumerable.Range(0, 5000), owner => second.TryGet(GetKey(owner), out _));

        second.Put(GetKey(7), [7], isNew: true);
        Assert.True(second.TryGet(GetKey(7), out ReadOnlySpan<byte> value));
        Assert.Equal((byte[])[7], value.ToArray());
        second.Dispose();
    }

    [Fact]
    public void An_index_that_has_spilled_is_not_reused()
    {
        IndexTable first = Rent();
        for (int owner = 0; owner < 40; owner++)
        {
            first.Put(GetKey(owner), new byte[1 << 20], isNew: true);
        }

        Assert.True(first.SpilledBytes > 0);
        _pool.Return(first);
        using IndexTable second = Rent();
        Assert.NotSame(first, second);
    }

    private static IndexKey GetKey(int owner) => new((ulong)owner + 1, 0, IndexRecordKind.Onode);

    private IndexTable Rent() => _pool.Rent(new FaultStorage(), MemoryBytes, recordsExpected: 0);
}
