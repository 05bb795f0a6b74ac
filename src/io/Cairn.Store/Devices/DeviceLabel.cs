using System.Buffers.Binary;
using Cairn.Common;

namespace Cairn.Store.Devices;

/// <summary>
/// The label that marks a raw device as a store, and records its layout. Format: magic u64, version u32, CRC-32C u32 of
/// the remainder, unit bytes u32, units u32, slot bytes u32.
/// </summary>
/// <remarks>
/// The label is stored twice, but the first block alone decides who owns the device. Other programs know nothing of the
/// second copy, and may leave it in place when they erase, format or partition the device. It is therefore used only if
/// the first block is recognizably the same label with a small defect.
/// </remarks>
/// <param name="BadCopies">The copy that was not used, if it differs from the one that was.</param>
internal sealed record DeviceLabel(DeviceLayout Layout, IReadOnlyList<BadCopy> BadCopies)
{
    private const ulong Magic = 0x31564544_4e524343; // "CCRNDEV1"
    private const uint FormatVersion = 1;
    private const int LabelBytes = IBlockFile.BlockSize;

    /// <summary>The second copy is within the first MiB, which is erased when a device is wiped.</summary>
    private const long SecondCopyOffset = 32 << 10;

    /// <summary>On an encrypted device, one flipped bit changes an aligned AES block of this size.</summary>
    private const int CipherBlockBytes = 16;

    // The magic is at the start of the label. The checksum covers everything from the unit size onward.
    private const int VersionOffset = 8;
    private const int ChecksumOffset = 12;
    private const int UnitBytesOffset = 16;
    private const int UnitsOffset = 20;
    private const int SlotBytesOffset = 24;

    /// <summary>
    /// Whether the second copy has never been written. Only release 0.1 has then opened the store for writing.
    /// </summary>
    public bool IsFromFirstRelease { get; private init; }

    /// <summary>Reads and validates both copies of the label.</summary>
    /// <returns>Null if the device has no label.</returns>
    /// <exception cref="StoreFormatException">The label has an unsupported format version.</exception>
    /// <exception cref="StoreFailedException">The label is corrupt, or the device has shrunk.</exception>
    /// <exception cref="IOException">The first block is unreadable, so the device's owner is unknown.</exception>
    public static DeviceLabel? Read(IBlockFile device)
    {
        RecordCopy first = RecordCopy.Read(device, 0, LabelBytes);
        if (first.ReadError is not null)
        {
            throw first.ReadError;
        }

        RecordCopy second = RecordCopy.Read(device, SecondCopyOffset, LabelBytes);
        string name = $"the label of {device.Name}";
        if (!IsValid(first.Bytes) && IsValid(second.Bytes) && IsSlightlyDamaged(first.Bytes, original: second.Bytes))
        {
            void RewriteFirst() => second.WriteDurably(device, 0);
            var badFirst = new BadCopy(name, Index: 0, CopyDefect.Damaged, ReadError: null, RewriteFirst);
            return new DeviceLabel(Decode(device, second.Bytes), [badFirst]);
        }

        if (!HasMagic(first.Bytes))
        {
            return null;
        }

        DeviceLayout layout = Decode(device, first.Bytes);
        if (second.HasSameBytes(first))
        {
            return new DeviceLabel(layout, []);
        }

        // Release 0.1 left the block zeroed, and a crash while the store grows leaves a different label there. A write
        // cannot tear a label, because it changes only one sector.
        bool isUnwritten = second.ReadError is null && IsZeroed(second.Bytes);
        CopyDefect defect = isUnwritten || IsValid(second.Bytes) ? CopyDefect.Outdated : CopyDefect.Damaged;
        void RewriteSecond() => first.WriteDurably(device, SecondCopyOffset);
        var badSecond = new BadCopy(name, Index: 1, defect, second.ReadError, RewriteSecond);
        return new DeviceLabel(layout, [badSecond]) { IsFromFirstRelease = isUnwritten };
    }

    /// <summary>Whether the first block is entirely zeroed, although the second copy is valid.</summary>
    public static bool IsOnlyFirstCopyZeroed(IBlockFile device)
    {
        RecordCopy first = RecordCopy.Read(device, 0, LabelBytes);
        RecordCopy second = RecordCopy.Read(device, SecondCopyOffset, LabelBytes);
        return first.ReadError is null && IsZeroed(first.Bytes) && IsValid(second.Bytes);
    }

    /// <summary>Writes both copies durably. The first block comes last, because it makes the label valid.</summary>
    public static void Write(IBlockFile device, DeviceLayout layout)
    {
        byte[] bytes = new byte[LabelBytes];
        Span<byte> label = bytes;
        BinaryPrimitives.WriteUInt64LittleEndian(label, Magic);
        BinaryPrimitives.WriteUInt32LittleEndian(label[VersionOffset..], FormatVersion);
        BinaryPrimitives.WriteInt32LittleEndian(label[UnitBytesOffset..], layout.UnitBytes);
        BinaryPrimitives.WriteInt32LittleEndian(label[UnitsOffset..], layout.Units);
        BinaryPrimitives.WriteInt32LittleEndian(label[SlotBytesOffset..], layout.SlotBytes);
        BinaryPrimitives.WriteUInt32LittleEndian(label[ChecksumOffset..], Crc32C.Compute(label[UnitBytesOffset..]));

        var copy = new RecordCopy(bytes);
        copy.WriteDurably(device, SecondCopyOffset);
        copy.WriteDurably(device, 0);
    }

    /// <summary>
    /// Whether a block differs from a label by no more than one flipped bit can cause. Any file system or partition
    /// table changes more than that.
    /// </summary>
    private static bool IsSlightlyDamaged(ReadOnlySpan<byte> block, ReadOnlySpan<byte> original)
    {
        // Zeroing the magic is the usual way to erase a signature on purpose.
        if (IsZeroed(block[..sizeof(ulong)]))
        {
            return false;
        }

        int firstDifference = block.CommonPrefixLength(original);
        int endOfDefect = firstDifference - (firstDifference % CipherBlockBytes) + CipherBlockBytes;
        return block[endOfDefect..].SequenceEqual(original[endOfDefect..]);
    }

    private static bool IsZeroed(ReadOnlySpan<byte> bytes) => !bytes.ContainsAnyExcept((byte)0);

    private static bool IsValid(ReadOnlySpan<byte> label) =>
        HasMagic(label) && HasCorrectChecksum(label) && GetVersion(label) == FormatVersion;

    public static bool HasMagic(ReadOnlySpan<byte> label) => BinaryPrimitives.ReadUInt64LittleEndian(label) == Magic;

    private static bool HasCorrectChecksum(ReadOnlySpan<byte> label) =>
        BinaryPrimitives.ReadUInt32LittleEndian(label[ChecksumOffset..]) == Crc32C.Compute(label[UnitBytesOffset..]);

    private static uint GetVersion(ReadOnlySpan<byte> label) =>
        BinaryPrimitives.ReadUInt32LittleEndian(label[VersionOffset..]);

    private static DeviceLayout Decode(IBlockFile device, ReadOnlySpan<byte> label)
    {
        if (!HasCorrectChecksum(label))
        {
            throw new StoreFailedException($"{device.Name}: the device label is corrupt");
        }

        uint version = GetVersion(label);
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
                $"{device.Name} has shrunk to {device.Length} bytes, but its store needs {endOfLastUnit}"
            );
        }

        return layout;
    }
}
