using System.Globalization;
using Cairn.Admin.Losses;
using Cairn.Admin.S3;
using Cairn.Cli.Shell;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>`cairn s3`.</summary>
internal static class S3Commands
{
    private const string UserHeader = "USER|DISPLAY NAME|EMAIL|STATE|RIGHTS|>BUCKETS|RATE LIMITS|ACCESS KEYS";

    private static Parameter<string> UserName => Text("user", "Name of the S3 user.");

    private static Parameter<S3UserSettings> Settings
    {
        get
        {
            Parameter<string> name = Text("--display-name NAME", "Name to show in listings and ACLs.");
            Parameter<string> email = Text("--email ADDRESS", "Address by which ACLs can refer to the user.");
            Parameter<long?> buckets = Count(
                "--max-buckets N",
                "Number of buckets that the user can own. Initially 1000.",
                int.MaxValue
            );
            Parameter<long?> configSize = Value<long?>(
                "--max-config-size BYTES",
                "Limit on the policies, rules and ACLs of all buckets. Initially 4 MiB, or the quota if that is less.",
                static text => ParseBytes(text)
            );
            Parameter<long?> requestRate = Count(
                "--max-request-rate N",
                "Limit on requests per second at each gateway. Initially 0, which means the gateway's default.",
                int.MaxValue
            );
            Parameter<long?> bandwidth = Value<long?>(
                "--max-bandwidth BYTES",
                "Limit on bytes per second at each gateway. Initially 0, which means the gateway's default.",
                static text => ParseBytes(text)
            );
            Parameter<bool?> policyOnly = PolicyOnly;
            return Combine(
                [name, email, buckets, policyOnly, configSize, requestRate, bandwidth],
                cli => new S3UserSettings(name.Get(cli), email.Get(cli), (int?)buckets.Get(cli))
                {
                    MaxConfigBytes = configSize.Get(cli),
                    IsPolicyOnly = policyOnly.Get(cli),
                    MaxRequestRate = requestRate.Get(cli),
                    MaxBandwidth = bandwidth.Get(cli),
                }
            );
        }
    }

    private static Parameter<bool?> PolicyOnly
    {
        get
        {
            Parameter<bool> on = Flag("--policy-only", "Let the user do only what policies allow, as in MinIO.");
            Parameter<bool> off = Flag(
                "--owner-rights",
                "Also let the user create and use its own buckets. That is the initial setting."
            );
            return Combine([on, off], cli => ChoosePolicyOnly(on.Get(cli), off.Get(cli)));
        }
    }

    private static Parameter<S3Quota> Quota
    {
        get
        {
            Parameter<long?> bytes = Value<long?>(
                "--max-size BYTES",
                "Limit on the size. Default: none.",
                static text => ParseBytes(text)
            );
            Parameter<long?> objects = Count(
                "--max-objects N",
                "Limit on the number of objects and versions. Default: none.",
                long.MaxValue
            );
            return Combine([bytes, objects], cli => new S3Quota(bytes.Get(cli), objects.Get(cli)));
        }
    }

    public static Command Create() =>
        Group(
            "s3",
            "Manage the users, keys and quotas of the S3 gateway.",
            DefineSetup(),
            DefineUserGroup(),
            S3KeyCommands.CreateGroup(),
            S3PolicyCommands.Create(),
            S3IdentityCommands.CreateGroupCommands(),
            S3IdentityCommands.CreateRoleCommands(),
            S3IdentityCommands.CreateProviderCommands(),
            DefineQuotaGroup(),
            S3SettingsCommands.Create(),
            DefineBuckets(),
            BucketCopyCommands.Create(),
            DefineUsage(),
            DefineUploads(),
            S3GarbageCommands.Create(),
            S3EventCommands.CreateEndpointGroup(),
            S3EventCommands.CreateEventGroup(),
            DefineRepair(),
            DefineRevoke(),
            DefineReview(),
            DefineApprove()
        );

    /// <summary>Formats credentials so that a shell can evaluate them.</summary>
    public static string[] FormatCredentials(S3Credentials key) =>
        [$"export AWS_ACCESS_KEY_ID={key.AccessKey}", $"export AWS_SECRET_ACCESS_KEY={key.SecretKey}"];

