using System.Collections.Immutable;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Auth;

/// <summary>
/// A client's capabilities on the monitors. Read covers maps and status, and write covers commands. Granting capabilities needs full
/// access.
/// </summary>
public sealed record MonCaps(Access Access)
{
    /// <summary>Whether the client is allowed to subscribe to the cluster maps.</summary>
    public bool CanReadMaps => Allows(Access.Read) || !VolumeGrants.IsEmpty;

    /// <summary>The volume profiles. They allow volume commands and reading the maps, but nothing else.</summary>
    private ImmutableArray<Grant> VolumeGrants { get; init; } = [];

    /// <summary>
    /// Whether the client is allowed to create OSDs, and to get their certificates or release them as long as they have never been up.
    /// </summary>
    public bool CanAddOsds { get; init; }

    public static bool TryParse(string text, out MonCaps caps, out string error)
    {
        bool isValid = GrantParser.TryParse(text, allowRestrictions: false, out ImmutableArray<Grant> grants, out error);
        caps = new MonCaps(
            grants.Where(static g => !g.IsVolumeProfile).Aggregate(Access.None, static (all, grant) => all | grant.Access))
        {
            VolumeGrants = [.. grants.Where(static g => g.IsVolumeProfile)],
            CanAddOsds = grants.Any(static g => g.IsOsdHostProfile),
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
    public VolumeAccess GetVolumeAccess(string pool, string? id) => VolumeGrants
        .Where(g => g.Pool == pool && (g.Namespace is null || (id is not null && g.Namespace == VolumeNamespace.GetName(id))))
        .Select(static g => g.VolumeAccess)
        .Append(Allows(Access.Read | Access.Write) ? VolumeAccess.Manage : Allows(Access.Read) ? VolumeAccess.Read : VolumeAccess.None)
        .Max();

    public bool HasVolumeGrant(string pool) => VolumeGrants.Any(g => g.Pool == pool);

    public bool Allows(Access required) => (Access & required) == required;
}
