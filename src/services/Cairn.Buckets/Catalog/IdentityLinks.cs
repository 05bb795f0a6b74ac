using System.Runtime.CompilerServices;
using Cairn.Buckets.Policies;

namespace Cairn.Buckets.Catalog;

/// <summary>
/// The index from a policy or a group, which is the target, to the identities that have it. A link is an entry
/// link/TARGET/HOLDER, which the transaction that changes the holder's record writes. Links never decide access.
/// </summary>
/// <remarks>
/// A count in the target's record would make the removal of a user rewrite twenty documents. Instead, each new link
/// changes the entry linked/TARGET, on which the removal of the target is conditional.
/// </remarks>
internal readonly struct IdentityLinks(BucketStore store)
{
    /// <summary>Lists the names of the entries of the policies and groups that an identity has.</summary>
    public static IEnumerable<string> ListTargets(IPolicyHolder? holder)
    {
        IEnumerable<string> policies = holder?.Policies?.Attached ?? [];
        IEnumerable<string> groups = (holder as UserRecord)?.Groups ?? [];

        // A forged record can contain a text that would not be accepted as the name of an entry.
        return policies
            .Where(IdentityRules.IsValidName)
            .Select(static name => S3Catalog.Policies + name)
            .Concat(groups.Where(IdentityRules.IsValidName).Select(static name => S3Catalog.Groups + name));
    }

    /// <summary>Refuses a change that gives an identity a policy or a group that does not exist.</summary>
    public static async Task RequireTargetsAsync(
        CatalogTransaction transaction,
        IPolicyHolder? before,
        IPolicyHolder after
    )
    {
        foreach (string target in ListTargets(after).Except(ListTargets(before)))
        {
            string[] kindAndName = target.Split('/');
            bool isBuiltIn = kindAndName is ["policy", string name] && BuiltInPolicies.Find(name) is not null;
            if (!isBuiltIn && !await transaction.ExistsAsync(target))
            {
                throw IdentityRules.CreateNoSuchEntity(kindAndName[0], kindAndName[1]);
            }
        }
    }

    public static void RemoveAll(CatalogTransaction transaction, IPolicyHolder holder)
    {
        foreach (string target in ListTargets(holder))
        {
            transaction.Remove(GetLinkName(target, holder));
        }
    }

    /// <param name="before">Null if the identity is new.</param>
    public void Update(CatalogTransaction transaction, IPolicyHolder? before, IPolicyHolder after)
    {
        foreach (string target in ListTargets(before).Except(ListTargets(after)))
        {
            transaction.Remove(GetLinkName(target, after));
        }

        foreach (string target in ListTargets(after).Except(ListTargets(before)))
        {
            transaction.Set(GetLinkName(target, after), new ReferenceRecord { Name = after.Name });
            transaction.Set(S3Catalog.Linked + target, new ReferenceRecord { Name = store.Options.NewId() });
        }
    }

    /// <summary>Lists the identities that have a target, by kind and name.</summary>
    public async IAsyncEnumerable<IdentityReference> ListHoldersAsync(
        string target,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        string prefix = $"{S3Catalog.Links}{target}/";
        await foreach (string name in ListNamesAsync(prefix, token))
        {
            IdentityReference? holder = IdentityReference.FromEntryName(name[prefix.Length..]);
            if (holder is not null)
            {
                yield return holder.Value;
            }
        }
    }

    /// <summary>Removes the record of a target, on the condition that no identity has it.</summary>
    /// <param name="description">Such as "group 'staff'".</param>
    public async Task RemoveTargetAsync(
        CatalogTransaction transaction,
        string target,
        string description,
        CancellationToken token
    )
    {
        // Reading this entry before the links makes the transaction fail if a link is added after that.
        await transaction.ExistsAsync(S3Catalog.Linked + target);

        List<IdentityReference> holders = await ListHoldersAsync(target, token).Take(1).ToListAsync(token);
        if (holders.Count > 0)
        {
            throw new S3Exception(S3Error.DeleteConflict, $"The {description} is still used by the {holders[0]}.");
        }

        transaction.Remove(target);
        transaction.Remove(S3Catalog.Linked + target);
    }

    /// <summary>Makes the links agree with the records of the identities, after a thief may have forged either.</summary>
    public async Task RebuildAsync(IAsyncEnumerable<IPolicyHolder> holders, CancellationToken token)
    {
        HashSet<string> stored = await ListNamesAsync(S3Catalog.Links, token).ToHashSetAsync(comparer: null, token);
        List<string> missing = [];
        await foreach (IPolicyHolder holder in holders)
        {
            foreach (string target in ListTargets(holder).Distinct())
            {
                string link = GetLinkName(target, holder);
                if (!stored.Remove(link))
                {
                    missing.Add(link);
                }
            }
        }

        foreach (string link in stored.Order(StringComparer.Ordinal).Concat(missing))
        {
            await store.Catalog.UpdateAsync(transaction => RepairAsync(transaction, link), token);
        }
    }

    /// <summary>Lists the names of entries. It reads the catalog itself, because a transaction depends on the result.</summary>
    public IAsyncEnumerable<string> ListNamesAsync(string prefix, CancellationToken token)
    {
        OmapQuery query = new() { Prefix = prefix, KeysOnly = true };
        return store.Pool.EnumerateOmapAsync(S3Catalog.ObjectName, query, token).Select(static entry => entry.Key);
    }

    private static string GetLinkName(string target, IPolicyHolder holder) =>
        $"{S3Catalog.Links}{target}/{IdentityReference.Of(holder).EntryName}";

    /// <summary>Writes or removes one link, according to the current record of its holder.</summary>
    /// <returns>Whether the link exists afterward.</returns>
    private static async Task<bool> RepairAsync(CatalogTransaction transaction, string link)
    {
        IdentityReference? identity = IdentityReference.FromEntryName(link.Split('/', 4)[^1]);
        IPolicyHolder? holder = identity is null ? null : await IdentityEditor.FindAsync(transaction, identity.Value);
        if (holder is null || !ListTargets(holder).Any(target => GetLinkName(target, holder) == link))
        {
            transaction.Remove(link);
            return false;
        }

        transaction.Set(link, new ReferenceRecord { Name = holder.Name });
        return true;
    }
}
