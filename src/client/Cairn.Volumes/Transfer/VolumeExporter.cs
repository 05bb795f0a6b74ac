using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Transfer;

/// <summary>
/// Writes images and diffs. To export a volume's current content, it reads from a temporary snapshot.
/// </summary>
internal sealed class VolumeExporter(VolumePool pool)
{
    public async Task ExportImageAsync(
        VolumeReference volume,
        Stream output,
        string? snapshot,
        IProgress<long>? progress,
        CancellationToken cancellationToken
    )
    {
        Volume source = await OpenAsync(volume, snapshot, cancellationToken).NoContext();
        await using (source.NoContext())
        {
            await WriteImageAsync(source, output, progress, cancellationToken).NoContext();
        }
    }

    /// <summary>Writes the changes between two snapshots in the <see cref="RbdDiff"/> format.</summary>
    /// <param name="from">The base snapshot, or null for a full diff.</param>
    /// <param name="to">The end snapshot, or null for the volume's current content.</param>
    public async Task ExportDiffAsync(
        VolumeReference volume,
        Stream output,
        string? from,
        string? to,
        IProgress<long>? progress,
        CancellationToken cancellationToken
    )
    {
        VolumeInfo info = await pool.GetAsync(volume, cancellationToken).NoContext();
        VolumeSnapshot? start = await GetOptionalSnapshotAsync(info, from, cancellationToken).NoContext();
        VolumeSnapshot? end = await GetOptionalSnapshotAsync(info, to, cancellationToken).NoContext();
        if (start is not null && end is not null && start.Id >= end.Id)
        {
            throw new VolumeException(ErrorCode.InvalidArgument, $"the base snapshot {start} must be older than {end}");
        }

        // The base is not read. It is opened only so that it cannot be removed in the meantime.
        Volume? heldBase = null;
        if (start is not null)
        {
            heldBase = await OpenAsync(info, $"{start.Id}", cancellationToken).NoContext();
        }

        try
        {
            string? endId = end is null ? null : $"{end.Id}";
            Volume source = await OpenAsync(info, endId, cancellationToken).NoContext();
            await using (source.NoContext())
            {
                await WriteDiffAsync(source, start, end, output, progress, cancellationToken).NoContext();
                await MarkDiffBaseAsync(info, start, end, cancellationToken).NoContext();
            }
        }
        finally
        {
            if (heldBase is not null)
            {
                await heldBase.DisposeAsync().NoContext();
            }
        }
    }

    /// <summary>
    /// Writes a volume as a raw image. Its holes are skipped by seeking if possible, or else written as zeros.
    /// </summary>
    private static async Task WriteImageAsync(
        Volume source,
        Stream output,
        IProgress<long>? progress,
        CancellationToken cancellationToken
    )
    {
        // Holes can be skipped by seeking only if the output has no existing data that would remain in them.
        bool skipsHoles = output.CanSeek && output.Position >= output.Length;
        byte[] zeros = skipsHoles ? [] : new byte[Math.Min(source.Size, TransferChunks.MaxBytes)];
        ImageOutput image = new(output, skipsHoles, zeros);

        IAsyncEnumerable<VolumeExtent> extents = source.MapAsync(0, source.Size, cancellationToken);
        await CopyAsync(
                source,
                extents,
                record => WriteImageRecordAsync(image, record, progress, cancellationToken),
                cancellationToken
            )
            .NoContext();

        // If the image ends with a hole, seeking alone has not extended the output.
        if (skipsHoles)
        {
            output.SetLength(output.Position);
        }

        await output.FlushAsync(cancellationToken).NoContext();
    }

    /// <summary>Appends the next run of data, or the next hole, to a raw image.</summary>
    private static async Task WriteImageRecordAsync(
        ImageOutput image,
        DiffRecord record,
        IProgress<long>? progress,
        CancellationToken cancellationToken
    )
    {
        if (record.Data is not null)
        {
            await image.Stream.WriteAsync(record.Data.Value, cancellationToken).NoContext();
            progress?.Report(record.Length);
            return;
        }

        if (image.SkipsHoles)
        {
            image.Stream.Position += record.Length;
            progress?.Report(record.Length);
            return;
        }

        // A hole can be of any size, so its zeros are written in chunks.
        long remaining = record.Length;
        while (remaining > 0)
        {
            int length = (int)Math.Min(remaining, TransferChunks.MaxBytes);
            await image.Stream.WriteAsync(image.Zeros.AsMemory(0, length), cancellationToken).NoContext();
            progress?.Report(length);
            remaining -= length;
        }
    }

