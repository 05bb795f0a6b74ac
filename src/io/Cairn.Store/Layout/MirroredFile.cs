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
    private const int HeaderBytes = 20;

    public static void Write(IBlockStorage storage, string name, ulong magic, uint version, ReadOnlySpan<byte> content)
    {
        int padded = AlignedBuffer.RoundUp(HeaderBytes + content.Length);
        using var buffer = new AlignedBuffer(padded);
        Span<byte> copy = buffer.Span;
        copy.Clear();
        BinaryPrimitives.WriteUInt64LittleEndian(copy, magic);
        BinaryPrimitives.WriteUInt32LittleEndian(copy[8..], version);
        BinaryPrimitives.WriteInt32LittleEndian(copy[16..], content.Length);
        content.CopyTo(copy[HeaderBytes..]);
        BinaryPrimitives.WriteUInt32LittleEndian(copy[12..], Crc32C.Compute(copy[16..]));

        string temporary = name + ".new";
        storage.Delete(temporary);
        using (IBlockFile file = storage.Open(temporary, create: true))
        {
            file.Write(0, copy);
            file.Write(padded, copy);
            file.Sync();
        }

        storage.Rename(temporary, name);
        storage.SyncDirectory("");
    }

    /// <param name="version">The version that this release reads and writes.</param>
    /// <returns>The content of the first intact copy.</returns>
    /// <exception cref="StoreFormatException">The file has the wrong type or an unsupported format version.</exception>
    /// <exception cref="StoreFailedException">Both copies are corrupt.</exception>
    public static byte[] Read(IBlockStorage storage, string name, ulong magic, uint version)
    {
        using IBlockFile file = storage.Open(name, create: false);
        int length = (int)Math.Min(file.Length, 64 << 20);
        length -= length % (2 * IBlockFile.BlockSize);
        if (length == 0)
        {
            throw new StoreFailedException($"{name} is truncated ({file.Length} bytes)");
        }

        uint? unsupportedVersion = null;
        IOException? readError = null;
        using var copy = new AlignedBuffer(length / 2);
        for (int at = 0; at < length; at += length / 2)
        {
            try
            {
                file.Read(at, copy.Span);
                if (TryParse(copy.Span, magic, version, ref unsupportedVersion) is { } parsed)
                {
                    return parsed;
                }
            }
            catch (IOException e)
            {
                readError = e; // Try the other copy.
            }
        }

        throw unsupportedVersion is null
            ? new StoreFailedException($"both copies of {name} are corrupt", readError)
            : CreateVersionException(name, unsupportedVersion.Value, version);
    }

    private static byte[]? TryParse(ReadOnlySpan<byte> copy, ulong magic, uint version, ref uint? unsupportedVersion)
    {
        int length = BinaryPrimitives.ReadInt32LittleEndian(copy[16..]);
        if (
            BinaryPrimitives.ReadUInt64LittleEndian(copy) != magic
            || length < 0
            || length > copy.Length - HeaderBytes
            || BinaryPrimitives.ReadUInt32LittleEndian(copy[12..]) != Crc32C.Compute(copy[16..])
        )
        {
            return null;
        }

        uint found = BinaryPrimitives.ReadUInt32LittleEndian(copy[8..]);
        if (found != version)
        {
            unsupportedVersion = found;
            return null;
        }

        return copy.Slice(HeaderBytes, length).ToArray();
    }

    private static StoreFormatException CreateVersionException(string name, uint found, uint version)
    {
        if (found > version)
        {
            return new StoreFormatException(
                ErrorCode.UpgradeRequired,
                $"{name} has format version {found}, which is newer than version {version} used by this release"
            );
        }

        return new StoreFormatException(
            ErrorCode.NotSupported,
            $"{name} has format version {found}, which predates Cairn 0.1; this release requires version {version}. "
                + "The store was not modified. To retrieve its data, use the build that wrote it"
        );
    }
}
