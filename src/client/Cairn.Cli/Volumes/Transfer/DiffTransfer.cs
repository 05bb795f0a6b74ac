using System.Runtime.CompilerServices;
using Cairn.Cli.Objects;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Volumes;
using Cairn.Volumes.Directory;

namespace Cairn.Cli.Volumes.Transfer;

/// <summary>
/// Exports the differences between two snapshots of a volume, and applies them to another volume. See <see cref="RbdDiff"/>.
/// </summary>
internal static class DiffTransfer
{
    private const int ChunksInFlight = 16;

    /// <param name="volume">The volume, opened at the later snapshot or at its current contents.</param>
    /// <param name="since">The earlier snapshot. If null, all of the volume's data is exported.</param>
    /// <param name="to">The later snapshot, or null for the volume's current contents.</param>
    /// <param name="file">The output file, or "-" for standard output.</param>
    public static async Task ExportAsync(
        Volume volume, VolumeSnapshot? since, VolumeSnapshot? to, string file, TransferCounter count, CancellationToken cancellationToken)
    {
        await using Stream output = file == "-" ? new StandardOutput() : File.Create(file);
        await output.WriteAsync(RbdDiff.Encode(new DiffHeader(GetExportName(since), GetExportName(to), volume.Size)), cancellationToken);
        await foreach (DiffRecord record in EnumerateChunksAsync(volume, since, cancellationToken)
            .SelectPipelinedAsync(ChunksInFlight, chunk => ReadChunkAsync(volume, chunk, cancellationToken)))
        {
            await output.WriteAsync(RbdDiff.Encode(record), cancellationToken);
            await output.WriteAsync(record.Data ?? default, cancellationToken);
            count.Report(record.Data?.Length ?? 0);
        }

        await output.WriteAsync(new[] { RbdDiff.Tag.End }, cancellationToken);
        await output.FlushAsync(cancellationToken);
        count.RecordFileCompleted();
    }

    /// <summary>
    /// Applies a diff to the volume that it is based on. If the diff has no base snapshot, the volume is created if necessary.
    /// </summary>
    /// <param name="input">The stream, positioned after <see cref="RbdDiff.Magic"/>.</param>
    public static async Task ImportAsync(
        VolumePool volumes, string name, Stream input, TransferCounter count, CancellationToken cancellationToken)
    {
        RbdDiffReader reader = new(input);
        DiffHeader header = await reader.ReadHeaderAsync(cancellationToken);
        await PrepareTargetVolumeAsync(volumes, name, header, cancellationToken);
        await using (Volume volume = await volumes.OpenAsync(name, cancellationToken: cancellationToken))
        {
            await foreach (long written in reader.ReadRecordsAsync(cancellationToken)
                .SelectPipelinedAsync(ChunksInFlight, record => ApplyRecordAsync(volume, record, cancellationToken)))
            {
                count.Report(written);
            }
        }

        if ((await volumes.GetAsync(name, cancellationToken)).Size != header.Size)
        {
            await volumes.ResizeAsync(name, header.Size, allowShrink: true, cancellationToken);
        }

        if (header.To is { } to)
        {
            await volumes.Snapshots.CreateAsync(name, to, cancellationToken);
        }

        count.RecordFileCompleted();
    }

    /// <summary>
    /// Returns the snapshot's name in the diff. A snapshot number is meaningful only in this cluster, so an unnamed snapshot is given a
    /// name.
    /// </summary>
    private static string? GetExportName(VolumeSnapshot? snapshot) =>
        snapshot is null ? null : snapshot.Name.Length > 0 ? snapshot.Name : $"snapshot-{snapshot.Id}";

