using Cairn.Admin.S3;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>The commands of `cairn s3 bucket` that inspect, transfer, empty and remove any bucket.</summary>
internal static class BucketAdminCommands
{
    private static Parameter<string> BucketName => Text("bucket", "Name of the bucket.");

    /// <summary>The reason for overriding object locks, or null if they apply.</summary>
    private static Parameter<string?> LockOverride
    {
        get
        {
            Parameter<bool> flag = Flag(
                "--override-locks",
                "Proceed despite object lock. Needs an administrator and --reason, and is recorded in the cluster log."
            );
            Parameter<string> reason = Text("--reason TEXT", "Why the locks are overridden, for the cluster log.");
            return Combine([flag, reason], cli => GetOverrideReason(flag.Get(cli), reason.Get(cli)));
        }
    }

    private static Parameter<S3DeletionOptions> Deletion
    {
        get
        {
            Parameter<bool> confirm = Confirm("Confirm that all its objects are lost. Without it, they are counted.");
            Parameter<string?> reason = LockOverride;
            return Combine([confirm, reason], cli => new S3DeletionOptions(confirm.Get(cli), reason.Get(cli)));
        }
    }

    private static Parameter<S3VersionQuery> Query
    {
        get
        {
            Parameter<string> prefix = Text("--prefix TEXT", "List only the keys that start with this text.");
            Parameter<bool> versions = Flag("--versions", "Include noncurrent versions and delete markers.");
            Parameter<string> key = Text("--after KEY", "Continue after this key.");
            Parameter<string> version = Text("--after-version ID", "Continue after this version of that key.");
            return Combine([prefix, versions, key, version], cli => new S3VersionQuery(
                prefix.Get(cli) ?? "",
                versions.Get(cli),
                key.Get(cli) ?? "",
                version.Get(cli) ?? ""
            ));
        }
    }

    public static Command[] CreateAll() =>
        [DefineInfo(), DefineObjects(), DefineRemoveDocument(), DefineTransfer(), DefineEmpty(), DefineRemove()];

    private static Command DefineInfo() =>
        Define("info", "Show the owner, usage, ACL and stored documents of a bucket.", BucketName, (cli, bucket) =>
            cli.ShowAsync(cli.Admin.S3Buckets.GetAsync(bucket, cli.Token), Printable<S3BucketDetails>(FormatDetails))
        );

    private static Command DefineObjects() =>
        Define(
            "objects",
            "List up to 1000 objects of a bucket, with their owners and locks.",
            BucketName,
            Query,
            (cli, bucket, query) =>
                cli.ShowAsync(cli.Admin.S3Buckets.ListVersionsAsync(bucket, query, cli.Token), FormatVersions)
        );

    private static Command DefineRemoveDocument() =>
        Define(
            "rm-document",
            "Remove a stored document of a bucket, such as an invalid policy, and print it.",
            BucketName,
            Text("document", "Its name in 'cairn s3 bucket info', such as policy, cors or lifecycle."),
            LockOverride,
            (cli, bucket, name, reason) =>
                cli.ShowAsync(
                    cli.Admin.S3Buckets.RemoveDocumentAsync(bucket, name, reason, cli.Token),
                    Printable<S3RemovedDocument>(FormatRemovedDocument)
                )
        );

    private static Command DefineTransfer() =>
        Define(
            "transfer",
            "Give a bucket and its owner's objects to another user. Repeat it after an interruption.",
            BucketName,
            Text("user", "Name of the new owner."),
            (cli, bucket, user) =>
                cli.ShowAsync(
                    cli.Admin.S3Buckets.TransferAsync(bucket, user, cli.Token),
                    Printable<S3TransferResult>(FormatTransfer)
                )
        );

    private static Command DefineEmpty() =>
        Define(
            "empty",
            "Delete all versions and uploads of a bucket, and free their space. Repeat it after an interruption.",
            BucketName,
            Deletion,
            (cli, bucket, options) =>
                cli.ShowAsync(cli.Admin.S3Buckets.EmptyAsync(bucket, options, cli.Token), static result =>
                    FormatDeletion("emptied", result)
                )
        );

    private static Command DefineRemove() =>
        Define(
            "rm",
            "Remove a bucket with all its versions and uploads. Repeat it after an interruption.",
            BucketName,
            Deletion,
            (cli, bucket, options) =>
                cli.ShowAsync(cli.Admin.S3Buckets.RemoveAsync(bucket, options, cli.Token), static result =>
                    FormatDeletion("removed", result)
                )
        );

