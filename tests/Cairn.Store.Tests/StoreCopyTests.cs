using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>Tests reading a device that no data directory links to, such as a copy or the disk of a former OSD.</summary>
public sealed class StoreCopyTests : IDisposable
{
    private static readonly PgId Pg = new(1, 0);

    private readonly TestDevice _device = new(32 << 20);

    public void Dispose() => _device.Dispose();

    [Fact]
    public async Task A_copy_has_a_lower_sequence_number_once_the_original_has_been_written()
    {
        Assert.Null(DiskTool.TryReadLastSequence(_device.Device));
        ObjectStore.Create(_device.Directory, TemporaryStore.Identity, _device.Options);
        using TestDevice copy = new(32 << 20);
        File.Copy(_device.Device, copy.Device, overwrite: true);

        await CreatePgAsync(_device.Options);

        Assert.True(DiskTool.TryReadLastSequence(copy.Device) < DiskTool.TryReadLastSequence(_device.Device));
    }

    [Fact]
    public async Task A_store_can_be_opened_by_naming_its_devices()
    {
        using TestDevice db = new(1 << 30);
        StoreOptions options = _device.Options with { FastDevice = db.Device };
        ObjectStore.Create(_device.Directory, TemporaryStore.Identity, options);
        await CreatePgAsync(options);
        Assert.Null(DiskTool.TryReadLastSequence(_device.Device));
        Assert.NotNull(DiskTool.TryReadLastSequence(db.Device));
        Assert.Throws<StoreFormatException>(() => StoreLocation.OnDevices(db.Device, db: null));

        StoreLocation store = StoreLocation.OnDevices(_device.Device, db.Device);
        Assert.Equal([Pg], await StoreTool.ListPgsAsync(store.DataDirectory, CancellationToken.None));
        store.Dispose();

        Assert.False(Directory.Exists(store.DataDirectory));
        Assert.Empty(StoreTool.Fsck(_device.Directory).Errors);
    }

    private async Task CreatePgAsync(StoreOptions options)
    {
        await using ObjectStore store = await ObjectStore.OpenAsync(_device.Directory, options, CancellationToken.None);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
    }
}
