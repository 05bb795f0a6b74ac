using Cairn.Admin;
using Cairn.Admin.Files;
using Cairn.Cli.Shell;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>`cairn put`, `get`, `ls`, `stat` and `rm`.</summary>
internal static class ObjectCommands
{
    public static Command Put =>
        Define(
            "put",
            "Upload a file, standard input or a directory tree.",
            LocalPath("file", "File to upload, or - for standard input. With -r, the source directory."),
            Text("name", "Object name. Default: the file name.").Optional(),
            Flag(
                "--recursive -r",
                "Upload a directory tree. Each file becomes an object named after its relative path."
            ),
            Flag(
                "--striped",
                "Store files larger than 4 MiB as striped objects. Files larger than 90 MiB are always striped."
            ),
            Pool(Prefix, InFlight),
            async (cli, path, name, recursive, striped, open) =>
            {
                name = (recursive, name) switch
                {
                    (true, not null) => throw Usage(
                        "an object name cannot be given with -r, because objects are named after their files; use --prefix to add a prefix"
                    ),
                    (false, null) when path == "-" => throw Usage(
                        "an object name is required when reading from standard input"
                    ),
                    _ => name ?? Path.GetFileName(Path.TrimEndingDirectorySeparator(Path.GetFullPath(path))),
                };

                // The file is opened first, so that a missing one is reported without contacting the cluster.
                await using Stream? source = recursive ? null : FileTransfer.OpenSource(path);
                FileTransfer files = await open() with { IsStriped = striped };
                await TransferAsync(cli, "uploaded", name, count =>
                    source is null
                        ? files.UploadTreeAsync(path, count, cli.Token)
                        : files.UploadAsync(source, name, keepMode: path != "-", count, cli.Token)
                );
            }
        );

    public static Command Get =>
        Define(
            "get",
            "Download an object to a file or standard output, or multiple objects to a directory.",
            Text("name", "Object name. With -r, the destination directory."),
            LocalPath(
                    "file",
                    "Destination file, or - for standard output. Default: the last component of the object name."
                )
                .Optional(),
            Flag(
                "--recursive -r",
                "Download all objects, or those whose names start with --prefix, into a directory tree."
            ),
            Pool(Prefix, InFlight),
            async (cli, name, path, recursive, open) =>
            {
                FileTransfer files =
                    recursive && path is not null
                        ? throw Usage("-r takes exactly one argument: the destination directory")
                        : await open();
                string directory = recursive ? ParseLocalPath(name) : "";
                path ??= Path.GetFileName(files.Prefix + name);
                await (
                    recursive
                        ? TransferAsync(cli, "downloaded", name, count =>
                            files.DownloadTreeAsync(directory, count, cli.Token)
                        )
                    : StandardOutput.IsStandardOutputPath(path)
                        ? files.DownloadAsync(name, new StandardOutput(), cli.Token)
                    : TransferAsync(cli, "downloaded", name, count =>
                        files.DownloadFileAsync(name, path, count, cli.Token)
                    )
                );
            }
        );

    public static Command List =>
        Define(
            "ls",
            "List the objects in a pool.",
            Flag("--long -l", "Show the mode, size and modification time."),
            Flag(
                "--all",
                "List objects in all namespaces as NAMESPACE<tab>NAME, including the underlying objects of striped objects."
            ),
            Pool(Prefix, null),
            async (cli, detail, all, open) =>
            {
                IAsyncEnumerable<StoredFile> found = (await open()).ListAsync(detail, all, cli.Token);
                if (cli.IsJson)
                {
                    await cli.Show<IReadOnlyList<StoredFile>>(await found.ToListAsync(cli.Token), static _ => []);
                    return;
                }

                // Names are printed in the form that the other commands accept. A tab within a name is escaped.
                await foreach (StoredFile f in found)
                {
                    cli.Output.WriteLine(
                        (detail ? $"{f.Mode ?? "-", 6}  {f.Size, 14}  {FormatTimestamp(f.ModifiedUnixMs ?? 0)}  " : "")
                            + (all ? PrintableText.Sanitize(f.Namespace) + "\t" : "")
                            + PrintableText.Sanitize(f.Name)
                    );
                }
            }
        );

