using Cairn.Common;

namespace Cairn.Buckets.Catalog;

/// <summary>Changes the OpenID Connect providers whose tokens can be exchanged for the credentials of a role.</summary>
public sealed class ProviderDirectory(BucketStore store)
{
    /// <param name="template">The issuer and the audiences, and optionally keys, certificates and attributes.</param>
    public Task<ProviderRecord> AddAsync(ProviderRecord template, CancellationToken token)
    {
        string name = ProviderRules.GetName(template.Issuer);
        ProviderRules.Validate(template);
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<ProviderRecord> ApplyAsync(CatalogTransaction transaction)
        {
            // Nothing is taken over from a revoked record, which a thief may have written.
            ProviderRecord? existing = await transaction.GetAsync<ProviderRecord>(S3Catalog.Providers + name);
            IdentityRules.RequireNew(IsInEffect(existing) ? existing : null, "identity provider", name);

            IdentityEditor editor = new(store);
            await editor.CountCreationAsync(transaction, S3Catalog.Providers, IdentityRules.MaxProviders, token);
            ProviderRecord provider = new(template)
            {
                Name = name,
                Id = store.Options.NewId(),
                LockoutId = store.Catalog.LockoutId,
                Iam = editor.Stamp(template.Iam),
            };
            transaction.Set(S3Catalog.Providers + name, provider);
            transaction.Remove(S3Catalog.RemovedProviders + name);
            return provider;
        }
    }

    /// <param name="change">
    /// Changes the audiences, the keys, the certificates, the thumbprints or the attributes. It can be called several times.
    /// </param>
    public Task<ProviderRecord> UpdateAsync(
        ResourceReference name,
        Action<ProviderRecord> change,
        CancellationToken token
    )
    {
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<ProviderRecord> ApplyAsync(CatalogTransaction transaction)
        {
            ProviderRecord provider = await GetAsync(transaction, name);
            change(provider);
            ProviderRules.Validate(provider);
            transaction.Set(S3Catalog.Providers + name.Name, provider);
            return provider;
        }
    }

    /// <summary>
    /// Removes a provider, which ends the sessions that its tokens have started. The name is recorded, so that a recovery
    /// does not add the provider again.
    /// </summary>
    public Task<ProviderRecord> RemoveAsync(ResourceReference name, CancellationToken token)
    {
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<ProviderRecord> ApplyAsync(CatalogTransaction transaction)
        {
            ProviderRecord provider = await GetAsync(transaction, name);
            transaction.Remove(S3Catalog.Providers + name.Name);
            transaction.Set(S3Catalog.RemovedProviders + name.Name, new ReferenceRecord());
            return provider;
        }
    }

    /// <summary>Lists the providers whose names come after a given one, including any that are revoked.</summary>
    public IAsyncEnumerable<ProviderRecord> ListAsync(string after, CancellationToken token) =>
        store.Catalog.ListAsync<ProviderRecord>(S3Catalog.Providers, after, token);

    /// <summary>Removes the providers that predate the last lockout, and returns their number. It can be repeated.</summary>
    public async Task<int> RemoveRevokedAsync(CancellationToken token)
    {
        int count = 0;
        await foreach (ProviderRecord provider in ListAsync(after: "", token).Where(store.Catalog.IsRevoked))
        {
            await RemoveAsync(new ResourceReference(provider.Name, provider.Id), token);
            count++;
        }

        return count;
    }

    private static async Task<ProviderRecord> GetAsync(CatalogTransaction transaction, ResourceReference name)
    {
        ProviderRecord provider = await transaction.GetAsync<ProviderRecord>(S3Catalog.Providers + name.Name)
            ?? throw IdentityRules.CreateNoSuchEntity("identity provider", name.Name);
        S3Catalog.RequireIdentity("identity provider", name, provider.Id);
        return provider;
    }

    private bool IsInEffect(ProviderRecord? provider) => provider is not null && !store.Catalog.IsRevoked(provider);
}
