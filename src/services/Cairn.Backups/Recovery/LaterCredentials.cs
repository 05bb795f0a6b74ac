using Cairn.Buckets.Export;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Recovery;

/// <summary>
/// The credentials in the descriptions that <see cref="ClusterRelations.SelectWitnesses"/> has selected.
/// There are many ways to revoke a credential, and none needs to be recognized: it is trusted only if every such
/// description still has it, with the same rights.
/// </summary>
internal sealed class LaterCredentials
{
    private readonly State[] _states;

    /// <param name="descriptions">Null stands for a description without S3, which confirms nothing.</param>
    public LaterCredentials(IEnumerable<S3Description?> descriptions)
    {
        _states = [.. descriptions.Select(static description => new State(description ?? new S3Description()))];
    }

    public bool Confirm(UserDescription user, KeyDescription key) =>
        _states.All(state => state.Users[user.Settings.Name].Any(later => HasKept(later, user, key)));

    public bool Confirm(ProviderRecord provider) =>
        _states.All(state => state.Providers[provider.Name].Select(Normalize).Contains(Normalize(provider)));

    public bool Confirm(RoleDescription role) => _states.All(state => state.Roles[role.Settings.Name].Contains(role));

    private static bool HasKept(UserDescription later, UserDescription earlier, KeyDescription key)
    {
        bool isNewlySuspended = later.Settings.IsSuspended && !earlier.Settings.IsSuspended;
        bool hasSameRights = later.Rights == earlier.Rights && !isNewlySuspended;
        return hasSameRights && CatalogTransfer.ListKeys(later).Contains(key);
    }

    /// <summary>Clears the fields to which a restore gives new values.</summary>
    private static ProviderRecord Normalize(ProviderRecord provider) =>
        new(provider)
        {
            Id = "",
            LockoutId = 0,
            Iam = null,
        };

    /// <summary>One description, indexed by name.</summary>
    private sealed class State(S3Description description)
    {
        public ILookup<string?, UserDescription> Users { get; } =
            description.Users.ToLookup(static user => user.Settings?.Name);

        public ILookup<string, ProviderRecord> Providers { get; } =
            description.Providers.ToLookup(static provider => provider.Name);

        public ILookup<string?, RoleDescription> Roles { get; } =
            description.Roles.ToLookup(static role => role.Settings?.Name);
    }
}
