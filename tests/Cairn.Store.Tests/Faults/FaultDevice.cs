using Cairn.Store.Devices;

namespace Cairn.Store.Tests.Faults;

/// <summary>Uses the only file of a simulated disk as a raw device.</summary>
internal static class FaultDevice
{
    public const string Name = "device";
    public const string FastName = "fast";
    private const int Bytes = 32 << 20;

    /// <summary>Creates the two devices of a split store. Syncing one does not sync the other.</summary>
    public static SplitStorage CreatePair(FaultStorage disk) =>
        SplitStorage.Create(
            new DeviceStorage(Create(disk)),
            new DeviceStorage(Create(disk, FastName)),
            TemporaryStore.Identity
        );

    public static SplitStorage OpenPair(FaultStorage disk) =>
        SplitStorage.Assemble(
            new DeviceStorage(disk.Open(Name, create: false)),
            new DeviceStorage(disk.Open(FastName, create: false))
        );

    public static IBlockFile Create(FaultStorage disk, string name = Name)
    {
        IBlockFile device = disk.Open(name, create: true);
        disk.SyncDirectory("");
        device.Allocate(0, Bytes);
        device.Sync();
        DeviceStorage.Format(device);
        return device;
    }

    /// <summary>Flips a bit in one of the two copies of the file table.</summary>
    public static void DamageFileTable(FaultStorage disk, int slot, string name = Name)
    {
        const int FileCountOffset = 16;
        long offset = DeviceLayout.Create(Bytes).GetSlotOffset(slot) + FileCountOffset;
        disk.Names[name].Flip((int)offset * 8);
    }

    /// <summary>Erases a written block, as a power loss before its sync might.</summary>
    public static void EraseBlock(FaultStorage disk, ReadOnlySpan<byte> block)
    {
        foreach (FaultInode file in disk.Names.Values)
        {
            byte[] content = new byte[file.Length];
            file.Read(0, content);
            int at = content.AsSpan().IndexOf(block);
            if (at >= 0)
            {
                file.Write(at, new byte[block.Length]);
                return;
            }
        }

        Assert.Fail("the block was not found on the disk");
    }
}
