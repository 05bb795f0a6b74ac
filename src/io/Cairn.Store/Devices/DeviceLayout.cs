using System.Buffers.Binary;
using Cairn.Common;

namespace Cairn.Store.Devices;

/// <summary>
/// The layout of a raw device: a label (magic u64, version u32, CRC-32C u32 of the remainder, unit bytes u32, units
/// u32, slot bytes u32), two directory slots of which the newer intact one is current, and then the allocation units of
/// the files.
/// </summary>
internal sealed record DeviceLayout(int UnitBytes, int Units, int SlotBytes)
{
    private const ulong Magic = 0x31564544_4e524343; // "CCRNDEV1"
    private const uint FormatVersion = 1;
    private const int LabelBytes = IBlockFile.BlockSize;
    private const long SlotsOffset = 64 << 10;
    private const int DefaultUnitBytes = 256 << 10;
    private const int MinUnits = 32;

    // The magic is at the start of the label. The checksum covers everything from the unit size onward.
    private const int VersionOffset = 8;
    private const int ChecksumOffset = 12;
    private const int UnitBytesOffset = 16;
    private const int UnitsOffset = 20;
    private const int SlotBytesOffset = 24;

    /// <summary>A slot has one byte for every 4 KiB of the device, within the following limits.</summary>
    private const int SlotBytesShift = 12;
    private const int MinSlotBytes = 128 << 10;

    /// <summary>The maximum slot size. A label can come from any disk, and Cairn never writes a larger value.</summary>
    private const int MaxSlotBytes = 256 << 20;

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

    /// <summary>Reads and validates the label in the first block of a device.</summary>
    /// <returns>Null if the device has no label.</returns>
    /// <exception cref="StoreFormatException">The label has an unsupported format version.</exception>
    /// <exception cref="StoreFailedException">The label is corrupt, or the device has shrunk.</exception>
    public static DeviceLayout? Read(IBlockFile device)
    {
        using var buffer = new AlignedBuffer(LabelBytes);
        device.Read(0, buffer.Span);
        ReadOnlySpan<byte> label = buffer.Span;
        if (BinaryPrimitives.ReadUInt64LittleEndian(label) != Magic)
        {
            return null;
        }

        uint checksum = BinaryPrimitives.ReadUInt32LittleEndian(label[ChecksumOffset..]);
        if (checksum != Crc32C.Compute(label[UnitBytesOffset..]))
        {
            throw new StoreFailedException($"{device.Name}: the device label is corrupt");
        }

        uint version = BinaryPrimitives.ReadUInt32LittleEndian(label[VersionOffset..]);
        if (version != FormatVersion)
        {
            throw new StoreFormatException(
                ErrorCode.UpgradeRequired,
                $"{device.Name} has label version {version}, but this release supports only version {FormatVersion}"
            );
        }

        int unitBytes = BinaryPrimitives.ReadInt32LittleEndian(label[UnitBytesOffset..]);
        int units = BinaryPrimitives.ReadInt32LittleEndian(label[UnitsOffset..]);
        int slotBytes = BinaryPrimitives.ReadInt32LittleEndian(label[SlotBytesOffset..]);
        var layout = new DeviceLayout(unitBytes, units, slotBytes);
        long endOfLastUnit = layout.GetUnitOffset(units);
        if (endOfLastUnit > device.Length)
        {
            throw new StoreFailedException(
                $"{device.Name} has shrunk to {device.Length} bytes since the store was created"
            );
        }

        return layout;
    }

    public void Write(IBlockFile device)
    {
        using var buffer = new AlignedBuffer(LabelBytes);
        Span<byte> label = buffer.Span;
        label.Clear();
        BinaryPrimitives.WriteUInt64LittleEndian(label, Magic);
        BinaryPrimitives.WriteUInt32LittleEndian(label[VersionOffset..], FormatVersion);
        BinaryPrimitives.WriteInt32LittleEndian(label[UnitBytesOffset..], UnitBytes);
        BinaryPrimitives.WriteInt32LittleEndian(label[UnitsOffset..], Units);
        BinaryPrimitives.WriteInt32LittleEndian(label[SlotBytesOffset..], SlotBytes);
        BinaryPrimitives.WriteUInt32LittleEndian(label[ChecksumOffset..], Crc32C.Compute(label[UnitBytesOffset..]));

        device.Write(0, label);
        device.Sync();
    }
}
