namespace Cairn.Store.Extents;

/// <summary>Identifies a chunk by its object and its position in that object.</summary>
/// <param name="Uid">The ID of the object's onode. It is never reused.</param>
internal readonly record struct ChunkId(ulong Uid, uint Number) : IComparable<ChunkId>
{
    public int CompareTo(ChunkId other) => Uid != other.Uid ? Uid.CompareTo(other.Uid) : Number.CompareTo(other.Number);

    public override string ToString() => $"chunk {Number} of onode {Uid}";
}
