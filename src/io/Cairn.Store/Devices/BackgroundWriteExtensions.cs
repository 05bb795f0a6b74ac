namespace Cairn.Store.Devices;

/// <summary>
/// Helpers for large background writes that compete with commits. They are issued sequentially in pieces that take a
/// fraction of a millisecond each, so a commit waits for at most one piece.
/// </summary>
internal static class BackgroundWriteExtensions
{
    private const int PieceBytes = 256 << 10;

    public static void WriteInChunks(this IBlockFile file, long offset, ReadOnlySpan<byte> data)
    {
        for (; data.Length > PieceBytes; data = data[PieceBytes..], offset += PieceBytes)
        {
            file.Write(offset, data[..PieceBytes]);
        }

        file.Write(offset, data);
    }

    /// <summary>
    /// Writes zeroes from the start of the file, so that later writes need not change the file system's metadata.
    /// </summary>
    public static void WriteZeroes(this IBlockFile file, long length)
    {
        using var zeroes = new AlignedBuffer((int)Math.Min(length, PieceBytes));
        zeroes.Span.Clear();
        for (long at = 0; at < length; at += zeroes.Capacity)
        {
            file.Write(at, zeroes.Span[..(int)Math.Min(zeroes.Capacity, length - at)]);
        }
    }
}
