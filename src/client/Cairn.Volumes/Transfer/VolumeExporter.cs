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
            bool isSparse = output.CanSeek && output.Position >= output.Length;
            byte[] zeros = new byte[isSparse ? 0 : Math.Min(source.Size, TransferChunks.MaxBytes)];
            await CopyAsync(source, source.MapAsync(0, source.Size, cancellationToken), WriteAsync, cancellationToken)
                .NoContext();
            if (isSparse)
            {
                output.SetLength(output.Position);
            }

            await output.FlushAsync(cancellationToken).NoContext();

            async Task WriteAsync(DiffRecord record)
            {
                for (long left = record.Length, length; left > 0; left -= length)
                {
                    length = isSparse ? left : Math.Min(left, TransferChunks.MaxBytes);
                    if (isSparse && record.Data is null)
                    {
                        output.Position += length;
                    }
                    else
                    {
                        await output
                            .WriteAsync(record.Data ?? zeros.AsMemory(0, (int)length), cancellationToken)
                            .NoContext();
                    }

                    progress?.Report(length);
                }
            }
        }
    }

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
        VolumeSnapshot? start = from is null
            ? null
            : await pool.Snapshots.GetAsync(info, from, cancellationToken).NoContext();
        VolumeSnapshot? end = to is null
            ? null
            : await pool.Snapshots.GetAsync(info, to, cancellationToken).NoContext();
        if (start?.Id >= end?.Id)
        {
            throw new VolumeException(ErrorCode.InvalidArgument, $"the base snapshot {start} must be older than {end}");
        }

        // The base is not read, but must not be removed in the meantime.
        Volume? held = start is null ? null : await OpenAsync(info, $"{start.Id}", cancellationToken).NoContext();
        try
        {
            Volume source = await OpenAsync(info, end is null ? null : $"{end.Id}", cancellationToken).NoContext();
            await using (source.NoContext())
            {
                DiffHeader header = new(GetExportName(start), GetExportName(end), source.Size);
                await output.WriteAsync(RbdDiff.Encode(header), cancellationToken).NoContext();
                await CopyAsync(
                        source,
                        source.MapChangesAsync(start?.Id, 0, source.Size, cancellationToken),
                        WriteAsync,
                        cancellationToken
                    )
                    .NoContext();
                await output.WriteAsync(new[] { RbdDiff.Tag.End }, cancellationToken).NoContext();
                await output.FlushAsync(cancellationToken).NoContext();
                if (end is not null && (end.IsScheduled || start is { IsScheduled: true }))
                {
                    VolumeMarkDiffBase mark = new() { Previous = (ulong)(start?.Id ?? 0) };
                    await pool.SendAsync(info, new() { Snapshot = $"{end.Id}", MarkDiffBase = mark }, cancellationToken)
                        .NoContext();
                }
            }
        }
        finally
        {
            await (held?.DisposeAsync() ?? ValueTask.CompletedTask).NoContext();
        }

        async Task WriteAsync(DiffRecord record)
        {
            await output.WriteAsync(RbdDiff.Encode(record), cancellationToken).NoContext();
            await output.WriteAsync(record.Data ?? default, cancellationToken).NoContext();
            progress?.Report(record.Data?.Length ?? 0);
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
        Task last = Task.CompletedTask;
        return Concurrency.ForEachAsync(
            TransferChunks.SplitAsync(extents),
            TransferChunks.InFlight,
            chunk => last = CopyChunkAsync(chunk, last),
            cancellationToken
        );

        async Task CopyChunkAsync(VolumeExtent chunk, Task previous)
        {
            DiffRecord record = new(chunk.Offset, chunk.Length, null);
            if (chunk.IsData)
            {
                record = record with
                {
                    Data = await TransferChunks.ReadAsync(source, chunk, cancellationToken).NoContext(),
                };
            }

            await previous.NoContext();
            await write(record).NoContext();
        }
    }

    private Task<Volume> OpenAsync(VolumeReference volume, string? snapshot, CancellationToken cancellationToken) =>
        snapshot is null
            ? pool.Snapshots.OpenTemporaryAsync(volume, cancellationToken)
            : pool.Snapshots.OpenAsync(volume, snapshot, cancellationToken);
}