    private static bool? ChoosePolicyOnly(bool isPolicyOnly, bool hasOwnerRights)
    {
        if (isPolicyOnly && hasOwnerRights)
        {
            throw Usage("--policy-only excludes --owner-rights");
        }

        return isPolicyOnly || hasOwnerRights ? isPolicyOnly : null;
    }

    private static Command DefineSetup() =>
        Define(
            "setup",
            "Create the pools and the client for the S3 gateway, and its certificate for this host. Can be repeated.",
            Text(
                "--data-pool POOL",
                "Existing pool, which can be erasure-coded, for the data of new buckets. Initially a new pool s3-data."
            ),
            LocalPath("--output-dir DIR", "Directory for the certificate. Default: the configured TLS directory."),
            (cli, pool, directory) => cli.ShowAsync(cli.Admin.S3.SetUpAsync(pool, directory, cli.Token), FormatSetup)
        );

    private static Command DefineUserGroup() =>
        Group(
            "user",
            "Manage S3 users.",
            S3KeyCommands.DefineUserCreate(Settings),
            DefineUserList(),
            S3IdentityCommands.DefineShow("user", "Show the groups, policies and keys that apply to a user."),
            DefineUserSet(),
            DefineUserSuspend(),
            DefineUserResume(),
            DefineUserRemove()
        );

    private static Command DefineUserList() =>
        Define("ls", "List the users and their access keys.", cli =>
            cli.ShowAsync(cli.Admin.S3.ListUsersAsync(cli.Token), FormatUsers)
        );

    private static Command DefineUserSet() => Define("set", "Change a user.", UserName, Settings, SetUserAsync);

    private static Command DefineUserSuspend() =>
        Define("suspend", "Block a user's keys and buckets.", UserName, (cli, name) =>
            SetUserAsync(cli, name, new S3UserSettings(IsSuspended: true))
        );

    private static Command DefineUserResume() =>
        Define("resume", "Unblock a suspended user.", UserName, (cli, name) =>
            SetUserAsync(cli, name, new S3UserSettings(IsSuspended: false))
        );

    private static Command DefineUserRemove() =>
        Define("rm", "Remove a user who owns no buckets.", UserName, RemoveUserAsync);

    private static async Task RemoveUserAsync(Invocation cli, string name)
    {
        S3User user = await cli.Admin.S3.RemoveUserAsync(name, cli.Token);
        await cli.Show(user, _ => [$"removed the user {user.Name}"]);
    }

    private static Task SetUserAsync(Invocation cli, string name, S3UserSettings settings) =>
        cli.ShowAsync(cli.Admin.S3.SetUserAsync(name, settings, cli.Token), static user => FormatUsers([user]));

    private static Command DefineQuotaGroup() =>
        Group(
            "quota",
            "Replace a quota. Without a limit, the quota is removed.",
            DefineUserQuota(),
            DefineBucketQuota()
        );

    private static Command DefineUserQuota() =>
        Define("user", "Limit all buckets of a user together.", UserName, Quota, SetUserQuotaAsync);

    private static async Task SetUserQuotaAsync(Invocation cli, string user, S3Quota quota)
    {
        S3Quota applied = await cli.Admin.S3.SetUserQuotaAsync(user, quota, cli.Token);
        await cli.Show(applied, _ => [$"quota of user {user}: {FormatQuota(applied)}"]);
    }

    private static Command DefineBucketQuota() =>
        Define("bucket", "Limit a bucket.", Text("bucket", "Name of the bucket."), Quota, SetBucketQuotaAsync);

    private static async Task SetBucketQuotaAsync(Invocation cli, string bucket, S3Quota quota)
    {
        S3Quota applied = await cli.Admin.S3.SetBucketQuotaAsync(bucket, quota, cli.Token);
        await cli.Show(applied, _ => [$"quota of bucket {bucket}: {FormatQuota(applied)}"]);
    }

