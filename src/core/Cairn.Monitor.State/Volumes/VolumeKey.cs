using Cairn.Maps.Namespaces;

namespace Cairn.Monitor.State.Volumes;

/// <summary>The identity of a volume. An ID is unique only within its pool.</summary>
public readonly record struct VolumeKey(long Pool, string Id) : IComparable<VolumeKey>
{
    public NamespaceId Namespace => new(Pool, VolumeNamespace.GetName(Id));

    /// <returns>The key, or null if the namespace does not belong to a volume.</returns>
    public static VolumeKey? FromNamespace(NamespaceId id) =>
        VolumeNamespace.IsVolume(id.Name) ? new VolumeKey(id.Pool, id.Name[VolumeNamespace.Prefix.Length..]) : null;

    public int CompareTo(VolumeKey other) =>
        Pool != other.Pool ? Pool.CompareTo(other.Pool) : string.CompareOrdinal(Id, other.Id);
}
