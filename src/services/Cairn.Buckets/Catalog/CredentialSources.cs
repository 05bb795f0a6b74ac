namespace Cairn.Buckets.Catalog;

/// <summary>The names of the records in the catalog through which a credential can be revoked.</summary>
/// <param name="AccessKey">The permanent key, or null for a session that was obtained with a provider's token.</param>
/// <param name="Role">The role of a session, or null.</param>
/// <param name="Provider">The identity provider of a session, or null.</param>
public readonly record struct CredentialSources(string? AccessKey, string? Role = null, string? Provider = null)
{
    /// <summary>Makes a transaction conditional on these records, and on that of the key's user.</summary>
    internal async Task ReadAsync(CatalogTransaction transaction)
    {
        if (AccessKey is not null)
        {
            AccessKeyRecord? key = await transaction.GetAsync<AccessKeyRecord>(S3Catalog.Keys + AccessKey);
            if (key is not null)
            {
                await transaction.GetAsync<UserRecord>(S3Catalog.Users + key.User);
            }
        }

        if (Role is not null)
        {
            await transaction.GetAsync<RoleRecord>(S3Catalog.Roles + Role);
        }

        if (Provider is not null)
        {
            await transaction.GetAsync<ProviderRecord>(S3Catalog.Providers + Provider);
        }
    }
}
