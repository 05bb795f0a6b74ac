using System.Collections.Immutable;

namespace Cairn.Crush;

/// <summary>A node of the hierarchy, such as a host, rack or root.</summary>
public sealed record CrushBucket
{
    /// <summary>
    /// The bucket's id, which is negative. It is an input of the hash, so changing it changes placement.
    /// </summary>
    public required int Id { get; init; }

    public required string Name { get; init; }

    /// <summary>
    /// A key of <see cref="CrushMap.Types"/>. The device type, 0, is accepted in the text format, but nothing can be
    /// placed in such a bucket.
    /// </summary>
    public required int Type { get; init; }

    public BucketAlgorithm Algorithm { get; init; } = BucketAlgorithm.Straw2;

    /// <summary>
    /// The hash function. Only 0 (rjenkins1) is defined; with any other value every hash is 0, as in Ceph.
    /// </summary>
    public byte Hash { get; init; }

    /// <summary>
    /// The bucket's items. Their order matters to every algorithm except straw2, where it only breaks ties.
    /// </summary>
    public ImmutableArray<CrushItem> Items { get; init; } = [];

    /// <summary>The sum of the items' weights, in 16.16 fixed point.</summary>
    public uint Weight
    {
        get
        {
            uint sum = 0;
            foreach (CrushItem item in Items)
            {
                sum += item.Weight;
            }

            return sum;
        }
    }

    /// <summary>Whether the name has the form of a shadow bucket's, such as <c>default~ssd</c>.</summary>
    internal bool HasShadowName => Name.Contains('~', StringComparison.Ordinal);

    /// <summary>Returns the index in <see cref="Items"/> of the item with this id, or -1.</summary>
    public int IndexOf(int item)
    {
        for (int i = 0; i < Items.Length; i++)
        {
            if (Items[i].Id == item)
            {
                return i;
            }
        }

        return -1;
    }

    public bool Equals(CrushBucket? other) =>
        other is not null
        && Id == other.Id
        && Name == other.Name
        && Type == other.Type
        && Algorithm == other.Algorithm
        && Hash == other.Hash
        && Items.AsSpan().SequenceEqual(other.Items.AsSpan());

    public override int GetHashCode() => HashCode.Combine(Id, Type, Items.Length);
}
