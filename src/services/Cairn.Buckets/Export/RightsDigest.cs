using System.Security.Cryptography;
using System.Text;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Policies;

namespace Cairn.Buckets.Export;

/// <summary>
/// A digest of all policies that apply to a user or a role. A description refers to groups and policies by name, and
/// the digest shows whether those names mean the same in the cluster into which it is imported. For a role, it also
/// covers which tokens its identity providers accept.
/// </summary>
internal static class RightsDigest
{
    private const string Unknown = "unknown";

    /// <returns>Empty for a user with owner rights and no policies, as all users of release 0.1 are.</returns>
    public static async Task<string> ComputeAsync(S3CatalogView view, IPolicyHolder holder, CancellationToken token)
    {
        List<IdentityPolicies?> sources = [holder.Policies];
        foreach (string name in (holder as UserRecord)?.Groups ?? [])
        {
            GroupRecord? group = await view.FindGroupAsync(name, token);
            if (group is null)
            {
                return Unknown;
            }

            sources.Add(group.Policies);
        }

        SortedSet<string> parts = new(StringComparer.Ordinal);
        foreach (IdentityPolicies policies in sources.OfType<IdentityPolicies>())
        {
            parts.UnionWith(policies.Inline.Select(static policy => Hash(policy.Value)));
            foreach (string name in policies.Attached)
            {
                ManagedPolicyRecord? policy = await view.FindPolicyAsync(name, token);
                if (policy is null)
                {
                    return Unknown;
                }

                parts.Add(Hash(policy.Document));
            }
        }

        if (holder is UserRecord { IsPolicyOnly: true })
        {
            parts.Add("policy-only");
        }

        if (holder is RoleRecord role)
        {
            foreach (string name in TrustPolicies.ListProviders(Callers.GetTrustPolicy(role)))
            {
                parts.Add(Hash(await view.FindProviderAsync(name, token)));
            }
        }

        return parts.Count == 0 ? "" : Hash(string.Join(' ', parts));
    }

    /// <summary>Whether an identity has the rights of a digest. That is never certain if a group or policy is missing.</summary>
    public static async Task<bool> MatchesAsync(
        S3Catalog catalog,
        IPolicyHolder holder,
        string digest,
        CancellationToken token
    )
    {
        S3CatalogView view = await catalog.GetViewAsync();
        return digest != Unknown && digest == await ComputeAsync(view, holder, token);
    }

    private static string Hash(ProviderRecord? provider)
    {
        if (provider is null)
        {
            return "missing-provider";
        }

        string[] settings = [provider.Issuer, provider.Keys, provider.CaCertificates, .. provider.Audiences];
        return Hash(string.Join(' ', settings.Select(Hash)));
    }

    private static string Hash(string text) => Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(text)));
}
