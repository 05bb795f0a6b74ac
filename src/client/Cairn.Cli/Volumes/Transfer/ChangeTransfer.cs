using System.Runtime.CompilerServices;
using Cairn.Cli.Objects;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Volumes;
using Cairn.Volumes.Directory;

namespace Cairn.Cli.Volumes.Transfer;

/// <summary>
/// Exports the changes of a volume between two snapshots, and applies them to another volume: see <see cref="RbdDiff"/>.
/// </summary>
internal static class ChangeTransfer
{
    private const int PiecesInFlight = 16;

    /// <param name="volume">Opened at the later snapshot, or as it is now.</param>
    /// <param name="since">The earlier snapshot. With null, all of the volume's data is exported.</param>
    /// <param name="to">The later snapshot, or null for the volume as it is now.</param>
    /// <param name="file">'-' is standard output.</param>
    public static async Task ExportAsync(
        Volume volume, VolumeSnapshot? since, VolumeSnapshot? to, string file, TransferCount count, CancellationToken cancellationToken)
    {
        await using Stream output = file == "-" ? new StandardOutput() : File.Create(file);
        await output.WriteAsync(RbdDiff.Encode(new DiffHeader(NameOf(since), NameOf(to), volume.Size)), cancellationToken);
        await foreach (DiffRecord record in PiecesOf(volume, since, cancellationToken)
            .SelectPipelinedAsync(PiecesInFlight, piece => ReadAsync(volume, piece, cancellationToken)))
        {
            await output.WriteAsync(RbdDiff.Encode(record), cancellationToken);
            await output.WriteAsync(record.Data ?? default, cancellationToken);
            count.Report(record.Data?.Length ?? 0);
        }

        await output.WriteAsync(new[] { RbdDiff.Tag.End }, cancellationToken);
        await output.FlushAsync(cancellationToken);
        count.FileDone();
    }

    /// <summary>Applies changes to the volume that they are based on. If they have no base snapshot, the volume may be new.</summary>
    /// <param name="input">The stream, positioned after <see cref="RbdDiff.Magic"/>.</param>
    public static async Task ImportAsync(
        VolumePool volumes, string name, Stream input, TransferCount count, CancellationToken cancellationToken)
    {
        RbdDiffReader reader = new(input);
        DiffHeader header = await reader.ReadHeaderAsync(cancellationToken);
        await PrepareAsync(volumes, name, header, cancellationToken);
        await using (Volume volume = await volumes.OpenAsync(name, cancellationToken: cancellationToken))
        {
            await foreach (long written in reader.ReadRecordsAsync(cancellationToken)
                .SelectPipelinedAsync(PiecesInFlight, record => WriteAsync(volume, record, cancellationToken)))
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

        count.FileDone();
    }

    /// <summary>A snapshot's number only means something in this cluster, so an unnamed one is given a name.</summary>
    private static string? NameOf(VolumeSnapshot? snapshot) =>
        snapshot is null ? null : snapshot.Name.Length > 0 ? snapshot.Name : $"snapshot-{snapshot.Id}";

    /// <summary>Makes sure that the volume matches the base of the changes, and is large enough for them.</summary>
    private static async Task PrepareAsync(VolumePool volumes, string name, DiffHeader header, CancellationToken cancellationToken)
    {
        if (header.To is { } toBeMade)
        {
            VolumeNames.CheckSnapshot(toBeMade); // Check this before anything is written.
        }

        VolumeInfo? there = null;
        try
        {
            there = await volumes.GetAsync(name, cancellationToken);
        }
        catch (VolumeNotFoundException) when (header.From is null)
        {
            await volumes.CreateAsync(name, header.Size, cancellationToken: cancellationToken);
        }

        if (there is null)
        {
            return;
        }

        IReadOnlyList<VolumeSnapshot> snapshots = await volumes.Snapshots.ListAsync(name, cancellationToken);
        if (header.To is { } to && snapshots.Any(s => s.Name == to))
        {
            throw new CliException(
                ErrorCode.SnapshotExists, $"volume {there} has a snapshot '{to}' already: these changes were applied before");
        }

        VolumeSnapshot? from = snapshots.FirstOrDefault(s => s.Name == header.From);
        if (header.From is not null && from is null)
        {
            throw new CliException(
                ErrorCode.DiffMismatch,
                $"the changes begin at snapshot '{header.From}', which volume {there} does not have: import those before it first. "
                + "A chain begins with 'cairn volume export --diff'");
        }

        if (!await IsUnchangedAsync(volumes, name, from, cancellationToken))
        {
            throw new CliException(
                ErrorCode.DiffMismatch,
                from is null
                    ? $"this is a whole volume, and {there} holds data already: name a new one"
                    : $"volume {there} was changed since snapshot '{from.Name}', at which the changes begin: "
                        + $"'cairn volume restore {from}' undoes that");
        }

        if (header.Size > there.Size)
        {
            await volumes.ResizeAsync(name, header.Size, allowShrink: false, cancellationToken);
        }
    }

    /// <summary>Compares the data that may have changed. After a restore it is the same again, although it was written.</summary>
    private static async Task<bool> IsUnchangedAsync(
        VolumePool volumes, string name, VolumeSnapshot? since, CancellationToken cancellationToken)
    {
        await using Volume now = await volumes.OpenAsync(name, readOnly: true, cancellationToken);
        if (since is null)
        {
            return !await now.MapChangesAsync(null, 0, now.Size, cancellationToken).AnyAsync(cancellationToken);
        }

        await using Volume then = await volumes.Snapshots.OpenAsync(name, since.Label, cancellationToken);
        return now.Size == then.Size && await now.MapChangesAsync(since.Id, 0, now.Size, cancellationToken).SelectMany(Cut)
            .SelectPipelinedAsync(PiecesInFlight, async piece =>
            {
                byte[] a = new byte[piece.Length];
                byte[] b = new byte[piece.Length];
                await now.ReadAsync(piece.Offset, a, cancellationToken);
                await then.ReadAsync(piece.Offset, b, cancellationToken);
                return a.AsSpan().SequenceEqual(b);
            })
            .AllAsync(static same => same, cancellationToken);
    }

    private static IEnumerable<VolumeExtent> Cut(VolumeExtent extent)
    {
        for (long at = 0; at < extent.Length; at += RbdDiff.PieceBytes)
        {
            yield return extent with { Offset = extent.Offset + at, Length = Math.Min(RbdDiff.PieceBytes, extent.Length - at) };
        }
    }

    private static async IAsyncEnumerable<VolumeExtent> PiecesOf(
        Volume volume, VolumeSnapshot? since, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        await foreach (VolumeExtent extent in volume.MapChangesAsync(since?.Id, 0, volume.Size, cancellationToken))
        {
            foreach (VolumeExtent piece in extent.IsData ? Cut(extent) : [extent])
            {
                yield return piece;
            }
        }
    }

    private static async Task<DiffRecord> ReadAsync(Volume volume, VolumeExtent piece, CancellationToken cancellationToken)
    {
        if (!piece.IsData)
        {
            return new DiffRecord(piece.Offset, piece.Length, null);
        }

        byte[] data = new byte[piece.Length];
        await volume.ReadAsync(piece.Offset, data, cancellationToken);
        return new DiffRecord(piece.Offset, piece.Length, data);
    }

    private static async Task<long> WriteAsync(Volume volume, DiffRecord record, CancellationToken cancellationToken)
    {
        // Data past the end is skipped: the final resize would cut it off anyway.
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
