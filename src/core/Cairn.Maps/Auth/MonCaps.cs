using System.Collections.Immutable;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Auth;

/// <summary>
/// A client's capabilities on the monitors. Read covers maps and status, and write covers commands. Granting
/// capabilities needs full access.
/// </summary>
public sealed record MonCaps(Access Access)
{
    /// <summary>Whether the client is allowed to subscribe to the cluster maps.</summary>
    public bool CanReadMaps =>
        Allows(Access.Read) || !VolumeGrants.IsEmpty || Has(Role.Gateway | Role.VolumeHost | Role.VolumeHostIssuer);

    /// <summary>
    /// Whether the client has <c>allow rx</c>, with which it can store secrets of its own and report its problems.
    /// </summary>
    public bool IsService => Allows(Access.Read | Access.Execute);

    /// <summary>The volume profiles. They allow volume commands and reading the maps, but nothing else.</summary>
    private ImmutableArray<Grant> VolumeGrants { get; init; } = [];

    /// <summary>The roles that the client's profiles confer.</summary>
    public Role Roles { get; private init; }

    private ImmutableArray<Grant> UserGrants { get; init; } = [];

    public static bool TryParse(string text, out MonCaps caps, out string error)
    {
        bool isValid = GrantParser.TryParse(
            text,
            allowRestrictions: false,
            out ImmutableArray<Grant> grants,
            out error
        );
        caps = new MonCaps(
            grants
                .Where(static g => !g.IsVolumeProfile)
                .Aggregate(Access.None, static (all, grant) => all | grant.Access)
        )
        {
            VolumeGrants = [.. grants.Where(static g => g.IsVolumeProfile)],
            Roles = grants.Aggregate(Role.None, static (all, grant) => all | grant.Role),
            UserGrants = [.. grants.Where(static g => g.User is not null)],
        };
        return isValid;
    }

    /// <summary>Parses a capability string. An invalid string grants nothing.</summary>
    public static MonCaps Parse(string text)
    {
        TryParse(text, out MonCaps caps, out _);
        return caps;
    }

    /// <param name="id">The volume ID, or null to ask about all volumes of the pool.</param>
    public VolumeAccess GetVolumeAccess(string pool, string? id) =>
        GetVolumeGrants(pool, id)
            .Select(static g => g.VolumeAccess)
            .Append(
                Allows(Access.Read | Access.Write) ? VolumeAccess.Manage
                : Allows(Access.Read) ? VolumeAccess.Read
                : VolumeAccess.None
            )
            .Max();

    public bool CanBackUp(string pool, string id) =>
        GetVolumeGrants(pool, id).Any(static g => g.Role == Role.VolumeBackup);

    public bool HasVolumeGrant(string pool) => VolumeGrants.Any(g => g.Pool == pool);

    public bool Has(Role role) => (Roles & role) != Role.None;

    public bool OwnsPool(string? pool) => VolumeGrants.Any(g => g.Role == Role.PoolOwner && g.Pool == pool);

    /// <summary>
    /// Returns the reason why a gateway cannot act for a user, or null if it can. A wildcard never matches an
    /// administrator, because the gateway could then grant itself anything.
    /// </summary>
    public static string? GetActAsDenial(OsdMap map, string gateway, string user)
    {
        bool isAdministrator = Parse(ClientCaps.Get(map, user).Mon).Allows(Access.All);
        return Parse(ClientCaps.Get(map, gateway).Mon).Covers(Role.Gateway, user, allowWildcard: !isAdministrator)
            ? null
            : $"{gateway} is not allowed to act for {user}; that requires the mon capability 'profile gateway user={user}'";
    }

    /// <summary>
    /// Whether this client can issue the identity of a client that has, or is about to get, these capabilities.
    /// </summary>
    public bool CanIssueVolumeHost(string client, ClientCaps caps) =>
        caps == ClientCaps.VolumeHost && Covers(Role.VolumeHostIssuer, client, allowWildcard: true);

    public bool Allows(Access required) => (Access & required) == required;

    private IEnumerable<Grant> GetVolumeGrants(string pool, string? id) =>
        VolumeGrants.Where(g =>
            g.Pool == pool && (g.Namespace is null || (id is not null && g.Namespace == VolumeNamespace.GetName(id)))
        );

    private bool Covers(Role role, string user, bool allowWildcard) =>
        UserGrants.Any(g =>
            g.Role == role
            && (
                g.User == user
                || (allowWildcard && g.User!.EndsWith('*') && user.StartsWith(g.User[..^1], StringComparison.Ordinal))
            )
        );
}
