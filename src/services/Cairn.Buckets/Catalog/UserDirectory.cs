using System.Text;
using Cairn.Buckets.Export;
using Cairn.Common;

namespace Cairn.Buckets.Catalog;

/// <summary>Changes users and their access keys.</summary>
public sealed class UserDirectory(BucketStore store)
{
    /// <summary>The number of buckets that a new user can own, unless another is chosen.</summary>
    public const int DefaultMaxBuckets = 1000;

    private const int MaxKeys = 100;
    private const int MaxRestrictionBytes = 96 << 10;
    private const int MaxDisplayNameLength = 128;

    /// <summary>Creates a user, optionally with policies and groups.</summary>
    /// <param name="key">The user's first access key, or null.</param>
    /// <param name="reuseName">
    /// Whether to accept the name of a removed user, which ACLs and policies may still refer to.
    /// </param>
    public Task<UserRecord> CreateAsync(UserRecord user, NewAccessKey? key, bool reuseName, CancellationToken token)
    {
        ValidateOptions(key);
        return store.Catalog.UpdateAsync(transaction => AddUserAsync(transaction, user, key, reuseName, token), token);
    }

    /// <summary>Creates a user with one access key that is not restricted.</summary>
    public Task<UserRecord> CreateAsync(
        UserRecord user,
        string keyId,
        string secret,
        SecretSealer seal,
        bool reuseName,
        CancellationToken token
    ) => CreateAsync(user, new NewAccessKey(keyId, secret, seal), reuseName, token);

    /// <summary>
    /// Creates a user with its access keys. If the name is taken, that user keeps its attributes, and gets the keys and a
    /// suspension only if it awaits its keys. The user is also suspended if it does not get the rights that it had, because a
    /// group or a policy differs.
    /// </summary>
    /// <exception cref="S3Exception">The description is invalid, or another user has one of its keys or its address.</exception>
    public Task<UserRecord> ImportAsync(UserDescription description, SecretSealer seal, CancellationToken token)
    {
        UserRecord settings = description.Settings ?? new UserRecord();
        ValidateName(settings.Name);
        KeyDescription[] keys = [.. CatalogTransfer.ListKeys(description)];
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<UserRecord> ApplyAsync(CatalogTransaction transaction)
        {
            UserRecord? existing = await transaction.GetAsync<UserRecord>(S3Catalog.Users + settings.Name);
            bool hasNothingToAdd = keys.Length == 0 && !settings.IsSuspended;
            if (existing is not null && (!existing.AwaitsKeys || hasNothingToAdd))
            {
                return existing;
            }

            IdentityEditor editor = new(store);
            if (existing is null)
            {
                await editor.CountCreationAsync(transaction, S3Catalog.Users, IdentityRules.MaxUsers, token);
            }

            // The keys of a suspended user must not start to work because an earlier import has created that user.
            UserRecord user = existing?.Clone() ?? new UserRecord(settings) { Id = store.Options.NewId(), Buckets = 0 };
            bool hasSameRights = await RightsDigest.MatchesAsync(store.Catalog, user, description.Rights, token);
            user.IsSuspended |= settings.IsSuspended || !hasSameRights;
            user.AccessKeys.Clear();

            // A later recovery must not add the keys that the removal of a user has revoked. Adding a key clears this flag.
            ReferenceRecord? removal = await transaction.GetAsync<ReferenceRecord>(S3Catalog.RemovedUsers + user.Name);
            user.AwaitsKeys = removal is null || removal.AwaitedKeys;
            foreach (KeyDescription key in keys)
            {
                await AddKeyAsync(transaction, user, ToNewKey(key, seal));
            }

            // A reference to a missing group or policy is kept, because it denies everything.
            transaction.Remove(S3Catalog.RemovedUsers + user.Name);
            await SaveAttributesAsync(transaction, oldEmail: existing?.Email ?? "", user);
            editor.Write(transaction, existing, user);
            return user;
        }
    }

    /// <summary>Changes the attributes of a user.</summary>
    /// <param name="change">Changes anything but the name and the keys. It can be called several times.</param>
    public Task<UserRecord> UpdateAsync(ResourceReference name, Action<UserRecord> change, CancellationToken token)
    {
        return UpdateAsync(name, ApplyAsync, token);

        Task ApplyAsync(CatalogTransaction transaction, UserRecord user)
        {
            change(user);
            return Task.CompletedTask;
        }
    }

