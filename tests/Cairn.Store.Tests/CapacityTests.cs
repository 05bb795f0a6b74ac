using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tests;

/// <summary>Tests a store with as many segments as a device of 64 GiB has.</summary>
public sealed class CapacityTests
{
    private const int Segments = 2048;
    private const int SegmentBytes = 512 << 10;
    private const int ObjectBytes = SegmentBytes / 8;
    private const double FullRatio = 0.95;

    private static readonly PgId Pg = new(1, 0);

    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        CapacityBytes = (long)Segments * SegmentBytes,
        SegmentBytes = SegmentBytes,
    };

    [Fact]
    public async Task Data_can_take_88_percent_of_the_device_below_the_full_ratio()
    {
        using var place = new TemporaryStore(Options);
        await using ObjectStore store = await place.OpenAsync(Options);

        Assert.InRange(FullRatio * store.Usage.TotalBytes / Options.CapacityBytes, 0.88, 0.92);
    }

    /// <summary>Every segment loses one of its eight objects before any loses a second, which is the costliest case.</summary>
    [Fact]
    public async Task A_store_that_is_filled_to_its_capacity_accepts_overwrites_and_reports_their_cost()
    {
        using var place = new TemporaryStore(Options);
        await using ObjectStore store = await place.OpenAsync(Options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        int objects = (int)(0.995 * store.Usage.TotalBytes / ObjectBytes);
        await WriteAsync(store, Enumerable.Range(0, objects));
        Assert.Equal(default, store.CleaningCost);

        await WriteAsync(store, Enumerable.Range(0, objects / 8).Select(static i => 8 * i));

        CleaningCost cost = store.CleaningCost;
        Assert.True(cost.FreedBytes > 0 && cost.MovedBytes > 3 * cost.FreedBytes, $"{cost}");
    }

    private static async Task WriteAsync(ObjectStore store, IEnumerable<int> objects)
    {
        byte[] data = new byte[ObjectBytes];
        foreach (int number in objects)
        {
            var id = new ObjectId(1, "", $"object{number}");
            await store.SubmitAsync(Pg, new StoreTransaction().Add(new WriteData(id, 0, data)), CancellationToken.None);
        }
    }
}
