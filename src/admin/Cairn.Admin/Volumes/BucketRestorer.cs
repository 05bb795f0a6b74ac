using Cairn.Admin.S3;
using Cairn.Backups;
using Cairn.Backups.Archives;
using Cairn.Backups.Records;
using Cairn.Backups.Recovery;
using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Data;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Transfer;
using Google.Protobuf;

namespace Cairn.Admin.Volumes;

/// <summary>Restores S3 users, and buckets with what they need: an owner, a data pool and the keys for SSE-S3.</summary>
internal sealed class BucketRestorer(MonitorConnection monitors)
{
    private readonly S3Admin _s3 = new(monitors);

    /// <summary>Whether this cluster takes the place of the one that has created the backups.</summary>
    public bool ReplacesCluster { get; init; }

    /// <inheritdoc cref="RecoveryOptions.TrustsTarget"/>
    public bool TrustsTarget { get; init; }

    /// <summary>The lockouts that the target knows of.</summary>
    public LockoutHistory Lockouts { get; init; } = LockoutHistory.Empty;

    /// <summary>What must still hold when a user, a role or a provider is created.</summary>
    public IReadOnlyList<CommitCondition> Conditions { get; init; } = [];

    /// <inheritdoc cref="BucketRestore.OnLost"/>
    public Action<string>? OnLost { get; init; }

    /// <returns>Null if S3 has not been set up.</returns>
    public async Task<S3Contents?> ListContentsAsync(CancellationToken token)
    {
        try
        {
            return await _s3.RunWithLatestMapAsync(ListAsync, token);
        }
        catch (CairnException e) when (e.Status == CairnStatus.NotFound)
        {
            return null;
        }

        async Task<S3Contents> ListAsync(BucketStore store)
        {
            List<UserRecord> users = await store.Catalog.ListUsersAsync(token).ToListAsync(token);
            List<BucketRecord> buckets = await store.Catalog.ListBucketsAsync(token).ToListAsync(token);
            return new S3Contents(
                users.ToDictionary(static user => user.Name),
                buckets.ToDictionary(static bucket => bucket.Name)
            )
            {
                Identities = await ListIdentitiesAsync(store, token),
                Removed = await ListRemovedAsync(store.Identities, token),
            };
        }
    }

    /// <param name="dataPool">The pool for new buckets. The default one is used if it does not exist.</param>
    public async Task SetUpAsync(string dataPool, CancellationToken token)
    {
        OsdMap map = await monitors.GetMapAsync(token);
        await _s3.PrepareAsync(map.FindPool(dataPool)?.Name, token);
    }

    /// <summary>Creates a user. One that has its name only gets the access keys, if it awaits them.</summary>
    /// <returns>Why the user has been suspended, or null if it has not.</returns>
    public async Task<string?> RestoreUserAsync(BackupRepository source, UserDescription user, CancellationToken token)
    {
        // Cairn writes no secrets to an unencrypted target, so any that it has are forged.
        if (!source.IsEncrypted)
        {
            user = RemoveKeys(user);
        }

        bool needsReview = !TrustsTarget && HasPoliciesOrGroups(user.Settings);
        if (needsReview)
        {
            user = user.Clone();
            user.Settings.IsSuspended = true;
        }

        SecretSealer seal = await _s3.GetSealerAsync(token);
        UserRecord restored = await _s3.RunWithLatestMapAsync(
            store => store.WithConditions(Conditions).Users.ImportAsync(user, seal, token),
            token
        );
        bool wasSuspended = user.Settings.IsSuspended && !needsReview;
        if (!restored.IsSuspended || wasSuspended)
        {
            return null;
        }

        string reason = needsReview ? "its policies could be forged" : "its rights differ from those in the backup";
        return $"the user {restored.Name} is suspended, because {reason}; check "
            + $"'cairn s3 user show {restored.Name}', and run 'cairn s3 user resume {restored.Name}'";
    }

    /// <summary>Creates a stored policy, a group, an identity provider or a role.</summary>
    public Task RestoreIdentityAsync(RecoveryStep step, CancellationToken token)
    {
        return _s3.RunWithLatestMapAsync(store => CreateAsync(store.WithConditions(Conditions)), token);

        async Task<IMessage> CreateAsync(BucketStore store) =>
            step.Identity switch
            {
                ManagedPolicyRecord policy => await store.Identities.Policies.CreateAsync(policy, token),
                GroupRecord group => await store.Identities.Groups.CreateAsync(group, token),
                ProviderRecord provider => await store.Identities.Providers.AddAsync(provider, token),
                _ => await store.Identities.Roles.ImportAsync((RoleDescription)step.Identity!, token),
            };
    }

