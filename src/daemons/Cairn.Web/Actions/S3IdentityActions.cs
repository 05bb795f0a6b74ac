using Cairn.Admin.S3;
using Cairn.Common;
using static Cairn.Web.Actions.ActionField;

namespace Cairn.Web.Actions;

/// <summary>The actions on the policies, groups, roles and identity providers of the S3 gateway.</summary>
/// <remarks>A removal from an identity also manages access, because what it removes can be a Deny.</remarks>
internal static class S3IdentityActions
{
    private const int MaxDocumentLength = 20 << 10;
    private const string AppliesAtOnce = "The change applies to the next request.";

    private static readonly ActionField User = Text("user", "User");
    private static readonly ActionField Group = Text("group", "Group");
    private static readonly ActionField Role = Text("role", "Role");
    private static readonly ActionField Policy = Text("policy", "Policy");
    private static readonly ActionField Identity = Text("identity", "User, group or role", "user/alice");
    private static readonly ActionField Attachments = List("--attach", "Policies", "readwrite");
    private static readonly ActionField Document = Text("--document", "Policy in JSON").Required() with
    {
        MaxLength = MaxDocumentLength,
    };
    private static readonly ActionField[] Key = [User, Text("key", "Access key")];
    private static readonly ActionField[] Detachment = [Policy, Identity, Flag("--inline", "It is an inline policy")];
    private static readonly ActionField[] NewRole =
    [
        Role,
        List("--trust-user", "Trusted users"),
        Text("--trust-provider", "Trusted identity provider"),
        List("--subject", "Trusted subjects of that provider", "system:serviceaccount:shop:backup"),
        Attachments,
    ];
    private static readonly ActionField[] NewProvider =
    [
        Text("issuer", "Issuer", "https://login.example.com/realms/main"),
        List("--audience", "Audiences").Required(),
    ];

    public static ConsoleAction[] All { get; } =
    [
        new("s3 key disable", "Disable", Key, static context => PlanKeySwitchAsync(context, isActive: false)),
        new("s3 key enable", "Enable", Key, static context => PlanKeySwitchAsync(context, isActive: true))
        {
            ManagesAccess = true,
        },
        new("s3 policy create", "Create policy", [Policy, Document], PlanNewPolicyAsync) { ManagesAccess = true },
        new("s3 policy set", "Edit policy", [Policy, Document], PlanPolicyChangeAsync) { ManagesAccess = true },
        new("s3 policy rm", "Remove policy", [Policy], PlanPolicyRemovalAsync),
        new("s3 policy attach", "Attach policy", [Policy, Identity], PlanAttachAsync) { ManagesAccess = true },
        new("s3 policy detach", "Detach policy", Detachment, PlanDetachAsync) { ManagesAccess = true },
        new("s3 group create", "Create group", [Group, Attachments], PlanNewGroupAsync) { ManagesAccess = true },
        new("s3 group add-user", "Add to group", [Group, User], PlanNewMemberAsync) { ManagesAccess = true },
        new("s3 group rm-user", "Remove from group", [Group, User], PlanMemberRemovalAsync) { ManagesAccess = true },
        new("s3 group rm", "Remove group", [Group], PlanGroupRemovalAsync),
        new("s3 role create", "Create role", NewRole, PlanNewRoleAsync) { ManagesAccess = true },
        new("s3 role revoke-sessions", "Revoke sessions", [Role], PlanRevocationAsync),
        new("s3 role rm", "Remove role", [Role], PlanRoleRemovalAsync),
        new("s3 provider add", "Add provider", NewProvider, PlanNewProviderAsync) { ManagesAccess = true },
        new("s3 provider rm", "Remove provider", [Text("provider", "Identity provider")], PlanProviderRemovalAsync),
    ];

    private static async Task<ActionPlan> PlanKeySwitchAsync(PlanContext context, bool isActive)
    {
        ResourceReference key = await context.Admin.S3.ResolveKeyAsync(context["user"], context["key"], context.Token);
        ActionPlan plan = ActionPlan.WithResult(
            token => context.Admin.S3Keys.SetActiveAsync(context["user"], key, isActive, token),
            $"{(isActive ? "enabled" : "disabled")} the access key {key}",
            "This also applies to the URLs that were presigned with the key."
        );
        return plan.BoundTo(key);
    }

    private static Task<ActionPlan> PlanNewPolicyAsync(PlanContext context) =>
        Plan(
            token => context.Admin.S3Policies.CreateAsync(context["policy"], context["document"], token),
            "The policy has no effect until it is attached."
        );

    private static async Task<ActionPlan> PlanPolicyChangeAsync(PlanContext context)
    {
        ResourceReference policy = await context.Admin.S3Policies.ResolveAsync(context["policy"], context.Token);
        ActionPlan plan = Plan(
            token => context.Admin.S3Policies.SetAsync(policy, context["document"], token),
            "The change applies to all users, groups and roles that have the policy."
        );
        return plan.BoundTo(policy);
    }

    private static async Task<ActionPlan> PlanPolicyRemovalAsync(PlanContext context)
    {
        ResourceReference policy = await context.Admin.S3Policies.ResolveAsync(context["policy"], context.Token);
        ActionPlan plan = Plan(
            token => context.Admin.S3Policies.RemoveAsync(policy, token),
            "The policy is lost. It must not be attached to anything."
        );
        return plan.BoundTo(policy).WithConfirmation(policy.Name);
    }

