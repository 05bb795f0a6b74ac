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
        while (data.Length > PieceBytes)
        {
            file.Write(offset, data[..PieceBytes]);
            data = data[PieceBytes..];
            offset += PieceBytes;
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

        for (long offset = 0; offset < length; offset += zeroes.Capacity)
        {
            int count = (int)Math.Min(zeroes.Capacity, length - offset);
            file.Write(offset, zeroes.Span[..count]);
        }
    }
}