    /// <summary>Adds an access key to a user, and returns the key's record.</summary>
    public Task<AccessKeyRecord> AddKeyAsync(ResourceReference name, NewAccessKey key, CancellationToken token)
    {
        ValidateOptions(key);
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<AccessKeyRecord> ApplyAsync(CatalogTransaction transaction)
        {
            UserRecord user = await transaction.GetUserAsync(name);
            await RequireRoomAsync(transaction, user, key.Restriction);
            AccessKeyRecord added = await AddKeyAsync(transaction, user, key);
            transaction.Set(S3Catalog.Users + user.Name, user);
            return added;
        }
    }

    /// <summary>Enables or disables an access key, and returns its record.</summary>
    public Task<AccessKeyRecord> SetKeyActiveAsync(
        string name,
        ResourceReference key,
        bool isActive,
        CancellationToken token
    )
    {
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<AccessKeyRecord> ApplyAsync(CatalogTransaction transaction)
        {
            AccessKeyRecord record = await transaction.GetKeyAsync(name, key);
            record.IsInactive = !isActive;
            transaction.Set(S3Catalog.Keys + key.Name, record);
            return record;
        }
    }

    public Task<UserRecord> RemoveKeyAsync(string name, ResourceReference key, CancellationToken token)
    {
        return UpdateAsync(name, ApplyAsync, token);

        async Task ApplyAsync(CatalogTransaction transaction, UserRecord user)
        {
            // This throws unless the user has the key, and makes the transaction conditional on the key's record.
            await transaction.GetKeyAsync(name, key);

            user.AccessKeys.Remove(key.Name);
            transaction.Remove(S3Catalog.Keys + key.Name);
        }
    }

    /// <summary>Removes the access keys that are revoked, also from their users' lists. It can be repeated.</summary>
    /// <returns>The number of keys that it has removed.</returns>
    public async Task<int> RemoveRevokedKeysAsync(CancellationToken token)
    {
        // A thief may have written keys without users, and users who list missing keys, so the two are cleaned
        // separately.
        int count = 0;
        await foreach ((string id, _) in store.Catalog.ListKeysAsync(token))
        {
            bool isRemoved = await store.Catalog.UpdateAsync(
                transaction => TryRemoveRevokedKeyAsync(transaction, id),
                token
            );
            count += isRemoved ? 1 : 0;
        }

        await foreach (UserRecord user in store.Catalog.ListUsersAsync(token))
        {
            await store.Catalog.UpdateAsync(transaction => DropMissingKeysAsync(transaction, user.Name), token);
        }

        return count;
    }

    /// <summary>Returns a reference to the user who has a name now.</summary>
    public async Task<ResourceReference> ResolveAsync(string name, CancellationToken token)
    {
        UserRecord user = await store.Catalog.UpdateAsync(transaction => transaction.GetUserAsync(name), token);
        return new ResourceReference(name, user.Id);
    }

    /// <summary>Returns a reference to an access key that a user has now.</summary>
    public async Task<ResourceReference> ResolveKeyAsync(string name, string keyId, CancellationToken token)
    {
        AccessKeyRecord key = await store.Catalog.UpdateAsync(
            transaction => transaction.GetKeyAsync(name, keyId),
            token
        );
        return new ResourceReference(keyId, key.Id);
    }

    /// <summary>
    /// Removes a user who owns no buckets. The name is recorded, so that it is not reused by accident.
    /// </summary>
    public Task<UserRecord> RemoveAsync(ResourceReference name, CancellationToken token) =>
        RemoveAsync(name, Dependents.Remove, token);

    /// <summary>Removes a user who owns no buckets.</summary>
    /// <param name="dependents">What happens if it has access keys, groups or policies.</param>
    public Task<UserRecord> RemoveAsync(ResourceReference name, Dependents dependents, CancellationToken token) =>
        store.Catalog.UpdateAsync(transaction => RemoveUserAsync(transaction, name, dependents), token);

    /// <summary>
    /// Removes a user's entries from the catalog, leaves a tombstone, and returns the removed record.
    /// </summary>
    private static async Task<UserRecord> RemoveUserAsync(
        CatalogTransaction transaction,
        ResourceReference name,
        Dependents dependents
    )
    {
        UserRecord user = await transaction.GetUserAsync(name);
        if (user.Buckets > 0)
        {
            throw new S3Exception(
                S3Error.DeleteConflict,
                $"The user '{name}' owns {user.Buckets} bucket(s); list them with 'cairn s3 buckets --user {name}', "
                    + "and run 'cairn s3 bucket transfer' or 'cairn s3 bucket rm' for each."
            );
        }

        foreach (string keyId in user.AccessKeys)
        {
            transaction.Remove(S3Catalog.Keys + keyId);
        }

        transaction.Remove(S3Catalog.Emails + user.Email);
        IdentityEditor.Remove(transaction, user, dependents);
        transaction.Set(S3Catalog.RemovedUsers + user.Name, IdentityEditor.CreateTombstone(user));
        return user;
    }

