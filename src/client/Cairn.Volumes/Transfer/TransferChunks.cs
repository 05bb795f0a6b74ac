namespace Cairn.Volumes.Transfer;

/// <summary>Divides a transfer into chunks, which bounds its memory use.</summary>
internal static class TransferChunks
{
    public const int MaxBytes = 4 << 20;
    public const int InFlight = 16;

    /// <summary>Splits the extents that contain data. Holes stay whole, because they can be enormous.</summary>
    public static async IAsyncEnumerable<VolumeExtent> SplitAsync(IAsyncEnumerable<VolumeExtent> extents)
    {
        await foreach (VolumeExtent extent in extents.NoContext())
        {
            long step = extent.IsData ? MaxBytes : extent.Length;
            for (long done = 0; done < extent.Length; done += step)
            {
                long length = Math.Min(step, extent.Length - done);
                yield return new VolumeExtent(extent.Offset + done, length, extent.IsData);
            }
        }
    }

    public static async Task<byte[]> ReadAsync(Volume volume, VolumeExtent chunk, CancellationToken cancellationToken)
    {
        byte[] data = new byte[chunk.Length];
        await volume.ReadAsync(chunk.Offset, data, cancellationToken).NoContext();
        return data;
    }

    /// <summary>Replaces <see cref="Stream.ReadAtLeastAsync"/>, which resumes on the thread pool.</summary>
    /// <returns>The number of bytes read, which is less than requested only at the end of the input.</returns>
    public static async Task<int> FillAsync(Stream input, Memory<byte> buffer, CancellationToken cancellationToken)
    {
        int total = 0;
        while (total < buffer.Length)
        {
            int read = await input.ReadAsync(buffer[total..], cancellationToken).NoContext();
            if (read <= 0)
            {
                break;
            }

            total += read;
        }

        return total;
    }
}
