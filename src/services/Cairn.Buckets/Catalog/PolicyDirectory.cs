using Cairn.Buckets.Policies;
using Cairn.Common;

namespace Cairn.Buckets.Catalog;

/// <summary>Changes the stored policies. The <see cref="BuiltInPolicies"/> have no records, and cannot be changed.</summary>
public sealed class PolicyDirectory(BucketStore store)
{
    /// <param name="template">The name, the document, and optionally attributes.</param>
    public Task<ManagedPolicyRecord> CreateAsync(ManagedPolicyRecord template, CancellationToken token)
    {
        IdentityRules.ValidateName("policy", template.Name);
        IdentityRules.RequireNew(BuiltInPolicies.Find(template.Name), "built-in policy", template.Name);
        IdentityRules.ValidateAttributes(template.Iam);
        IdentityRules.ParsePolicy(template.Document);
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<ManagedPolicyRecord> ApplyAsync(CatalogTransaction transaction)
        {
            string entryName = S3Catalog.Policies + template.Name;
            ManagedPolicyRecord? existing = await transaction.GetAsync<ManagedPolicyRecord>(entryName);
            IdentityRules.RequireNew(existing, "policy", template.Name);

            IdentityEditor editor = new(store);
            await editor.CountCreationAsync(transaction, S3Catalog.Policies, IdentityRules.MaxStoredPolicies, token);
            ManagedPolicyRecord policy = new(template)
            {
                Id = store.Options.NewId(),
                Version = 1,
                Iam = editor.Stamp(template.Iam),
            };
            transaction.Set(entryName, policy);
            return policy;
        }
    }

    /// <summary>Replaces the document with a new version, for all identities to which the policy is attached.</summary>
    public Task<ManagedPolicyRecord> SetDocumentAsync(ResourceReference name, string document, CancellationToken token)
    {
        IdentityRules.ParsePolicy(document);
        return UpdateAsync(name, Replace, token);

        void Replace(ManagedPolicyRecord policy)
        {
            policy.Document = document;
            policy.Version++;
        }
    }

    /// <summary>Changes the description or the tags.</summary>
    /// <param name="change">Can be called several times.</param>
    public Task<ManagedPolicyRecord> UpdateAttributesAsync(
        ResourceReference name,
        Action<IamAttributes> change,
        CancellationToken token
    )
    {
        return UpdateAsync(name, Change, token);

        void Change(ManagedPolicyRecord policy)
        {
            policy.Iam ??= new IamAttributes();
            change(policy.Iam);
            IdentityRules.ValidateAttributes(policy.Iam);
        }
    }

    /// <summary>Removes a policy that is not attached to anything.</summary>
    public Task<ManagedPolicyRecord> RemoveAsync(ResourceReference name, CancellationToken token)
    {
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<ManagedPolicyRecord> ApplyAsync(CatalogTransaction transaction)
        {
            ManagedPolicyRecord policy = await GetStoredAsync(transaction, name);
            string entryName = S3Catalog.Policies + name.Name;
            await new IdentityLinks(store).RemoveTargetAsync(transaction, entryName, $"policy '{name}'", token);
            return policy;
        }
    }

    /// <summary>Lists the stored policies whose names come after a given one.</summary>
    public IAsyncEnumerable<ManagedPolicyRecord> ListAsync(string after, CancellationToken token) =>
        store.Catalog.ListAsync<ManagedPolicyRecord>(S3Catalog.Policies, after, token);

    /// <summary>Lists the groups, roles and users to which a stored or built-in policy is attached.</summary>
    public IAsyncEnumerable<IdentityReference> ListAttachmentsAsync(string name, CancellationToken token) =>
        new IdentityLinks(store).ListHoldersAsync(S3Catalog.Policies + name, token);

    public ValueTask<int> CountAttachmentsAsync(string name, CancellationToken token) =>
        ListAttachmentsAsync(name, token).CountAsync(token);

    private static async Task<ManagedPolicyRecord> GetStoredAsync(
        CatalogTransaction transaction,
        ResourceReference name
    )
    {
        bool isBuiltIn = BuiltInPolicies.Find(name.Name) is not null;
        IdentityRules.Require(!isBuiltIn, $"The policy '{name}' is built in, so it cannot be changed or removed.");

        ManagedPolicyRecord policy = await transaction.GetAsync<ManagedPolicyRecord>(S3Catalog.Policies + name.Name)
            ?? throw IdentityRules.CreateNoSuchEntity("policy", name.Name);
        S3Catalog.RequireIdentity("policy", name, policy.Id);
        return policy;
    }

    private Task<ManagedPolicyRecord> UpdateAsync(
        ResourceReference name,
        Action<ManagedPolicyRecord> change,
        CancellationToken token
    )
    {
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<ManagedPolicyRecord> ApplyAsync(CatalogTransaction transaction)
        {
            ManagedPolicyRecord policy = await GetStoredAsync(transaction, name);
            change(policy);
            transaction.Set(S3Catalog.Policies + name.Name, policy);
            return policy;
        }
    }
}
