namespace Cairn.Volumes.Writing;

/// <summary>Stores zeros like data, so that their space is allocated.</summary>
internal static class ZeroWriter
{
    private const int ChunkBytes = 1 << 20;

    private static readonly Lazy<byte[]> Zeroes = new(static () => new byte[ChunkBytes]);

    /// <summary>Writes zeros to a range in aligned chunks, after all earlier writes that overlap it.</summary>
    public static async ValueTask WriteAsync(Volume volume, VolumeWriter writer, long offset, long length)
    {
        // One ticket covers all chunks, so that a later write cannot overtake any of them.
        WriteSequencer.Ticket ticket = volume.Sequencer.Enter(offset, length);
        try
        {
            await ticket.Ready.NoContext();

            long end = offset + length;
            while (offset < end)
            {
                long bytesToChunkBoundary = ChunkBytes - (offset % ChunkBytes);
                int count = (int)Math.Min(bytesToChunkBoundary, end - offset);
                await WriteChunkAsync(volume, writer, offset, count).NoContext();
                offset += count;
            }
        }
        finally
        {
            volume.Sequencer.Exit(ticket);
        }
    }

    private static async ValueTask WriteChunkAsync(Volume volume, VolumeWriter writer, long offset, int count)
    {
        long started = volume.GetTimestamp();
        try
        {
            await writer.WriteWithTicketAsync(offset, Zeroes.Value.AsMemory(0, count)).NoContext();
        }
        finally
        {
            volume.RecordLoad(isWrite: true, count, started);
        }
    }
}
