namespace Cairn.Volumes.Writing;

/// <summary>Stores zeros like data, so that their space is allocated.</summary>
internal static class ZeroWriter
{
    private const int ChunkBytes = 1 << 20;

    private static readonly Lazy<byte[]> Zeroes = new(static () => new byte[ChunkBytes]);

    public static async ValueTask WriteAsync(Volume volume, long offset, long length)
    {
        for (long end = offset + length; offset < end; )
        {
            int chunk = (int)Math.Min(ChunkBytes - (offset & (ChunkBytes - 1)), end - offset);
            await volume.WriteCoreAsync(offset, Zeroes.Value.AsMemory(0, chunk)).NoContext();
            offset += chunk;
        }
    }
}
