using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Objects;

/// <summary>`cairn put`: files, standard input or whole trees into a pool.</summary>
internal static class PutCommand
{
    public static Command Create()
    {
        Argument<string> source = new("file") { Description = "The file; '-' is standard input; with -r, a directory." };
        Argument<string?> name = new("name") { Description = "The object's name. Else the file's.", Arity = ArgumentArity.ZeroOrOne };
        Option<bool> recursive = new("--recursive", "-r") { Description = "A whole tree: each file is an object named by its path in it." };
        Command command = new("put", "Stores a file, standard input or a whole tree.")
        {
            source, name, recursive, ObjectOptions.Striped, ObjectOptions.Pool, ObjectOptions.Namespace, ObjectOptions.Prefix,
            ObjectOptions.InFlight,
        };
        return command.Runs((cli, cancellationToken) =>
        {
            string from = cli.Get(source);
            string? given = cli.Get(name);
            if (cli.Get(recursive))
            {
                return given is null
                    ? PutTreeAsync(cli, from, cancellationToken)
                    : throw new CliException(
                        ErrorCode.Usage, "with -r objects are named after their files; --prefix puts something before");
            }

            string prefix = cli.Get(ObjectOptions.Prefix)!;
            return from == "-"
                ? PutInputAsync(cli, prefix + (
                    given ?? throw new CliException(ErrorCode.Usage, "standard input needs a name for the object")), cancellationToken)
                : PutFileAsync(cli, from, prefix + (given ?? Path.GetFileName(from)), cancellationToken);
        });
    }

    private static async Task PutInputAsync(Invocation cli, string name, CancellationToken cancellationToken)
    {
        await using Stream input = Console.OpenStandardInput();
        await PutPipeAsync(cli, input, name, cancellationToken);
    }

    private static async Task PutFileAsync(Invocation cli, string path, string name, CancellationToken cancellationToken)
    {
        if (Directory.Exists(path))
        {
            throw new CliException(ErrorCode.WrongFileType, $"{path} is a directory: -r stores whole trees");
        }

        // Open the file first, so that a missing one is reported without contacting the cluster.
        await using FileStream file = TreeUpload.Open(path);
        // A pipe has neither a length nor permissions that mean anything.
        await (file.CanSeek
            ? PutStreamAsync(
                cli, file, file.Length, name, FileKind.RegularFile(File.GetUnixFileMode(file.SafeFileHandle)).ToXattrs(), cancellationToken)
            : PutPipeAsync(cli, file, name, cancellationToken));
    }

    private static async Task PutPipeAsync(Invocation cli, Stream pipe, string name, CancellationToken cancellationToken)
    {
        await using StoppableInput input = new(pipe);
        await PutStreamAsync(cli, input, null, name, FileKind.NoXattrs, cancellationToken);
    }

    private static Task PutStreamAsync(
        Invocation cli, Stream source, long? length, string name, IReadOnlyDictionary<string, byte[]> xattrs,
        CancellationToken cancellationToken) =>
        ObjectOptions.WithPoolAsync(
            cli,
            async pool =>
            {
                TransferView view = await TransferProgress.RunAsync(cli, name, length, async count =>
                {
                    await ObjectOptions.ToStore(cli, pool, name).UploadAsync(source, xattrs, count, cancellationToken);
                    count.FileDone();
                });
                Show(cli, view);
            },
            cancellationToken);

    private static Task PutTreeAsync(Invocation cli, string folder, CancellationToken cancellationToken)
    {
        if (!Directory.Exists(folder))
        {
            throw new CliException(
                File.Exists(folder) ? ErrorCode.WrongFileType : ErrorCode.FileNotFound,
                File.Exists(folder) ? $"{folder} is no directory: leave -r away" : $"there is no directory {folder}");
        }

        return ObjectOptions.WithPoolAsync(
            cli,
            async pool =>
            {
                StripedObject ToStore(string name) => ObjectOptions.ToStore(cli, pool, name);
                using TreeUpload upload = new(ToStore, folder, cli.Get(ObjectOptions.Prefix)!, cli.Get(ObjectOptions.InFlight));
                TransferView view = await TransferProgress.RunAsync(
                    cli, Path.GetFileName(Path.TrimEndingDirectorySeparator(Path.GetFullPath(folder))),
                    upload.TotalBytes(), count => upload.RunAsync(count, cancellationToken));
                Show(cli, view);
            },
            cancellationToken);
    }

    private static void Show(Invocation cli, TransferView view) => cli.Show(view, output => output.WriteLine($"stored {view.Sentence}"));
}
