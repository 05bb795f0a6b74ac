using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Auth;

/// <summary>One <c>allow</c> clause of a capability with its restrictions, or a profile that stands for several clauses.</summary>
/// <param name="Pool">Its name; null: any.</param>
/// <param name="Namespace">Null matches any namespace. A <c>*</c> at the end matches any suffix.</param>
/// <param name="ObjectPrefix">What the object's name must begin with.</param>
/// <param name="IsOfVolumes">Whether the grant covers only the pool's volumes and their directory.</param>
internal sealed record Grant(
    Access Access, string? Pool = null, string? Namespace = null, string ObjectPrefix = "", bool IsOfVolumes = false)
{
    /// <summary>The object that lists a pool's volumes. Related objects have this name, a dot and a suffix.</summary>
    private const string VolumeDirectory = "volumes";

    /// <summary>Whether the grant lets a host add OSDs to the cluster.</summary>
    public bool IsOfOsdHost { get; init; }

    public bool IsConfined => Pool is not null || Namespace is not null || ObjectPrefix.Length > 0;

    public bool Covers(string pool, string? ns, string? name) =>
        (Pool is null || Pool == pool)
        && (!IsOfVolumes || IsOfVolume(ns, name))
        && (Namespace is null || (ns is not null && IsIn(ns)))
        && (ObjectPrefix.Length == 0 || (name is not null && name.StartsWith(ObjectPrefix, StringComparison.Ordinal)));

    private static bool IsOfVolume(string? ns, string? name) =>
        ns is not null && (VolumeNamespace.IsOne(ns)
            || (ns.Length == 0 && (name == VolumeDirectory || name?.StartsWith(VolumeDirectory + ".", StringComparison.Ordinal) == true)));

    private bool IsIn(string ns) =>
        Namespace!.EndsWith('*') ? ns.AsSpan().StartsWith(Namespace.AsSpan(0, Namespace.Length - 1), StringComparison.Ordinal)
            : ns == Namespace || StripesNamespace.IsOf(ns, Namespace);
}
