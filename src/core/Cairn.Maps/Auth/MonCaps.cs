using System.Collections.Immutable;
using Cairn.Common;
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
        Allows(Access.Read)
        || !VolumeGrants.IsEmpty
        || Has(Role.Gateway | Role.VolumeHost | Role.VolumeHostIssuer | Role.Service);

    /// <summary>Whether the client has read access other than a host's, which excludes the cluster log.</summary>
    public bool CanReadLog { get; private init; }

    /// <summary>
    /// Whether the client has <c>profile service</c> or <c>allow rx</c>, with which it can store secrets of its own and
    /// report its problems.
    /// </summary>
    public bool IsService => Has(Role.Service) || Allows(Access.Read | Access.Execute);

    /// <summary>The volume profiles. They allow volume commands and reading the maps, but nothing else.</summary>
    private ImmutableArray<Grant> VolumeGrants { get; init; } = [];

    /// <summary>The roles that the client's profiles confer.</summary>
    public Role Roles { get; private init; }

    private ImmutableArray<Grant> UserGrants { get; init; } = [];

    /// <summary>
    /// Parses a capability string. If it is invalid, the result is false and the capabilities grant nothing.
    /// </summary>
    public static bool TryParse(string text, out MonCaps caps, out string error)
    {
        bool isValid = GrantParser.TryParse(
            text,
            allowRestrictions: false,
            out ImmutableArray<Grant> grants,
            out error
        );

        caps = CombineGrants(grants);
        return isValid;
    }

    /// <summary>Returns the capabilities that the grants confer together.</summary>
    private static MonCaps CombineGrants(ImmutableArray<Grant> grants)
    {
        Access access = Access.None;
        Role roles = Role.None;
        foreach (Grant grant in grants)
        {
            roles |= grant.Role;

            // A volume profile's access applies only to its volumes, not to the cluster.
            if (!grant.IsVolumeProfile)
            {
                access |= grant.Access;
            }
        }

        return new MonCaps(access)
        {
            VolumeGrants = [.. grants.Where(static g => g.IsVolumeProfile)],
            Roles = roles,
            CanReadLog = grants.Any(GivesAccessToLog),
            UserGrants = [.. grants.Where(static g => g.User is not null)],
        };
    }

    private static bool GivesAccessToLog(Grant grant) =>
        grant.Access.HasFlag(Access.Read) && !grant.IsVolumeProfile && !grant.Role.HasFlag(Role.OsdHost);

    /// <summary>Parses a capability string. An invalid string grants nothing.</summary>
    public static MonCaps Parse(string text)
    {
        TryParse(text, out MonCaps caps, out _);
        return caps;
    }

    /// <summary>Returns the highest access to a volume that a volume profile or the general access confers.</summary>
    /// <param name="id">The volume ID, or null to ask about all volumes of the pool.</param>
    public VolumeAccess GetVolumeAccess(string pool, string? id)
    {
        VolumeAccess highest = GetGeneralVolumeAccess();
        foreach (Grant grant in GetVolumeGrants(pool, id))
        {
            if (grant.VolumeAccess > highest)
            {
                highest = grant.VolumeAccess;
            }
        }

        return highest;
    }

    /// <summary>Returns the highest access that the client has to any volume of any pool.</summary>
    public VolumeAccess GetHighestVolumeAccess() =>
        VolumeGrants.Select(static grant => grant.VolumeAccess).Append(GetGeneralVolumeAccess()).Max();

    /// <summary>Whether the client's access to a volume rests on more than being able to read the cluster's status.</summary>
    public bool IsGrantedVolume(string pool, string id) =>
        GetGeneralVolumeAccess() > VolumeAccess.Read || GetVolumeGrants(pool, id).Any();

    public bool CanBackUp(string pool, string id) =>
        GetVolumeGrants(pool, id).Any(static g => g.Role == Role.VolumeBackup);

    public bool HasVolumeGrant(string pool) => VolumeGrants.Any(g => g.Pool == pool);

    public bool Has(Role role) => (Roles & role) != Role.None;

    public bool OwnsPool(string? pool) => VolumeGrants.Any(g => g.Role == Role.PoolOwner && g.Pool == pool);

    /// <summary>
    /// Returns the reason why a gateway cannot act for a user, or null if it can. A wildcard never matches an
    /// administrator, because the gateway could then grant itself anything. A monitor can act for any client,
    /// which its workers do to give up the monitor's own rights.
    /// </summary>
    public static string? GetActAsDenial(OsdMap map, string gateway, string user)
    {
        if (EntityName.TryParse(gateway, out EntityName name) && name.Type == EntityType.Monitor)
        {
            return map.Monitors.FindMember(name.Id) is null ? $"{gateway} is not a monitor in this cluster" : null;
        }

        if (HasRoleForUser(map, gateway, Role.Gateway, user))
        {
            return null;
        }

        return $"{gateway} is not allowed to act for {user}; "
            + $"that requires the mon capability 'profile gateway user={user}'";
    }

    /// <summary>
    /// Returns the reason why a gateway cannot create credentials or grant rights for a user, or null if it can. These
    /// would outlast the revocation of the gateway's key. A wildcard never matches an administrator.
    /// </summary>
    public static string? GetGrantAsDenial(OsdMap map, string gateway, string user)
    {
        if (HasRoleForUser(map, gateway, Role.GatewayAdmin, user))
        {
            return null;
        }

        return $"{gateway} is not allowed to create credentials or grant rights for {user}; use that client's own key, "
            + $"or give {gateway} the mon capability 'profile gateway-admin user={user}'";
    }

    /// <summary>
    /// Whether this client can issue the identity of a client that has, or is about to get, these capabilities.
    /// </summary>
    public bool CanIssueVolumeHost(string client, ClientCaps caps) =>
        caps == ClientCaps.VolumeHost && Covers(Role.VolumeHostIssuer, client, allowWildcard: true);

    public bool Allows(Access required) => (Access & required) == required;

    private static bool HasRoleForUser(OsdMap map, string gateway, Role role, string user)
    {
        MonCaps userCaps = Parse(ClientCaps.Get(map, user).Mon);
        MonCaps gatewayCaps = Parse(ClientCaps.Get(map, gateway).Mon);
        bool isAdministrator = userCaps.Allows(Access.All);
        return gatewayCaps.Covers(role, user, allowWildcard: !isAdministrator);
    }

    /// <summary>Returns the access to all volumes that follows from <see cref="Access"/> alone.</summary>
    private VolumeAccess GetGeneralVolumeAccess()
    {
        if (Allows(Access.Read | Access.Write))
        {
            return VolumeAccess.Manage;
        }

        return Allows(Access.Read) ? VolumeAccess.Read : VolumeAccess.None;
    }

    private IEnumerable<Grant> GetVolumeGrants(string pool, string? id) =>
        VolumeGrants.Where(grant => grant.Pool == pool && CoversVolume(grant, id));

    private static bool CoversVolume(Grant grant, string? id)
    {
        if (grant.Namespace is null)
        {
            return true;
        }

        return id is not null && grant.Namespace == VolumeNamespace.GetName(id);
    }

    /// <summary>Whether the client has a role for a user, such as being that user's gateway.</summary>
    private bool Covers(Role role, string user, bool allowWildcard) =>
        UserGrants.Any(grant => grant.Role == role && MatchesUser(grant.User!, user, allowWildcard));

    private static bool MatchesUser(string pattern, string user, bool allowWildcard)
    {
        if (pattern == user)
        {
            return true;
        }

        return allowWildcard && pattern.EndsWith('*') && user.StartsWith(pattern[..^1], StringComparison.Ordinal);
    }
}
