using System.Runtime.InteropServices;

namespace Cairn.Store.Index;

/// <summary>
/// The 16-byte key of an index record; FASTER requires fixed-size keys. Owner IDs are never reused, so keys cannot collide as hashes of
/// names could.
/// </summary>
[StructLayout(LayoutKind.Sequential, Pack = 8)]
internal readonly record struct IndexKey(ulong Owner, uint Item, IndexRecordKind Kind) : IComparable<IndexKey>
{
    public const int Size = 16;

    public int CompareTo(IndexKey other) =>
        Kind != other.Kind ? ((uint)Kind).CompareTo((uint)other.Kind)
        : Owner != other.Owner ? Owner.CompareTo(other.Owner)
        : Item.CompareTo(other.Item);

    /// <summary>
    /// Computes splitmix64 over the fields, because owner IDs are sequential and FASTER derives both bucket and tag from the hash.
    /// </summary>
    public long ComputeHash64()
    {
        ulong x = Owner + ((ulong)Item << 40) + ((ulong)Kind << 60) + 0x9e3779b97f4a7c15;
        x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9;
        x = (x ^ (x >> 27)) * 0x94d049bb133111eb;
        return (long)(x ^ (x >> 31));
    }

    public override int GetHashCode() => (int)ComputeHash64();

    public override string ToString() => $"{Kind} {Owner}.{Item}";
}
