using System.Collections.Immutable;

namespace Cairn.Maps.Auth;

/// <summary>A client's capabilities on the OSDs: what it may do with which objects.</summary>
public sealed class OsdCaps
{
    private readonly ImmutableArray<Grant> _grants;

    // This is the access that applies everywhere. Most clients have only this, or only restricted grants.
    private readonly Access _everywhere;

    private OsdCaps(ImmutableArray<Grant> grants)
    {
        _grants = grants;
        _everywhere = grants.Where(static g => !g.IsConfined).Aggregate(Access.None, static (all, grant) => all | grant.Access);
    }

    /// <summary>Full access, as daemons have.</summary>
    public static OsdCaps All { get; } = new([new Grant(Access.All)]);

    public static bool TryParse(string text, out OsdCaps caps, out string error)
    {
        bool understood = GrantParser.TryParse(text, confinable: true, out ImmutableArray<Grant> grants, out error);
        caps = new OsdCaps(grants);
        return understood;
    }

    /// <summary>Parses a capability. A text that is not understood grants nothing.</summary>
    public static OsdCaps Parse(string text)
    {
        TryParse(text, out OsdCaps caps, out _);
        return caps;
    }

    /// <summary>Whether the access is allowed to everything.</summary>
    public bool AllowsEverywhere(Access needed) => (_everywhere & needed) == needed;

    /// <summary>Whether the access is allowed to anything at all.</summary>
    public bool AllowsAnywhere(Access needed) => _grants.Any(g => (g.Access & needed) == needed);

    public bool IsNothing => _grants.IsEmpty;

    /// <param name="ns">The namespace. Null means all namespaces, which a listing may ask for.</param>
    /// <param name="name">The object's name; null if the operation is not on a single object.</param>
    public bool Allows(Access needed, string pool, string? ns, string? name)
    {
        Access allowed = _everywhere;
        for (int i = 0; i < _grants.Length && (allowed & needed) != needed; i++)
        {
            allowed |= _grants[i].Covers(pool, ns, name) ? _grants[i].Access : Access.None;
        }

        return (allowed & needed) == needed;
    }
}
