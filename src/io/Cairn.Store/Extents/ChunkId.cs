namespace Cairn.Store.Extents;

/// <param name="Uid">The ID of the object's onode. It is never reused.</param>
internal readonly record struct ChunkId(ulong Uid, uint Number) : IComparable<ChunkId>
{
    public int CompareTo(ChunkId other) => Uid != other.Uid ? Uid.CompareTo(other.Uid) : Number.CompareTo(other.Number);

    public override string ToString() => $"chunk {Number} of onode {Uid}";
}
