using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>Tests a store with its WAL and index on one device and its data on another.</summary>
public sealed class FastDeviceTests : IDisposable
{
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Large = new(1, "", "large");

    private readonly TestDevice _slow = new(64 << 20);
    private readonly TestDevice _fast = new(1 << 30);

    private StoreOptions Options => _slow.Options with { FastDevice = _fast.Device };

    private string Link => Path.Combine(_slow.Directory, BlockStorageFactory.FastName);

    public void Dispose()
    {
        _slow.Dispose();
        _fast.Dispose();
    }

    [Theory]
    [InlineData("no link", ErrorCode.FastDeviceMissing, "block.db")]
    [InlineData("no device", ErrorCode.FastDeviceMissing, "cairn osd replace 3")]
    [InlineData("empty device", ErrorCode.FastDeviceMissing)]
    [InlineData("of another OSD", ErrorCode.StoreMismatch, "osd.4")]
    [InlineData("exchanged", ErrorCode.StoreMismatch)]
    public async Task A_store_does_not_open_without_its_fast_device_and_is_intact_once_it_returns(
        string scenario,
        ErrorCode code,
        params string[] mentions
    )
    {
        await CreateStoreAsync();
        using TestDevice other = new(1 << 30);
        string block = Path.Combine(_slow.Directory, BlockStorageFactory.BlockName);
        if (scenario == "of another OSD")
        {
            StoreIdentity fourth = TemporaryStore.Identity with { OsdId = 4 };
            ObjectStore.Create(other.Directory, fourth, TemporaryStore.Small with { FastDevice = other.Device });
        }

        Relink(block, scenario == "exchanged" ? _fast.Device : _slow.Device);
        Relink(
            Link,
            scenario switch
            {
                "no link" => null,
                "no device" => "/dev/gone",
                "exchanged" => _slow.Device,
                _ => other.Device,
            }
        );
        ErrorAssert.Is(code, (await Assert.ThrowsAsync<StoreFormatException>(OpenAsync)), mentions);
        Assert.Throws<StoreFormatException>(() => StoreTool.Fsck(_slow.Directory));
        Assert.Throws<StoreFormatException>(() =>
            ObjectStore.Create(_slow.Directory, TemporaryStore.Identity, Options)
        );

        Relink(block, _slow.Device);
        Relink(Link, _fast.Device);
        FsckReport report = StoreTool.Fsck(_slow.Directory);
        Assert.True(report is { IsClean: true, Objects: 1 }, string.Join("; ", report.Errors));
    }

    [Theory]
    [InlineData(FaultDevice.Name)]
    [InlineData(FaultDevice.FastName)]
    public async Task A_stale_copy_of_either_device_is_rejected(string device)
    {
        FaultStorage disks = new();
        ObjectStore.Create(FaultDevice.CreatePair(disks), TemporaryStore.Identity, TemporaryStore.Small);
        FaultInode older = disks.Names[device].Copy();
        await ObjectStore.Open(FaultDevice.OpenPair(disks), TemporaryStore.Small).DisposeAsync();
        disks.Put(device, older);
        ErrorAssert.Is(ErrorCode.StoreMismatch, Assert.Throws<StoreFormatException>(() => FaultDevice.OpenPair(disks)));
    }

    [Fact]
    public async Task A_small_write_does_not_wait_for_the_slow_device()
    {
        FaultStorage disks = new();
        ObjectStore.Create(FaultDevice.CreatePair(disks), TemporaryStore.Identity, TemporaryStore.Small);
        await using ObjectStore store = ObjectStore.Open(FaultDevice.OpenPair(disks), TemporaryStore.Small);
        using ManualResetEventSlim released = new();
        disks.Fault = (_, name) => released.Wait(name == FaultDevice.Name ? Timeout.Infinite : 0);
        try
        {
            await WriteAsync(store, Large, 4096).WaitAsync(Hang.Limit, TestContext.Current.CancellationToken);
        }
        finally
        {
            disks.Fault = null;
            released.Set();
        }
    }

    [Fact]
    public async Task An_index_that_fills_the_fast_device_makes_the_store_full_until_objects_are_removed()
    {
        FaultStorage disks = new();
        StoreOptions options = TemporaryStore.Small with { CapacityBytes = 24 << 20 };
        ObjectStore.Create(FaultDevice.CreatePair(disks), TemporaryStore.Identity, options);
        await using ObjectStore store = ObjectStore.Open(FaultDevice.OpenPair(disks), options);
        int count = 0;
        do
        {
            await Assert.ThrowsAsync<StoreFullException>(async () =>
            {
                for (; count < 10_000; count++)
                {
                    await SubmitAsync(store, new SetXattr(new ObjectId(1, "", $"o{count}"), "x", new byte[8000]));
                }
            });

            // The index is larger while a merge is in progress.
            Assert.True(SpinWait.SpinUntil(() => store.IsSettled, Hang.Limit));
        } while (store.Usage.UsedRatio < 1);

        for (int removed = 0; removed < count * 3 / 4; removed++)
        {
            await SubmitAsync(store, new RemoveObject(new ObjectId(1, "", $"o{removed}")));
        }

        await store.CheckpointAsync();
        Assert.True(SpinWait.SpinUntil(() => store.IsSettled, Hang.Limit)); // Runs are merged on another thread.
        Assert.InRange(store.Usage.UsedRatio, 0, 0.8);
        await WriteAsync(store, Large, 4096);
    }

    [Fact]
    public void Neither_device_is_written_unless_both_are_empty()
    {
        File.WriteAllBytes(_slow.Device, [1, .. new byte[(16 << 20) - 1]]);
        Assert.Throws<StoreFormatException>(() =>
            ObjectStore.Create(_slow.Directory, TemporaryStore.Identity, Options)
        );
        Assert.Equal(DiskContentKind.Empty, DiskTool.Inspect(_fast.Device).Kind);
    }

    [Fact]
    public async Task Each_device_identifies_its_store_and_its_role()
    {
        await CreateStoreAsync();
        Assert.Equal(new DiskContent(DiskContentKind.Store, TemporaryStore.Identity), DiskTool.Inspect(_slow.Device));
        Assert.Equal(
            new DiskContent(DiskContentKind.WalAndIndex, TemporaryStore.Identity),
            DiskTool.Inspect(_fast.Device)
        );
    }

    private static void Relink(string link, string? target)
    {
        File.Delete(link);
        if (target is not null)
        {
            File.CreateSymbolicLink(link, target);
        }
    }

    private static Task WriteAsync(ObjectStore store, ObjectId id, int bytes) =>
        SubmitAsync(store, new WriteData(id, 0, new byte[bytes]));

    private static async Task SubmitAsync(ObjectStore store, StoreOp op) =>
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()).Add(op), CancellationToken.None);

    private Task<ObjectStore> OpenAsync() =>
        ObjectStore.OpenAsync(_slow.Directory, TemporaryStore.Small, CancellationToken.None);

    private async Task CreateStoreAsync()
    {
        ObjectStore.Create(_slow.Directory, TemporaryStore.Identity, Options);
        await using ObjectStore store = await OpenAsync();
        await WriteAsync(store, Large, 1 << 20);
    }
}
