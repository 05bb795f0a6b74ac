namespace Cairn.Store.Devices;

/// <summary>
/// The layout of a raw device: 64 KiB for the copies of its <see cref="DeviceLabel"/>, two slots for its
/// <see cref="DeviceDirectory"/>, and then the allocation units of the files.
/// </summary>
internal sealed record DeviceLayout(int UnitBytes, int Units, int SlotBytes)
{
    private const long SlotsOffset = 64 << 10;
    private const int DefaultUnitBytes = 256 << 10;
    private const int MinUnits = 32;

    /// <summary>A slot has one byte for every 4 KiB of the device, within the following limits.</summary>
    private const int SlotBytesShift = 12;
    private const int MinSlotBytes = 128 << 10;

    /// <summary>The maximum slot size. A label can come from any disk, and Cairn never writes a larger value.</summary>
    private const int MaxSlotBytes = 256 << 20;

    /// <summary>
    /// The slots cannot grow, so a store uses at most this multiple of the size that they were made for. That leaves 16
    /// bytes of a slot for each unit, which is enough even if every unit is a run of its own.
    /// </summary>
    private const int MaxGrowthFactor = 4;

    public long GetSlotOffset(int slot) => SlotsOffset + ((long)slot * SlotBytes);

    public long GetUnitOffset(int unit) => SlotsOffset + (2L * SlotBytes) + ((long)unit * UnitBytes);

    /// <exception cref="ArgumentException">The device is too small.</exception>
    public static DeviceLayout Create(long deviceBytes)
    {
        // The smallest file takes a few dozen bytes of the directory for its 512 KiB of data, so this is ample.
        long proportionalBytes = AlignedBuffer.RoundUp(deviceBytes >> SlotBytesShift);
        int slotBytes = (int)Math.Clamp(proportionalBytes, MinSlotBytes, MaxSlotBytes);
        long units = (deviceBytes - SlotsOffset - (2L * slotBytes)) / DefaultUnitBytes;
        if (units < MinUnits)
        {
            throw new ArgumentException($"a device of {deviceBytes} bytes is too small for a store");
        }

        return new DeviceLayout(DefaultUnitBytes, (int)Math.Min(units, int.MaxValue), slotBytes);
    }

    /// <summary>Returns the layout with the further units that a device of this size has room for.</summary>
    public DeviceLayout GrowTo(long deviceBytes)
    {
        // Slots of the maximum size are what a new store would get on any larger device.
        long maxBytes =
            SlotBytes == MaxSlotBytes ? long.MaxValue : ((long)SlotBytes << SlotBytesShift) * MaxGrowthFactor;
        long usableBytes = Math.Min(deviceBytes, maxBytes);
        long units = (usableBytes - GetUnitOffset(0)) / UnitBytes;
        return this with { Units = (int)Math.Clamp(units, Units, int.MaxValue) };
    }
}