    private static Command DefineBuckets() =>
        Define(
            "buckets",
            "List the buckets with their usage.",
            Text("--user NAME", "List only the buckets of this user."),
            ListBucketsAsync
        );

    private static async Task ListBucketsAsync(Invocation cli, string? user)
    {
        IReadOnlyList<S3BucketInfo> buckets = await cli.Admin.S3.ListBucketsAsync(user, cli.Token);
        await cli.Show(buckets, FormatBuckets);
        foreach (S3BucketInfo damaged in buckets.Where(static bucket => bucket.Damage is not null))
        {
            cli.Notify(PrintableText.Sanitize($"the usage of bucket '{damaged.Name}' is unknown: {damaged.Damage}"));
        }
    }

    private static Command DefineUsage() =>
        Define("usage", "Show the usage of each user.", cli =>
            cli.ShowAsync(cli.Admin.S3.GetUsageAsync(cli.Token), FormatUsage)
        );

    private static Command DefineUploads() =>
        Define(
            "uploads",
            "List the open multipart uploads of a bucket.",
            Text("bucket", "Name of the bucket."),
            (cli, bucket) => cli.ShowAsync(cli.Admin.S3.ListUploadsAsync(bucket, cli.Token), FormatUploads)
        );

    private static Command DefineRevoke() =>
        Define(
            "revoke",
            "Lock out a thief of the gateways' key: revoke it and all access keys, and suspend all buckets.",
            Confirm("Confirm that S3 is unavailable until you have approved the buckets and created new keys."),
            (cli, confirm) => cli.ShowAsync(cli.Admin.S3.RevokeAsync(confirm, cli.Token))
        );

    private static Command DefineReview() =>
        Define("review", "Show the settings of the buckets that a lockout has suspended, and all rights.", cli =>
            cli.ShowAsync(cli.Admin.S3.ReviewAsync(cli.Token), FormatReview)
        );

    private static Command DefineApprove() =>
        Define(
            "approve",
            "Serve a suspended bucket again.",
            Text("bucket", "Name of the bucket."),
            Flag(
                "--reset",
                "Remove its policy and its lifecycle, CORS and notification rules, and disable all its ACLs."
            ),
            Confirm(
                "Confirm that other buckets with the same objects are removed, or that an unfinished restore ends."
            ),
            (cli, bucket, reset, confirm) =>
                cli.ShowAsync(cli.Admin.S3.ApproveBucketAsync(bucket, reset, confirm, cli.Token), FormatBucketSettings)
        );

    private static IEnumerable<string> FormatReview(S3Review review) =>
        FormatSuspendedBuckets(review.Buckets).Concat(S3IdentityCommands.FormatOverview(review.Rights));

    private static IEnumerable<string> FormatSuspendedBuckets(IReadOnlyList<S3BucketSettings> buckets) =>
        buckets.Count == 0 ? ["no bucket is suspended"] : buckets.SelectMany(FormatBucketSettings);

    /// <summary>A thief may have written any of these texts, so none of them may control the terminal.</summary>
    private static IEnumerable<string> FormatBucketSettings(S3BucketSettings bucket)
    {
        string[] lines =
        [
            $"bucket {bucket.Name}, owned by {bucket.Owner}",
            .. bucket.Aliases.Select(static alias => $"  WARNING: it has the same objects as bucket {alias}"),
            .. bucket.Grants.Select(static grant => $"  acl: {grant}"),
            .. bucket.Documents.Select(static document => $"  {document.Key}: {document.Value}"),
            .. bucket.Notifications.Select(static rule => $"  notification: {rule}"),
        ];
        return lines.Select(PrintableText.Sanitize);
    }

    private static Command DefineRepair() =>
        Define(
            "repair",
            "Make bucket indexes usable again after a loss of data. Lost parts are replaced with empty ones.",
            Confirm("Confirm that the objects with those keys will appear never to have existed."),
            (cli, confirm) => cli.ShowAsync(cli.Admin.S3.RepairAsync(confirm, cli.Token), FormatRepairs)
        );

