using Cairn.Admin.Operations;
using Cairn.Admin.Volumes;
using Cairn.Cli.Commands;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Transfer;
using Cairn.Volumes;
using static Cairn.Cli.Volumes.VolumeCommands;

namespace Cairn.Cli.Volumes;

/// <summary>
/// `cairn volume cp` and `move`, `export` and `import` for raw images, and `export-diff` and `import-diff` for diffs.
/// </summary>
internal static class VolumeTransferCommands
{
    public static Command[] All =>
        [DefineCopy(), DefineMove(), DefineExport(), DefineImport(), DefineExportDiff(), DefineImportDiff()];

    private static Parameter<VolumePath> Source =>
        PathOf("volume", "Volume or snapshot, as POOL/NAME or POOL/NAME@SNAPSHOT.", VolumePathKind.VolumeOrSnapshot);

    private static Parameter<string> Destination =>
        LocalPath(
            "file",
            "Destination file or block device, or - for standard output. "
                + "A file is replaced only when the export is complete."
        );

    private static Parameter<string> Since =>
        Text("--from SNAPSHOT", "Export only the changes made since this snapshot, in diff format.");

    public static Task ShowTransfer(Invocation cli, TransferView moved, string message) =>
        cli.Show(new VolumeTransferView(message, moved.Bytes, moved.Seconds), _ => [message]);

    private static Command DefineCopy() =>
        Define(
            "cp",
            "Copy a snapshot, or a point in time of a volume that is in use, "
                + "to a new and independent volume in any pool.",
            Source,
            PathOf("copy", "Volume to create, as POOL/NAME."),
            OperationCommands.NoWait,
            CopyAsync
        );

    private static async Task CopyAsync(Invocation cli, VolumePath source, VolumePath copy, bool noWait)
    {
        StartedOperation<VolumeInfo> operation = await cli.Admin.Volumes.BeginCopyAsync(source, copy, cli.Token);
        await OperationCommands.RunAsync(cli, source.Name, operation, noWait, (_, moved) =>
            ShowTransfer(cli, moved, $"copied {source} to {copy}: {moved.Throughput}")
        );
    }

    private static Command DefineMove() =>
        Define(
            "move",
            "Move a volume and its snapshots to another pool, even while it is in use. "
                + "Its I/O pauses briefly at the end.",
            VolumeCommands.Volume,
            Text("destination", "Pool to move it to, or POOL/NAME to rename it as well."),
            Force("Proceed even if clients that do not have the volume open would lose access to it."),
            OperationCommands.NoWait,
            MoveAsync
        );

    private static async Task MoveAsync(Invocation cli, VolumePath source, string poolOrPath, bool force, bool noWait)
    {
        bool hasNewName = poolOrPath.Contains('/', StringComparison.Ordinal);
        VolumePath destination = hasNewName
            ? ParsePath(poolOrPath, VolumePathKind.Volume)
            : new VolumePath(poolOrPath, source.Name);

        StartedOperation<VolumeInfo> move = await cli.Admin.Volumes.BeginMoveAsync(
            source,
            destination,
            force,
            cli.Token
        );
        await OperationCommands.RunAsync(cli, source.Name, move, noWait, (_, moved) =>
            ShowTransfer(cli, moved, $"moved {source} to {destination}: {moved.Throughput}")
        );
    }

    private static Command DefineExport() =>
        Define(
            "export",
            "Export a point-in-time copy of a volume as a sparse raw image, even while the volume is in use.",
            Source,
            Destination,
            Since,
            Flag("--diff", "Export the entire volume in diff format, as 'cairn volume export-diff' does."),
            ExportAsync
        );

    /// <summary>
    /// Exports a volume or snapshot as a raw image, or as a diff if one is requested or has a base snapshot.
    /// </summary>
    private static async Task ExportAsync(Invocation cli, VolumePath source, string path, string? since, bool isDiff)
    {
        bool useDiffFormat = isDiff || since is not null;
        bool isStandardOutput = StandardOutput.IsStandardOutputPath(path);
        await using Stream? output = isStandardOutput ? new StandardOutput() : null;

        var (result, moved) = await TransferProgress.RunForResultAsync(cli, source.Name, count =>
            cli.Admin.Volumes.ExportAsync(source, path, output, useDiffFormat, since, count, cli.Token)
        );

        // If the data goes to standard output, a summary would corrupt it.
        if (!isStandardOutput)
        {
            string verb = result.Replaced ? "replaced" : "wrote";
            await ShowTransfer(cli, moved, $"exported {result.Volume}: {moved.Throughput}; {verb} {path}");
        }
    }

