using Cairn.Backups;
using Cairn.Backups.Buckets;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>`cairn s3 bucket`.</summary>
internal static class BucketCopyCommands
{
    private static Parameter<BucketCopyOptions> Options
    {
        get
        {
            Parameter<string> owner = Text(
                "--owner USER",
                "Create the Cairn bucket for this user if it does not exist."
            );
            Parameter<bool> keep = Flag(
                "--keep-removed",
                "Keep the copies of versions that the source no longer has. Enables versioning in the destination."
            );
            Parameter<bool> full = Flag(
                "--full",
                "Compare all keys of a Cairn bucket, not only those that have changed."
            );
            Parameter<bool> content = Flag(
                "--compare-content",
                "Read all versions from both sides, and compare their data."
            );
            Parameter<bool> confirm = Confirm(
                "Delete copies even if the source is empty, or has been restored since they were made."
            );
            return Combine([owner, keep, full, content, confirm], cli => new BucketCopyOptions
            {
                Owner = owner.Get(cli),
                KeepsRemoved = keep.Get(cli),
                IsFull = full.Get(cli),
                ComparesContent = content.Get(cli),
                IsConfirmed = confirm.Get(cli),
            });
        }
    }

    public static Command Create() =>
        Group(
            "bucket",
            "Inspect, transfer, remove and copy the buckets of any user.",
            [.. BucketAdminCommands.CreateAll(), DefineCopy(), DefineForget(), BucketCompressionCommands.Create()]
        );

    private static Command DefineCopy() =>
        Define(
            "copy",
            "Copy a bucket with its versions, tags and locks. A repetition copies only the changes.",
            Text(
                "source",
                "Name of a Cairn bucket, or https://HOST/BUCKET with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."
            ),
            Text(
                "destination",
                "The other of the two. Versions that it has received earlier are removed with their originals."
            ),
            Options,
            CopyAsync
        );

    private static Command DefineForget() =>
        Define(
            "forget",
            "Stop recording the changes of a bucket for its copy. The copy is kept.",
            Text("bucket", "Name of the bucket."),
            Text("url", "The destination of the copy."),
            (cli, bucket, url) => cli.ShowAsync(cli.Admin.S3.ForgetBucketCopyAsync(bucket, url, cli.Token))
        );

    private static async Task CopyAsync(Invocation cli, string source, string destination, BucketCopyOptions options)
    {
        bool isImport = IsUrl(source);
        if (isImport == IsUrl(destination))
        {
            throw new AdminException(
                ErrorCode.Usage,
                "one of the two buckets must be the name of a Cairn bucket, and the other https://HOST/BUCKET"
            );
        }

        if (!isImport && options.Owner is not null)
        {
            throw new AdminException(ErrorCode.Usage, "--owner applies only if the destination is a Cairn bucket");
        }

        BackupLocation remote = BackupLocation.FromEnvironment(isImport ? source : destination, key: null);
        BucketCopyResult result = isImport
            ? await cli.Admin.S3.ImportBucketAsync(remote, destination, options, cli.Token)
            : await cli.Admin.S3.ExportBucketAsync(source, remote, options, cli.Token);
        cli.HasFailed = result.FailedKeys > 0;

        // The keys and the messages of another service must not control the terminal.
        await cli.Show(result, shown =>
            Format(shown).Concat(FormatHints(shown, isImport, destination)).Select(PrintableText.Sanitize)
        );
    }

    private static bool IsUrl(string text) => text.Contains("://", StringComparison.Ordinal);

    private static IEnumerable<string> FormatHints(BucketCopyResult result, bool isImport, string destination)
    {
        if (result.Unconfirmed == 0)
        {
            yield break;
        }

        yield return $"  {result.Unconfirmed} version(s) that the source lacks stay, because they may be the only copies";
        yield return isImport
            ? $"hint: check the URL of the source; the versions can still be read from the bucket '{destination}'"
            : $"hint: to get them back, run 'cairn s3 bucket copy {destination} NEW_BUCKET --owner USER'";
        yield return "hint: then pass --yes-i-really-mean-it once, which deletes them unless you also pass --keep-removed";
    }

    private static IEnumerable<string> Format(BucketCopyResult result)
    {
        foreach (BucketCopyProblem problem in result.Problems)
        {
            yield return $"not copied: '{problem.Key}': {problem.Reason}";
        }

        yield return $"copied {result.Copied} version(s) with {FormatBytes(result.Bytes)}, "
            + $"updated the tags or locks of {result.Updated}, and removed {result.Removed}";
        if (result.Unverified > 0)
        {
            yield return $"the ETags of {result.Unverified} version(s) are not digests; check them with --compare-content";
        }

        string keys = result.IsIncremental ? $"{result.Keys} changed key(s)" : $"{result.Keys} key(s)";
        yield return result.IsEqual ? $"compared {keys}: both sides are equal" : $"compared {keys}:";
        if (result.FailedKeys > 0)
        {
            yield return $"  {result.FailedKeys} key(s) could not be copied completely";
        }

        if (result.ChangedKeys > 0)
        {
            yield return $"  {result.ChangedKeys} key(s) changed during the copy; repeat it when the source is no longer written";
        }

        if (result.Kept > 0)
        {
            yield return $"  {result.Kept} version(s) without an original stay, because of object lock or --keep-removed";
        }

        if (result.ForeignKeys > 0)
        {
            yield return $"  {result.ForeignKeys} key(s) have versions that others have written in the destination";
        }
    }
}
