using System.Runtime.InteropServices;
using Cairn.Objects;

namespace Cairn.Store.Catalog;

/// <summary>
/// Where an object stands in its collection's order: as <see cref="ObjectId"/> sorts up to the hash (all are of one pool), then by number.
/// Objects of the same hash, a few at most, are told apart and put in order by their onodes. 12 bytes, not 16: there is one of each object
/// of the disk. Older states of objects are in a list of their own, which nobody needs in order: there the hash is of the snapshot, too, so
/// that each is found at once, however many an object has.
/// </summary>
[StructLayout(LayoutKind.Sequential, Pack = 4)]
internal readonly record struct ObjectPlace(uint SortHash, ulong Uid) : IComparable<ObjectPlace>
{
    public static ObjectPlace First => default;

    public static ObjectPlace FirstOf(ObjectId id) => new(HashOf(id.SortHash, id.Snapshot), 0);

    public static ObjectPlace Of(Onode onode) => FirstOf(onode.Id) with { Uid = onode.Uid };

    public int CompareTo(ObjectPlace other) => SortHash != other.SortHash ? SortHash.CompareTo(other.SortHash) : Uid.CompareTo(other.Uid);

    public bool SameHash(ObjectId id) => SortHash == HashOf(id.SortHash, id.Snapshot);

    /// <summary>Multiplying by an odd number gives any four billion consecutive snapshots different hashes.</summary>
    public static uint HashOf(uint sortHash, ulong snapshot) =>
        snapshot == ObjectId.Head ? sortHash : sortHash ^ unchecked((uint)snapshot * 0x9E3779B1);
}
