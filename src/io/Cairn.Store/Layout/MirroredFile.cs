using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Store.Devices;

namespace Cairn.Store.Layout;

/// <summary>
/// A small file that is replaced atomically by writing a temporary file and renaming it, so that after a crash it is
/// either the old or the new version. It stores its content twice, so that a bit flip in one copy is recoverable.
/// </summary>
/// <remarks>
/// Format of each copy: magic u64, format version u32, CRC-32C u32 of the remainder, length u32, content, padding to 4
/// KiB.
/// </remarks>
internal static class MirroredFile
{
    private const int VersionOffset = 8;
    private const int ChecksumOffset = 12;
    private const int LengthOffset = 16;
    private const int HeaderBytes = 20;
    private const int MaxFileBytes = 64 << 20;

    /// <summary>
    /// Atomically and durably replaces a file with one that has two checksummed copies of the content.
    /// </summary>
    public static void Write(IBlockStorage storage, string name, ulong magic, uint version, ReadOnlySpan<byte> content)
    {
        int copyBytes = AlignedBuffer.RoundUp(HeaderBytes + content.Length);
        using var buffer = new AlignedBuffer(copyBytes);
        Span<byte> copy = buffer.Span;
        copy.Clear();
        BinaryPrimitives.WriteUInt64LittleEndian(copy, magic);
        BinaryPrimitives.WriteUInt32LittleEndian(copy[VersionOffset..], version);
        BinaryPrimitives.WriteInt32LittleEndian(copy[LengthOffset..], content.Length);
        content.CopyTo(copy[HeaderBytes..]);
        BinaryPrimitives.WriteUInt32LittleEndian(copy[ChecksumOffset..], ComputeChecksum(copy));

        // The rename makes the new version visible only after both copies are durable.
        string temporary = name + ".new";
        storage.Delete(temporary);
        using (IBlockFile file = storage.Open(temporary, create: true))
        {
            file.Write(0, copy);
            file.Write(copyBytes, copy);
            file.Sync();
        }

        storage.Rename(temporary, name);
        storage.SyncDirectory("");
    }

    /// <summary>Reads both copies in a file, and uses the second if the first is unusable.</summary>
    /// <param name="oldest">The oldest format version that this release reads.</param>
    /// <param name="newest">The format version that this release writes.</param>
    /// <returns>The version and content of the first intact copy.</returns>
    /// <exception cref="StoreFormatException">The file has the wrong type or an unsupported format version.</exception>
    /// <exception cref="StoreFailedException">Both copies are corrupt.</exception>
    public static MirroredContent Read(IBlockStorage storage, string name, ulong magic, uint oldest, uint newest)
    {
        using IBlockFile file = storage.Open(name, create: false);
        int copyBytes = GetCopyBytes(file, name);
        RecordCopy[] copies = [RecordCopy.Read(file, 0, copyBytes), RecordCopy.Read(file, copyBytes, copyBytes)];

        uint? unsupportedVersion = null;
        for (int index = 0; index < copies.Length; index++)
        {
            bool isIntact = TryParse(copies[index].Bytes, magic, out uint foundVersion, out ReadOnlySpan<byte> content);
            if (!isIntact)
            {
                continue;
            }

            if (foundVersion >= oldest && foundVersion <= newest)
            {
                IReadOnlyList<BadCopy> badCopies = CheckOtherCopy(storage, name, file.Name, copies, goodIndex: index);
                return new MirroredContent(foundVersion, content.ToArray(), badCopies);
            }

            unsupportedVersion = foundVersion;
        }

        // Neither copy is usable. An intact copy of another version is reported in preference to corruption.
        if (unsupportedVersion is not null)
        {
            throw CreateVersionException(name, unsupportedVersion.Value, oldest, newest);
        }

        IOException? readError = copies[0].ReadError ?? copies[1].ReadError;
        throw new StoreFailedException($"both copies of {name} are corrupt", readError);
    }

    /// <summary>
    /// Returns the other copy if it differs from the good one. Both are durable before the file gets its name, so a
    /// difference is always damage.
    /// </summary>
    private static IReadOnlyList<BadCopy> CheckOtherCopy(
        IBlockStorage storage,
        string name,
        string displayName,
        RecordCopy[] copies,
        int goodIndex
    )
    {
        int otherIndex = 1 - goodIndex;
        RecordCopy good = copies[goodIndex];
        RecordCopy other = copies[otherIndex];
        if (other.HasSameBytes(good))
        {
            return [];
        }

        return [new BadCopy(displayName, otherIndex, CopyDefect.Damaged, other.ReadError, Rewrite)];

        void Rewrite()
        {
            using IBlockFile file = storage.Open(name, create: false);
            good.WriteDurably(file, offset: otherIndex * good.Bytes.Length);
        }
    }

    /// <summary>Returns the size of each of the two copies in a file.</summary>
    private static int GetCopyBytes(IBlockFile file, string name)
    {
        // The file consists of two copies with the same number of whole blocks.
        int fileBytes = (int)Math.Min(file.Length, MaxFileBytes);
        fileBytes -= fileBytes % (2 * IBlockFile.BlockSize);
        if (fileBytes == 0)
        {
            throw new StoreFailedException($"{name} is truncated ({file.Length} bytes)");
        }

        return fileBytes / 2;
    }

    /// <summary>Verifies the header and checksum of one copy, and extracts its version and content.</summary>
    /// <returns>False if the copy is corrupt or belongs to another type of file.</returns>
    private static bool TryParse(ReadOnlySpan<byte> copy, ulong magic, out uint version, out ReadOnlySpan<byte> content)
    {
        version = 0;
        content = default;
        if (BinaryPrimitives.ReadUInt64LittleEndian(copy) != magic)
        {
            return false;
        }

        int length = BinaryPrimitives.ReadInt32LittleEndian(copy[LengthOffset..]);
        if (length < 0 || length > copy.Length - HeaderBytes)
        {
            return false;
        }

        uint checksum = BinaryPrimitives.ReadUInt32LittleEndian(copy[ChecksumOffset..]);
        if (checksum != ComputeChecksum(copy))
        {
            return false;
        }

        version = BinaryPrimitives.ReadUInt32LittleEndian(copy[VersionOffset..]);
        content = copy.Slice(HeaderBytes, length);
        return true;
    }

    /// <summary>Computes the checksum of everything after the checksum field, including the padding.</summary>
    private static uint ComputeChecksum(ReadOnlySpan<byte> copy) => Crc32C.Compute(copy[LengthOffset..]);

    private static StoreFormatException CreateVersionException(string name, uint found, uint oldest, uint newest)
    {
        if (found > newest)
        {
            return new StoreFormatException(
                ErrorCode.UpgradeRequired,
                $"{name} has format version {found}, which is newer than version {newest} used by this release"
            );
        }

        return new StoreFormatException(
            ErrorCode.NotSupported,
            $"{name} has format version {found}, which predates Cairn 0.1; "
                + $"this release requires version {oldest} or later. "
                + "The store was not modified. To retrieve its data, use the build that wrote it"
        );
    }
}
