using Cairn.Store.Devices;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>Tests that a device names its owner from the first write of mkfs to the last write of a wipe.</summary>
public sealed class DeviceClaimTests : IDisposable
{
    private static readonly StoreIdentity Owner = new(Guid.NewGuid(), Guid.NewGuid(), 3);

    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-claim-").FullName;

    public DeviceClaimTests()
    {
        using FileStream file = File.Create(Device);
        file.SetLength(64 << 20);
    }

    private string Device => Path.Combine(_directory, "device");

    private string Data => Path.Combine(_directory, "data");

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public void A_device_whose_mkfs_was_interrupted_names_its_owner()
    {
        BlockStorageFactory.Create(Data, Owner, new StoreOptions { BlockDevice = Device }).Dispose();

        Assert.Equal(new DiskContent(DiskContentKind.Incomplete, Owner), DiskTool.Inspect(Device));
    }

    [Fact]
    public void A_complete_store_that_is_later_damaged_does_not_look_incomplete()
    {
        ObjectStore.Create(Data, Owner, new StoreOptions { BlockDevice = Device });
        Overwrite(64 << 10, new byte[1 << 20]);

        Assert.Equal(DiskContentKind.Unreadable, DiskTool.Inspect(Device).Kind);
    }

    /// <summary>These are the offsets of a partition table, of ext4 and of a RAID superblock.</summary>
    [Theory]
    [InlineData(510)]
    [InlineData(1080)]
    [InlineData(4096)]
    public void A_claim_does_not_count_once_another_program_has_used_the_device(long offset)
    {
        DiskTool.Claim(Device, Owner);
        Overwrite(offset, [1]);

        Assert.Null(DiskTool.Inspect(Device).Owner);
    }

    [Fact]
    public void A_device_is_identified_or_empty_after_every_write_of_a_wipe()
    {
        ObjectStore.Create(Data, Owner, new StoreOptions { BlockDevice = Device });
        using InspectingDevice device = new(new RawDevice(Device));

        DiskTool.Wipe(device, DiskTool.IdentifyContent(device));

        Assert.All(device.Contents.SkipLast(1), static content => Assert.Equal(Owner, content.Owner));
        Assert.Equal(DiskContentKind.Empty, device.Contents[^1].Kind);
    }

    private void Overwrite(long offset, byte[] bytes)
    {
        using FileStream file = File.OpenWrite(Device);
        file.Position = offset;
        file.Write(bytes);
    }

    private sealed class InspectingDevice(RawDevice device) : IBlockFile
    {
        public List<DiskContent> Contents { get; } = [];

        public string Name => device.Name;

        public long Length => device.Length;

        public void Allocate(long offset, long length) => device.Allocate(offset, length);

        public void Read(long offset, Span<byte> buffer) => device.Read(offset, buffer);

        public void Write(long offset, ReadOnlySpan<byte> data)
        {
            device.Write(offset, data);
            Contents.Add(DiskTool.IdentifyContent(device));
        }

        public void Sync() => device.Sync();

        public void Dispose() => device.Dispose();
    }
}
