namespace Cairn.Maps.Namespaces;

/// <summary>A namespace of a pool.</summary>
public readonly record struct NamespaceId(long Pool, string Name) : IComparable<NamespaceId>
{
    public int CompareTo(NamespaceId other) =>
        Pool != other.Pool ? Pool.CompareTo(other.Pool) : string.CompareOrdinal(Name, other.Name);

    public override string ToString() => $"{Pool}:{Name}";
}
