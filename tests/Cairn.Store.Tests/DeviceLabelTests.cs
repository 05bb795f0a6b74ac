using Cairn.Store.Devices;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>Tests the two copies of a device's label.</summary>
public sealed class DeviceLabelTests : IDisposable
{
    private const int SecondCopyOffset = 32 << 10;
    private const int LabelBytes = 4096;

    private readonly TestDevice _device = new(32 << 20);

    public DeviceLabelTests() => ObjectStore.Create(_device.Directory, TemporaryStore.Identity, _device.Options);

    /// <summary>On an encrypted device, one flipped bit changes 16 bytes.</summary>
    [Theory]
    [InlineData(0, 1)] // The magic.
    [InlineData(8, 1)] // The version, which the checksum does not cover.
    [InlineData(20, 1)] // The number of units.
    [InlineData(4095, 1)]
    [InlineData(0, 16)]
    [InlineData(SecondCopyOffset + 8, 1)]
    [InlineData(SecondCopyOffset, LabelBytes)]
    public async Task A_device_with_a_damaged_label_is_found_reported_and_repaired(int offset, int length)
    {
        byte[] label = Read(0, LabelBytes);
        byte[] damaged = Array.ConvertAll(Read(offset, length), static b => (byte)(b ^ 2));
        Write(offset, damaged);

        Assert.Equal(TemporaryStore.Identity, DiskTool.Inspect(_device.Device).Owner);
        Assert.Contains("label", Assert.Single(StoreTool.Fsck(_device.Directory).Errors), StringComparison.Ordinal);
        Assert.True(Assert.Single(await StartAndStopAsync()).WasDamaged);
        Assert.Equal(label, Read(0, LabelBytes));
        Assert.Equal(label, Read(SecondCopyOffset, LabelBytes));
    }

    [Fact]
    public async Task A_device_of_the_first_release_gets_a_second_copy()
    {
        Write(SecondCopyOffset, new byte[LabelBytes]);

        Assert.Empty(StoreTool.Fsck(_device.Directory).Errors);
        Assert.False(Assert.Single(await StartAndStopAsync()).WasDamaged);
        Assert.Equal(Read(0, LabelBytes), Read(SecondCopyOffset, LabelBytes));
    }

    [Theory]
    [InlineData("erased magic")]
    [InlineData("erased block")]
    [InlineData("file system")]
    [InlineData("partition table")]
    public async Task A_leftover_second_copy_does_not_reclaim_a_device(string change)
    {
        ChangeFirstBlock(change);
        byte[] before = Read(0, 1 << 20);

        Assert.Null(DiskTool.Inspect(_device.Device).Owner);
        Assert.Equal(change == "erased block", DiskTool.Inspect(_device.Device).HasZeroedLabel);
        await Assert.ThrowsAnyAsync<IOException>(StartAndStopAsync);
        Assert.Equal(before, Read(0, 1 << 20));
    }

    /// <summary>Provisioning advises this repair.</summary>
    [Fact]
    public async Task Copying_the_ninth_block_to_the_first_restores_a_zeroed_label()
    {
        Write(0, new byte[512]);
        Assert.True(DiskTool.Inspect(_device.Device).HasZeroedLabel);

        Write(0, Read(8 * 4096, 4096));

        Assert.Empty(await StartAndStopAsync());
    }

    /// <summary>The unreadable block could be another system's.</summary>
    [Fact]
    public void The_second_copy_does_not_replace_an_unreadable_first_block()
    {
        using var raw = new RawDevice(_device.Device);
        Assert.Throws<IOException>(() => new DeviceStorage(new BadSectorDevice(raw, badOffset: 0)));
    }

    [Fact]
    public void Wiping_a_device_erases_both_copies()
    {
        Assert.Contains(Read(SecondCopyOffset, LabelBytes), static b => b != 0);

        using (LockedDisk disk = DiskTool.OpenExclusive(_device.Device))
        {
            disk.Wipe();
        }

        Assert.Equal(new byte[LabelBytes], Read(SecondCopyOffset, LabelBytes));
        Assert.Equal(DiskContentKind.Empty, DiskTool.Inspect(_device.Device).Kind);
    }

    public void Dispose() => _device.Dispose();

    private void ChangeFirstBlock(string change)
    {
        switch (change)
        {
            case "erased magic":
                Write(0, new byte[8]);
                break;
            case "erased block":
                Write(0, new byte[LabelBytes]);
                break;
            case "file system":
                Write(0, new byte[1024]);
                Write(1080, [0x53, 0xef]); // The magic number of ext4.
                break;
            default:
                // Partitioning keeps the boot code, and thus our magic. It writes a disk ID and a signature.
                Write(440, [0x12, 0x34, 0x56, 0x78]);
                Write(510, [0x55, 0xaa]);
                break;
        }
    }

    private async Task<IReadOnlyList<MetadataRepair>> StartAndStopAsync()
    {
        await using ObjectStore store = await ObjectStore.OpenAsync(
            _device.Directory,
            _device.Options,
            CancellationToken.None
        );
        return store.MetadataRepairs;
    }

    private byte[] Read(int offset, int length)
    {
        using FileStream file = File.OpenRead(_device.Device);
        byte[] bytes = new byte[length];
        file.Position = offset;
        file.ReadExactly(bytes);
        return bytes;
    }

    private void Write(int offset, byte[] bytes)
    {
        using FileStream file = File.OpenWrite(_device.Device);
        file.Position = offset;
        file.Write(bytes);
    }
}
