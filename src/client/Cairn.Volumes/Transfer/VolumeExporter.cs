using Cairn.Maps.Volumes;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Copying;

namespace Cairn.Volumes.Transfer;

/// <summary>
/// Writes images and diffs. To export a volume's current content, it reads from a temporary snapshot.
/// </summary>
internal sealed class VolumeExporter(VolumePool pool)
{
    /// <summary>The operation that reports why the export is waiting, or null.</summary>
    public OperationRun? Run { get; init; }

    public async Task ExportImageAsync(
        VolumeReference volume,
        Stream output,
        string? snapshot,
        IProgress<CopyProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        Volume source = await OpenAsync(volume, snapshot, cancellationToken).NoContext();
        await using (source.NoContext())
        {
            Run?.GetWaitReason = () => source.WaitReason;
            ExtentSource data = SnapshotSource.ByExtent(source, since: null);
            await RawImageWriter.CopyAsync(new CopyEngine(progress), data, output, cancellationToken).NoContext();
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
        IProgress<CopyProgress>? progress,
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
                Run?.GetWaitReason = () => source.WaitReason;
                await WriteDiffAsync(source, start, end, output, progress, cancellationToken).NoContext();

                // This keeps a schedule from removing the end snapshot, which the next diff needs, and releases the old
                // base.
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

    /// <summary>Writes a diff: its header, a record for each changed extent, and the end tag.</summary>
    /// <param name="source">The content at the end of the diff.</param>
    /// <param name="start">The base snapshot, or null for a full diff.</param>
    /// <param name="end">The end snapshot, or null if the source is a temporary snapshot.</param>
    private static async Task WriteDiffAsync(
        Volume source,
        VolumeSnapshot? start,
        VolumeSnapshot? end,
        Stream output,
        IProgress<CopyProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        DiffHeader header = new(GetExportName(start), GetExportName(end), source.Size);
        await output.WriteAsync(RbdDiff.Encode(header), cancellationToken).NoContext();

        ExtentSource changes = SnapshotSource.ByExtent(source, since: start?.Id);
        await new CopyEngine(progress).RunAsync(changes, new RbdDiffWriter(output), cancellationToken).NoContext();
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
}
