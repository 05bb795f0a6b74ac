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
        (long extents, long bytes) = (0, 0);
        IAsyncEnumerable<VolumeExtent> changes = TransferChunks.SplitAsync(
            source.MapChangesAsync(since, 0, source.Size, token)
        );
        await Concurrency.ForEachAsync(BatchAsync(changes), BatchesInFlight, CopyBatchAsync, token).NoContext();

        // What a shrink has cut off must not reappear if the volume grows later.
        await destination
            .WriteZeroesAsync(source.Size, destination.Size - source.Size, allocate: false, token)
            .NoContext();
        return (extents, bytes);

        async Task CopyBatchAsync(List<VolumeExtent> batch)
        {
            long size = batch.Sum(static e => e.IsData ? e.Length : 0);
            (extents, bytes) = (extents + batch.Count, bytes + size);
            byte[][] data = [];
            async Task ReadAsync() =>
                data = await Task.WhenAll(
                        batch.Select(e =>
                            e.IsData ? TransferChunks.ReadAsync(source, e, token) : Task.FromResult<byte[]>([])
                        )
                    )
                    .NoContext();
            await (pace?.Invoke(ReadAsync) ?? ReadAsync()).NoContext();
            await Task.WhenAll(
                    batch.Select(
                        (e, i) =>
                            (
                                e.IsData
                                    ? destination.WriteAsync(e.Offset, data[i], token)
                                    : destination.WriteZeroesAsync(e.Offset, e.Length, allocate: false, token)
                            ).ToTask()
                    )
                )
                .NoContext();
            progress?.Report(size);
        }
    }

    private static async IAsyncEnumerable<List<VolumeExtent>> BatchAsync(IAsyncEnumerable<VolumeExtent> extents)
    {
        List<VolumeExtent> batch = [];
        await foreach (VolumeExtent extent in extents.NoContext())
        {
            batch.Add(extent);
            if (batch.Count == BatchExtents || batch.Sum(static e => e.IsData ? e.Length : 0) >= BatchBytes)
            {
                yield return batch;
                batch = [];
            }
        }

        yield return batch;
    }
}