    /// <summary>
    /// Returns whether a text has a valid length, and only ASCII letters, digits and the given punctuation.
    /// </summary>
    private static bool IsToken(string text, int minLength, int maxLength, string punctuation)
    {
        if (text.Length < minLength || text.Length > maxLength)
        {
            return false;
        }

        return text.All(c => char.IsAsciiLetterOrDigit(c) || punctuation.Contains(c, StringComparison.Ordinal));
    }

    private static void Require(bool isValid, string message)
    {
        if (!isValid)
        {
            throw new S3Exception(S3Error.InvalidArgument, message);
        }
    }

    private static void RequireNew(object? existing, string message)
    {
        if (existing is not null)
        {
            throw new S3Exception(S3Error.EntityAlreadyExists, message);
        }
    }

    /// <summary>Removes the access keys that a user does not have from that user's list.</summary>
    /// <returns>The user, or null if there is none.</returns>
    private static async Task<UserRecord?> DropMissingKeysAsync(CatalogTransaction transaction, string name)
    {
        UserRecord? user = await transaction.GetAsync<UserRecord>(S3Catalog.Users + name);
        if (user is null)
        {
            return null;
        }

        foreach (string id in user.AccessKeys.ToArray())
        {
            AccessKeyRecord? key = await transaction.GetAsync<AccessKeyRecord>(S3Catalog.Keys + id);
            if (key?.User != name)
            {
                user.AccessKeys.Remove(id);
            }
        }

        transaction.Set(S3Catalog.Users + name, user);
        return user;
    }

    private async Task<bool> TryRemoveRevokedKeyAsync(CatalogTransaction transaction, string id)
    {
        AccessKeyRecord? key = await transaction.GetAsync<AccessKeyRecord>(S3Catalog.Keys + id);
        if (key is null || !store.Catalog.IsRevoked(key))
        {
            return false;
        }

        transaction.Remove(S3Catalog.Keys + id);
        return true;
    }

    /// <summary>Adds an access key to the catalog and to the user's record, which the caller must then save.</summary>
    private async Task<AccessKeyRecord> AddKeyAsync(CatalogTransaction transaction, UserRecord user, NewAccessKey key)
    {
        AccessKeyRecord record = key.CreateRecord(user.Name);
        IdentityRules.RequireWithinLimit(user.AccessKeys.Count < MaxKeys, $"A user can have {MaxKeys} access keys.");

        AccessKeyRecord? existing = await transaction.GetAsync<AccessKeyRecord>(S3Catalog.Keys + key.Id);
        RequireNew(existing, $"The access key '{key.Id}' already exists.");

        user.AccessKeys.Add(key.Id);
        user.AwaitsKeys = false;
        record.Id = store.Options.NewId();
        record.LockoutId = store.Catalog.LockoutId;
        record.CreatedMs = key.CreatedMs == 0 ? store.NowMs : key.CreatedMs;
        transaction.Set(S3Catalog.Keys + key.Id, record);
        return record;
    }

    private void ValidateOptions(NewAccessKey? key)
    {
        if (key is null)
        {
            return;
        }

        Require(key.ExpiresMs == 0 || key.ExpiresMs > store.NowMs, "The access key would already have expired.");
        if (key.Restriction.Length > 0)
        {
            IdentityRules.ParsePolicy(key.Restriction);
        }
    }

    private static void ValidateName(string name)
    {
        bool isValid = IsToken(name, minLength: 1, maxLength: 64, "._-@+=");
        Require(isValid, $"The user name '{name}' is not 1 to 64 letters, digits and characters from ._-@+=.");
    }

    private static void ValidateAttributes(UserRecord user)
    {
        bool isValidDisplayName =
            user.DisplayName.Length <= MaxDisplayNameLength && !user.DisplayName.Any(char.IsControl);
        Require(isValidDisplayName, "A display name has up to 128 printable characters.");

        bool isValidEmail = IsToken(user.Email, minLength: 0, maxLength: 254, "._-@+=");
        Require(isValidEmail, $"The email address '{user.Email}' is invalid.");

        QuotaRecord? quota = user.Quota;
        bool hasNegativeQuota = quota is not null && (quota.MaxBytes < 0 || quota.MaxObjects < 0);
        Require(user.MaxBuckets >= 0 && user.MaxConfigBytes >= 0 && !hasNegativeQuota, "A limit cannot be negative.");
        Require(user.MaxRequestRate >= 0 && user.MaxBandwidth >= 0, "A rate limit cannot be negative.");
    }

