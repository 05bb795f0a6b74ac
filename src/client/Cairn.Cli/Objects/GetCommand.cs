using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Objects;

/// <summary>`cairn get`: downloads objects to a file, standard output or a directory tree.</summary>
internal static class GetCommand
{
    public static Command Create()
    {
        Argument<string> name = new("name") { Description = "Object name. With -r, the destination directory." };
        Argument<string?> target =
            new("file") { Description = "Destination file, or - for standard output. Default: the last component of the object name.",
                Arity = ArgumentArity.ZeroOrOne };
        Option<bool> recursive =
            new("--recursive", "-r")
                { Description = "Download all objects, or those whose names start with --prefix, into a directory tree." };
        Command command = new("get", "Download an object to a file or standard output, or multiple objects to a directory.")
        {
            name, target, recursive, ObjectOptions.Pool, ObjectOptions.Namespace, ObjectOptions.Prefix, ObjectOptions.InFlight,
        };
        return command.WithAction((cli, cancellationToken) => ObjectOptions.WithPoolAsync(
            cli,
            pool =>
            {
                string prefix = cli.Get(ObjectOptions.Prefix)!;
                if (cli.Get(recursive))
                {
                    return cli.Get(target) is null
                        ? DownloadDirectoryAsync(cli, pool, cli.Get(name), prefix, cancellationToken)
                        : throw new CliException(ErrorCode.Usage, "-r takes exactly one argument: the destination directory");
                }

                string objectName = prefix + cli.Get(name);
                string path = cli.Get(target) ?? Path.GetFileName(objectName);
                return StandardOutput.IsStandardOutputPath(path) ? DownloadToStdoutAsync(pool, objectName, cancellationToken)
                    : DownloadFileAsync(cli, pool, objectName, path, cancellationToken);
            },
            cancellationToken));
    }

    private static async Task DownloadToStdoutAsync(PoolContext pool, string name, CancellationToken cancellationToken)
    {
        await using Stream output = new StandardOutput();
        await new StripedObject(pool, name).DownloadToAsync(output, null, cancellationToken);
    }

    private static async Task DownloadFileAsync(
        Invocation cli, PoolContext pool, string name, string path, CancellationToken cancellationToken)
    {
        if (path.Length == 0 || Directory.Exists(path))
        {
            throw new CliException(ErrorCode.WrongFileType, $"'{path}' is a directory; specify a file name");
        }

        StripedInfo info = await new StripedObject(pool, name).StatAsync(cancellationToken);
        TransferView view = await TransferProgress.RunAsync(cli, name, info.Size, async count =>
        {
            await FileDownload.DownloadToPathAsync(new StripedObject(pool, name), path, count, cancellationToken);
            count.RecordFileCompleted();
        });
        PrintSummary(cli, view);
    }

    private static async Task DownloadDirectoryAsync(
        Invocation cli, PoolContext pool, string directory, string prefix, CancellationToken cancellationToken)
    {
        TreeDownload download = new(pool, directory, prefix, cli.Get(ObjectOptions.InFlight));
        PrintSummary(cli, await TransferProgress.RunAsync(cli, directory, null, count => download.RunAsync(count, cancellationToken)));
    }

    private static void PrintSummary(Invocation cli, TransferView view) =>
        cli.Show(view, output => output.WriteLine($"downloaded {view.Summary}"));
}
