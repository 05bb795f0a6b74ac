using Cairn.Admin.S3;
using Cairn.Cli.Shell;
using Cairn.Common;
using static Cairn.Cli.Commands.S3PolicyCommands;

namespace Cairn.Cli.Commands;

/// <summary>`cairn s3 group`, `cairn s3 role` and `cairn s3 provider`.</summary>
internal static class S3IdentityCommands
{
    private static Parameter<string> GroupName => Text("group", "Name of the group.");

    private static Parameter<string> UserName => Text("user", "Name of the S3 user.");

    private static Parameter<string> RoleName => Text("role", "Name of the role.");

    private static Parameter<string> ProviderName => Text("provider", "Name or issuer of the identity provider.");

    private static Parameter<S3RoleSettings> RoleSettings
    {
        get
        {
            Parameter<string[]> users = Texts("--trust-user USER", "Let this user assume the role. Can be repeated.");
            Parameter<string> provider = Text(
                "--trust-provider PROVIDER",
                "Let subjects of this identity provider assume the role."
            );
            Parameter<string[]> subjects = Texts(
                "--subject SUBJECT",
                "Claim sub of those tokens, which can contain * and ?. Can be repeated."
            );
            Parameter<string> policy = LocalPath("--trust-policy FILE", "Policy that says who may assume the role.");
            Parameter<TimeSpan?> maxSession = S3KeyCommands.OptionalDuration(
                "--max-session",
                "Longest duration of a session, from 1h to 12h. Initially 1h."
            );
            Parameter<string> owner = Text(
                "--bucket-owner USER",
                "User who owns the buckets that sessions create. Initially they cannot create any."
            );
            return Combine([users, provider, subjects, policy, maxSession, owner], cli => new S3RoleSettings
            {
                TrustedUsers = users.Get(cli),
                TrustedProvider = provider.Get(cli),
                Subjects = subjects.Get(cli),
                TrustPolicy = ReadDocument(policy.Get(cli)),
                MaxSession = maxSession.Get(cli),
                BucketOwner = owner.Get(cli),
            });
        }
    }

    private static Parameter<S3ProviderSettings> ProviderSettings
    {
        get
        {
            Parameter<string[]> audiences = Texts(
                "--audience AUDIENCE",
                "Accept tokens with this claim aud, usually a client ID. Required, and can be repeated."
            );
            Parameter<string> keys = LocalPath(
                "--keys FILE",
                "JSON Web Key Set, such as that of a Kubernetes cluster. Default: ask the issuer."
            );
            Parameter<string> ca = LocalPath(
                "--ca FILE",
                "PEM file with the CAs of the issuer. Default: those of the gateway's host."
            );
            return Combine([audiences, keys, ca], cli => new S3ProviderSettings(
                audiences.Get(cli),
                ReadDocument(keys.Get(cli)),
                ReadDocument(ca.Get(cli))
            ));
        }
    }

    public static Command CreateGroupCommands() =>
        Group(
            "group",
            "Manage groups, whose policies apply to all their members.",
            Define("create", "Create a group.", GroupName, Attachments, (cli, name, policies) =>
                ShowAsync(cli, cli.Admin.S3Identities.CreateGroupAsync(name, policies, cli.Token))
            ),
            Define("ls", "List the groups.", static cli => ListAsync(cli, "group", FormatGroups)),
            DefineShow("group", "Show the members and the policies of a group."),
            Define("add-user", "Add a user to a group.", GroupName, UserName, (cli, group, user) =>
                ShowAsync(cli, cli.Admin.S3Identities.AddMemberAsync(group, user, cli.Token))
            ),
            Define("rm-user", "Remove a user from a group.", GroupName, UserName, (cli, group, user) =>
                ShowAsync(cli, cli.Admin.S3Identities.RemoveMemberAsync(group, user, cli.Token))
            ),
            Define("rm", "Remove a group that has no members.", GroupName, (cli, name) =>
                ShowAsync(cli, cli.Admin.S3Identities.RemoveGroupAsync(name, cli.Token))
            )
        );

    public static Command CreateRoleCommands() =>
        Group(
            "role",
            "Manage roles, for which the gateway issues temporary credentials.",
            Define(
                "create",
                "Create a role.",
                RoleName,
                RoleSettings,
                Attachments,
                Flag("--reuse-name", "Accept the name of a removed role, whose rights in policies the new one gets."),
                (cli, name, settings, policies, reuse) =>
                    ShowAsync(cli, cli.Admin.S3Identities.CreateRoleAsync(name, settings, policies, reuse, cli.Token))
            ),
            Define(
                "set",
                "Change a role. The options on trust replace its trust policy.",
                RoleName,
                RoleSettings,
                (cli, name, settings) => ShowAsync(cli, cli.Admin.S3Identities.SetRoleAsync(name, settings, cli.Token))
            ),
            Define("ls", "List the roles.", static cli => ListAsync(cli, "role", FormatRoles)),
            DefineShow("role", "Show who may assume a role, and its policies."),
            Define("revoke-sessions", "Revoke all temporary credentials that a role has now.", RoleName, (cli, name) =>
                ShowAsync(cli, cli.Admin.S3Identities.RevokeSessionsAsync(name, cli.Token))
            ),
            Define("rm", "Remove a role, which ends its sessions.", RoleName, (cli, name) =>
                ShowAsync(cli, cli.Admin.S3Identities.RemoveRoleAsync(name, cli.Token))
            )
        );

