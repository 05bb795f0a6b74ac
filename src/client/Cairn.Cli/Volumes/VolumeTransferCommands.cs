using System.CommandLine;
using Cairn.Cli.Objects;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Cli.Volumes.Transfer;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume export` and `import`: transfer raw images, which all virtualization tools support, and diffs.</summary>
internal static class VolumeTransferCommands
{
    private const int ChunkBytes = 4 << 20;
    private const int ChunksInFlight = 16;

    public static Command CreateExportCommand()
    {
        Argument<SnapshotPath> path = SnapshotPath.CreateArgument("volume", "Volume or snapshot, as POOL/NAME or POOL/NAME@SNAPSHOT.");
        Argument<string> file = new("file") { Description = "Destination file or block device, or - for standard output." };
        Option<string> from = new("--from")
        {
            Description =
                "Export only the changes since this snapshot, in Ceph's \"rbd diff v1\" format, "
                + "which 'cairn volume import' and 'rbd import-diff' accept.",
            HelpName = "SNAPSHOT",
        };
        Option<bool> diff = new("--diff") { Description = "Export the entire volume in diff format, as the base for incremental diffs." };
        return new Command("export", "Export a volume as a sparse raw image.")
        {
            path, file, from, diff,
        }.WithAction((cli, ct) =>
            VolumeCommands.WithVolumePoolAsync(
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
                        throw new CliException(ErrorCode.Usage, $"--from snapshot {since} must be older than {at}");
                    }

                    await using Volume volume = await SnapshotOperationCommands.OpenVolumeOrSnapshotAsync(volumes, name, at?.Label, ct);
                    string to = cli.Get(file);
                    bool isRawImage = since is null && !cli.Get(diff);
                    TransferView view = await TransferProgress.RunAsync(
                        cli,
                        name,
                        isRawImage ? volume.Size : null,
                        count => isRawImage
                            ? ExportAsync(volume, to, count, ct)
                            : DiffTransfer.ExportAsync(volume, since, at, to, count, ct));
                    if (to != "-")
                    {
                        cli.Show(view, text => text.WriteLine($"exported {view.Summary}"));
                    }
                },
                ct));
    }

    public static Command CreateImportCommand()
    {
        Argument<string> file = new("file")
        {
            Description =
                "Raw image or diff (from 'export --from'), or - for standard input. A raw image on standard input requires --size.",
        };
        file.Validators.Add(static result =>
        {
            if (result.Tokens is [{ Value: not "-" and var given }] && Directory.Exists(given))
            {
                result.AddError($"{given} is a directory, not an image file; to upload its files as objects, use 'cairn put -r'");
            }
        });
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument("Volume to create, or to apply the diff to, as POOL/NAME.");
        Option<string> size = new("--size")
            { Description = "Volume size, for example 100G. Default: the size of the file.", HelpName = "BYTES" };
        return new Command(
            "import",
            "Create a volume from a raw image, or apply a diff to a volume. For other image formats, use 'qemu-img convert' over NBD.")
        {
            file, path, size,
        }.WithAction((cli, ct) =>
            VolumeCommands.WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    string from = cli.Get(file);
                    await using PeekableStream input = await PeekableStream.OpenAsync(
                        from == "-" ? new CancelableInputStream(Console.OpenStandardInput()) : TreeUpload.OpenSourceFile(from),
                        RbdDiff.Magic.Length,
                        ct);
                    if (input.TrySkip(RbdDiff.Magic.Span))
                    {
                        TransferView applied = await TransferProgress.RunAsync(
                            cli, name, null, count => DiffTransfer.ImportAsync(volumes, name, input, count, ct));
                        cli.Show(applied, text => text.WriteLine($"applied {applied.Summary}"));
                        return;
                    }

                    long? length = input.KnownLength;
                    long bytes = cli.Get(size) is { } given
                        ? QuantityParser.ParseBytes(given)
                            ?? throw new CliException(ErrorCode.Usage, $"invalid value '{given}' for --size: expected a size such as 100G")
                        : length ?? throw new CliException(
                            ErrorCode.Usage, "--size is required when the image is read from a pipe");
                    if (bytes < length)
                    {
                        throw new CliException(
                            ErrorCode.InvalidArgument, $"{from} ({length} bytes) does not fit in a volume of {bytes} bytes");
                    }

                    await volumes.CreateAsync(name, bytes, cancellationToken: ct);
                    await using Volume volume = await volumes.OpenAsync(name, cancellationToken: ct);
                    TransferView view = await TransferProgress.RunAsync(cli, name, length, count => ImportAsync(input, volume, count, ct));
                    cli.Show(view, text => text.WriteLine($"imported {view.Summary}"));
                },
                ct));
    }

    private static async Task ExportAsync(Volume volume, string to, TransferCounter count, CancellationToken cancellationToken)
    {
        await using RawImageWriter output = RawImageWriter.Open(to, volume.Size);
        await foreach ((byte[]? data, int length) in EnumerateChunksAsync(volume, cancellationToken)
            .SelectPipelinedAsync(ChunksInFlight, chunk => ReadChunkAsync(volume, chunk, cancellationToken)))
        {
            await output.WriteAsync(data, length, cancellationToken);
            count.Report(length);
        }

        output.Complete();
        count.RecordFileCompleted();
    }

    private static async Task<(byte[]? Data, int Length)> ReadChunkAsync(
        Volume volume, VolumeExtent chunk, CancellationToken cancellationToken)
    {
        byte[]? data = chunk.IsData ? new byte[chunk.Length] : null;
        if (data is not null)
        {
            await volume.ReadAsync(chunk.Offset, data, cancellationToken);
        }

        return (data, (int)chunk.Length);
    }

    private static async IAsyncEnumerable<VolumeExtent> EnumerateChunksAsync(
        Volume volume, [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken cancellationToken)
    {
        await foreach (VolumeExtent extent in volume.MapAsync(0, volume.Size, cancellationToken))
        {
            for (long at = 0; at < extent.Length; at += ChunkBytes)
            {
                yield return extent with { Offset = extent.Offset + at, Length = Math.Min(ChunkBytes, extent.Length - at) };
            }
        }
    }

    private static async Task ImportAsync(Stream input, Volume volume, TransferCounter count, CancellationToken cancellationToken)
    {
        await foreach (int written in EnumerateChunksAsync(input, cancellationToken).SelectPipelinedAsync(ChunksInFlight, async chunk =>
        {
            if (chunk.Offset + chunk.Data.Length > volume.Size)
            {
                throw new CliException(
                    ErrorCode.InvalidArgument,
                    $"the input is larger than the volume ({volume.Size} bytes) and was only partially imported");
            }

            // A new volume already reads as zeros, so leading and trailing zeros need not be stored.
            int first = chunk.Data.Span.IndexOfAnyExcept((byte)0);
            if (first >= 0)
            {
                int last = chunk.Data.Span.LastIndexOfAnyExcept((byte)0);
                (int from, int to) =
                    (first & -VolumePool.BlockBytes, Math.Min(chunk.Data.Length, (last & -VolumePool.BlockBytes) + VolumePool.BlockBytes));
                await volume.WriteAsync(chunk.Offset + from, chunk.Data[from..to], cancellationToken);
            }

            return chunk.Data.Length;
        }))
        {
            count.Report(written);
        }

        count.RecordFileCompleted();
    }

    private static async IAsyncEnumerable<(long Offset, ReadOnlyMemory<byte> Data)> EnumerateChunksAsync(
        Stream input, [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken cancellationToken)
    {
        for (long offset = 0; ; offset += ChunkBytes)
        {
            byte[] data = new byte[ChunkBytes];
            int read = await input.ReadAtLeastAsync(data, ChunkBytes, throwOnEndOfStream: false, cancellationToken);
            if (read > 0)
            {
                yield return (offset, data.AsMemory(0, read));
            }

            if (read < ChunkBytes)
            {
                yield break;
            }
        }
    }
}
