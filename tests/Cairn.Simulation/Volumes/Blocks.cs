using System.Runtime.InteropServices;

namespace Cairn.Simulation.Volumes;

/// <summary>
/// The content of simulated volumes. Every byte of a block is its tag: the number of the write, which wraps around from
/// 255 to 1, or 0 for zeros. Two blocks thus differ everywhere or nowhere, and the store model, which compares bytes,
/// reports whole blocks as changed.
/// </summary>
internal static class Blocks
{
    public const int Bytes = 4096;
    public const int PerObject = 16;
    public const int ObjectBytes = PerObject * Bytes;
    public const int MaxObjects = 4;
    public const int Max = MaxObjects * PerObject;

    /// <summary>The tag of a block that no write has produced.</summary>
    public const long Garbage = -1;

    /// <summary>Two different bytes. Any single byte would be the tag of some write.</summary>
    private const ushort GarbagePattern = 0xee11;

    public static int Count(long bytes) => (int)(bytes / Bytes);

    /// <summary>Prepares a buffer, so that what a read leaves out passes as neither zeros nor data.</summary>
    public static void FillWithGarbage(Span<byte> buffer) =>
        MemoryMarshal.Cast<byte, ushort>(buffer).Fill(GarbagePattern);

    public static byte[] Encode(IReadOnlyList<long> tags)
    {
        byte[] data = new byte[tags.Count * Bytes];
        for (int i = 0; i < tags.Count; i++)
        {
            data.AsSpan(i * Bytes, Bytes).Fill((byte)tags[i]);
        }

        return data;
    }

    public static long[] Decode(ReadOnlySpan<byte> data)
    {
        long[] tags = new long[Count(data.Length)];
        for (int i = 0; i < tags.Length; i++)
        {
            ReadOnlySpan<byte> block = data.Slice(i * Bytes, Bytes);
            tags[i] = block.ContainsAnyExcept(block[0]) ? Garbage : block[0];
        }

        return tags;
    }
}
