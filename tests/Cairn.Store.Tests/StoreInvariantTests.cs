using Cairn.Common;
using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Staging;

namespace Cairn.Store.Tests;

/// <summary>A store with invalid state must stop before it overwrites or discards data.</summary>
public sealed class StoreInvariantTests
{
    [Fact]
    public void Free_units_cannot_be_released_again()
    {
        UnitAllocator allocator = new(10);
        Assert.True(allocator.TryMarkUsed(new AllocationUnitRange(2, 3)));
        Assert.Throws<InvariantException>(() => allocator.Release(new AllocationUnitRange(2, 4)));
    }

    [Fact]
    public void Writes_are_staged_in_order()
    {
        StagedBlobPool pool = new(1 << 20);
        StagingTable table = new();
        table.Add(pool.Rent(new StagedWriteId(2, 0), [1]));
        Assert.Throws<InvariantException>(() => table.Add(pool.Rent(new StagedWriteId(1, 0), [2])));
    }
}
