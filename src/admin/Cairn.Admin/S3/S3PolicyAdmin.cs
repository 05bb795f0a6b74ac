using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Admin.S3;

/// <summary>Manages the stored policies, which <see cref="S3IdentityAdmin"/> attaches to users, groups and roles.</summary>
/// <remarks>
/// This needs the same capabilities as <see cref="S3Admin"/>. A document has up to 20 KiB, and is refused if one of its
/// statements can never apply.
/// </remarks>
public sealed class S3PolicyAdmin
{
    private readonly S3Admin _s3;

    internal S3PolicyAdmin(S3Admin s3) => _s3 = s3;

    /// <summary>Returns a reference to the policy that has a name now.</summary>
    public async Task<ResourceReference> ResolveAsync(string name, CancellationToken cancellationToken = default)
    {
        ManagedPolicyRecord policy = await _s3.RunAsync(
            store => ReadAsync(store, name, cancellationToken),
            cancellationToken
        );
        return new ResourceReference(name, policy.Id);
    }

    /// <summary>Describes a stored or built-in policy.</summary>
    public Task<S3StoredPolicy> GetAsync(string name, CancellationToken cancellationToken = default)
    {
        return _s3.RunAsync(DescribeAsync, cancellationToken);

        async Task<S3StoredPolicy> DescribeAsync(BucketStore store)
        {
            ManagedPolicyRecord policy = await ReadAsync(store, name, cancellationToken);
            return await new S3IdentityReader(store, cancellationToken).DescribePolicyAsync(policy);
        }
    }

    /// <summary>Stores a new policy. It has no effect until it is attached.</summary>
    public Task<S3RightsChange> CreateAsync(string name, string document, CancellationToken cancellationToken = default)
    {
        return _s3.RunAsync(RunAsync, cancellationToken);

        async Task<S3RightsChange> RunAsync(BucketStore store)
        {
            ManagedPolicyRecord template = new() { Name = name, Document = document };
            ManagedPolicyRecord created = await store.Identities.Policies.CreateAsync(template, cancellationToken);
            S3StoredPolicy after = await new S3IdentityReader(store, cancellationToken).DescribePolicyAsync(created);
            return S3RightsChange.Between($"created the policy {name}", before: [], after.FormatLines());
        }
    }

    /// <summary>Replaces the document of a policy, for all identities to which it is attached.</summary>
    public Task<S3RightsChange> SetAsync(
        ResourceReference name,
        string document,
        CancellationToken cancellationToken = default
    )
    {
        return _s3.RunAsync(RunAsync, cancellationToken);

        async Task<S3RightsChange> RunAsync(BucketStore store)
        {
            ManagedPolicyRecord old = await ReadAsync(store, name.Name, cancellationToken);
            ManagedPolicyRecord changed = await store.Identities.Policies.SetDocumentAsync(
                name,
                document,
                cancellationToken
            );
            S3StoredPolicy after = await new S3IdentityReader(store, cancellationToken).DescribePolicyAsync(changed);
            S3StoredPolicy before = after with { Document = old.Document };

            string message = $"changed the policy {name}, which has {after.AttachedTo.Count} attachment(s)";
            return S3RightsChange.Between(message, before.FormatLines(), after.FormatLines());
        }
    }

    /// <summary>Removes a policy that is not attached to anything.</summary>
    public Task<S3RightsChange> RemoveAsync(ResourceReference name, CancellationToken cancellationToken = default)
    {
        return _s3.RunAsync(RunAsync, cancellationToken);

        async Task<S3RightsChange> RunAsync(BucketStore store)
        {
            ManagedPolicyRecord removed = await store.Identities.Policies.RemoveAsync(name, cancellationToken);
            S3StoredPolicy before = await new S3IdentityReader(store, cancellationToken).DescribePolicyAsync(removed);
            return S3RightsChange.Between($"removed the policy {name}", before.FormatLines(), after: []);
        }
    }

    private static async Task<ManagedPolicyRecord> ReadAsync(BucketStore store, string name, CancellationToken token)
    {
        S3CatalogView view = await store.Catalog.GetViewAsync();
        return await view.FindPolicyAsync(name, token) ?? throw IdentityRules.CreateNoSuchEntity("policy", name);
    }
}
