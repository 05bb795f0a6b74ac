namespace Cairn.Volumes.Writing;

/// <summary>Stores zeros like data, so that their space is allocated.</summary>
internal static class ZeroWriter
{
    private const int ChunkBytes = 1 << 20;

    private static readonly Lazy<byte[]> Zeroes = new(static () => new byte[ChunkBytes]);

    public static async ValueTask WriteAsync(VolumeWriter writer, long offset, long length)
    {
        long end = offset + length;
        while (offset < end)
        {
            long bytesToChunkBoundary = ChunkBytes - (offset & (ChunkBytes - 1));
            int count = (int)Math.Min(bytesToChunkBoundary, end - offset);
            await writer.WriteAsync(offset, Zeroes.Value.AsMemory(0, count)).NoContext();
            offset += count;
        }
    }
}
