using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Layout;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>Tests that a store uses the space that its device has gained.</summary>
public sealed class DeviceGrowthTests
{
    private const int ObjectBytes = 1 << 20;
    private static readonly PgId Pg = new(1, 0);

    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        MaxWalBytes = 1 << 20,
        WalFileBytes = 256 << 10,
        IndexMemoryBytes = 8 << 20,
        IndexPool = new Index.IndexCache.Pool(),
    };

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_grown_device_keeps_its_data_and_holds_more_than_its_former_size(bool hasFastDevice)
    {
        const int FormerObjects = 4;
        const int Objects = 30;
        using var device = new TestDevice(24 << 20);
        using var fast = new TestDevice(1 << 30);
        StoreOptions options = device.Options with { FastDevice = hasFastDevice ? fast.Device : null };
        ObjectStore.Create(device.Directory, TemporaryStore.Identity, options);
        await WriteObjectsAsync(device, first: 0, end: FormerObjects);

        Resize(device.Device, 64 << 20);
        await WriteObjectsAsync(device, first: FormerObjects, end: Objects);

        FsckReport report = StoreTool.Fsck(device.Directory);
        Assert.Empty(report.Errors);
        Assert.Equal(Objects * ObjectBytes, report.BytesVerified);
    }

    [Fact]
    public async Task Data_can_take_88_percent_of_a_large_device()
    {
        const long DeviceBytes = 250_000_000_000;
        const double FullRatio = 0.95;
        using var device = new TestDevice(DeviceBytes);
        ObjectStore.Create(device.Directory, TemporaryStore.Identity, new StoreOptions { BlockDevice = device.Device });
        DeviceStorage storage = new(new WholeDevice(new RawDevice(device.Device))) { IsDedicated = true };

        await using ObjectStore store = ObjectStore.Open(storage, new StoreOptions());

        Assert.InRange(store.Usage.TotalBytes * FullRatio / DeviceBytes, 0.88, FullRatio);
    }

    [Fact]
    public async Task A_store_in_a_block_file_keeps_its_configured_size()
    {
        using var place = new TestDevice(0);
        ObjectStore.Create(place.Directory, TemporaryStore.Identity, Options);
        Resize(Path.Combine(place.Directory, BlockStorageFactory.BlockName), 1 << 30);

        await WriteObjectsAsync(place, first: 0, end: 1);

        using IBlockStorage storage = BlockStorageFactory.Open(place.Directory);
        Assert.Equal(Options.CapacityBytes, Superblock.Read(storage).CapacityBytes);
    }

    [Fact]
    public async Task The_next_start_finishes_the_growth_after_a_power_loss_at_any_point()
    {
        var disk = new FaultStorage();
        IBlockFile device = FaultDevice.Create(disk);
        ObjectStore.Create(OpenDevice(disk), TemporaryStore.Identity, Options with { CapacityBytes = 24 << 20 });
        device.Allocate(0, 48 << 20);
        device.Sync();
        int firstCut = disk.EventCount;
        long capacity = await StartAndGetCapacityAsync(disk);
        Assert.InRange(capacity, 40 << 20, 48 << 20);

        var simulator = new PowerLossSimulator(disk.Events);
        for (int cut = firstCut; cut <= disk.EventCount; cut++)
        {
            FaultStorage afterCrash = simulator.CreateImageAt(cut, seed: cut);
            Assert.Empty(Fsck.Run(OpenDevice(afterCrash.Copy()), Options).Errors);
            Assert.Equal(capacity, await StartAndGetCapacityAsync(afterCrash));
        }
    }

    [Theory]
    [InlineData(10, 20, 20)]
    [InlineData(10, 100, 40)]
    [InlineData(1024, 20_000, 20_000)]
    public void Growth_is_limited_by_the_size_of_the_file_table(long formerGiB, long deviceGiB, long usedGiB)
    {
        DeviceLayout grown = DeviceLayout.Create(formerGiB << 30).GrowTo(deviceGiB << 30);

        long usedBytes = grown.GetUnitOffset(grown.Units);
        Assert.InRange(usedBytes, (usedGiB << 30) - grown.UnitBytes, usedGiB << 30);
    }

    private static DeviceStorage OpenDevice(FaultStorage disk) =>
        new(disk.Open(FaultDevice.Name, create: false)) { IsDedicated = true };

    private static async Task<long> StartAndGetCapacityAsync(FaultStorage disk)
    {
        ObjectStore store = ObjectStore.Open(OpenDevice(disk), Options);
        await store.CloseWithoutCheckpointAsync();
        return store.Engine.Superblock.CapacityBytes;
    }

    private static void Resize(string path, long bytes)
    {
        using FileStream file = File.OpenWrite(path);
        file.SetLength(bytes);
    }

    private static async Task WriteObjectsAsync(TestDevice device, int first, int end)
    {
        await using ObjectStore store = await ObjectStore.OpenAsync(device.Directory, Options, CancellationToken.None);
        for (int number = first; number < end; number++)
        {
            byte[] data = new byte[ObjectBytes];
            new Random(number).NextBytes(data);
            StoreTransaction transaction = new StoreTransaction()
                .Add(new CreateCollection())
                .Add(new WriteData(new ObjectId(1, "", $"o{number}"), 0, data));
            await store.SubmitAsync(Pg, transaction, CancellationToken.None);
        }
    }

    /// <summary>A sparse file that, like a real device, is not limited by the free space of a file system.</summary>
    private sealed class WholeDevice(RawDevice file) : IBlockFile
    {
        public string Name => file.Name;

        public long Length => file.Length;

        public void Allocate(long offset, long length) { }

        public void Read(long offset, Span<byte> buffer) => file.Read(offset, buffer);

        public void Write(long offset, ReadOnlySpan<byte> data) => file.Write(offset, data);

        public void Sync() => file.Sync();

        public void Dispose() => file.Dispose();
    }
}
