namespace Cairn.Volumes.Transfer;

/// <summary>
/// Copies a snapshot, or its changes, into a volume that a job has opened, possibly in another cluster.
/// </summary>
/// <param name="pace">Runs the reads of each batch, and may delay them.</param>
internal sealed class VolumeCopier(IProgress<long>? progress, Func<Func<Task>, Task>? pace = null)
{
    private const int BatchBytes = 8 << 20;
    private const int BatchExtents = 32;
    private const int BatchesInFlight = 4;

    /// <summary>Makes the destination equal to the source, by copying the changes in concurrent batches.</summary>
    /// <param name="since">
    /// The earlier snapshot of the source that the destination equals, or null if the destination is empty.
    /// </param>
    /// <returns>The number of extents, and the bytes of data in them.</returns>
    public async Task<(long Extents, long Bytes)> CopyAsync(
        Volume source,
        long? since,
        Volume destination,
        CancellationToken token
    )
    {
        long totalExtents = 0;
        long totalBytes = 0;
        IAsyncEnumerable<VolumeExtent> changes = source.MapChangesAsync(since, 0, source.Size, token);
        IAsyncEnumerable<List<VolumeExtent>> batches = BatchAsync(TransferChunks.SplitAsync(changes));
        await Concurrency.ForEachAsync(batches, BatchesInFlight, CopyBatchAsync, token).NoContext();

        // The destination is larger if the source has shrunk. What was cut off must not reappear if it grows later.
        long truncatedBytes = destination.Size - source.Size;
        await destination.WriteZeroesAsync(source.Size, truncatedBytes, allocate: false, token).NoContext();
        return (totalExtents, totalBytes);

        async Task CopyBatchAsync(List<VolumeExtent> batch)
        {
            long dataBytes = CountDataBytes(batch);
            totalExtents += batch.Count;
            totalBytes += dataBytes;

            byte[][] data = await ReadWithPaceAsync(source, batch, token).NoContext();
            await WriteBatchAsync(destination, batch, data, token).NoContext();
            progress?.Report(dataBytes);
        }
    }

    private static long CountDataBytes(List<VolumeExtent> batch) => batch.Sum(static e => e.IsData ? e.Length : 0);

    private async Task<byte[][]> ReadWithPaceAsync(Volume source, List<VolumeExtent> batch, CancellationToken token)
    {
        byte[][] data = [];
        Task reading = pace is null ? ReadAsync() : pace(ReadAsync);
        await reading.NoContext();
        return data;

        async Task ReadAsync()
        {
            data = await ReadBatchAsync(source, batch, token).NoContext();
        }
    }

    /// <summary>Reads the extents concurrently. The result has an entry for each, which is empty for a hole.</summary>
    private static Task<byte[][]> ReadBatchAsync(Volume source, List<VolumeExtent> batch, CancellationToken token)
    {
        List<Task<byte[]>> reads = [];
        foreach (VolumeExtent extent in batch)
        {
            Task<byte[]> read = extent.IsData
                ? TransferChunks.ReadAsync(source, extent, token)
                : Task.FromResult<byte[]>([]);
            reads.Add(read);
        }

        return Task.WhenAll(reads);
    }

    /// <summary>Writes the data extents and zeroes the holes, all concurrently.</summary>
    private static Task WriteBatchAsync(
        Volume destination,
        List<VolumeExtent> batch,
        byte[][] data,
        CancellationToken token
    )
    {
        List<Task> writes = [];
        for (int i = 0; i < batch.Count; i++)
        {
            VolumeExtent extent = batch[i];
            ValueTask write = extent.IsData
                ? destination.WriteAsync(extent.Offset, data[i], token)
                : destination.WriteZeroesAsync(extent.Offset, extent.Length, allocate: false, token);
            writes.Add(write.ToTask());
        }

        return Task.WhenAll(writes);
    }

    /// <summary>Groups extents into batches. The last batch may be empty.</summary>
    private static async IAsyncEnumerable<List<VolumeExtent>> BatchAsync(IAsyncEnumerable<VolumeExtent> extents)
    {
        List<VolumeExtent> batch = [];
        await foreach (VolumeExtent extent in extents.NoContext())
        {
            batch.Add(extent);
            if (batch.Count == BatchExtents || CountDataBytes(batch) >= BatchBytes)
            {
                yield return batch;
                batch = [];
            }
        }

        yield return batch;
    }
}