    /// <returns>What the user should know about the result.</returns>
    public async Task<IReadOnlyList<string>> RestoreAsync(
        BackupRepository source,
        BackupInfo backup,
        string name,
        TransferCounter count,
        CancellationToken token
    )
    {
        BackupChain chain = source.GetChain(backup.Id);
        BucketRestore restore = await BucketRestore.OpenAsync(chain, backup, token);
        restore.KeepsIdentity = ReplacesCluster || await IsOwnChainAsync(chain, token);
        restore.OnLost = OnLost;
        ArchiveHeader header = restore.Header;
        return await _s3.RunWithLatestMapAsync(RunAsync, token);

        async Task<List<string>> RunAsync(BucketStore store)
        {
            // Nothing is changed if the name is taken.
            await restore.FindDestinationAsync(store, name, token);

            List<string> notes = [];
            await RestoreMasterKeysAsync(source, store, header, notes, token);
            await RestoreOwnerAsync(source, store, header, notes, token);
            long dataPool = await ChooseDataPoolAsync(header.Bucket.DataPool, notes, token);
            OsdMap map = await monitors.GetMapAsync(token);
            restore.Lockouts = Lockouts.WithDestination(map.Fsid, store.Catalog.LockoutId);
            restore.TrustsSettings = TrustsTarget;
            await restore.RunAsync(store, name, dataPool, count, token);

            if (restore.NeedsReview)
            {
                string reason = restore.TrustsSettings
                    ? "because its settings may be a thief's from before a lockout"
                    : "until you have checked its settings";
                notes.Add(
                    $"it is suspended, {reason}; see 'cairn s3 review', and run 'cairn s3 approve {name}', "
                        + "with --reset unless you trust its policy and the ACLs of its objects"
                );
            }

            return [.. notes.Select(PrintableText.Sanitize)];
        }
    }

    private static bool HasPoliciesOrGroups(UserRecord? user) =>
        user is { Groups.Count: > 0 } or { Policies.Inline.Count: > 0 } or { Policies.Attached.Count: > 0 };

    private static UserDescription RemoveKeys(UserDescription user) =>
        new() { Settings = user.Settings, Rights = user.Rights };

    private static async Task<HashSet<(RecoveryKind Kind, string Name)>> ListIdentitiesAsync(
        BucketStore store,
        CancellationToken token
    )
    {
        IdentityStore identities = store.Identities;
        var policies = identities
            .Policies.ListAsync(after: "", token)
            .Select(static p => (RecoveryKind.S3Policy, p.Name));
        var groups = identities.Groups.ListAsync(after: "", token).Select(static g => (RecoveryKind.Group, g.Name));
        var providers = identities
            .Providers.ListAsync(after: "", token)
            .Select(static p => (RecoveryKind.Provider, p.Name));
        var roles = identities.Roles.ListAsync(after: "", token).Select(static r => (RecoveryKind.Role, r.Name));
        return await policies.Concat(groups).Concat(providers).Concat(roles).ToHashSetAsync(comparer: null, token);
    }

    private static async Task<HashSet<(RecoveryKind Kind, string Name)>> ListRemovedAsync(
        IdentityStore identities,
        CancellationToken token
    )
    {
        var users = identities.ListRemovedUsersAsync(token).Select(static name => (RecoveryKind.User, name));
        var roles = identities.ListRemovedRolesAsync(token).Select(static name => (RecoveryKind.Role, name));
        var providers = identities
            .ListRemovedProvidersAsync(token)
            .Select(static name => (RecoveryKind.Provider, name));
        return await users.Concat(roles).Concat(providers).ToHashSetAsync(comparer: null, token);
    }

    /// <summary>Whether this cluster has created a chain's newest backup. Otherwise another may still use the chain.</summary>
    private async Task<bool> IsOwnChainAsync(BackupChain chain, CancellationToken token)
    {
        OsdMap map = await monitors.GetMapAsync(token);
        BackupInfo[] backups = await chain.ListAsync(token);
        BackupInfo? newest = backups.LastOrDefault(static backup => backup.Record is not null);
        return newest?.Cluster == map.Fsid;
    }