    /// <summary>Ensures that the volume matches the base of the diff and is large enough for it.</summary>
    private static async Task PrepareTargetVolumeAsync(
        VolumePool volumes, string name, DiffHeader header, CancellationToken cancellationToken)
    {
        if (header.To is { } newSnapshot)
        {
            VolumeNames.ValidateSnapshot(newSnapshot); // Check this before anything is written.
        }

        VolumeInfo? existing = null;
        try
        {
            existing = await volumes.GetAsync(name, cancellationToken);
        }
        catch (VolumeNotFoundException) when (header.From is null)
        {
            await volumes.CreateAsync(name, header.Size, cancellationToken: cancellationToken);
        }

        if (existing is null)
        {
            return;
        }

        IReadOnlyList<VolumeSnapshot> snapshots = await volumes.Snapshots.ListAsync(name, cancellationToken);
        if (header.To is { } to && snapshots.Any(s => s.Name == to))
        {
            throw new CliException(
                ErrorCode.SnapshotExists, $"this diff has already been applied: volume {existing} has a snapshot '{to}'");
        }

        VolumeSnapshot? from = snapshots.FirstOrDefault(s => s.Name == header.From);
        if (header.From is not null && from is null)
        {
            throw new CliException(
                ErrorCode.DiffMismatch,
                $"the diff is based on snapshot '{header.From}', which volume {existing} does not have; import the earlier diffs first, "
                + "starting with a full export from 'cairn volume export --diff'");
        }

        if (!await IsUnchangedAsync(volumes, name, from, cancellationToken))
        {
            throw new CliException(
                ErrorCode.DiffMismatch,
                from is null
                    ? $"cannot import a full diff into volume {existing}: it already contains data; specify a new volume"
                    : $"volume {existing} has changed since the diff's base snapshot '{from.Name}'; "
                        + $"run 'cairn volume restore {from}' to discard those changes");
        }

        if (header.Size > existing.Size)
        {
            await volumes.ResizeAsync(name, header.Size, allowShrink: false, cancellationToken);
        }
    }

    /// <summary>
    /// Compares the contents of the ranges that may have changed. After a restore, they have been written but are identical.
    /// </summary>
    private static async Task<bool> IsUnchangedAsync(
        VolumePool volumes, string name, VolumeSnapshot? since, CancellationToken cancellationToken)
    {
        await using Volume current = await volumes.OpenAsync(name, readOnly: true, cancellationToken);
        if (since is null)
        {
            return !await current.MapChangesAsync(null, 0, current.Size, cancellationToken).AnyAsync(cancellationToken);
        }

        await using Volume baseline = await volumes.Snapshots.OpenAsync(name, since.Label, cancellationToken);
        return current.Size == baseline.Size
            && await current.MapChangesAsync(since.Id, 0, current.Size, cancellationToken).SelectMany(SplitExtent)
            .SelectPipelinedAsync(ChunksInFlight, async chunk =>
            {
                byte[] a = new byte[chunk.Length];
                byte[] b = new byte[chunk.Length];
                await current.ReadAsync(chunk.Offset, a, cancellationToken);
                await baseline.ReadAsync(chunk.Offset, b, cancellationToken);
                return a.AsSpan().SequenceEqual(b);
            })
            .AllAsync(static same => same, cancellationToken);
    }

    private static IEnumerable<VolumeExtent> SplitExtent(VolumeExtent extent)
    {
        for (long at = 0; at < extent.Length; at += RbdDiff.ChunkBytes)
        {
            yield return extent with { Offset = extent.Offset + at, Length = Math.Min(RbdDiff.ChunkBytes, extent.Length - at) };
        }
    }

    private static async IAsyncEnumerable<VolumeExtent> EnumerateChunksAsync(
        Volume volume, VolumeSnapshot? since, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        await foreach (VolumeExtent extent in volume.MapChangesAsync(since?.Id, 0, volume.Size, cancellationToken))
        {
            foreach (VolumeExtent chunk in extent.IsData ? SplitExtent(extent) : [extent])
            {
                yield return chunk;
            }
        }
    }

    private static async Task<DiffRecord> ReadChunkAsync(Volume volume, VolumeExtent chunk, CancellationToken cancellationToken)
    {
        if (!chunk.IsData)
        {
            return new DiffRecord(chunk.Offset, chunk.Length, null);
        }

        byte[] data = new byte[chunk.Length];
        await volume.ReadAsync(chunk.Offset, data, cancellationToken);
        return new DiffRecord(chunk.Offset, chunk.Length, data);
    }

    private static async Task<long> ApplyRecordAsync(Volume volume, DiffRecord record, CancellationToken cancellationToken)
    {
        // Skip data beyond the end: the final resize would truncate it anyway.
        long length = Math.Min(record.Length, volume.Size - record.Offset);
        if (length > 0)
        {
            await (record.Data is { } data
                ? volume.WriteAsync(record.Offset, data[..(int)length], cancellationToken)
                : volume.WriteZeroesAsync(record.Offset, length, cancellationToken: cancellationToken));
        }

        return record.Data?.Length ?? 0;
    }
}
