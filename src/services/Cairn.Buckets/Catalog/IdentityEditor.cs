namespace Cairn.Buckets.Catalog;

/// <summary>The steps of a transaction that users, groups and roles have in common.</summary>
internal readonly struct IdentityEditor(BucketStore store)
{
    /// <summary>Returns the record that remains of a removed user or role.</summary>
    public static ReferenceRecord CreateTombstone(IPolicyHolder removed) =>
        new()
        {
            Name = removed.Name,
            Path = removed.Iam?.Path ?? "",
            AwaitedKeys = removed is UserRecord { AwaitsKeys: true },
        };

    public IdentityLinks Links => new(store);

    public static async Task<IPolicyHolder?> FindAsync(CatalogTransaction transaction, IdentityReference identity) =>
        identity.Kind switch
        {
            IdentityKind.User => await transaction.GetAsync<UserRecord>(identity.EntryName),
            IdentityKind.Group => await transaction.GetAsync<GroupRecord>(identity.EntryName),
            _ => await transaction.GetAsync<RoleRecord>(identity.EntryName),
        };

    /// <summary>Returns a new copy of the stored record.</summary>
    /// <exception cref="S3Exception">The identity does not exist, or is not the one that was looked up.</exception>
    public static async Task<IPolicyHolder> GetAsync(CatalogTransaction transaction, IdentityReference identity)
    {
        IPolicyHolder holder = await FindAsync(transaction, identity)
            ?? throw IdentityRules.CreateNoSuchEntity(identity.KindName, identity.Reference.Name);
        S3Catalog.RequireIdentity(identity.KindName, identity.Reference, holder.Id);
        return holder;
    }

    /// <summary>Removes the record of an identity, and its links.</summary>
    public static void Remove(CatalogTransaction transaction, IPolicyHolder holder, Dependents dependents)
    {
        IdentityReference identity = IdentityReference.Of(holder);
        if (dependents == Dependents.Refuse && FindDependents(holder) is string remaining)
        {
            throw new S3Exception(S3Error.DeleteConflict, $"The {identity} still has {remaining}.");
        }

        IdentityLinks.RemoveAll(transaction, holder);
        transaction.Remove(identity.EntryName);
    }

    /// <summary>Validates a new or changed identity, and stores it with its links.</summary>
    public async Task SaveAsync(CatalogTransaction transaction, IPolicyHolder holder)
    {
        IPolicyHolder? before = await FindAsync(transaction, IdentityReference.Of(holder));
        IdentityRules.ValidateChange(before, holder);
        await IdentityLinks.RequireTargetsAsync(transaction, before, holder);
        Write(transaction, before, holder);
    }

    /// <summary>Stores an identity with its links. A policy or a group that it names can be missing.</summary>
    /// <param name="before">Null if the identity is new.</param>
    public void Write(CatalogTransaction transaction, IPolicyHolder? before, IPolicyHolder holder)
    {
        if (!IdentityRules.HasPolicies(holder.Policies))
        {
            holder.Policies = null;
        }

        Links.Update(transaction, before, holder);
        transaction.Set(IdentityReference.Of(holder).EntryName, holder);
    }

    /// <summary>Returns the attributes of something that is created now.</summary>
    public IamAttributes Stamp(IamAttributes? attributes) =>
        new(attributes ?? new IamAttributes()) { CreatedMs = store.NowMs };

    /// <summary>Refuses the creation of a record if there are too many of its kind.</summary>
    /// <remarks>
    /// Only creations are counted, so the stored count is an upper bound. The records are counted again when it reaches
    /// the limit, which also corrects one that has been forged.
    /// </remarks>
    /// <param name="prefix">That of the entries of this kind.</param>
    public async Task CountCreationAsync(
        CatalogTransaction transaction,
        string prefix,
        int limit,
        CancellationToken token
    )
    {
        string kind = prefix.TrimEnd('/');
        CountRecord? stored = await transaction.GetAsync<CountRecord>(S3Catalog.Counts + kind);
        long count = stored?.Count ?? (uint)limit;
        if (count >= limit)
        {
            count = await Links.ListNamesAsync(prefix, token).CountAsync(token);
        }

        IdentityRules.RequireWithinLimit(count < limit, $"No further {kind} can be created; the limit is {limit}.");
        transaction.Set(S3Catalog.Counts + kind, new CountRecord { Count = (uint)count + 1 });
    }

    private static string? FindDependents(IPolicyHolder holder)
    {
        if (holder is UserRecord { AccessKeys.Count: > 0 })
        {
            return "access keys";
        }

        if (holder is UserRecord { Groups.Count: > 0 })
        {
            return "groups";
        }

        return IdentityRules.HasPolicies(holder.Policies) ? "policies" : null;
    }
}
