using System.Runtime.CompilerServices;
using Cairn.Cli.Objects;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Volumes;
using Cairn.Volumes.Directory;

namespace Cairn.Cli.Volumes.Transfer;

/// <summary>
/// Sends what changed in a volume between two snapshots, and makes another volume of it what the first one was: see <see cref="RbdDiff"/>.
/// </summary>
internal static class ChangeTransfer
{
    private const int PiecesInFlight = 16;

    /// <param name="volume">Opened at the later snapshot, or as it is now.</param>
    /// <param name="since">The earlier one; null: all that the volume holds.</param>
    /// <param name="to">The later one; null: as it is now.</param>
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

    /// <summary>Applies changes to the volume that they are of, or, if they begin at nothing, to a new one.</summary>
    /// <param name="input">Behind <see cref="RbdDiff.Magic"/>.</param>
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

    /// <summary>Snapshots have names of their own here and there, and numbers only here.</summary>
    private static string? NameOf(VolumeSnapshot? snapshot) =>
        snapshot is null ? null : snapshot.Name.Length > 0 ? snapshot.Name : $"snapshot-{snapshot.Id}";

    /// <summary>Sees to it that the volume is what the changes begin at, and has room for them.</summary>
    private static async Task PrepareAsync(VolumePool volumes, string name, DiffHeader header, CancellationToken cancellationToken)
    {
        if (header.To is { } toBeMade)
        {
            VolumeNames.CheckSnapshot(toBeMade); // Before anything is written.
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
            throw new CliException($"volume {there} has a snapshot '{to}' already: these changes were applied before");
        }

        VolumeSnapshot? from = snapshots.FirstOrDefault(s => s.Name == header.From);
        if (header.From is not null && from is null)
        {
            throw new CliException(
                $"the changes begin at snapshot '{header.From}', which volume {there} does not have: import those before it first. "
                + "A chain begins with 'cairn volume export --diff'");
        }

        if (!await IsUnchangedAsync(volumes, name, from, cancellationToken))
        {
            throw new CliException(from is null
                ? $"this is a whole volume, and {there} holds data already: name a new one"
                : $"volume {there} was changed since snapshot '{from.Name}', at which the changes begin: "
                    + $"'cairn volume restore {from}' undoes that");
        }

        if (header.Size > there.Size)
        {
            await volumes.ResizeAsync(name, header.Size, allowShrink: false, cancellationToken);
        }
    }

    /// <summary>Compares what may have changed: after a restore it is the same again, though it was written.</summary>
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
        // What lies behind the end goes anyway, when the volume gets the size that it is to have.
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