    private static Command DefineImport() =>
        Define(
            "import",
            "Create a volume from a raw image. Convert other formats with 'qemu-img convert'.",
            Input("Raw image or block device, or - for standard input. Piped input requires --size."),
            PathOf("volume", "Volume to create, as POOL/NAME."),
            Value<long?>(
                "--size BYTES",
                "Volume size, for example 100G. Piped input must be exactly this size. Default: the size of the file.",
                static text => ParseBytes(text)
            ),
            Flag("--raw", "Treat the input as raw even if it appears to be qcow2 or another format."),
            Force("Replace an unfinished import of this volume even if it is still running."),
            ImportAsync
        );

    /// <summary>Creates a volume from a raw image in a file or on standard input.</summary>
    private static async Task ImportAsync(
        Invocation cli,
        string file,
        VolumePath path,
        long? size,
        bool raw,
        bool force
    )
    {
        await using Stream input = FileTransfer.OpenSource(file);
        VolumeImportOptions options = new()
        {
            Size = size,
            SkipFormatCheck = raw,
            Force = force,
        };

        (VolumeInfo volume, TransferView moved) = await TransferProgress.RunForResultAsync(cli, path.Name, progress =>
            cli.Admin.Volumes.ImportAsync(path, input, options, progress, cli.Token)
        );

        await ShowTransfer(cli, moved, $"imported volume {volume}: {moved.Throughput}");
    }

    private static Command DefineExportDiff() =>
        Define(
            "export-diff",
            "Export a volume, or its changes since a snapshot, in Ceph's \"rbd diff v1\" format, "
                + "which 'cairn volume import-diff' and 'rbd import-diff' accept.",
            Source,
            Destination,
            Since,
            (cli, source, path, since) => ExportAsync(cli, source, path, since, isDiff: true)
        );

    private static Command DefineImportDiff() =>
        Define(
            "import-diff",
            "Apply a diff to a volume that matches the diff's base snapshot. A full diff creates the volume. "
                + "If the diff is invalid, nothing is changed.",
            Input("Diff from 'cairn volume export-diff' or 'rbd export-diff', or - for standard input."),
            PathOf("volume", "Volume to apply the diff to, as POOL/NAME."),
            Evict("Apply the diff even if the volume is open."),
            ImportDiffAsync
        );

    private static async Task ImportDiffAsync(Invocation cli, string file, VolumePath path, bool force)
    {
        await using Stream input = FileTransfer.OpenSource(file);

        var (result, moved) = await TransferProgress.RunForResultAsync(cli, path.Name, count =>
            cli.Admin.Volumes.ImportDiffAsync(path, input, force, count, cli.Token)
        );

        await ShowTransfer(cli, moved, DescribeDiffImport(result, moved));
    }

    private static string DescribeDiffImport(DiffImportResult result, TransferView moved)
    {
        string message = $"applied the diff to volume {result.Volume}: {moved.Throughput}";
        if (result.Snapshot is not null)
        {
            message += $"; created snapshot {result.Volume}@{result.Snapshot}";
        }

        foreach ((string invalidName, string mappedName) in result.MappedNames)
        {
            message +=
                $"; the invalid snapshot name '{PrintableText.Sanitize(invalidName)}' was mapped to '{mappedName}'";
        }

        return message;
    }

    private static Parameter<string> Input(string description) => Value("file", description, ParseInputPath);

    private static string ParseInputPath(string text)
    {
        string path = ParseLocalPath(text);
        if (path != "-" && Directory.Exists(path))
        {
            throw Usage(
                $"{path} is a directory, not an image file; to upload its files as objects, use 'cairn put -r'"
            );
        }

        return path;
    }
}

/// <summary>The result of an export or an import.</summary>
internal sealed record VolumeTransferView(string Message, long Bytes, double Seconds);
