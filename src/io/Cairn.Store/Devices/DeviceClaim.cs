using System.Buffers.Binary;
using Cairn.Common;

namespace Cairn.Store.Devices;

/// <summary>
/// Names the owner of a device while it is being formatted or wiped, when nothing else on it does. It is in the last
/// block, which neither a new store nor a new LUKS header overwrites. Format: magic u64, CRC-32C u32 of the remainder,
/// OSD ID u32, fsid, OSD UUID.
/// </summary>
internal static class DeviceClaim
{
    /// <summary>Other programs put their signatures within this many bytes of the start, or overwrite the end.</summary>
    public const int SignatureBytes = 32 << 10;

    private const ulong Magic = 0x314d49414c434e43; // "CNCLAIM1"
    private const int ChecksumOffset = 8;
    private const int IdOffset = 12;
    private const int FsidOffset = 16;
    private const int UuidOffset = 32;
    private const int GuidBytes = 16;

    public static void Write(IBlockFile device, StoreIdentity owner)
    {
        byte[] bytes = new byte[IBlockFile.BlockSize];
        Span<byte> claim = bytes;
        BinaryPrimitives.WriteUInt64LittleEndian(claim, Magic);
        BinaryPrimitives.WriteInt32LittleEndian(claim[IdOffset..], owner.OsdId);
        owner.Fsid.ToByteArray().CopyTo(claim[FsidOffset..]);
        owner.OsdUuid.ToByteArray().CopyTo(claim[UuidOffset..]);
        BinaryPrimitives.WriteUInt32LittleEndian(claim[ChecksumOffset..], Crc32C.Compute(claim[IdOffset..]));
        new RecordCopy(bytes).WriteDurably(device, GetOffset(device));
    }

    /// <summary>Zeroes the last block if it has a claim.</summary>
    public static void Clear(IBlockFile device)
    {
        if (ReadLastBlock(device) is not null)
        {
            new RecordCopy(new byte[IBlockFile.BlockSize]).WriteDurably(device, GetOffset(device));
        }
    }

    /// <summary>Reads the claim, unless another program has since written its own signature to the device.</summary>
    public static StoreIdentity? Read(IBlockFile device)
    {
        StoreIdentity? owner = ReadLastBlock(device);
        if (owner is null)
        {
            return null;
        }

        using AlignedBuffer start = new(SignatureBytes);
        device.Read(0, start.Span[..SignatureBytes]);
        int labelBytes = DeviceLabel.HasMagic(start.Span) ? IBlockFile.BlockSize : 0;
        return start.Span[labelBytes..SignatureBytes].ContainsAnyExcept((byte)0) ? null : owner;
    }

    /// <summary>Whether a device is large enough for a claim that does not overlap the signatures.</summary>
    public static bool Fits(IBlockFile device) => GetOffset(device) >= SignatureBytes;

    private static StoreIdentity? ReadLastBlock(IBlockFile device)
    {
        if (!Fits(device))
        {
            return null;
        }

        RecordCopy block = RecordCopy.Read(device, GetOffset(device), IBlockFile.BlockSize);
        ReadOnlySpan<byte> claim = block.Bytes;
        if (block.ReadError is not null || BinaryPrimitives.ReadUInt64LittleEndian(claim) != Magic)
        {
            return null;
        }

        if (BinaryPrimitives.ReadUInt32LittleEndian(claim[ChecksumOffset..]) != Crc32C.Compute(claim[IdOffset..]))
        {
            return null;
        }

        return new StoreIdentity(
            new Guid(claim.Slice(FsidOffset, GuidBytes)),
            new Guid(claim.Slice(UuidOffset, GuidBytes)),
            BinaryPrimitives.ReadInt32LittleEndian(claim[IdOffset..])
        );
    }

    private static long GetOffset(IBlockFile device) => (device.Length & -IBlockFile.BlockSize) - IBlockFile.BlockSize;
}
