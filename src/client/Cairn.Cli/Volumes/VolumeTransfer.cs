using System.CommandLine;
using Cairn.Cli.Objects;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Cli.Volumes.Transfer;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume export` and `import`: raw images, as every tool for virtual machines knows them.</summary>
internal static class VolumeTransfer
{
    private const int PieceBytes = 4 << 20;
    private const int PiecesInFlight = 16;

    public static Command Export()
    {
        Argument<SnapshotPath> path = SnapshotPath.Argument("volume", "The volume, or a snapshot of it: POOL/NAME or POOL/NAME@SNAPSHOT.");
        Argument<string> file = new("file") { Description = "Where to: a file, or a disk; '-' is standard output." };
        Option<string> from = new("--from")
        {
            Description = "Only what changed since this snapshot, in Ceph's format \"rbd diff v1\", "
                + "which 'cairn volume import' and 'rbd import-diff' take.",
            HelpName = "SNAPSHOT",
        };
        Option<bool> diff = new("--diff") { Description = "In that format, from nothing on: what a chain of changes begins with." };
        return new Command("export", "Writes a volume into a file, a raw image. What the volume does not store takes no space there.")
        {
            path, file, from, diff,
        }.Runs((cli, ct) =>
            VolumeCommands.WithVolumesAsync(
                cli,
                cli.Get(path).Volume,
                async (volumes, name) =>
                {
                    VolumeSnapshot? at = cli.Get(path).Snapshot is { } snapshot
                        ? await volumes.Snapshots.GetAsync(name, snapshot, ct)
                        : null;
                    VolumeSnapshot? since = cli.Get(from) is { } earlier ? await volumes.Snapshots.GetAsync(name, earlier, ct) : null;
                    if (since is not null && since.Id >= (at?.Id ?? long.MaxValue))
                    {
                        throw new CliException(ErrorCode.Usage, $"snapshot {since} is not before {at}");
                    }

                    await using Volume volume = await OriginCommands.OpenAsync(volumes, name, at?.Label, ct);
                    string to = cli.Get(file);
                    bool isWhole = since is null && !cli.Get(diff);
                    TransferView view = await TransferProgress.RunAsync(
                        cli,
                        name,
                        isWhole ? volume.Size : null,
                        count => isWhole
                            ? ExportAsync(volume, to, count, ct)
                            : ChangeTransfer.ExportAsync(volume, since, at, to, count, ct));
                    if (to != "-")
                    {
                        cli.Show(view, text => text.WriteLine($"exported {view.Sentence}"));
                    }
                },
                ct));
    }

    public static Command Import()
    {
        Argument<string> file = new("file")
        {
            Description = "A raw image, or what 'export --from' made; '-' is standard input, where the size of an image is to be given.",
        };
        file.Validators.Add(static result =>
        {
            if (result.Tokens is [{ Value: not "-" and var given }] && Directory.Exists(given))
            {
                result.AddError($"{given} is a folder: a volume is made of one file, a raw image. 'cairn put -r' stores a folder's files.");
            }
        });
        Argument<VolumePath> path = VolumeArguments.Volume("The volume to make, or, of changes, the one that they are of: POOL/NAME.");
        Option<string> size = new("--size") { Description = "Of the volume, if not the file's: 100G.", HelpName = "BYTES" };
        return new Command(
            "import", "Makes a volume of a file, or applies changes to it. Other formats come in by 'qemu-img convert', over NBD.")
        {
            file, path, size,
        }.Runs((cli, ct) =>
            VolumeCommands.WithVolumesAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    string from = cli.Get(file);
                    await using StreamWithHead input = await StreamWithHead.OpenAsync(
                        from == "-" ? new StoppableInput(Console.OpenStandardInput()) : TreeUpload.Open(from), RbdDiff.Magic.Length, ct);
                    if (input.TrySkip(RbdDiff.Magic.Span))
                    {
                        TransferView applied = await TransferProgress.RunAsync(
                            cli, name, null, count => ChangeTransfer.ImportAsync(volumes, name, input, count, ct));
                        cli.Show(applied, text => text.WriteLine($"applied {applied.Sentence}"));
                        return;
                    }

                    long? length = input.KnownLength;
                    long bytes = cli.Get(size) is { } given
                        ? Quantity.ParseBytes(given) ?? throw new CliException(ErrorCode.Usage, $"--size {given} is no size: expected 100G")
                        : length ?? throw new CliException(
                            ErrorCode.Usage, "what comes through a pipe has no size that could be known: give --size");
                    if (bytes < length)
                    {
                        throw new CliException(ErrorCode.InvalidArgument, $"{from} has {length} bytes, and would not fit into {bytes}");
                    }

                    await volumes.CreateAsync(name, bytes, cancellationToken: ct);
                    await using Volume volume = await volumes.OpenAsync(name, cancellationToken: ct);
                    TransferView view = await TransferProgress.RunAsync(cli, name, length, count => ImportAsync(input, volume, count, ct));
                    cli.Show(view, text => text.WriteLine($"imported {view.Sentence}"));
                },
                ct));
    }

    private static async Task ExportAsync(Volume volume, string to, TransferCount count, CancellationToken cancellationToken)
    {
        await using ImageTarget output = ImageTarget.Open(to, volume.Size);
        await foreach ((byte[]? data, int length) in PiecesOf(volume, cancellationToken)
            .SelectPipelinedAsync(PiecesInFlight, piece => ReadAsync(volume, piece, cancellationToken)))
        {
            await output.WriteAsync(data, length, cancellationToken);
            count.Report(length);
        }

        output.Complete();
        count.FileDone();
    }

    private static async Task<(byte[]? Data, int Length)> ReadAsync(
        Volume volume, VolumeExtent piece, CancellationToken cancellationToken)
    {
        byte[]? data = piece.IsData ? new byte[piece.Length] : null;
        if (data is not null)
        {
            await volume.ReadAsync(piece.Offset, data, cancellationToken);
        }

        return (data, (int)piece.Length);
    }

    private static async IAsyncEnumerable<VolumeExtent> PiecesOf(
        Volume volume, [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken cancellationToken)
    {
        await foreach (VolumeExtent extent in volume.MapAsync(0, volume.Size, cancellationToken))
        {
            for (long at = 0; at < extent.Length; at += PieceBytes)
            {
                yield return extent with { Offset = extent.Offset + at, Length = Math.Min(PieceBytes, extent.Length - at) };
            }
        }
    }

    private static async Task ImportAsync(Stream input, Volume volume, TransferCount count, CancellationToken cancellationToken)
    {
        await foreach (int written in PiecesOf(input, cancellationToken).SelectPipelinedAsync(PiecesInFlight, async piece =>
        {
            if (piece.Offset + piece.Data.Length > volume.Size)
            {
                throw new CliException(
                    ErrorCode.InvalidArgument, $"more than the volume's {volume.Size} bytes came: it has the first of them");
            }

            // A new volume is zero already: what is zero at either end need not be stored.
            int first = piece.Data.Span.IndexOfAnyExcept((byte)0);
            if (first >= 0)
            {
                int last = piece.Data.Span.LastIndexOfAnyExcept((byte)0);
                (int from, int to) =
                    (first & -VolumePool.BlockBytes, Math.Min(piece.Data.Length, (last & -VolumePool.BlockBytes) + VolumePool.BlockBytes));
                await volume.WriteAsync(piece.Offset + from, piece.Data[from..to], cancellationToken);
            }

            return piece.Data.Length;
        }))
        {
            count.Report(written);
        }

        count.FileDone();
    }

    private static async IAsyncEnumerable<(long Offset, ReadOnlyMemory<byte> Data)> PiecesOf(
        Stream input, [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken cancellationToken)
    {
        for (long offset = 0; ; offset += PieceBytes)
        {
            byte[] data = new byte[PieceBytes];
            int read = await input.ReadAtLeastAsync(data, PieceBytes, throwOnEndOfStream: false, cancellationToken);
            if (read > 0)
            {
                yield return (offset, data.AsMemory(0, read));
            }

            if (read < PieceBytes)
            {
                yield break;
            }
        }
    }
}