    /// <summary>Writes a diff: its header, a record for each changed extent, and the end tag.</summary>
    /// <param name="source">The content at the end of the diff.</param>
    /// <param name="start">The base snapshot, or null for a full diff.</param>
    /// <param name="end">The end snapshot, or null if the source is a temporary snapshot.</param>
    private static async Task WriteDiffAsync(
        Volume source,
        VolumeSnapshot? start,
        VolumeSnapshot? end,
        Stream output,
        IProgress<long>? progress,
        CancellationToken cancellationToken
    )
    {
        DiffHeader header = new(GetExportName(start), GetExportName(end), source.Size);
        await output.WriteAsync(RbdDiff.Encode(header), cancellationToken).NoContext();

        IAsyncEnumerable<VolumeExtent> changes = source.MapChangesAsync(start?.Id, 0, source.Size, cancellationToken);
        await CopyAsync(source, changes, WriteRecordAsync, cancellationToken).NoContext();

        await output.WriteAsync(new[] { RbdDiff.Tag.End }, cancellationToken).NoContext();
        await output.FlushAsync(cancellationToken).NoContext();

        async Task WriteRecordAsync(DiffRecord record)
        {
            ReadOnlyMemory<byte> data = record.Data ?? ReadOnlyMemory<byte>.Empty;
            await output.WriteAsync(RbdDiff.Encode(record), cancellationToken).NoContext();
            await output.WriteAsync(data, cancellationToken).NoContext();
            progress?.Report(data.Length);
        }
    }

    /// <summary>
    /// Keeps a schedule from removing the end snapshot of a diff, which is the base of the next one, and releases the
    /// previous base.
    /// </summary>
    private async Task MarkDiffBaseAsync(
        VolumeInfo volume,
        VolumeSnapshot? start,
        VolumeSnapshot? end,
        CancellationToken cancellationToken
    )
    {
        if (end is null)
        {
            return;
        }

        if (end.IsScheduled || start is { IsScheduled: true })
        {
            VolumeMarkDiffBase mark = new() { Previous = (ulong)(start?.Id ?? 0) };
            VolumeCommand command = new() { Snapshot = $"{end.Id}", MarkDiffBase = mark };
            await pool.SendAsync(volume, command, cancellationToken).NoContext();
        }
    }

    private static string? GetExportName(VolumeSnapshot? snapshot) =>
        snapshot is null ? null : DiffSnapshotNames.Get(snapshot.Volume.Id, snapshot.Id, snapshot.Name);

    /// <summary>Reads the extents concurrently, and writes them one at a time and in order.</summary>
    private static Task CopyAsync(
        Volume source,
        IAsyncEnumerable<VolumeExtent> extents,
        Func<DiffRecord, Task> write,
        CancellationToken cancellationToken
    )
    {
        // Each chunk is read at once, but waits for the task of the previous chunk before it is written.
        Task latestCopy = Task.CompletedTask;
        IAsyncEnumerable<VolumeExtent> chunks = TransferChunks.SplitAsync(extents);
        return Concurrency.ForEachAsync(chunks, TransferChunks.InFlight, StartNextChunk, cancellationToken);

        Task StartNextChunk(VolumeExtent chunk)
        {
            latestCopy = CopyChunkAsync(source, chunk, previous: latestCopy, write, cancellationToken);
            return latestCopy;
        }
    }

    /// <summary>Reads a chunk at once, and writes it when the copy of the previous chunk has completed.</summary>
    private static async Task CopyChunkAsync(
        Volume source,
        VolumeExtent chunk,
        Task previous,
        Func<DiffRecord, Task> write,
        CancellationToken cancellationToken
    )
    {
        DiffRecord record = new(chunk.Offset, chunk.Length, Data: null);
        if (chunk.IsData)
        {
            byte[] data = await TransferChunks.ReadAsync(source, chunk, cancellationToken).NoContext();
            record = record with { Data = data };
        }

        await previous.NoContext();
        await write(record).NoContext();
    }

    /// <summary>Looks up a snapshot, or returns null if none is given.</summary>
    private async Task<VolumeSnapshot?> GetOptionalSnapshotAsync(
        VolumeInfo volume,
        string? snapshot,
        CancellationToken cancellationToken
    )
    {
        if (snapshot is null)
        {
            return null;
        }

        return await pool.Snapshots.GetAsync(volume, snapshot, cancellationToken).NoContext();
    }

    /// <summary>Opens a snapshot, or a temporary snapshot of the current content if none is given.</summary>
    private Task<Volume> OpenAsync(VolumeReference volume, string? snapshot, CancellationToken cancellationToken) =>
        snapshot is null
            ? pool.Snapshots.OpenTemporaryAsync(volume, cancellationToken)
            : pool.Snapshots.OpenAsync(volume, snapshot, cancellationToken);

    /// <param name="Stream">The stream that receives a raw image.</param>
    /// <param name="SkipsHoles">Whether holes are skipped by seeking.</param>
    /// <param name="Zeros">The buffer from which holes are written otherwise.</param>
    private sealed record ImageOutput(Stream Stream, bool SkipsHoles, byte[] Zeros);
}
