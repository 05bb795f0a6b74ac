using Cairn.Admin.S3;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn s3`.</summary>
internal static class S3Commands
{
    private const string UserHeader = "USER|DISPLAY NAME|EMAIL|STATE|>BUCKETS|ACCESS KEYS";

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
            return Combine([name, email, buckets], cli => new S3UserSettings(
                name.Get(cli),
                email.Get(cli),
                (int?)buckets.Get(cli)
            ));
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
            Define(
                "setup",
                "Create the pools and the client for the S3 gateway, and its certificate for this host. Can be repeated.",
                Text(
                    "--data-pool POOL",
                    "Existing pool, which can be erasure-coded, for the data of new buckets. Initially a new pool s3-data."
                ),
                LocalPath("--output-dir DIR", "Directory for the certificate. Default: the configured TLS directory."),
                (cli, pool, directory) =>
                    cli.ShowAsync(cli.Admin.S3.SetUpAsync(pool, directory, cli.Token), static s =>
                        [
                            $"new buckets store their index in pool {s.IndexPool}, and their data in pool {s.DataPool}",
                            $"the certificate of {s.Client} is in {s.TlsDirectory}",
                        ]
                    )
            ),
            CreateUser(),
            Group(
                "key",
                "Manage access keys.",
                Define("create", "Add an access key to a user, and print it.", UserName, (cli, user) =>
                    cli.ShowAsync(cli.Admin.S3.AddKeyAsync(user, null, cli.Token), FormatCredentials)
                ),
                Define(
                    "import",
                    "Add an access key from another system. Its secret is read from standard input.",
                    UserName,
                    Text("key", "The access key."),
                    (cli, user, key) =>
                        cli.ShowAsync(
                            cli.Admin.S3.AddKeyAsync(
                                user,
                                (
                                    key,
                                    System.Text.Encoding.UTF8.GetString(EncryptionCommands.ReadKey("-")).TrimEnd('\n')
                                ),
                                cli.Token
                            ),
                            static added => [$"added the access key {added.AccessKey}"]
                        )
                ),
                Define("rm", "Remove an access key.", UserName, Text("key", "The access key."), (cli, user, key) =>
                    cli.ShowAsync(cli.Admin.S3.RemoveKeyAsync(user, key, cli.Token), _ =>
                        [$"removed the access key {key}"]
                    )
                )
            ),
            Group(
                "quota",
                "Replace a quota. Without a limit, the quota is removed.",
                Define("user", "Limit all buckets of a user together.", UserName, Quota, (cli, user, quota) =>
                    cli.ShowAsync(cli.Admin.S3.SetUserQuotaAsync(user, quota, cli.Token), q =>
                        [$"quota of user {user}: {FormatQuota(q)}"]
                    )
                ),
                Define(
                    "bucket",
                    "Limit a bucket.",
                    Text("bucket", "Name of the bucket."),
                    Quota,
                    (cli, bucket, quota) =>
                        cli.ShowAsync(cli.Admin.S3.SetBucketQuotaAsync(bucket, quota, cli.Token), q =>
                            [$"quota of bucket {bucket}: {FormatQuota(q)}"]
                        )
                )
            ),
            Define(
                "buckets",
                "List the buckets with their usage.",
                Text("--user NAME", "List only the buckets of this user."),
                (cli, user) =>
                    cli.ShowAsync(cli.Admin.S3.ListBucketsAsync(user, cli.Token), static buckets =>
                        TextTable.Format("BUCKET|OWNER|VERSIONING|>OBJECTS|>SIZE|QUOTA", buckets, static b =>
                            [b.Name, b.Owner, b.Versioning, b.Objects, FormatBytes(b.Bytes), FormatQuota(b.Quota)]
                        )
                    )
            ),
            Define("usage", "Show the usage of each user.", cli =>
                cli.ShowAsync(cli.Admin.S3.GetUsageAsync(cli.Token), static users =>
                    TextTable.Format("USER|>BUCKETS|>OBJECTS|>SIZE|QUOTA", users, static u =>
                        [u.User, u.Buckets, u.Objects, FormatBytes(u.Bytes), FormatQuota(u.Quota)]
                    )
                )
            ),
            Define(
                "uploads",
                "List the open multipart uploads of a bucket.",
                Text("bucket", "Name of the bucket."),
                (cli, bucket) =>
                    cli.ShowAsync(cli.Admin.S3.ListUploadsAsync(bucket, cli.Token), static uploads =>
                        TextTable.Format("KEY|ID|USER|STARTED|>PARTS|>SIZE", uploads, static u =>
                            [u.Key, u.Id, u.Initiator, $"{u.Started:u}", u.Parts, FormatBytes(u.Bytes)]
                        )
                    )
            )
        );

    /// <summary>Formats credentials so that a shell can evaluate them.</summary>
    public static string[] FormatCredentials(S3Credentials key) =>
        [$"export AWS_ACCESS_KEY_ID={key.AccessKey}", $"export AWS_SECRET_ACCESS_KEY={key.SecretKey}"];

    private static Command CreateUser() =>
        Group(
            "user",
            "Manage S3 users.",
            Define(
                "create",
                "Create a user, and print its access key. The secret cannot be shown again.",
                UserName,
                Settings,
                Flag(
                    "--reuse-name",
                    "Accept the name of a removed user, whose rights in ACLs and policies the new one gets."
                ),
                (cli, name, settings, reuse) =>
                    cli.ShowAsync(cli.Admin.S3.CreateUserAsync(name, settings, reuse, cli.Token), FormatCredentials)
            ),
            Define("ls", "List the users and their access keys.", cli =>
                cli.ShowAsync(cli.Admin.S3.ListUsersAsync(cli.Token), FormatUsers)
            ),
            Define("set", "Change a user.", UserName, Settings, SetUserAsync),
            Define("suspend", "Block a user's keys and buckets.", UserName, (cli, name) =>
                SetUserAsync(cli, name, new(IsSuspended: true))
            ),
            Define("resume", "Unblock a suspended user.", UserName, (cli, name) =>
                SetUserAsync(cli, name, new(IsSuspended: false))
            ),
            Define("rm", "Remove a user who owns no buckets.", UserName, (cli, name) =>
                cli.ShowAsync(cli.Admin.S3.RemoveUserAsync(name, cli.Token), static user =>
                    [$"removed the user {user.Name}"]
                )
            )
        );

    private static Task SetUserAsync(Invocation cli, string name, S3UserSettings settings) =>
        cli.ShowAsync(cli.Admin.S3.SetUserAsync(name, settings, cli.Token), static user => FormatUsers([user]));

    private static IEnumerable<string> FormatUsers(IReadOnlyList<S3User> users) =>
        TextTable.Format(UserHeader, users, static u =>
            [
                u.Name,
                u.DisplayName,
                u.Email,
                u.IsSuspended ? "suspended" : "active",
                $"{u.Buckets}/{u.MaxBuckets}",
                string.Join(' ', u.AccessKeys),
            ]
        );

    private static string FormatQuota(S3Quota quota) =>
        string.Join(
            ", ",
            (
                (string?[])
                    [
                        quota.MaxBytes is { } bytes ? FormatBytes(bytes) : null,
                        quota.MaxObjects is { } count ? $"{count} objects" : null,
                    ]
            )
                .OfType<string>()
                .DefaultIfEmpty("none")
        );

    private static Parameter<long?> Count(string usage, string description, long max) =>
        Value<long?>(usage, description, text =>
            long.TryParse(text, System.Globalization.NumberStyles.None, null, out long number) && number <= max
                ? number
                : throw Invalid("number", text, "an integer that is not negative")
        );
}
