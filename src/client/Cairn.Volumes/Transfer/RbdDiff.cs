using System.Buffers.Binary;
using System.Diagnostics.CodeAnalysis;
using System.Security.Cryptography;
using System.Text;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Mirroring;

namespace Cairn.Volumes.Transfer;

/// <summary>The header of a diff.</summary>
/// <param name="From">The base snapshot, or null for a full export.</param>
/// <param name="To">The target snapshot, or null if the diff ends at the volume's current contents.</param>
/// <param name="Size">The volume's size after the diff is applied.</param>
internal sealed record DiffHeader(string? From, string? To, long Size);

/// <summary>A changed range of a volume. A record without data represents zeros.</summary>
internal readonly record struct DiffRecord(long Offset, long Length, ReadOnlyMemory<byte>? Data);

/// <summary>
/// The "rbd diff v1" format: the changes to a block device as a sequential stream, suitable for pipes.
/// </summary>
/// <remarks>Source: Ceph, <c>doc/dev/rbd-diff.rst</c>.</remarks>
internal static class RbdDiff
{
    public const int MaxNameBytes = 4096;

    private const int MaxMappedChars = 100;
    private const int MappedHashBytes = 4;

    public static ReadOnlyMemory<byte> Magic { get; } = "rbd diff v1\n"u8.ToArray();

    /// <summary>The first byte of each record.</summary>
    internal static class Tag
    {
        public const byte From = (byte)'f';
        public const byte To = (byte)'t';
        public const byte Size = (byte)'s';
        public const byte Data = (byte)'w';
        public const byte Zero = (byte)'z';
        public const byte End = (byte)'e';
    }

    public static byte[] Encode(DiffHeader header)
    {
        List<byte> bytes = [.. Magic.Span];
        AppendSnapshotName(bytes, Tag.From, header.From);
        AppendSnapshotName(bytes, Tag.To, header.To);
        bytes.Add(Tag.Size);
        bytes.AddRange(EncodeUInt64(header.Size));
        return [.. bytes];
    }

    /// <summary>Encodes the header of a record. Its data, if any, follows it in the stream.</summary>
    public static byte[] Encode(DiffRecord record)
    {
        byte tag = record.Data is null ? Tag.Zero : Tag.Data;
        return [tag, .. EncodeUInt64(record.Offset), .. EncodeUInt64(record.Length)];
    }

    /// <summary>
    /// Returns the name that a snapshot in a diff has in Cairn. The next diff names it as its base, so this mapping
    /// must never change.
    /// </summary>
    [return: NotNullIfNotNull(nameof(name))]
    public static string? MapName(string? name)
    {
        if (name is null)
        {
            return null;
        }

        bool isValid = VolumeNames.ValidateSnapshot(name) is null;
        if (isValid && !MirrorCopy.IsReserved(name))
        {
            return name;
        }

        string safeName = string.Concat(name.Take(MaxMappedChars).Select(ToSafeChar));
        if (safeName == name)
        {
            return $"rbd-{name}";
        }

        // The hash distinguishes names that differ only in characters that are replaced or truncated.
        byte[] hash = SHA256.HashData(Encoding.UTF8.GetBytes(name));
        return $"rbd-{safeName}-{Convert.ToHexStringLower(hash, 0, MappedHashBytes)}";
    }

    private static char ToSafeChar(char c) => char.IsAsciiLetterOrDigit(c) || c is '-' or '.' ? c : '_';

    private static void AppendSnapshotName(List<byte> header, byte tag, string? name)
    {
        if (name is null)
        {
            return;
        }

        byte[] text = Encoding.UTF8.GetBytes(name);
        byte[] length = new byte[sizeof(uint)];
        BinaryPrimitives.WriteUInt32LittleEndian(length, (uint)text.Length);
        header.Add(tag);
        header.AddRange(length);
        header.AddRange(text);
    }

    private static byte[] EncodeUInt64(long value)
    {
        byte[] bytes = new byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64LittleEndian(bytes, (ulong)value);
        return bytes;
    }
}
