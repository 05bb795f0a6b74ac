using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Segments;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests how much of its device a store can fill.</summary>
public sealed class CapacityTests
{
    /// <summary>An object of this size would waste 11% of its space if it were padded to whole blocks.</summary>
    private const int ObjectBytes = 29_200;

    private const double FullRatio = 0.95;

    private static readonly PgId Pg = new(1, 0);

    [Fact]
    public async Task Data_can_take_88_percent_of_a_large_device_below_the_full_ratio()
    {
        StoreOptions options = new() { CapacityBytes = 100_000_000_000, WalFileBytes = 512 << 10 };
        using var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, options);
        await using ObjectStore store = ObjectStore.Open(storage, options);

        Assert.InRange(FullRatio * store.Usage.TotalBytes / options.CapacityBytes, 0.88, 0.92);
    }

    /// <summary>Otherwise the cleaner of a full store would find nothing to clean, or move the same data forever.</summary>
    [Theory]
    [InlineData(4 << 20)]
    [InlineData(32 << 20)]
    public void A_full_store_has_a_segment_that_is_worth_cleaning_whatever_the_size_of_its_objects(int segmentBytes)
    {
        double maxLiveRatio = CleaningLimits.GetMaxLiveRatio(segmentBytes);
        double averageLiveRatio = 1 - CleaningLimits.GetReserveRatio(slots: 100_000, segmentBytes);
        double lowestAfterCleaning = Enumerable.Range(1, ExtentLayout.ChunkBytes).Min(GetLiveRatioAfterCleaning);

        Assert.InRange(maxLiveRatio, averageLiveRatio, lowestAfterCleaning);

        double GetLiveRatioAfterCleaning(int length)
        {
            int storedBytes = ExtentLayout.ShouldBlockAlign(length) ? AlignedBuffer.RoundUp(length) : length;
            int extents = segmentBytes / storedBytes;
            return (double)extents * length / segmentBytes;
        }
    }

    /// <summary>The overwrites are spread evenly over the segments, which is the costliest case.</summary>
    [Fact]
    public async Task A_store_that_is_filled_to_its_capacity_accepts_overwrites()
    {
        StoreOptions options = TemporaryStore.Small with { CapacityBytes = 700 << 20, SegmentBytes = 2 << 20 };
        using var place = new TemporaryStore(options);
        await using ObjectStore store = await place.OpenAsync(options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        int objects = (int)(0.995 * store.Usage.TotalBytes / ObjectBytes);
        await WriteAsync(store, Enumerable.Range(0, objects));

        await WriteAsync(store, Enumerable.Range(0, objects / 8).Select(static i => 8 * i));

        Assert.Equal((long)objects * ObjectBytes, store.Usage.DataBytes);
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
