using System.CommandLine;
using Cairn.Cli.Objects;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Common;
using Cairn.Volumes;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume export` and `import` for raw images, and `export-diff` and `import-diff` for diffs.</summary>
internal static class VolumeTransferCommands
{
    private const string StandardStream = "-";

    private static readonly Argument<SnapshotPath> Source =
        SnapshotPath.CreateArgument("volume", "Volume or snapshot, as POOL/NAME or POOL/NAME@SNAPSHOT.");

    private static readonly Argument<string> Destination = new("file")
    {
        Description = "Destination file or block device, or - for standard output. A file is replaced only when the export is complete.",
    };

    private static readonly Option<string> From = new("--from")
    {
        Description = "Export only the changes made since this snapshot, in diff format.",
        HelpName = "SNAPSHOT",
    };

    public static Command CreateExportCommand()
    {
        Option<bool> diff = new("--diff") { Description = "Export the entire volume in diff format, as 'cairn volume export-diff' does." };
        return new Command("export", "Export a point-in-time copy of a volume as a sparse raw image, even while the volume is in use.")
        {
            Source, Destination, From, diff,
        }.WithAction((cli, ct) => ExportAsync(cli, cli.Get(diff) || cli.Get(From) is not null, ct));
    }

    public static Command CreateExportDiffCommand() => new Command(
        "export-diff",
        "Export a volume, or its changes since a snapshot, in Ceph's \"rbd diff v1\" format, "
        + "which 'cairn volume import-diff' and 'rbd import-diff' accept.")
    {
        Source, Destination, From,
    }.WithAction((cli, ct) => ExportAsync(cli, isDiff: true, ct));

    public static Command CreateImportCommand()
    {
        Argument<string> file = CreateInputArgument("Raw image or block device, or - for standard input. Piped input requires --size.");
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument("Volume to create, as POOL/NAME.");
        Option<string> size = new("--size")
        {
            Description = "Volume size, for example 100G. Piped input must be exactly this size. Default: the size of the file.",
            HelpName = "BYTES",
        };
        Option<bool> raw = new("--raw") { Description = "Treat the input as raw even if it appears to be qcow2 or another format." };
        Option<bool> force = new("--force") { Description = "Replace an unfinished import of this volume even if it is still running." };
        return new Command("import", "Create a volume from a raw image. Convert other formats with 'qemu-img convert'.")
        {
            file, path, size, raw, force,
        }.WithAction(async (cli, ct) =>
        {
            long? bytes = cli.Get(size) is { } given
                ? QuantityParser.ParseBytes(given)
                    ?? throw new CliException(ErrorCode.Usage, $"invalid value '{given}' for --size: expected a size such as 100G")
                : null;
            await using Stream input = OpenInput(cli.Get(file));
            bytes ??= input is FileStream disk ? ExportFileStream.GetDiskSize(disk) : null;
            VolumeImportOptions options = new() { Size = bytes, SkipFormatCheck = cli.Get(raw), Force = cli.Get(force) };
            await VolumeCommands.WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    VolumeInfo imported = null!;
                    TransferView moved = await TransferProgress.RunAsync(
                        cli,
                        name,
                        input is { CanSeek: true, Length: > 0 } ? input.Length : bytes,
                        async count => imported = await volumes.Transfer.ImportAsync(name, input, options, count, ct));
                    Show(cli, moved, $"imported volume {imported}: {moved.Throughput}");
                },
                ct);
        });
    }

    public static Command CreateImportDiffCommand()
    {
        Argument<string> file = CreateInputArgument("Diff from 'cairn volume export-diff' or 'rbd export-diff', or - for standard input.");
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument("Volume to apply the diff to, as POOL/NAME.");
        Option<bool> force = VolumeArguments.CreateForceOption("Apply the diff even if the volume is open.");
        return new Command(
            "import-diff",
            "Apply a diff to a volume that matches the diff's base snapshot. A full diff creates the volume. "
            + "If the diff is invalid, nothing is changed.")
        {
            file, path, force,
        }.WithAction(async (cli, ct) =>
        {
            await using Stream input = OpenInput(cli.Get(file));
            await VolumeCommands.WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    DiffImportResult result = null!;
                    TransferView moved = await TransferProgress.RunAsync(
                        cli,
                        name,
                        null,
                        async count => result = await volumes.Transfer.ImportDiffAsync(name, input, cli.Get(force), count, ct));
                    Show(
                        cli,
                        moved,
                        $"applied the diff to volume {result.Volume}: {moved.Throughput}"
                            + (result.Snapshot is null ? "" : $"; created snapshot {result.Volume}@{result.Snapshot}")
                            + string.Concat(result.MappedNames.Select(static n =>
                                $"; the invalid snapshot name '{PrintableText.Sanitize(n.Key)}' was mapped to '{n.Value}'")));
                },
                ct);
        });
    }

    private static Task ExportAsync(Invocation cli, bool isDiff, CancellationToken cancellationToken) => VolumeCommands.WithVolumePoolAsync(
        cli,
        cli.Get(Source).Volume,
        async (volumes, name) =>
        {
            (string? snapshot, string path) = (cli.Get(Source).Snapshot, cli.Get(Destination));
            VolumeInfo volume = snapshot is null
                ? await volumes.GetAsync(name, cancellationToken)
                : (await volumes.Snapshots.GetAsync(name, snapshot, cancellationToken)).Volume;
            snapshot = snapshot is null ? null : $"{volume.SnapshotId}";
            await using Stream output =
                StandardOutput.IsStandardOutputPath(path) ? new StandardOutput() : ExportFileStream.Open(path, isDiff ? 0 : volume.Size);
            TransferView moved = await TransferProgress.RunAsync(
                cli,
                name,
                isDiff ? null : volume.Size,
                count => isDiff
                    ? volumes.Transfer.ExportDiffAsync(volume, output, cli.Get(From), snapshot, count, cancellationToken)
                    : volumes.Transfer.ExportAsync(volume, output, snapshot, count, cancellationToken));
            if (output is ExportFileStream file)
            {
                Show(cli, moved, $"exported {volume}: {moved.Throughput}; {(file.Commit() ? "replaced" : "wrote")} {path}");
            }
        },
        cancellationToken);

    private static Argument<string> CreateInputArgument(string description)
    {
        Argument<string> file = new("file") { Description = description };
        file.Validators.Add(static result =>
        {
            if (result.Tokens is [{ Value: not StandardStream and var given }] && Directory.Exists(given))
            {
                result.AddError($"{given} is a directory, not an image file; to upload its files as objects, use 'cairn put -r'");
            }
        });
        return file;
    }

    private static Stream OpenInput(string path) => path != StandardStream ? TreeUpload.OpenSourceFile(path)
        : FileModeInfo.FromPath("/dev/stdin") is { IsRegularFile: true }
            ? new FileStream(new SafeFileHandle(0, ownsHandle: false), FileAccess.Read, bufferSize: 0)
        : new CancelableInputStream(Console.OpenStandardInput());

    private static void Show(Invocation cli, TransferView moved, string message) =>
        cli.Show(new VolumeTransferView(message, moved.Bytes, moved.Seconds), output => output.WriteLine(message));
}

/// <summary>The result of an export or an import.</summary>
internal sealed record VolumeTransferView(string Message, long Bytes, double Seconds);
