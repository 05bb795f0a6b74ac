using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Transfer;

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
            PoolSelection.Options(Prefix, InFlight),
            PutAsync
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
            PoolSelection.Options(Prefix, InFlight),
            GetAsync
        );

    public static Command List =>
        Define(
            "ls",
            "List the objects in a pool.",
            Flag("--long -l", "Show the mode, size and modification time."),
            Flag(
                "--all",
                "List objects in all namespaces as NAMESPACE<tab>NAME, "
                    + "including the underlying objects of striped objects."
            ),
            PoolSelection.Options(Prefix),
            ListAsync
        );

    public static Command Stat =>
        Define(
            "stat",
            "Show an object's size, modification time and attributes.",
            Text("name", "Object name."),
            PoolSelection.Options(),
            StatAsync
        );

    private static Parameter<string> Prefix =>
        Text(
                "--prefix",
                "Object name prefix. "
                    + "With -r, the prefix is prepended to each file's path on upload and stripped on download."
            )
            .Default("");

    private static Parameter<int> InFlight =>
        Integer("--in-flight", "Number of files to process concurrently.", defaultValue: 24, min: 1, max: 256);

    public static Command Remove() =>
        Define(
            "rm",
            "Remove objects.",
            Texts("name", "Object names.").Optional(),
            Flag("--recursive -r", "Remove all objects whose names start with --prefix."),
            PoolSelection.Options(Prefix, InFlight),
            RemoveAsync
        );

    /// <summary>Uploads a file or standard input as one object or, with -r, each file of a directory tree.</summary>
    private static async Task PutAsync(
        Invocation cli,
        string path,
        string? name,
        bool recursive,
        bool striped,
        PoolSelection selection
    )
    {
        bool isStandardInput = path == "-";
        ValidateUploadName(name, recursive, isStandardInput);
        name ??= GetLastComponent(path);

        if (recursive)
        {
            FileTransfer files = await OpenForUploadAsync(cli, selection, striped);
            await TransferAsync(cli, "uploaded", title: name, progress =>
                files.UploadTreeAsync(path, progress, cli.Token)
            );
        }
        else
        {
            await PutFileAsync(cli, path, name, striped, selection);
        }
    }

    /// <summary>Uploads one file as an object. The path "-" stands for standard input.</summary>
    private static async Task PutFileAsync(
        Invocation cli,
        string path,
        string name,
        bool striped,
        PoolSelection selection
    )
    {
        bool isStandardInput = path == "-";

        // The file is opened first, so that a missing one is reported without contacting the cluster.
        await using Stream source = FileTransfer.OpenSource(path);
        FileTransfer files = await OpenForUploadAsync(cli, selection, striped);
        await TransferAsync(cli, "uploaded", title: name, progress =>
            files.UploadAsync(source, name, keepMode: !isStandardInput, progress, cli.Token)
        );
    }

    private static void ValidateUploadName(string? name, bool recursive, bool isStandardInput)
    {
        if (recursive && name is not null)
        {
            throw Usage(
                "an object name cannot be given with -r, because objects are named after their files; "
                    + "use --prefix to add a prefix"
            );
        }

        if (!recursive && name is null && isStandardInput)
        {
            throw Usage("an object name is required when reading from standard input");
        }
    }

    private static async Task<FileTransfer> OpenForUploadAsync(Invocation cli, PoolSelection selection, bool striped)
    {
        FileTransfer files = await selection.OpenAsync(cli);
        return files with { IsStriped = striped };
    }

    /// <summary>Returns the name of a file or directory, even if its path is "." or ends with a slash.</summary>
    private static string GetLastComponent(string path)
    {
        string fullPath = Path.GetFullPath(path);
        return Path.GetFileName(Path.TrimEndingDirectorySeparator(fullPath));
    }

    /// <summary>
    /// Downloads an object to a file or standard output or, with -r, all selected objects into a directory.
    /// </summary>
    private static async Task GetAsync(
        Invocation cli,
        string nameOrDirectory,
        string? path,
        bool recursive,
        PoolSelection selection
    )
    {
        if (recursive && path is not null)
        {
            throw Usage("-r takes exactly one argument: the destination directory");
        }

        FileTransfer files = await selection.OpenAsync(cli);
        if (recursive)
        {
            await GetTreeAsync(cli, files, destination: nameOrDirectory);
        }
        else
        {
            await GetObjectAsync(cli, files, name: nameOrDirectory, path);
        }
    }

    private static async Task GetTreeAsync(Invocation cli, FileTransfer files, string destination)
    {
        string directory = ParseLocalPath(destination);
        await TransferAsync(cli, "downloaded", title: destination, progress =>
            files.DownloadTreeAsync(directory, progress, cli.Token)
        );
    }

    /// <summary>Downloads one object to a file or standard output.</summary>
    private static async Task GetObjectAsync(Invocation cli, FileTransfer files, string name, string? path)
    {
        // By default, the file is named after the last component of the object's full name.
        path ??= Path.GetFileName(files.Prefix + name);

        // Standard output receives only the data, without a progress bar or a summary.
        if (StandardOutput.IsStandardOutputPath(path))
        {
            await files.DownloadAsync(name, new StandardOutput(), cli.Token);
            return;
        }

        await TransferAsync(cli, "downloaded", title: name, progress =>
            files.DownloadFileAsync(name, path, progress, cli.Token)
        );
    }

    private static async Task ListAsync(Invocation cli, bool detail, bool allNamespaces, PoolSelection selection)
    {
        FileTransfer files = await selection.OpenAsync(cli);
        IAsyncEnumerable<StoredFile> found = files.ListAsync(detail, allNamespaces, cli.Token);
        if (cli.IsJson)
        {
            IReadOnlyList<StoredFile> list = await found.ToListAsync(cli.Token);
            await cli.Show(list, static _ => []);
            return;
        }

        // Names are printed in the form that the other commands accept. A tab within a name is escaped.
        await foreach (StoredFile file in found)
        {
            string details = detail ? FormatDetails(file) : "";
            string nspace = allNamespaces ? PrintableText.Sanitize(file.Namespace) + "\t" : "";
            cli.Output.WriteLine(details + nspace + PrintableText.Sanitize(file.Name));
        }
    }

    private static string FormatDetails(StoredFile file)
    {
        string mode = file.Mode ?? "-";
        string modified = FormatTimestamp(file.ModifiedUnixMs ?? 0);
        return $"{mode, 6}  {file.Size, 14}  {modified}  ";
    }

    private static async Task StatAsync(Invocation cli, string name, PoolSelection selection)
    {
        FileTransfer files = await selection.OpenAsync(cli);
        StoredFile file = await files.StatAsync(name, cli.Token);
        await cli.Show(file, _ => FormatStat(file, files.Pool.PoolName));
    }

    private static IEnumerable<string> FormatStat(StoredFile file, string pool)
    {
        string nspace = file.Namespace.Length == 0 ? "" : $", namespace {file.Namespace}";
        string striping = file.Objects > 1 ? $", striped over {file.Objects} objects" : "";
        List<string> lines =
        [
            $"{file.Name} in pool {pool}{nspace}",
            $"  size     {file.Size} bytes{striping}",
            $"  modified {FormatTimestamp(file.ModifiedUnixMs ?? 0)}",
            $"  version  {file.Version}",
        ];

        if (file.Xattrs is { Length: > 0 })
        {
            string mode = file.Mode is null ? "" : $" (file mode {file.Mode})";
            lines.Add($"  xattrs   {string.Join(' ', file.Xattrs)}{mode}");
        }

        return lines;
    }

    /// <summary>
    /// Removes the named objects or, with -r, all that have the prefix. If a named object does not exist, the others
    /// are still removed before the command fails.
    /// </summary>
    private static async Task RemoveAsync(Invocation cli, string[]? names, bool recursive, PoolSelection selection)
    {
        ValidateRemoval(hasNames: names is { Length: > 0 }, hasPrefix: selection.Prefix.Length > 0, recursive);
        FileTransfer files = await selection.OpenAsync(cli);

        // Null selects all objects that have the prefix.
        string[]? selected = recursive ? null : names;
        (int removed, IReadOnlyCollection<string> notFoundErrors) = await files.RemoveAsync(selected, cli.Token);
        await cli.Show(new RemoveResultView(removed), _ => [$"removed {Pluralize(removed, "object")}"]);

        if (notFoundErrors.Count > 0)
        {
            throw new AdminException(ErrorCode.ObjectNotFound, string.Join("; ", notFoundErrors));
        }
    }

    private static void ValidateRemoval(bool hasNames, bool hasPrefix, bool recursive)
    {
        bool isValid = recursive ? hasPrefix && !hasNames : hasNames;
        if (!isValid)
        {
            throw Usage("specify one or more object names, or use -r with a nonempty --prefix");
        }
    }

    /// <summary>Runs a transfer with a progress bar, and prints a summary that starts with the verb.</summary>
    private static async Task TransferAsync(
        Invocation cli,
        string verb,
        string title,
        Func<TransferCounter, Task> transfer
    )
    {
        TransferView moved = await TransferProgress.RunAsync(cli, title, transfer);
        await cli.Show(moved, _ => [$"{verb} {moved.Files} file(s), {moved.Throughput}"]);
    }
}

internal sealed record RemoveResultView(int Removed);