    public static Command CreateProviderCommands() =>
        Group(
            "provider",
            "Manage the OpenID Connect providers whose tokens roles can trust.",
            Define(
                "add",
                "Add an identity provider.",
                Text("issuer", "HTTPS URL in the claim iss of its tokens."),
                ProviderSettings,
                (cli, issuer, settings) =>
                    cli.ShowAsync(cli.Admin.S3Providers.AddAsync(issuer, settings, cli.Token), FormatProvider)
            ),
            Define(
                "set",
                "Replace all settings of an identity provider.",
                ProviderName,
                ProviderSettings,
                (cli, name, settings) =>
                    cli.ShowAsync(cli.Admin.S3Providers.SetAsync(name, settings, cli.Token), FormatProvider)
            ),
            Define("ls", "List the identity providers.", static cli =>
                cli.ShowAsync(cli.Admin.S3Providers.ListAsync(cli.Token), FormatProviders)
            ),
            Define("rm", "Remove an identity provider, which ends its sessions.", ProviderName, (cli, name) =>
                cli.ShowAsync(cli.Admin.S3Providers.RemoveAsync(name, cli.Token), static removed =>
                    [PrintableText.Sanitize($"removed the identity provider {removed.Name}")]
                )
            )
        );

    /// <param name="kind">"user", "group" or "role".</param>
    public static Command DefineShow(string kind, string description) =>
        Define("show", description, Text(kind, $"Name of the {kind}."), (cli, name) =>
            cli.ShowAsync(cli.Admin.S3Identities.GetAsync($"{kind}/{name}", cli.Token), static identity =>
                identity.FormatLines()
            )
        );

    /// <summary>Formats everything that a thief can have planted. That excludes the built-in policies.</summary>
    public static IEnumerable<string> FormatOverview(S3IdentityOverview overview) =>
        [
            .. overview.Identities.SelectMany(static identity => identity.FormatLines()),
            .. overview
                .Policies.Where(static policy => !policy.IsBuiltIn)
                .SelectMany(static policy => policy.FormatLines()),
            .. overview.Providers.Count == 0 ? [] : FormatProviders(overview.Providers),
        ];

    private static async Task ListAsync(
        Invocation cli,
        string kind,
        Func<IReadOnlyList<S3Identity>, IEnumerable<string>> format
    )
    {
        S3IdentityOverview overview = await cli.Admin.S3Identities.GetOverviewAsync(cli.Token);
        IReadOnlyList<S3Identity> identities = [.. overview.Identities.Where(identity => identity.Kind == kind)];
        await cli.Show(identities, all => format(all).Select(PrintableText.Sanitize));
    }

    private static IEnumerable<string> FormatGroups(IReadOnlyList<S3Identity> groups) =>
        TextTable.Format("GROUP|>MEMBERS|POLICIES", groups, static group =>
            [group.Name, group.Members.Count, FormatPolicyNames(group)]
        );

    private static IEnumerable<string> FormatRoles(IReadOnlyList<S3Identity> roles) =>
        TextTable.Format("ROLE|>MAX SESSION|BUCKET OWNER|POLICIES", roles, static role =>
            [role.Name, $"{role.Role!.MaxSessionSeconds} s", role.Role.BucketOwner ?? "", FormatPolicyNames(role)]
        );

    private static string FormatPolicyNames(S3Identity identity) =>
        string.Join(' ', identity.Policies.Select(static policy => policy.Name));

    private static IEnumerable<string> FormatProvider(S3Provider provider) => FormatProviders([provider]);

    private static IEnumerable<string> FormatProviders(IReadOnlyList<S3Provider> providers) =>
        TextTable
            .Format("PROVIDER|ISSUER|AUDIENCES|KEYS|CA|STATE", providers, static provider =>
                [
                    provider.Name,
                    provider.Issuer,
                    string.Join(',', provider.Audiences),
                    provider.HasKeys ? "stored" : "discovered",
                    provider.HasCa ? "custom" : "system",
                    provider.IsRevoked ? "revoked" : "active",
                ]
            )
            .Select(PrintableText.Sanitize);
}
