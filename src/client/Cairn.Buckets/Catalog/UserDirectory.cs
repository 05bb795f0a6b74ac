namespace Cairn.Buckets.Catalog;

/// <summary>Changes users and their access keys.</summary>
public sealed class UserDirectory(S3Catalog catalog)
{
    private const int MaxKeys = 100;

    /// <param name="keyId">The user's first access key.</param>
    /// <param name="reuseName">
    /// Whether to accept the name of a removed user, which ACLs and policies may still refer to.
    /// </param>
    public Task<UserRecord> CreateAsync(
        UserRecord user,
        string keyId,
        string secret,
        bool reuseName,
        CancellationToken token
    ) =>
        catalog.UpdateAsync(
            async transaction =>
            {
                Require(
                    IsToken(user.Name, 1, 64, "._-@+="),
                    $"The user name '{user.Name}' is not 1 to 64 letters, digits and characters from ._-@+=."
                );
                RequireNew(
                    await transaction.GetAsync<UserRecord>(S3Catalog.Users + user.Name),
                    $"The user '{user.Name}' already exists."
                );
                RequireNew(
                    reuseName ? null : await transaction.GetAsync<ReferenceRecord>(S3Catalog.RemovedUsers + user.Name),
                    $"A user '{user.Name}' was removed, and a new one would get its rights in ACLs and policies; "
                        + "use --reuse-name to accept that."
                );
                UserRecord created = user.Clone();
                transaction.Set(S3Catalog.RemovedUsers + user.Name, null);
                await AddKeyAsync(transaction, created, keyId, secret);
                return await SaveAsync(transaction, "", created);
            },
            token
        );

    /// <param name="change">Changes anything but the name and the keys. It can be called several times.</param>
    public Task<UserRecord> UpdateAsync(string name, Action<UserRecord> change, CancellationToken token) =>
        UpdateAsync(
            name,
            (_, user) =>
            {
                change(user);
                return Task.CompletedTask;
            },
            token
        );

    public Task<UserRecord> AddKeyAsync(string name, string keyId, string secret, CancellationToken token) =>
        UpdateAsync(name, (transaction, user) => AddKeyAsync(transaction, user, keyId, secret), token);

    public Task<UserRecord> RemoveKeyAsync(string name, string keyId, CancellationToken token) =>
        UpdateAsync(
            name,
            (transaction, user) =>
            {
                transaction.Set(
                    user.AccessKeys.Remove(keyId)
                        ? S3Catalog.Keys + keyId
                        : throw new S3Exception(S3Error.NoSuchKey, $"The user '{name}' has no access key '{keyId}'."),
                    null
                );
                return Task.CompletedTask;
            },
            token
        );

    public Task<UserRecord> RemoveAsync(string name, CancellationToken token) =>
        catalog.UpdateAsync(
            async transaction =>
            {
                UserRecord user = await transaction.GetUserAsync(name);
                if (user.Buckets > 0)
                {
                    throw new S3Exception(
                        S3Error.DeleteConflict,
                        $"The user '{name}' owns buckets. Remove them first, or suspend the user."
                    );
                }

                foreach (string entry in user.AccessKeys.Select(static id => S3Catalog.Keys + id))
                {
                    transaction.Set(entry, null);
                }

                transaction.Set(S3Catalog.Emails + user.Email, null);
                transaction.Set(S3Catalog.Users + name, null);
                transaction.Set(S3Catalog.RemovedUsers + name, new ReferenceRecord { Name = name });
                return user;
            },
            token
        );

    private static bool IsToken(string text, int min, int max, string punctuation) =>
        text.Length >= min
        && text.Length <= max
        && text.All(c => char.IsAsciiLetterOrDigit(c) || punctuation.Contains(c, StringComparison.Ordinal));

    private static void Require(bool isValid, string message) =>
        _ = isValid ? 0 : throw new S3Exception(S3Error.InvalidArgument, message);

    private static void RequireNew(object? existing, string message) =>
        _ = existing is null ? 0 : throw new S3Exception(S3Error.EntityAlreadyExists, message);

    private static async Task AddKeyAsync(CatalogTransaction transaction, UserRecord user, string id, string secret)
    {
        Require(IsToken(id, 3, 128, "._-"), "An access key is 3 to 128 letters, digits and characters from ._-.");
        Require(
            IsToken(secret, 16, 128, "._-+/="),
            "A secret key is 16 to 128 letters, digits and characters from ._-+/=."
        );
        Require(user.AccessKeys.Count < MaxKeys, $"A user can have {MaxKeys} access keys.");
        RequireNew(
            await transaction.GetAsync<AccessKeyRecord>(S3Catalog.Keys + id),
            $"The access key '{id}' already exists."
        );
        user.AccessKeys.Add(id);
        transaction.Set(S3Catalog.Keys + id, new AccessKeyRecord { User = user.Name, Secret = secret });
    }

    private static async Task<UserRecord> SaveAsync(CatalogTransaction transaction, string oldEmail, UserRecord user)
    {
        Require(
            user.DisplayName.Length <= 128 && !user.DisplayName.Any(char.IsControl),
            "A display name has up to 128 printable characters."
        );
        Require(IsToken(user.Email, 0, 254, "._-@+="), $"The email address '{user.Email}' is invalid.");
        Require(
            user.MaxBuckets >= 0 && user.Quota is not ({ MaxBytes: < 0 } or { MaxObjects: < 0 }),
            "A limit cannot be negative."
        );
        user.Email = user.Email.ToLowerInvariant();
        if (user.Email != oldEmail)
        {
            RequireNew(
                await transaction.GetAsync<ReferenceRecord>(S3Catalog.Emails + user.Email),
                $"Another user has the address '{user.Email}'."
            );
            transaction.Set(S3Catalog.Emails + oldEmail, null);
            transaction.Set(
                S3Catalog.Emails + user.Email,
                user.Email.Length == 0 ? null : new ReferenceRecord { Name = user.Name }
            );
        }

        transaction.Set(S3Catalog.Users + user.Name, user);
        return user;
    }

    private Task<UserRecord> UpdateAsync(
        string name,
        Func<CatalogTransaction, UserRecord, Task> change,
        CancellationToken token
    ) =>
        catalog.UpdateAsync(
            async transaction =>
            {
                UserRecord user = await transaction.GetUserAsync(name);
                string email = user.Email;
                await change(transaction, user);
                return await SaveAsync(transaction, email, user);
            },
            token
        );
}