    /// <summary>Stores the keys that the gateways lack. It never replaces one.</summary>
    private async Task RestoreMasterKeysAsync(
        BackupRepository source,
        BucketStore store,
        ArchiveHeader header,
        List<string> notes,
        CancellationToken token
    )
    {
        if (header.MasterKeys.Count == 0)
        {
            return;
        }

        IReadOnlyDictionary<string, byte[]> present = await new ServiceKeyring(
            ServiceKeyOwner.S3,
            monitors
        ).GetMasterKeysAsync(token);

        // All keys are checked before the first is stored, so that a forged backup changes nothing.
        Dictionary<string, ByteString> missing = [];
        foreach (ArchiveHeader.Types.MasterKey key in header.MasterKeys)
        {
            if (present.TryGetValue(key.Name, out byte[]? stored))
            {
                RequireSameKey(source, key, stored);
                continue;
            }

            // A key in an unencrypted target is forged, and its author could read whatever is encrypted with it.
            if (key.Value.IsEmpty || !source.IsEncrypted)
            {
                notes.Add(
                    $"its objects with SSE-S3 CANNOT BE READ: the cluster lacks their key '{key.Name}', which only an "
                        + "encrypted target stores; restore the monitors' backup, or delete those objects"
                );
                continue;
            }

            RequireRestorable(key, present.Count + missing.Count);
            missing.TryAdd(key.Name, key.Value);
        }

        foreach ((string name, ByteString value) in missing)
        {
            await StoreMasterKeyAsync(store, name, value, token);
        }
    }

    private async Task StoreMasterKeyAsync(BucketStore store, string name, ByteString value, CancellationToken token)
    {
        // The catalog can still name a key that the monitors have lost. The author of the target knows this value,
        // so the gateways are first made to create another key for new objects.
        await store.Catalog.ConfigureAsync(RetireIfCurrent, token);

        Secret secret = new()
        {
            Owner = S3Admin.Client,
            Name = name,
            Value = value,
        };
        await monitors.ApplyAsync(new() { SecretPut = secret }, token);

        void RetireIfCurrent(SettingsRecord settings)
        {
            if (settings.MasterKey == name)
            {
                settings.MasterKey = "";
            }
        }
    }

    private static void RequireRestorable(ArchiveHeader.Types.MasterKey key, int storedCount)
    {
        string? refusal = MasterKeyRules.FindRestoreRefusal(key.Name, key.Value.Length, storedCount);
        if (refusal is null)
        {
            return;
        }

        throw new AdminException(
            ErrorCode.InvalidArgument,
            $"cannot restore the SSE-S3 key '{PrintableText.Sanitize(key.Name)}', because {refusal}; this backup or one "
                + "that was restored before has been tampered with; restore it in a new cluster"
        );
    }

    /// <summary>The names of the keys are random, so two values under one name mean that one of them is forged.</summary>
    private static void RequireSameKey(BackupRepository source, ArchiveHeader.Types.MasterKey key, byte[] stored)
    {
        if (!source.IsEncrypted || key.Value.IsEmpty || key.Value.Span.SequenceEqual(stored))
        {
            return;
        }

        throw new AdminException(
            ErrorCode.AlreadyExists,
            $"the cluster has another value for the SSE-S3 key '{PrintableText.Sanitize(key.Name)}', so this backup or one "
                + "that was restored before has been tampered with; restore it in a new cluster"
        );
    }

    private async Task RestoreOwnerAsync(
        BackupRepository source,
        BucketStore store,
        ArchiveHeader header,
        List<string> notes,
        CancellationToken token
    )
    {
        string owner = header.Bucket.Settings.Owner;
        S3CatalogView view = await store.Catalog.GetViewAsync();
        if (await view.FindUserAsync(owner, token) is not null)
        {
            return;
        }

        string? suspension = await RestoreUserAsync(source, RemoveKeys(header.Owner), token);
        notes.Add($"its owner has been created without access keys; run 'cairn s3 key create {owner}'");
        if (suspension is not null)
        {
            notes.Add(suspension);
        }
    }

    /// <returns>The ID of the original pool if the gateways can use it, or else 0.</returns>
    private async Task<long> ChooseDataPoolAsync(string original, List<string> notes, CancellationToken token)
    {
        OsdMap map = await monitors.GetMapAsync(token);
        Pool? pool = map.FindPool(original);
        if (pool is not null && S3Admin.CanGatewaysUse(map, pool.Name))
        {
            return pool.Id;
        }

        if (pool is not null && TrustsTarget)
        {
            await _s3.GrantDataPoolAsync(pool.Name, token);
            return pool.Id;
        }

        string remedy = pool is null ? "" : "; to allow that before a restore, run 'cairn s3 setup --data-pool POOL'";
        notes.Add($"its data is in the pool for new buckets, because the gateways cannot use '{original}'{remedy}");
        return 0;
    }
}