    public static Command Stat =>
        Define(
            "stat",
            "Show an object's size, modification time and attributes.",
            Text("name", "Object name."),
            Pool(null, null),
            async (cli, name, open) =>
            {
                FileTransfer files = await open();
                await cli.ShowAsync(files.StatAsync(name, cli.Token), f =>
                    new[]
                    {
                        $"{f.Name} in pool {files.Pool.PoolName}{(f.Namespace.Length == 0 ? "" : $", namespace {f.Namespace}")}",
                        $"  size     {f.Size} bytes{(f.Objects > 1 ? $", striped over {f.Objects} objects" : "")}",
                        $"  modified {FormatTimestamp(f.ModifiedUnixMs ?? 0)}",
                        $"  version  {f.Version}",
                        f.Xattrs is [_, ..]
                            ? $"  xattrs   {string.Join(' ', f.Xattrs)}{(f.Mode is null ? "" : $" (file mode {f.Mode})")}"
                            : null,
                    }.OfType<string>()
                );
            }
        );

    public static Command Remove()
    {
        Parameter<string> prefix = Prefix;
        return Define(
            "rm",
            "Remove objects.",
            Texts("name", "Object names.").Optional(),
            Flag("--recursive -r", "Remove all objects whose names start with --prefix."),
            Pool(prefix, InFlight),
            async (cli, given, recursive, open) =>
            {
                if (recursive ? prefix.Get(cli).Length == 0 || given!.Length > 0 : given!.Length == 0)
                {
                    throw Usage("specify one or more object names, or use -r with a nonempty --prefix");
                }

                (int removed, IReadOnlyCollection<string> missing) = await (await open()).RemoveAsync(
                    recursive ? null : given,
                    cli.Token
                );
                await cli.Show(new RemoveResultView(removed), _ => [$"removed {Pluralize(removed, "object")}"]);
                _ =
                    missing.Count == 0
                        ? 0
                        : throw new AdminException(ErrorCode.ObjectNotFound, string.Join("; ", missing));
            }
        );
    }

    private static Parameter<string> Prefix =>
        Text(
                "--prefix",
                "Object name prefix. With -r, the prefix is prepended to each file's path on upload and stripped on download."
            )
            .Default("");

    private static Parameter<int> InFlight =>
        Integer("--in-flight", "Number of files to process concurrently.", 24, 1, 256);

    /// <summary>Creates the options that select a pool. Their value opens it.</summary>
    public static Parameter<Func<Task<FileTransfer>>> Pool(Parameter<string>? prefix, Parameter<int>? inFlight)
    {
        var (pool, nspace) = (
            Text("--pool -p", "Pool name.").Required(),
            Text("--namespace -N", "Namespace within the pool.").Default("")
        );
        return Combine<Func<Task<FileTransfer>>>(
            [.. new Parameter?[] { pool, nspace, prefix, inFlight }.OfType<Parameter>()],
            cli =>
                async () =>
                    await cli.Admin.OpenFilesAsync(pool.Get(cli), nspace.Get(cli), cli.Token) with
                    {
                        Prefix = prefix?.Get(cli) ?? "",
                        InFlight = inFlight?.Get(cli) ?? 1,
                    }
        );
    }

    private static Task TransferAsync(
        Invocation cli,
        string verb,
        string title,
        Func<TransferCounter, Task> transfer
    ) =>
        cli.ShowAsync(TransferProgress.RunAsync(cli, title, transfer), moved =>
            [$"{verb} {moved.Files} file(s), {moved.Throughput}"]
        );
}

internal sealed record RemoveResultView(int Removed);
