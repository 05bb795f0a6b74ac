using System.Runtime.InteropServices;
using Cairn.Objects;

namespace Cairn.Store.Catalog;

/// <summary>
/// The position of an object in its collection: ordered by hash like <see cref="ObjectId"/> (all objects belong to one pool), then by onode
/// ID. The few objects that share a hash are distinguished and ordered by their onodes. Packed into 12 bytes rather than 16 because there
/// is one key per object on the disk. Clones are in a separate list whose order does not matter. Their hash includes the snapshot ID, so a
/// lookup is fast regardless of how many clones an object has.
/// </summary>
[StructLayout(LayoutKind.Sequential, Pack = 4)]
internal readonly record struct ObjectSortKey(uint SortHash, ulong Uid) : IComparable<ObjectSortKey>
{
    public static ObjectSortKey First => default;

    public static ObjectSortKey GetLowerBound(ObjectId id) => new(ComputeHash(id.SortHash, id.Snapshot), 0);

    public static ObjectSortKey From(Onode onode) => GetLowerBound(onode.Id) with { Uid = onode.Uid };

    public int CompareTo(ObjectSortKey other) => SortHash != other.SortHash ? SortHash.CompareTo(other.SortHash) : Uid.CompareTo(other.Uid);

    public bool HasSameHash(ObjectId id) => SortHash == ComputeHash(id.SortHash, id.Snapshot);

    /// <summary>Multiplying by an odd number gives any four billion consecutive snapshots different hashes.</summary>
    public static uint ComputeHash(uint sortHash, ulong snapshot) =>
        snapshot == ObjectId.Head ? sortHash : sortHash ^ unchecked((uint)snapshot * 0x9E3779B1);
}