    private static async Task<ActionPlan> PlanAttachAsync(PlanContext context)
    {
        S3IdentityAdmin identities = context.Admin.S3Identities;
        ResourceReference identity = await identities.ResolveAsync(context["identity"], context.Token);
        return Plan(token => identities.AttachPolicyAsync(context["policy"], identity, token), AppliesAtOnce)
            .BoundTo(identity);
    }

    private static async Task<ActionPlan> PlanDetachAsync(PlanContext context)
    {
        S3IdentityAdmin identities = context.Admin.S3Identities;
        ResourceReference identity = await identities.ResolveAsync(context["identity"], context.Token);
        ActionPlan plan = context.Arguments.IsSet("inline")
            ? Plan(
                token => identities.RemoveInlinePolicyAsync(context["policy"], identity, token),
                "The inline policy is lost."
            )
            : Plan(token => identities.DetachPolicyAsync(context["policy"], identity, token), AppliesAtOnce);
        return plan.BoundTo(identity);
    }

    private static Task<ActionPlan> PlanNewGroupAsync(PlanContext context) =>
        Plan(
            token =>
                context.Admin.S3Identities.CreateGroupAsync(
                    context["group"],
                    context.Arguments.GetList("attach"),
                    token
                ),
            "The policies of a group apply to all its members."
        );

    private static async Task<ActionPlan> PlanNewMemberAsync(PlanContext context)
    {
        ResourceReference user = await ResolveAsync(context, "user");
        return Plan(token => context.Admin.S3Identities.AddMemberAsync(context["group"], user, token), AppliesAtOnce)
            .BoundTo(user);
    }

    private static async Task<ActionPlan> PlanMemberRemovalAsync(PlanContext context)
    {
        ResourceReference user = await ResolveAsync(context, "user");
        return Plan(token => context.Admin.S3Identities.RemoveMemberAsync(context["group"], user, token), AppliesAtOnce)
            .BoundTo(user);
    }

    private static async Task<ActionPlan> PlanGroupRemovalAsync(PlanContext context)
    {
        ResourceReference group = await ResolveAsync(context, "group");
        ActionPlan plan = Plan(
            token => context.Admin.S3Identities.RemoveGroupAsync(group, token),
            "The group's inline policies are lost. It must not have members."
        );
        return plan.BoundTo(group).WithConfirmation(group.Name);
    }

    private static Task<ActionPlan> PlanNewRoleAsync(PlanContext context)
    {
        S3RoleSettings settings = new()
        {
            TrustedUsers = context.Arguments.GetList("trust-user"),
            TrustedProvider = context.Arguments.Find("trust-provider"),
            Subjects = context.Arguments.GetList("subject"),
        };
        string[] policies = context.Arguments.GetList("attach");
        return Plan(
            token =>
                context.Admin.S3Identities.CreateRoleAsync(
                    context["role"],
                    settings,
                    policies,
                    reuseName: false,
                    token
                ),
            "The trusted users and subjects can get temporary credentials that have these policies."
        );
    }

    private static async Task<ActionPlan> PlanRevocationAsync(PlanContext context)
    {
        ResourceReference role = await ResolveAsync(context, "role");
        ActionPlan plan = Plan(
            token => context.Admin.S3Identities.RevokeSessionsAsync(role, token),
            "All temporary credentials of the role stop working. Those that it trusts can get new ones."
        );
        return plan.BoundTo(role);
    }

    private static async Task<ActionPlan> PlanRoleRemovalAsync(PlanContext context)
    {
        ResourceReference role = await ResolveAsync(context, "role");
        ActionPlan plan = Plan(
            token => context.Admin.S3Identities.RemoveRoleAsync(role, token),
            "The role's trust policy and inline policies are lost, and its sessions end."
        );
        return plan.BoundTo(role).WithConfirmation(role.Name);
    }

    private static Task<ActionPlan> PlanNewProviderAsync(PlanContext context)
    {
        S3ProviderSettings settings = new(context.Arguments.GetList("audience"));
        return ActionPlan.WithResult(
            token => context.Admin.S3Providers.AddAsync(context["issuer"], settings, token),
            $"added the identity provider {context["issuer"]}",
            "The roles that trust this provider accept its tokens."
        );
    }

    private static async Task<ActionPlan> PlanProviderRemovalAsync(PlanContext context)
    {
        ResourceReference provider = await context.Admin.S3Providers.ResolveAsync(context["provider"], context.Token);
        ActionPlan plan = ActionPlan.WithResult(
            token => context.Admin.S3Providers.RemoveAsync(provider, token),
            $"removed the identity provider {provider}",
            "Its tokens are refused, and the sessions that they have started end."
        );
        return plan.BoundTo(provider).WithConfirmation(provider.Name);
    }

    /// <param name="kind">"user", "group" or "role", which is also the key of the field with the name.</param>
    private static async Task<ResourceReference> ResolveAsync(PlanContext context, string kind)
    {
        ResourceReference identity = await context.Admin.S3Identities.ResolveAsync(
            $"{kind}/{context[kind]}",
            context.Token
        );
        return identity with { Name = context[kind] };
    }

    /// <summary>Creates a plan whose message shows the rights that have changed.</summary>
    private static ActionPlan Plan(Func<CancellationToken, Task<S3RightsChange>> change, string effect)
    {
        return new ActionPlan(RunAsync, effect);

        async Task<string> RunAsync(ActionRun run)
        {
            S3RightsChange result = await change(run.Token);
            return string.Join('\n', result.FormatLines());
        }
    }
}
