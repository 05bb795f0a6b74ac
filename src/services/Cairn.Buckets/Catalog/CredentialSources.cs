namespace Cairn.Buckets.Catalog;

/// <summary>The names of the records in the catalog through which a credential can be revoked.</summary>
/// <param name="AccessKey">The permanent key, or null for a session that was obtained with a provider's token.</param>
/// <param name="Role">The role of a session, or null.</param>
/// <param name="Provider">The identity provider of a session, or null.</param>
public readonly record struct CredentialSources(string? AccessKey, string? Role = null, string? Provider = null)
{
    /// <summary>Makes a transaction conditional on these records, and on that of the key's user.</summary>
    /// <param name="view">The view in which the credential has been found to be valid.</param>
    /// <returns>False if the transaction sees a change that the view lacks, which may be a revocation.</returns>
    internal async Task<bool> TryPinAsync(CatalogTransaction transaction, S3CatalogView view, CancellationToken token)
    {
        if (!await IsUnchangedAsync<RoleRecord>(S3Catalog.Roles, Role))
        {
            return false;
        }

        if (!await IsUnchangedAsync<ProviderRecord>(S3Catalog.Providers, Provider))
        {
            return false;
        }

        if (AccessKey is null)
        {
            return true;
        }

        // Keys and users also change for harmless reasons, so only the fields that revoke them are checked.
        AccessKeyRecord? known = await view.FindKeyAsync(AccessKey, token);
        AccessKeyRecord? key = await transaction.GetAsync<AccessKeyRecord>(S3Catalog.Keys + AccessKey);
        if (key is null || key.IsInactive || key.Id != known?.Id)
        {
            return false;
        }

        UserRecord? user = await transaction.GetAsync<UserRecord>(S3Catalog.Users + key.User);
        return user is not null && !user.IsSuspended;

        async Task<bool> IsUnchangedAsync<T>(string prefix, string? name)
            where T : class, IMessage, new()
        {
            if (name is null)
            {
                return true;
            }

            T? before = await view.FindAsync<T>(prefix, name, token);
            T? now = await transaction.GetAsync<T>(prefix + name);
            return Equals(before, now);
        }
    }
}
