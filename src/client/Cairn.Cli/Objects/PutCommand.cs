using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Objects;

/// <summary>`cairn put`: uploads a file, standard input or a directory tree to a pool.</summary>
internal static class PutCommand
{
    public static Command Create()
    {
        Argument<string> source = new("file") { Description = "File to upload, or - for standard input. With -r, the source directory." };
        Argument<string?> name = new("name") { Description = "Object name. Default: the file name.", Arity = ArgumentArity.ZeroOrOne };
        Option<bool> recursive = new("--recursive", "-r")
            { Description = "Upload a directory tree. Each file becomes an object named after its relative path." };
        Command command = new("put", "Upload a file, standard input or a directory tree.")
        {
            source, name, recursive, ObjectOptions.Striped, ObjectOptions.Pool, ObjectOptions.Namespace, ObjectOptions.Prefix,
            ObjectOptions.InFlight,
        };
        return command.WithAction((cli, cancellationToken) =>
        {
            string from = cli.Get(source);
            string? given = cli.Get(name);
            if (cli.Get(recursive))
            {
                return given is null
                    ? UploadDirectoryAsync(cli, from, cancellationToken)
                    : throw new CliException(
                        ErrorCode.Usage,
                        "an object name cannot be given with -r, because objects are named after their files; "
                        + "use --prefix to add a prefix");
            }

            string prefix = cli.Get(ObjectOptions.Prefix)!;
            return from == "-"
                ? UploadStdinAsync(cli, prefix + (
                    given ?? throw new CliException(ErrorCode.Usage, "an object name is required when reading from standard input")),
                        cancellationToken)
                : UploadFileAsync(cli, from, prefix + (given ?? Path.GetFileName(from)), cancellationToken);
        });
    }

    private static async Task UploadStdinAsync(Invocation cli, string name, CancellationToken cancellationToken)
    {
        await using Stream input = Console.OpenStandardInput();
        await UploadPipeAsync(cli, input, name, cancellationToken);
    }

    private static async Task UploadFileAsync(Invocation cli, string path, string name, CancellationToken cancellationToken)
    {
        if (Directory.Exists(path))
        {
            throw new CliException(ErrorCode.WrongFileType, $"{path} is a directory; use -r to upload it");
        }

        // Open the file first, so that a missing one is reported without contacting the cluster.
        await using FileStream file = TreeUpload.OpenSourceFile(path);
        // A pipe has no meaningful length or permissions.
        await (file.CanSeek
            ? UploadStreamAsync(
                cli, file, file.Length, name, FileModeInfo.ForRegularFile(File.GetUnixFileMode(file.SafeFileHandle)).ToXattrs(),
                cancellationToken)
            : UploadPipeAsync(cli, file, name, cancellationToken));
    }

    private static async Task UploadPipeAsync(Invocation cli, Stream pipe, string name, CancellationToken cancellationToken)
    {
        await using CancelableInputStream input = new(pipe);
        await UploadStreamAsync(cli, input, null, name, FileModeInfo.NoXattrs, cancellationToken);
    }

    private static Task UploadStreamAsync(
        Invocation cli, Stream source, long? length, string name, IReadOnlyDictionary<string, byte[]> xattrs,
        CancellationToken cancellationToken) =>
        ObjectOptions.WithPoolAsync(
            cli,
            async pool =>
            {
                TransferView view = await TransferProgress.RunAsync(cli, name, length, async count =>
                {
                    await ObjectOptions.CreateUploadTarget(cli, pool, name).UploadAsync(source, xattrs, count, cancellationToken);
                    count.RecordFileCompleted();
                });
                PrintSummary(cli, view);
            },
            cancellationToken);

    private static Task UploadDirectoryAsync(Invocation cli, string directory, CancellationToken cancellationToken)
    {
        if (!Directory.Exists(directory))
        {
            throw new CliException(
                File.Exists(directory) ? ErrorCode.WrongFileType : ErrorCode.FileNotFound,
                File.Exists(directory)
                    ? $"{directory} is not a directory; omit -r to upload a single file"
                    : $"directory {directory} does not exist");
        }

        return ObjectOptions.WithPoolAsync(
            cli,
            async pool =>
            {
                StripedObject CreateTarget(string name) => ObjectOptions.CreateUploadTarget(cli, pool, name);
                using TreeUpload upload = new(CreateTarget, directory, cli.Get(ObjectOptions.Prefix)!, cli.Get(ObjectOptions.InFlight));
                TransferView view = await TransferProgress.RunAsync(
                    cli, Path.GetFileName(Path.TrimEndingDirectorySeparator(Path.GetFullPath(directory))),
                    upload.GetTotalBytes(), count => upload.RunAsync(count, cancellationToken));
                PrintSummary(cli, view);
            },
            cancellationToken);
    }

    private static void PrintSummary(Invocation cli, TransferView view) =>
        cli.Show(view, output => output.WriteLine($"uploaded {view.Summary}"));
}
