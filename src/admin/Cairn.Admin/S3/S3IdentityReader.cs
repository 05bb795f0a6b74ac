using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Policies;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Admin.S3;

/// <summary>Turns the records of identities into reports. A thief may have written any of their values.</summary>
internal sealed class S3IdentityReader(BucketStore store, CancellationToken token)
{
    /// <summary>Describes an identity. A user includes the policies of its groups.</summary>
    public async Task<S3Identity> DescribeAsync(IPolicyHolder holder)
    {
        S3CatalogView view = await store.Catalog.GetViewAsync();
        S3Identity identity = await DescribeOwnAsync(view, holder);
        if (holder is GroupRecord)
        {
            List<string> members = await store
                .Identities.Groups.ListMembersAsync(holder.Name, token)
                .ToListAsync(token);
            return identity with { Members = members };
        }

        List<S3AppliedPolicy> policies = [.. identity.Policies];
        foreach (string name in identity.Groups)
        {
            GroupRecord? group = await view.FindGroupAsync(name, token);
            policies.AddRange(await DescribePoliciesAsync(view, group?.Policies, name));
        }

        return identity with
        {
            Policies = policies,
        };
    }

    /// <summary>Describes everything. Members and attachments come from the records that decide access.</summary>
    public async Task<S3IdentityOverview> DescribeAllAsync()
    {
        S3CatalogView view = await store.Catalog.GetViewAsync();
        List<S3Identity> identities = [];
        await foreach (IPolicyHolder holder in store.Identities.ListAllAsync(token))
        {
            identities.Add(await DescribeOwnAsync(view, holder));
        }

        ILookup<string, string> members = identities
            .SelectMany(static user => user.Groups, static (user, group) => (Group: group, user.Name))
            .ToLookup(static member => member.Group, static member => member.Name);
        ILookup<string, string> holders = identities
            .SelectMany(static holder => holder.Policies, static (holder, policy) => (Holder: holder, Policy: policy))
            .Where(static link => !link.Policy.IsInline)
            .ToLookup(static link => link.Policy.Name, static link => $"{link.Holder.Kind}/{link.Holder.Name}");

        List<ManagedPolicyRecord> stored = await store
            .Identities.Policies.ListAsync(after: "", token)
            .ToListAsync(token);
        return new S3IdentityOverview(
            [.. identities.Select(AddMembers)],
            [.. BuiltInPolicies.All.Concat(stored).Select(policy => Describe(policy, [.. holders[policy.Name]]))],
            await ListProvidersAsync()
        );

        S3Identity AddMembers(S3Identity identity) =>
            identity.Kind == "group" ? identity with { Members = [.. members[identity.Name]] } : identity;
    }

    public async Task<S3StoredPolicy> DescribePolicyAsync(ManagedPolicyRecord policy)
    {
        List<string> holders = await store
            .Identities.Policies.ListAttachmentsAsync(policy.Name, token)
            .Select(static holder => $"{holder.KindName}/{holder.Reference.Name}")
            .ToListAsync(token);
        return Describe(policy, holders);
    }

    public async Task<IReadOnlyList<S3Provider>> ListProvidersAsync() =>
        await store.Identities.Providers.ListAsync(after: "", token).Select(DescribeProvider).ToListAsync(token);

    public S3Provider DescribeProvider(ProviderRecord provider) =>
        new(
            provider.Name,
            provider.Issuer,
            provider.Audiences,
            HasKeys: provider.Keys.Length > 0,
            HasCa: provider.CaCertificates.Length > 0,
            store.Catalog.IsRevoked(provider)
        );

    public S3AccessKey DescribeKey(string id, AccessKeyRecord key) =>
        new(
            id,
            key.User,
            GetState(key),
            key.RestrictionSummary,
            NullIfEmpty(key.Restriction),
            ToTime(key.ExpiresMs),
            ToTime(key.CreatedMs),
            NullIfEmpty(key.CreatedBy)
        );

    private static S3StoredPolicy Describe(ManagedPolicyRecord policy, IReadOnlyList<string> holders) =>
        new(policy.Name, BuiltInPolicies.Find(policy.Name) is not null, policy.Version, policy.Document, holders);

    private static string? NullIfEmpty(string text) => text.Length == 0 ? null : text;

    private static DateTimeOffset? ToTime(long ms) => ms == 0 ? null : Timestamp.FromUnixMs(ms);

    private string GetState(AccessKeyRecord key)
    {
        if (store.Catalog.IsRevoked(key))
        {
            return "revoked";
        }

        if (key.ExpiresMs != 0 && key.ExpiresMs <= store.NowMs)
        {
            return "expired";
        }

        return key.IsInactive ? "disabled" : "active";
    }

    private async Task<S3Identity> DescribeOwnAsync(S3CatalogView view, IPolicyHolder holder)
    {
        List<S3AppliedPolicy> policies = await DescribePoliciesAsync(view, holder.Policies, group: null);
        S3Identity identity = new(IdentityReference.Of(holder).KindName, holder.Name, policies);
        if (holder is RoleRecord role)
        {
            string? owner = NullIfEmpty(role.BucketOwner);
            S3RoleDetails details = new(role.TrustPolicy, role.MaxSessionSeconds, owner, ToTime(role.RevokedMs));
            return identity with { Role = details };
        }

        return holder is UserRecord user ? await AddUserAsync(view, identity, user) : identity;
    }

    private async Task<S3Identity> AddUserAsync(S3CatalogView view, S3Identity identity, UserRecord user)
    {
        List<string> missingGroups = [];
        foreach (string name in user.Groups)
        {
            if (await view.FindGroupAsync(name, token) is null)
            {
                missingGroups.Add(name);
            }
        }

        List<S3AccessKey> keys = [];
        foreach (string id in user.AccessKeys)
        {
            AccessKeyRecord? key = await view.FindKeyAsync(id, token);
            if (key?.User == user.Name)
            {
                keys.Add(DescribeKey(id, key));
            }
        }

        return identity with
        {
            IsPolicyOnly = user.IsPolicyOnly,
            IsSuspended = user.IsSuspended,
            Groups = user.Groups,
            MissingGroups = missingGroups,
            Keys = keys,
        };
    }

    private async Task<List<S3AppliedPolicy>> DescribePoliciesAsync(
        S3CatalogView view,
        IdentityPolicies? policies,
        string? group
    )
    {
        List<S3AppliedPolicy> described = [];
        foreach (Pair inline in policies?.Inline ?? [])
        {
            described.Add(new S3AppliedPolicy(inline.Name, IsInline: true, group, inline.Value));
        }

        foreach (string name in policies?.Attached ?? [])
        {
            ManagedPolicyRecord? stored = await view.FindPolicyAsync(name, token);
            described.Add(new S3AppliedPolicy(name, IsInline: false, group, stored?.Document));
        }

        return described;
    }
}
