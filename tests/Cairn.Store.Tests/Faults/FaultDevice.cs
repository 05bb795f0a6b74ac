using Cairn.Store.Devices;

namespace Cairn.Store.Tests.Faults;

/// <summary>A recording disk's only file, as a raw device.</summary>
internal static class FaultDevice
{
    public const string Name = "device";
    public const string FastName = "fast";
    private const int Bytes = 32 << 20;

    /// <summary>Makes two devices that are the halves of one store. A sync of the one does nothing for the other.</summary>
    public static SplitStorage MakePair(FaultStorage disk) =>
        SplitStorage.Pair(new DeviceStorage(Make(disk)), new DeviceStorage(Make(disk, FastName)), TemporaryStore.Identity);

    public static SplitStorage OpenPair(FaultStorage disk) =>
        SplitStorage.Join(new DeviceStorage(disk.Open(Name, create: false)), new DeviceStorage(disk.Open(FastName, create: false)));

    public static IBlockFile Make(FaultStorage disk, string name = Name)
    {
        IBlockFile device = disk.Open(name, create: true);
        disk.SyncDirectory("");
        device.Allocate(0, Bytes);
        device.Sync();
        DeviceStorage.Format(device);
        return device;
    }

    /// <summary>Takes back a block that was written: what a power cut before its sync may do.</summary>
    public static void Forget(FaultStorage disk, ReadOnlySpan<byte> block)
    {
        foreach (FaultInode file in disk.Names.Values)
        {
            byte[] content = new byte[file.Length];
            file.Read(0, content);
            if (content.AsSpan().IndexOf(block) is var at and >= 0)
            {
                file.Write(at, new byte[block.Length]);
                return;
            }
        }

        Assert.Fail("the block is nowhere");
    }
}