    private static string? GetOverrideReason(bool overridesLocks, string? reason)
    {
        bool hasReason = reason is not null;
        if (overridesLocks != hasReason)
        {
            throw Usage("--override-locks and --reason must be used together");
        }

        return reason;
    }

    /// <summary>
    /// The owner of a bucket has chosen most of these texts, so none of them may control the terminal.
    /// </summary>
    private static Func<T, IEnumerable<string>> Printable<T>(Func<T, IEnumerable<string>> format) =>
        result => format(result).Select(PrintableText.Sanitize);

    private static IEnumerable<string> FormatDetails(S3BucketDetails details)
    {
        S3BucketInfo bucket = details.Bucket;
        string usage = bucket.Damage is null
            ? $"{bucket.Objects} version(s), {FormatBytes(bucket.Bytes)}"
            : $"unknown, because {bucket.Damage}";
        return
        [
            $"bucket:      {bucket.Name}",
            $"id:          {details.Id}",
            $"owner:       {bucket.Owner}",
            $"created:     {Timestamp.Format(bucket.Created.ToLocalTime())}",
            $"usage:       {usage}",
            $"quota:       {S3Commands.FormatQuota(bucket.Quota)}",
            $"data pool:   {details.DataPool ?? "removed"}",
            $"versioning:  {bucket.Versioning}",
            $"compression: {(bucket.IsCompressed ? "on" : "off")}",
            $"object lock: {(details.HasObjectLock ? "enabled" : "disabled")}",
            .. details.Restrictions.Select(static restriction => $"restricted:  {restriction}"),
            .. details.Grants.Select(static grant => $"acl:         {grant}"),
            .. details.Notifications.Select(static rule => $"events:      {rule}"),
            .. details.Documents.SelectMany(static document =>
                FormatDocument($"document {document.Key}:", document.Value)
            ),
        ];
    }

    /// <summary>
    /// Indents each line of a document, so that none of them can pass for another line of the output.
    /// </summary>
    private static IEnumerable<string> FormatDocument(string heading, string text) =>
        [heading, .. text.ReplaceLineEndings("\n").Split('\n').Select(static line => $"    {line}")];

    private static IEnumerable<string> FormatRemovedDocument(S3RemovedDocument removed) =>
        FormatDocument($"removed the document {removed.Name} of bucket {removed.Bucket}, which was:", removed.Text);

    private static IEnumerable<string> FormatVersions(S3VersionPage page)
    {
        IEnumerable<string> table = TextTable.Format(
            "KEY|VERSION|STATE|>SIZE|MODIFIED|OWNER|LOCK",
            page.Versions,
            static version =>
                [
                    version.Key,
                    version.VersionId,
                    FormatState(version),
                    FormatBytes(version.Bytes),
                    Timestamp.Format(version.Modified.ToLocalTime()),
                    version.Owner,
                    FormatLock(version),
                ]
        );
        const string Hint = "more follow: pass the last key to --after, and with --versions its ID to --after-version";
        return page.IsTruncated ? table.Append(Hint) : table;
    }

    private static string FormatState(S3VersionInfo version)
    {
        if (version.IsDeleteMarker)
        {
            return "marker";
        }

        return version.IsLatest ? "current" : "noncurrent";
    }

    private static string FormatLock(S3VersionInfo version)
    {
        List<string> locks = [];
        if (version.RetainUntil is DateTimeOffset until)
        {
            locks.Add($"{version.RetentionMode} until {Timestamp.Format(until)}");
        }

        if (version.HasLegalHold)
        {
            locks.Add("legal hold");
        }

        return string.Join(", ", locks);
    }

    private static IEnumerable<string> FormatTransfer(S3TransferResult result)
    {
        yield return $"bucket {result.Bucket} belongs to {result.Owner}; "
            + $"passed on {result.ChangedObjects} version(s) and upload(s)";
        yield return result.RemainingAccess.Count == 0
            ? "its policy and its ACL grant nothing to other users, and it sends no events"
            : "this access remains:";
        foreach (string access in result.RemainingAccess)
        {
            yield return $"  {access}";
        }

        yield return "the policies of users, groups and roles still apply, and so do the grants to others in objects' ACLs";
    }

    private static IEnumerable<string> FormatDeletion(string verb, S3DeletionResult result)
    {
        yield return $"{verb} the bucket {result.Bucket}: "
            + $"deleted {result.Versions} version(s), and aborted {result.Uploads} upload(s)";
        if (!result.IsSpaceFreed)
        {
            yield return "a gateway will free the space, because this client cannot write the data pool, "
                + "or a loss of data is unacknowledged";
        }
    }
}