    private static IEnumerable<string> FormatRepairs(IReadOnlyList<S3BucketLoss> repaired)
    {
        if (repaired.Count == 0)
        {
            yield return "all bucket indexes are usable, and none has a missing shard";
        }

        foreach (S3BucketLoss bucket in repaired)
        {
            foreach (S3KeyRange range in bucket.KeyRanges)
            {
                yield return $"repaired bucket {bucket.Bucket}: a range is now empty ({LossCommands.Format(range)})";
            }
        }
    }

    private static IEnumerable<string> FormatSetup(S3Setup setup) =>
        [
            $"new buckets store their index in pool {setup.IndexPool}, and their data in pool {setup.DataPool}",
            $"the certificate of {setup.Client} is in {setup.TlsDirectory}",
        ];

    private static IEnumerable<string> FormatBuckets(IReadOnlyList<S3BucketInfo> buckets) =>
        TextTable.Format("BUCKET|OWNER|VERSIONING|COMPRESSION|>OBJECTS|>SIZE|>STORED|QUOTA", buckets, static bucket =>
            [
                bucket.Name,
                bucket.Owner,
                bucket.Versioning,
                bucket.IsCompressed ? "on" : "off",
                bucket.Damage is null ? bucket.Objects : null,
                bucket.Damage is null ? FormatBytes(bucket.Bytes) : null,
                bucket.Damage is null ? FormatBytes(bucket.StoredBytes) : null,
                FormatQuota(bucket.Quota),
            ]
        );

    private static IEnumerable<string> FormatUsage(IReadOnlyList<S3UserUsage> users) =>
        TextTable.Format("USER|>BUCKETS|>OBJECTS|>SIZE|>STORED|QUOTA|>CONFIG", users, static usage =>
            [
                usage.User,
                usage.Buckets,
                usage.Objects,
                FormatBytes(usage.Bytes),
                FormatBytes(usage.StoredBytes),
                FormatQuota(usage.Quota),
                $"{FormatBytes(usage.ConfigBytes)}/{FormatBytes(usage.MaxConfigBytes)}",
            ]
        );

    private static IEnumerable<string> FormatUploads(IReadOnlyList<S3UploadInfo> uploads) =>
        TextTable.Format("KEY|ID|USER|STARTED|>PARTS|>SIZE", uploads, static upload =>
            [upload.Key, upload.Id, upload.Initiator, $"{upload.Started:u}", upload.Parts, FormatBytes(upload.Bytes)]
        );

    private static IEnumerable<string> FormatUsers(IReadOnlyList<S3User> users) =>
        TextTable.Format(UserHeader, users, static user =>
            [
                user.Name,
                user.DisplayName,
                user.Email,
                user.IsSuspended ? "suspended" : "active",
                user.IsPolicyOnly ? "policy-only" : "owner",
                $"{user.Buckets}/{user.MaxBuckets}",
                FormatRateLimits(user),
                string.Join(' ', user.AccessKeys),
            ]
        );

    private static string FormatRateLimits(S3User user)
    {
        List<string> limits = [];
        if (user.MaxRequestRate > 0)
        {
            limits.Add($"{user.MaxRequestRate} requests/s");
        }

        if (user.MaxBandwidth > 0)
        {
            limits.Add($"{FormatBytes(user.MaxBandwidth)}/s");
        }

        return limits.Count == 0 ? "default" : string.Join(", ", limits);
    }

    public static string FormatQuota(S3Quota quota)
    {
        List<string> limits = [];
        if (quota.MaxBytes is not null)
        {
            limits.Add(FormatBytes(quota.MaxBytes.Value));
        }

        if (quota.MaxObjects is not null)
        {
            limits.Add($"{quota.MaxObjects} objects");
        }

        return limits.Count == 0 ? "none" : string.Join(", ", limits);
    }

    private static Parameter<long?> Count(string usage, string description, long max) =>
        Value<long?>(usage, description, text => ParseCount(text, max));

    public static long ParseCount(string text, long max)
    {
        if (!long.TryParse(text, NumberStyles.None, provider: null, out long number) || number > max)
        {
            throw Invalid("number", text, "an integer that is not negative");
        }

        return number;
    }
}
