using System.Collections.Immutable;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;

namespace Cairn.Maps.Auth;

/// <summary>
/// One <c>allow</c> clause of a capability with its restrictions, or a profile that stands for several clauses.
/// </summary>
/// <param name="Pool">The pool name, or null for any pool.</param>
/// <param name="Namespace">The namespace, or null for any namespace. A trailing <c>*</c> matches any suffix.</param>
/// <param name="ObjectPrefix">The prefix that the object name must start with.</param>
internal sealed record Grant(Access Access, string? Pool = null, string? Namespace = null, string ObjectPrefix = "")
{
    /// <summary>
    /// For a volume profile, which covers only the pool's volumes and their directory: what it allows.
    /// </summary>
    public VolumeAccess VolumeAccess { get; init; }

    public bool IsVolumeProfile => VolumeAccess != VolumeAccess.None;

    /// <summary>The role that the grant confers, if any.</summary>
    public Role Role { get; init; }

    /// <summary>
    /// The client that a gateway can act for, or that an issuer can add. A trailing <c>*</c> matches any suffix.
    /// </summary>
    public string? User { get; init; }

    /// <summary>The keys of the restrictions with an empty value, which only release 0.1 has stored.</summary>
    public ImmutableArray<string> EmptyRestrictions { get; init; } = [];

    public bool IsRestricted => Pool is not null || Namespace is not null || ObjectPrefix.Length > 0;

    /// <summary>Whether an object satisfies all restrictions of this grant.</summary>
    /// <param name="ns">The namespace, or null for all namespaces.</param>
    /// <param name="name">The object's name, or null if the operation is not on a single object.</param>
    public bool Covers(string pool, string? ns, string? name)
    {
        if (Pool is not null && Pool != pool)
        {
            return false;
        }

        if (IsVolumeProfile && !IsVolumeObject(ns, name))
        {
            return false;
        }

        return CoversNamespace(ns) && CoversObjectName(name);
    }

    private static bool IsVolumeObject(string? ns, string? name) =>
        ns is not null && (VolumeNamespace.IsVolume(ns) || VolumeDirectory.IsDirectory(ns, name));

    private bool CoversNamespace(string? ns)
    {
        if (Namespace is null)
        {
            return true;
        }

        if (ns is null)
        {
            return false;
        }

        if (Namespace.EndsWith('*'))
        {
            ReadOnlySpan<char> prefix = Namespace.AsSpan(0, Namespace.Length - 1);
            return ns.AsSpan().StartsWith(prefix, StringComparison.Ordinal);
        }

        return ns == Namespace || StripeNamespace.BelongsTo(ns, Namespace);
    }

    private bool CoversObjectName(string? name)
    {
        if (ObjectPrefix.Length == 0)
        {
            return true;
        }

        return name is not null && name.StartsWith(ObjectPrefix, StringComparison.Ordinal);
    }
}
