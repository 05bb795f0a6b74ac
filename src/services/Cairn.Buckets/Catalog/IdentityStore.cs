using Cairn.Buckets.Policies;

namespace Cairn.Buckets.Catalog;

/// <summary>
/// Changes groups, policies, roles and identity providers, and the policies of users. Each change is one transaction,
/// and applies to the next request. <see cref="S3CatalogView"/> looks the records up.
/// </summary>
/// <remarks>
/// A refusal is an <see cref="S3Exception"/> with the error of the IAM API: NoSuchEntity, EntityAlreadyExists,
/// DeleteConflict or LimitExceeded. A bad document is a MalformedPolicy, and any other bad value an InvalidArgument.
/// </remarks>
public sealed class IdentityStore(BucketStore store)
{
    public GroupDirectory Groups => new(store);

    public PolicyDirectory Policies => new(store);

    public RoleDirectory Roles => new(store);

    public ProviderDirectory Providers => new(store);

    /// <summary>Reads the record of a user, a group or a role.</summary>
    public Task<IPolicyHolder> GetAsync(IdentityReference identity, CancellationToken token) =>
        store.Catalog.UpdateAsync(transaction => IdentityEditor.GetAsync(transaction, identity), token);

    /// <summary>Returns whether a removed user or role had the name and the path of a new one.</summary>
    public async Task<bool> ReplacesRemovedAsync(IPolicyHolder created, CancellationToken token)
    {
        string prefix = created is RoleRecord ? S3Catalog.RemovedRoles : S3Catalog.RemovedUsers;
        S3CatalogView view = await store.Catalog.GetViewAsync();
        ReferenceRecord? removed = await view.FindAsync<ReferenceRecord>(prefix, created.Name, token);
        if (removed is null)
        {
            return false;
        }

        string removedPath = Arns.GetPath(new IamAttributes { Path = removed.Path });
        return removedPath == Arns.GetPath(created.Iam);
    }

    /// <summary>Lists the names of the users that have been removed, except those that still awaited their keys.</summary>
    public IAsyncEnumerable<string> ListRemovedUsersAsync(CancellationToken token) =>
        store
            .Catalog.ListAsync<ReferenceRecord>(S3Catalog.RemovedUsers, after: "", token)
            .Where(static removal => !removal.AwaitedKeys)
            .Select(static removal => removal.Name);

    /// <summary>Lists the names of the roles that have been removed, and not created again.</summary>
    public IAsyncEnumerable<string> ListRemovedRolesAsync(CancellationToken token) =>
        ListNamesAsync(S3Catalog.RemovedRoles, token);

    /// <summary>Lists the names of the identity providers that have been removed, and not added again.</summary>
    public IAsyncEnumerable<string> ListRemovedProvidersAsync(CancellationToken token) =>
        ListNamesAsync(S3Catalog.RemovedProviders, token);

    /// <summary>Lists the users whose names come after a given one.</summary>
    public IAsyncEnumerable<UserRecord> ListUsersAsync(string after, CancellationToken token) =>
        store.Catalog.ListAsync<UserRecord>(S3Catalog.Users, after, token);

    /// <summary>Lists all users, then all groups, and then all roles.</summary>
    public IAsyncEnumerable<IPolicyHolder> ListAllAsync(CancellationToken token)
    {
        IAsyncEnumerable<IPolicyHolder> users = ListUsersAsync(after: "", token);
        return users.Concat(Groups.ListAsync(after: "", token)).Concat(Roles.ListAsync(after: "", token));
    }

    /// <summary>Adds an inline policy, or replaces the one that has this name.</summary>
    public Task<IPolicyHolder> PutInlinePolicyAsync(
        IdentityReference identity,
        string name,
        string document,
        CancellationToken token
    )
    {
        return UpdatePoliciesAsync(identity, Put, token);

        void Put(IdentityPolicies policies)
        {
            Pair? existing = policies.Inline.FirstOrDefault(policy => policy.Name == name);
            if (existing is null)
            {
                policies.Inline.Add(new Pair { Name = name, Value = document });
            }
            else
            {
                existing.Value = document;
            }
        }
    }

    public Task<IPolicyHolder> RemoveInlinePolicyAsync(IdentityReference identity, string name, CancellationToken token)
    {
        return UpdatePoliciesAsync(identity, Remove, token);

        void Remove(IdentityPolicies policies)
        {
            Pair existing = policies.Inline.FirstOrDefault(policy => policy.Name == name)
                ?? throw new S3Exception(S3Error.NoSuchEntity, $"The {identity} has no inline policy '{name}'.");
            policies.Inline.Remove(existing);
        }
    }

    /// <summary>Attaches a stored or built-in policy. Nothing changes if it is already attached.</summary>
    public Task<IPolicyHolder> AttachPolicyAsync(IdentityReference identity, string name, CancellationToken token)
    {
        return UpdatePoliciesAsync(identity, Attach, token);

        void Attach(IdentityPolicies policies)
        {
            if (!policies.Attached.Contains(name))
            {
                policies.Attached.Add(name);
            }
        }
    }

    public Task<IPolicyHolder> DetachPolicyAsync(IdentityReference identity, string name, CancellationToken token)
    {
        return UpdatePoliciesAsync(identity, Detach, token);

        void Detach(IdentityPolicies policies)
        {
            bool wasAttached = policies.Attached.Remove(name);
            if (!wasAttached)
            {
                throw new S3Exception(S3Error.NoSuchEntity, $"The policy '{name}' is not attached to the {identity}.");
            }
        }
    }

    /// <summary>Changes the path, the description or the tags of a user, a group or a role.</summary>
    /// <param name="change">Can be called several times.</param>
    public Task<IPolicyHolder> UpdateAttributesAsync(
        IdentityReference identity,
        Action<IamAttributes> change,
        CancellationToken token
    ) => UpdateAsync(identity, holder => change(holder.Iam ??= new IamAttributes()), token);

    /// <summary>Corrects the index of members and attachments, which a thief may have forged. It can be repeated.</summary>
    public Task RebuildIndexAsync(CancellationToken token) =>
        new IdentityLinks(store).RebuildAsync(ListAllAsync(token), token);

    /// <summary>Reads, changes and saves an identity in one transaction.</summary>
    internal Task<IPolicyHolder> UpdateAsync(
        IdentityReference identity,
        Action<IPolicyHolder> change,
        CancellationToken token
    )
    {
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<IPolicyHolder> ApplyAsync(CatalogTransaction transaction)
        {
            IPolicyHolder holder = await IdentityEditor.GetAsync(transaction, identity);
            change(holder);
            await new IdentityEditor(store).SaveAsync(transaction, holder);
            return holder;
        }
    }

    private Task<IPolicyHolder> UpdatePoliciesAsync(
        IdentityReference identity,
        Action<IdentityPolicies> change,
        CancellationToken token
    ) => UpdateAsync(identity, holder => change(holder.Policies ??= new IdentityPolicies()), token);

    private IAsyncEnumerable<string> ListNamesAsync(string prefix, CancellationToken token) =>
        store.Catalog.ListEntriesAsync(prefix, after: "", token).Select(entry => entry.Key[prefix.Length..]);
}
