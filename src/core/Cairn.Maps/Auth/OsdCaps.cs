using System.Collections.Immutable;

namespace Cairn.Maps.Auth;

/// <summary>A client's capabilities on the OSDs: the operations that it is allowed to perform on each object.</summary>
public sealed class OsdCaps
{
    private readonly ImmutableArray<Grant> _grants;

    // The access that applies to all objects. Most clients have either only this or only restricted grants.
    private readonly Access _unrestricted;

    private OsdCaps(ImmutableArray<Grant> grants)
    {
        _grants = grants;
        IsVolumeHost = grants.Any(static g => g.Role == Role.VolumeHost);
        foreach (Grant grant in grants)
        {
            if (!grant.IsRestricted)
            {
                _unrestricted |= grant.Access;
            }
        }
    }

    /// <summary>Full access, which daemons have.</summary>
    public static OsdCaps All { get; } = new([new Grant(Access.All)]);

    /// <summary>Whether the client can also access the volumes that are published to it.</summary>
    public bool IsVolumeHost { get; }

    public static bool TryParse(string text, out OsdCaps caps, out string error)
    {
        bool isValid = GrantParser.TryParse(text, allowRestrictions: true, out ImmutableArray<Grant> grants, out error);
        caps = new OsdCaps(grants);
        return isValid;
    }

    /// <summary>Parses a capability string. An invalid string grants nothing.</summary>
    public static OsdCaps Parse(string text)
    {
        TryParse(text, out OsdCaps caps, out _);
        return caps;
    }

    /// <summary>Whether the access is allowed for all objects.</summary>
    public bool AllowsAllObjects(Access required) => (_unrestricted & required) == required;

    /// <summary>Whether the access is allowed for at least some objects.</summary>
    public bool AllowsAnyObject(Access required) => _grants.Any(g => (g.Access & required) == required);

    /// <summary>Whether the grants that name a pool together allow the access to all of its objects.</summary>
    public bool AllowsPoolByName(Access required, string pool)
    {
        OsdCaps named = new([.. _grants.Where(grant => grant.Pool == pool)]);
        return named.Allows(required, pool, ns: null, name: null);
    }

    /// <summary>Whether a grant is restricted to the pool with this name.</summary>
    public bool NamesPool(string pool) => _grants.Any(grant => grant.Pool == pool);

    /// <summary>Whether a grant is a role's profile.</summary>
    public bool HasRole => _grants.Any(static g => g.Role != Role.None);

    /// <summary>The keys of the restrictions that have an empty value, as in <c>object_prefix=''</c>.</summary>
    public IEnumerable<string> EmptyRestrictions => _grants.SelectMany(static grant => grant.EmptyRestrictions);

    public bool IsEmpty => _grants.IsEmpty;

    /// <summary>Whether the grants that cover an object together allow the access.</summary>
    /// <param name="ns">The namespace, or null for all namespaces, which a listing can request.</param>
    /// <param name="name">The object's name; null if the operation is not on a single object.</param>
    public bool Allows(Access required, string pool, string? ns, string? name)
    {
        Access missing = required & ~_unrestricted;
        foreach (Grant grant in _grants)
        {
            if (missing == Access.None)
            {
                break;
            }

            if (grant.Covers(pool, ns, name))
            {
                missing &= ~grant.Access;
            }
        }

        return missing == Access.None;
    }
}
