using Cairn.Buckets.Export;
using Cairn.Buckets.Records;
using Google.Protobuf;

namespace Cairn.Backups.Recovery;

/// <summary>Decides which stored policies, groups, identity providers and roles a recovery restores. It does no I/O.</summary>
/// <param name="cluster">Null if S3 has not been set up.</param>
internal sealed class IdentityPlanner(S3Description description, LaterCredentials later, S3Contents? cluster)
{
    /// <summary>Returns the description of a user with only those access keys that are trusted.</summary>
    public static UserDescription FilterAccessKeys(UserDescription original, Func<KeyDescription, bool> isTrusted)
    {
        UserDescription user = original.Clone();
        user.Keys.Clear();
        user.AccessKeys.Clear();
        foreach (KeyDescription key in CatalogTransfer.ListKeys(original))
        {
            if (isTrusted(key))
            {
                user.AccessKeys.Add(key);
            }
            else
            {
                user.OmittedKeys.Add(key.Name);
            }
        }

        return user;
    }

    /// <summary>Plans all of them.</summary>
    /// <param name="distrust">Why providers and roles must not be restored, or null if they may.</param>
    public IEnumerable<RecoveryStep> PlanAll(string? distrust)
    {
        IEnumerable<RecoveryStep> providers = description.Providers.Select(provider =>
            Plan(RecoveryKind.Provider, provider.Name, provider)
        );
        IEnumerable<RecoveryStep> roles = description
            .Roles.Where(static role => role.Settings is not null)
            .Select(role => Plan(RecoveryKind.Role, role.Settings.Name, role));

        IEnumerable<RecoveryStep> credentials = providers
            .Concat(roles)
            .Select(step => SkipIfDistrusted(step, distrust));
        return Plan(description.Policies, description.Groups).Concat(credentials);
    }

    /// <summary>Plans only the groups and the policies that some users have.</summary>
    public IEnumerable<RecoveryStep> PlanFor(IReadOnlyList<UserDescription> users)
    {
        HashSet<string> groupNames = [.. users.SelectMany(static user => user.Settings.Groups)];
        GroupRecord[] groups = [.. description.Groups.Where(group => groupNames.Contains(group.Name))];

        IPolicyHolder[] holders = [.. users.Select(static user => user.Settings), .. groups];
        HashSet<string> policyNames = [.. holders.SelectMany(static holder => holder.Policies?.Attached ?? [])];
        return Plan(description.Policies.Where(policy => policyNames.Contains(policy.Name)), groups);
    }

    private RecoveryStep SkipIfDistrusted(RecoveryStep step, string? distrust)
    {
        string? reason = distrust ?? FindRevocation(step);
        if (reason is null || step.State != RecoveryState.Planned)
        {
            return step;
        }

        return step with
        {
            State = RecoveryState.Skipped,
            Note = $"{reason}; you can create it again by hand",
        };
    }

    /// <summary>Returns why a provider or a role may have been revoked since its description, or null.</summary>
    private string? FindRevocation(RecoveryStep step)
    {
        if (cluster?.Removed.Contains((step.Kind, step.Name)) == true)
        {
            return "it has been removed from this cluster";
        }

        bool isConfirmed = step.Identity is ProviderRecord provider
            ? later.Confirm(provider)
            : later.Confirm((RoleDescription)step.Identity!);
        return isConfirmed ? null : "a later description lacks it or differs, so it may have been revoked";
    }

    private IEnumerable<RecoveryStep> Plan(
        IEnumerable<ManagedPolicyRecord> policies,
        IEnumerable<GroupRecord> groups
    ) =>
        policies
            .Select(policy => Plan(RecoveryKind.S3Policy, policy.Name, policy))
            .Concat(groups.Select(group => Plan(RecoveryKind.Group, group.Name, group)));

    private RecoveryStep Plan(RecoveryKind kind, string name, IMessage record)
    {
        bool exists = cluster?.Identities.Contains((kind, name)) == true;
        return new RecoveryStep(kind, name, exists ? RecoveryState.Exists : RecoveryState.Planned)
        {
            Identity = record,
        };
    }
}