    private static NewAccessKey ToNewKey(KeyDescription key, SecretSealer seal)
    {
        AccessKeyRecord settings = key.Settings ?? new AccessKeyRecord();
        return new NewAccessKey(key.Name, key.Secret, seal)
        {
            Restriction = settings.Restriction,
            RestrictionSummary = settings.RestrictionSummary,
            ExpiresMs = settings.ExpiresMs,
            IsInactive = settings.IsInactive,
            CreatedMs = settings.CreatedMs,
            CreatedBy = settings.CreatedBy,
            AllowsShortSecret = true,
        };
    }

    /// <summary>Refuses a further restriction if an import could no longer write all keys of the user at once.</summary>
    private static async Task RequireRoomAsync(CatalogTransaction transaction, UserRecord user, string restriction)
    {
        if (restriction.Length == 0)
        {
            return;
        }

        int bytes = Encoding.UTF8.GetByteCount(restriction);
        foreach (string id in user.AccessKeys)
        {
            AccessKeyRecord? key = await transaction.GetAsync<AccessKeyRecord>(S3Catalog.Keys + id);
            bytes += Encoding.UTF8.GetByteCount(key?.Restriction ?? "");
        }

        IdentityRules.RequireWithinLimit(
            bytes <= MaxRestrictionBytes,
            $"The restrictions of all keys of a user can have {MaxRestrictionBytes >> 10} KiB together."
        );
    }

    /// <summary>Validates and stores a user.</summary>
    /// <param name="oldEmail">The address that is stored now, or empty if there is none.</param>
    private async Task<UserRecord> SaveAsync(CatalogTransaction transaction, string oldEmail, UserRecord user)
    {
        await SaveAttributesAsync(transaction, oldEmail, user);
        await new IdentityEditor(store).SaveAsync(transaction, user);
        return user;
    }

    /// <summary>Validates a user's attributes, and updates the entry that maps the email address to the user.</summary>
    /// <param name="oldEmail">The address that is stored now, or empty if there is none.</param>
    private static async Task SaveAttributesAsync(CatalogTransaction transaction, string oldEmail, UserRecord user)
    {
        ValidateAttributes(user);

        user.Email = user.Email.ToLowerInvariant();
        if (user.Email != oldEmail)
        {
            string emailEntry = S3Catalog.Emails + user.Email;
            ReferenceRecord? otherUser = await transaction.GetAsync<ReferenceRecord>(emailEntry);
            RequireNew(otherUser, $"Another user has the address '{user.Email}'.");

            transaction.Remove(S3Catalog.Emails + oldEmail);
            if (user.Email.Length == 0)
            {
                // A user without an address has no such entry.
                transaction.Remove(emailEntry);
            }
            else
            {
                transaction.Set(emailEntry, new ReferenceRecord { Name = user.Name });
            }
        }
    }

    /// <summary>Adds a user, and any first access key, to the catalog, and returns the stored record.</summary>
    private async Task<UserRecord> AddUserAsync(
        CatalogTransaction transaction,
        UserRecord user,
        NewAccessKey? key,
        bool reuseName,
        CancellationToken token
    )
    {
        string name = user.Name;
        ValidateName(name);

        UserRecord? existing = await transaction.GetAsync<UserRecord>(S3Catalog.Users + name);
        RequireNew(existing, $"The user '{name}' already exists.");

        // The catalog keeps a tombstone for each removed user.
        if (!reuseName)
        {
            ReferenceRecord? removed = await transaction.GetAsync<ReferenceRecord>(S3Catalog.RemovedUsers + name);
            RequireNew(
                removed,
                $"A user '{name}' was removed, and a new one would get its rights in ACLs and policies; "
                    + "use --reuse-name to accept that."
            );
        }

        SettingsRecord? settings = await transaction.GetAsync<SettingsRecord>(S3Catalog.Settings);
        UserRecord created = user.Clone();
        created.Id = store.Options.NewId();
        created.Quota ??= settings?.DefaultQuota;
        transaction.Remove(S3Catalog.RemovedUsers + name);
        if (key is not null)
        {
            await AddKeyAsync(transaction, created, key);
        }

        IdentityEditor editor = new(store);
        created.Iam = editor.Stamp(user.Iam);
        await editor.CountCreationAsync(transaction, S3Catalog.Users, IdentityRules.MaxUsers, token);
        return await SaveAsync(transaction, oldEmail: "", created);
    }

    /// <summary>Reads, changes and saves a user in one transaction.</summary>
    private Task<UserRecord> UpdateAsync(
        ResourceReference name,
        Func<CatalogTransaction, UserRecord, Task> change,
        CancellationToken token
    )
    {
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<UserRecord> ApplyAsync(CatalogTransaction transaction)
        {
            UserRecord user = await transaction.GetUserAsync(name);
            string oldEmail = user.Email;
            await change(transaction, user);
            return await SaveAsync(transaction, oldEmail, user);
        }
    }
}
