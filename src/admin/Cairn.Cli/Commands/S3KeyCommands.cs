using System.Text;
using Cairn.Admin.S3;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Hosting;

namespace Cairn.Cli.Commands;

/// <summary>`cairn s3 key` and `cairn s3 user create`.</summary>
internal static class S3KeyCommands
{
    private static Parameter<string> UserName => Text("user", "Name of the S3 user.");

    private static Parameter<string> AccessKey => Text("key", "The access key.");

    private static Parameter<bool> AllowShortSecret =>
        Flag("--allow-short-secret", "Accept a secret of 8 to 15 characters, which can be guessed more easily.");

    private static Parameter<S3KeyOptions> Limits
    {
        get
        {
            Parameter<string[]> buckets = Texts(
                "--bucket NAME",
                "Restrict the key to the objects of this bucket. Can be repeated."
            );
            Parameter<string> prefix = Text("--prefix PREFIX", "Restrict it further to the objects with this prefix.");
            Parameter<bool> readOnly = Flag("--read-only", "Restrict the key to listing and reading objects.");
            Parameter<string> policy = LocalPath("--policy FILE", "Restrict the key to what this policy allows too.");
            Parameter<TimeSpan?> lifetime = OptionalDuration("--expires", "Time after which it expires, such as 30d.");
            return Combine([buckets, prefix, readOnly, policy, lifetime], cli => new S3KeyOptions
            {
                Buckets = buckets.Get(cli),
                Prefix = prefix.Get(cli),
                IsReadOnly = readOnly.Get(cli),
                Policy = S3PolicyCommands.ReadDocument(policy.Get(cli)),
                Lifetime = lifetime.Get(cli),
            });
        }
    }

    private static Parameter<S3KeyOptions?> FirstKey
    {
        get
        {
            Parameter<string> imported = Text(
                "--key KEY",
                "Import this access key. Its secret is read from standard input."
            );
            Parameter<bool> allowShort = AllowShortSecret;
            Parameter<bool> none = Flag("--no-key", "Create the user without an access key.");
            return Combine([imported, allowShort, none], cli =>
                ChooseFirstKey(imported.Get(cli), allowShort.Get(cli), none.Get(cli))
            );
        }
    }

    private static Parameter<S3UserCreation> Creation
    {
        get
        {
            Parameter<S3KeyOptions?> key = FirstKey;
            Parameter<string[]> policies = S3PolicyCommands.Attachments;
            Parameter<string[]> groups = Texts("--group GROUP", "Add the user to this group. Can be repeated.");
            Parameter<bool> reuse = Flag(
                "--reuse-name",
                "Accept the name of a removed user, whose rights in ACLs and policies the new one gets."
            );
            return Combine([policies, groups, key, reuse], cli => new S3UserCreation
            {
                Key = key.Get(cli),
                Policies = policies.Get(cli),
                Groups = groups.Get(cli),
                ReusesName = reuse.Get(cli),
            });
        }
    }

    public static Command CreateGroup() =>
        Group(
            "key",
            "Manage access keys.",
            DefineCreate(),
            DefineImport(),
            DefineList(),
            DefineSwitch("disable", "Refuse an access key, and the URLs that were presigned with it.", isActive: false),
            DefineSwitch("enable", "Accept a disabled access key again.", isActive: true),
            Define("rm", "Remove an access key.", UserName, AccessKey, RemoveAsync)
        );

    public static Command DefineUserCreate(Parameter<S3UserSettings> settings) =>
        Define(
            "create",
            "Create a user, and print its access key. The secret cannot be shown again.",
            UserName,
            settings,
            Creation,
            CreateUserAsync
        );

    /// <summary>Creates an option for a duration, which is null if it is omitted.</summary>
    public static Parameter<TimeSpan?> OptionalDuration(string name, string description) =>
        Value<TimeSpan?>($"{name} TIME", description, static text =>
            QuantityParser.ParseDuration(text) ?? throw Invalid("duration", text, "a value such as 2h or 30d")
        );

