using System.Collections.Immutable;

namespace Cairn.Maps.Auth;

/// <summary>
/// A client's capabilities on the monitors. Read covers maps and status, and write covers commands. Granting capabilities needs full
/// access.
/// </summary>
/// <param name="VolumePools">
/// The pools whose volumes the client may take, trash and restore. It may read the maps for that, but nothing else.
/// </param>
public sealed record MonCaps(Access Access, ImmutableArray<string> VolumePools)
{
    /// <summary>Whether it may follow the cluster's maps.</summary>
    public bool MayReadMaps => Allows(Access.Read) || !VolumePools.IsEmpty;

    /// <summary>Whether it may create OSDs, and get their certificates or give them back as long as they have never been up.</summary>
    public bool MayAddOsds { get; init; }

    public static bool TryParse(string text, out MonCaps caps, out string error)
    {
        bool understood = GrantParser.TryParse(text, confinable: false, out ImmutableArray<Grant> grants, out error);
        caps = new MonCaps(
            grants.Where(static g => !g.IsOfVolumes).Aggregate(Access.None, static (all, grant) => all | grant.Access),
            [.. grants.Where(static g => g.IsOfVolumes).Select(static g => g.Pool!)])
        {
            MayAddOsds = grants.Any(static g => g.IsOfOsdHost),
        };
        return understood;
    }

    /// <summary>Parses a capability. A text that is not understood grants nothing.</summary>
    public static MonCaps Parse(string text)
    {
        TryParse(text, out MonCaps caps, out _);
        return caps;
    }

    public bool Allows(Access needed) => (Access & needed) == needed;
}
