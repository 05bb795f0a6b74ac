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

    /// <summary>The maximum slot size. A label can come from any disk, and Cairn never writes a larger value.</summary>
    private const int MaxSlotBytes = 256 << 20;

    public long GetSlotOffset(int slot) => SlotsOffset + ((long)slot * SlotBytes);

    public long GetUnitOffset(int unit) => SlotsOffset + (2L * SlotBytes) + ((long)unit * UnitBytes);

    /// <exception cref="ArgumentException">The device is too small.</exception>
    public static DeviceLayout Create(long deviceBytes)
    {
        // The smallest file takes a few dozen bytes of the directory for its 512 KiB of data, so this is ample.
        int slotBytes = (int)Math.Clamp(AlignedBuffer.RoundUp(deviceBytes >> 12), 128 << 10, MaxSlotBytes);
        long units = (deviceBytes - SlotsOffset - (2L * slotBytes)) / DefaultUnitBytes;
        return units >= 32
            ? new DeviceLayout(DefaultUnitBytes, (int)Math.Min(units, int.MaxValue), slotBytes)
            : throw new ArgumentException($"a device of {deviceBytes} bytes is too small for a store");
    }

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

        if (BinaryPrimitives.ReadUInt32LittleEndian(label[12..]) != Crc32C.Compute(label[16..]))
        {
            throw new StoreFailedException($"{device.Name}: the device label is corrupt");
        }

        uint version = BinaryPrimitives.ReadUInt32LittleEndian(label[8..]);
        if (version != FormatVersion)
        {
            throw new StoreFormatException(
                ErrorCode.UpgradeRequired,
                $"{device.Name} has label version {version}, but this release supports only version {FormatVersion}"
            );
        }

        var layout = new DeviceLayout(
            BinaryPrimitives.ReadInt32LittleEndian(label[16..]),
            BinaryPrimitives.ReadInt32LittleEndian(label[20..]),
            BinaryPrimitives.ReadInt32LittleEndian(label[24..])
        );
        return layout.GetUnitOffset(layout.Units) <= device.Length
            ? layout
            : throw new StoreFailedException(
                $"{device.Name} has shrunk to {device.Length} bytes since the store was created"
            );
    }

    public void Write(IBlockFile device)
    {
        using var buffer = new AlignedBuffer(LabelBytes);
        Span<byte> label = buffer.Span;
        label.Clear();
        BinaryPrimitives.WriteUInt64LittleEndian(label, Magic);
        BinaryPrimitives.WriteUInt32LittleEndian(label[8..], FormatVersion);
        BinaryPrimitives.WriteInt32LittleEndian(label[16..], UnitBytes);
        BinaryPrimitives.WriteInt32LittleEndian(label[20..], Units);
        BinaryPrimitives.WriteInt32LittleEndian(label[24..], SlotBytes);
        BinaryPrimitives.WriteUInt32LittleEndian(label[12..], Crc32C.Compute(label[16..]));
        device.Write(0, label);
        device.Sync();
    }
}
