using Cairn.Common;

namespace Cairn.Buckets.Catalog;

/// <summary>Changes groups and their members. The record of a user lists its groups.</summary>
public sealed class GroupDirectory(BucketStore store)
{
    /// <param name="template">The name, and optionally policies and attributes.</param>
    public Task<GroupRecord> CreateAsync(GroupRecord template, CancellationToken token)
    {
        IdentityRules.ValidateName("group", template.Name);
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<GroupRecord> ApplyAsync(CatalogTransaction transaction)
        {
            GroupRecord? existing = await transaction.GetAsync<GroupRecord>(S3Catalog.Groups + template.Name);
            IdentityRules.RequireNew(existing, "group", template.Name);

            IdentityEditor editor = new(store);
            GroupRecord group = new(template) { Id = store.Options.NewId(), Iam = editor.Stamp(template.Iam) };
            await editor.CountCreationAsync(transaction, S3Catalog.Groups, IdentityRules.MaxGroups, token);
            await editor.SaveAsync(transaction, group);
            return group;
        }
    }

    /// <summary>Removes a group that has no members.</summary>
    /// <param name="dependents">What happens if it has policies.</param>
    public Task<GroupRecord> RemoveAsync(ResourceReference name, Dependents dependents, CancellationToken token)
    {
        IdentityReference identity = new(IdentityKind.Group, name);
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<GroupRecord> ApplyAsync(CatalogTransaction transaction)
        {
            IPolicyHolder group = await IdentityEditor.GetAsync(transaction, identity);
            await new IdentityLinks(store).RemoveTargetAsync(transaction, identity.EntryName, $"{identity}", token);
            IdentityEditor.Remove(transaction, group, dependents);
            return (GroupRecord)group;
        }
    }

    /// <summary>Lists the groups whose names come after a given one.</summary>
    public IAsyncEnumerable<GroupRecord> ListAsync(string after, CancellationToken token) =>
        store.Catalog.ListAsync<GroupRecord>(S3Catalog.Groups, after, token);

    /// <summary>Lists the names of a group's members in order. A group that does not exist has none.</summary>
    public IAsyncEnumerable<string> ListMembersAsync(string name, CancellationToken token) =>
        new IdentityLinks(store)
            .ListHoldersAsync(S3Catalog.Groups + name, token)
            .Select(static member => member.Reference.Name);

    /// <summary>Adds a user to a group. Nothing changes if it is already a member.</summary>
    public Task<UserRecord> AddMemberAsync(string group, ResourceReference user, CancellationToken token)
    {
        return store.Users.UpdateAsync(user, Add, token);

        void Add(UserRecord record)
        {
            if (!record.Groups.Contains(group))
            {
                record.Groups.Add(group);
            }
        }
    }

    public Task<UserRecord> RemoveMemberAsync(string group, ResourceReference user, CancellationToken token)
    {
        return store.Users.UpdateAsync(user, Remove, token);

        void Remove(UserRecord record)
        {
            bool wasMember = record.Groups.Remove(group);
            if (!wasMember)
            {
                throw new S3Exception(S3Error.NoSuchEntity, $"The user '{user}' is not in the group '{group}'.");
            }
        }
    }
}
