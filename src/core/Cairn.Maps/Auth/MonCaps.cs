using System.Collections.Immutable;

namespace Cairn.Maps.Auth;

/// <summary>
/// A client's capabilities on the monitors. Read covers maps and status, and write covers commands. Granting capabilities needs full
/// access.
/// </summary>
/// <param name="VolumePools">
/// The pools whose volumes the client can lock, trash and restore. This also allows it to read the maps, but nothing else.
/// </param>
public sealed record MonCaps(Access Access, ImmutableArray<string> VolumePools)
{
    /// <summary>Whether the client is allowed to subscribe to the cluster maps.</summary>
    public bool CanReadMaps => Allows(Access.Read) || !VolumePools.IsEmpty;

    /// <summary>
    /// Whether the client is allowed to create OSDs, and to get their certificates or release them as long as they have never been up.
    /// </summary>
    public bool CanAddOsds { get; init; }

    public static bool TryParse(string text, out MonCaps caps, out string error)
    {
        bool isValid = GrantParser.TryParse(text, allowRestrictions: false, out ImmutableArray<Grant> grants, out error);
        caps = new MonCaps(
            grants.Where(static g => !g.IsVolumeProfile).Aggregate(Access.None, static (all, grant) => all | grant.Access),
            [.. grants.Where(static g => g.IsVolumeProfile).Select(static g => g.Pool!)])
        {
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

    public bool Allows(Access required) => (Access & required) == required;
}