    private static S3KeyOptions? ChooseFirstKey(string? imported, bool allowShort, bool hasNone)
    {
        if (imported is null)
        {
            return hasNone ? null : new S3KeyOptions();
        }

        if (hasNone)
        {
            throw Usage("--key excludes --no-key");
        }

        return new S3KeyOptions { Existing = (imported, ReadSecret()), AllowsShortSecret = allowShort };
    }

    private static string ReadSecret() => Encoding.UTF8.GetString(EncryptionCommands.ReadKey("-")).TrimEnd('\r', '\n');

    private static async Task CreateUserAsync(
        Invocation cli,
        string name,
        S3UserSettings settings,
        S3UserCreation creation
    )
    {
        S3Credentials? key = await cli.Admin.S3Identities.CreateUserAsync(name, settings, creation, cli.Token);
        if (key is null || creation.Key!.Existing is not null)
        {
            await cli.ShowAsync(cli.Admin.S3Identities.GetAsync(name, cli.Token), static user => user.FormatLines());
            return;
        }

        // A shell evaluates the standard output, so the rights go to the standard error.
        await cli.Show(key, S3Commands.FormatCredentials);
        bool hasRights = creation.Policies.Count > 0 || creation.Groups.Count > 0 || settings.IsPolicyOnly == true;
        if (hasRights && !cli.IsJson)
        {
            S3Identity user = await cli.Admin.S3Identities.GetAsync(name, cli.Token);
            await cli.Error.WriteLineAsync(string.Join('\n', user.FormatLines()));
        }
    }

    private static Command DefineCreate() =>
        Define(
            "create",
            "Add an access key to a user, and print it. It never has more rights than the user.",
            UserName,
            Limits,
            (cli, user, limits) =>
                cli.ShowAsync(cli.Admin.S3Keys.AddAsync(user, limits, cli.Token), S3Commands.FormatCredentials)
        );

    private static Command DefineImport() =>
        Define(
            "import",
            "Add an access key from another system. Its secret is read from standard input.",
            UserName,
            AccessKey,
            Limits,
            AllowShortSecret,
            ImportAsync
        );

    private static async Task ImportAsync(Invocation cli, string user, string key, S3KeyOptions limits, bool allowShort)
    {
        S3KeyAdmin keys = cli.Admin.S3Keys;
        S3KeyOptions options = limits with { Existing = (key, ReadSecret()), AllowsShortSecret = allowShort };
        S3Credentials added = await keys.AddAsync(user, options, cli.Token);
        await cli.Show(added, _ => [$"added the access key {added.AccessKey}"]);
    }

    private static Command DefineList() =>
        Define(
            "ls",
            "List access keys with their restrictions.",
            Text("user", "Name of the S3 user. Default: all users.").Optional(),
            (cli, user) => cli.ShowAsync(cli.Admin.S3Keys.ListAsync(user, cli.Token), FormatKeys)
        );

    private static Command DefineSwitch(string name, string description, bool isActive) =>
        Define(name, description, UserName, AccessKey, (cli, user, key) =>
            cli.ShowAsync(cli.Admin.S3Keys.SetActiveAsync(user, key, isActive, cli.Token), static changed =>
                FormatKeys([changed])
            )
        );

    private static Task RemoveAsync(Invocation cli, string user, string key) =>
        cli.ShowAsync(cli.Admin.S3.RemoveKeyAsync(user, key, cli.Token), _ => [$"removed the access key {key}"]);

    private static IEnumerable<string> FormatKeys(IReadOnlyList<S3AccessKey> keys) =>
        TextTable
            .Format("ACCESS KEY|USER|STATE|RESTRICTION|EXPIRES|CREATED|CREATED BY", keys, static key =>
                [key.Id, key.User, key.State, key.Summary, $"{key.Expires:u}", $"{key.Created:u}", key.CreatedBy ?? ""]
            )
            .Select(PrintableText.Sanitize);
}
