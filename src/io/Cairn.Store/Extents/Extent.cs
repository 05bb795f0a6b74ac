using System.Diagnostics.CodeAnalysis;
using Cairn.Common;

namespace Cairn.Store.Extents;

/// <summary>
/// Where a range of an object's chunk has its bytes. Staged: in memory and in the WAL, in the write named, not in a segment yet. Stored: in
/// a segment, in checksummed units of 4 KiB counted from where they were written. A hole, only in older states of objects: it was nowhere
/// then, whatever newer states have there.
/// </summary>
/// <remarks>
/// This is a struct, and holds the checksum of a single unit inline. A busy store makes a hundred thousand extents a second. As objects
/// they would be referenced from old objects, which the garbage collector would have to scan at every collection. Cutting an extent keeps
/// whole units, since a checksum can only be verified over all its bytes. That is what <see cref="Skip"/> is for.
/// </remarks>
internal readonly struct Extent
{
    /// <summary>The segment's slot if stored, or the transaction's sequence number if staged.</summary>
    private readonly ulong _home;

    /// <summary>The bytes skipped if stored, or the number of the write if staged.</summary>
    private readonly int _skipOrWrite;

    /// <summary>The checksum if there is one unit; otherwise the index of the first checksum in the array.</summary>
    private readonly uint _sumOrFirst;
    private readonly uint[]? _sums;

    private const int HoleLength = -1;

    /// <param name="position">The offset of the first unit in the segment.</param>
    /// <param name="skip">Bytes of the first unit before the range.</param>
    /// <param name="storedLength">
    /// The bytes from the first unit to the end of the last. The last unit is short if the written data ended there.
    /// </param>
    /// <param name="sums">The units' checksums. The array is only kept if there are several.</param>
    public Extent(int offset, int length, int slot, int position, int skip, int storedLength, uint[] sums)
        : this(offset, length, (ulong)slot, position, skip, storedLength, sums.Length == 1 ? sums[0] : 0, sums.Length == 1 ? null : sums)
    {
    }

    /// <summary>Creates an extent that is stored in a single unit.</summary>
    public Extent(int offset, int length, int slot, int position, int skip, int storedLength, uint sum)
        : this(offset, length, (ulong)slot, position, skip, storedLength, sum, null)
    {
    }

    private Extent(int offset, int length, ulong home, int position, int skipOrWrite, int storedLength, uint sumOrFirst, uint[]? sums)
    {
        Offset = offset;
        Length = length;
        Position = position;
        StoredLength = storedLength;
        _home = home;
        _skipOrWrite = skipOrWrite;
        _sumOrFirst = sumOrFirst;
        _sums = sums;
    }

    /// <summary>The offset from the start of the chunk.</summary>
    public int Offset { get; }

    public int Length { get; }

    public int End => Offset + Length;

    /// <summary>If stored, the offset of the first unit in the segment. If staged, the offset of the range in the write's data.</summary>
    public int Position { get; }

    /// <summary>The bytes from the first unit to the end of the last; 0 if the extent is staged.</summary>
    public int StoredLength { get; }

    public bool IsStaged => StoredLength == 0;

    public bool IsStored => StoredLength > 0;

    public bool IsHole => StoredLength == HoleLength;

    /// <summary>For a staged extent, the write that has the bytes.</summary>
    public StagedId Write => new(_home, _skipOrWrite);

    /// <summary>For a stored extent, its segment.</summary>
    public int Slot => (int)_home;

    /// <summary>For a stored extent, the bytes of the first unit that precede the range.</summary>
    public int Skip => _skipOrWrite;

    /// <summary>For a stored extent, the units' checksums.</summary>
    [UnscopedRef]
    public ReadOnlySpan<uint> Sums => _sums is null
        ? new ReadOnlySpan<uint>(in _sumOrFirst)
        : _sums.AsSpan((int)_sumOrFirst, ExtentLayout.UnitCount(StoredLength));

    /// <param name="position">Where in that write's data the range begins.</param>
    public static Extent Staged(int offset, int length, StagedId write, int position) =>
        new(offset, length, write.Sequence, position, write.Write, storedLength: 0, 0, null);

    public static Extent Hole(int offset, int length) => new(offset, length, 0, 0, 0, HoleLength, 0, null);

    /// <summary>Creates a stored extent that covers all of the data, and computes its checksums.</summary>
    public static Extent Of(int offset, ReadOnlySpan<byte> data, int slot, int position) => data.Length <= ExtentLayout.UnitBytes
        ? new Extent(offset, data.Length, slot, position, 0, data.Length, Crc32C.Compute(data))
        : new Extent(offset, data.Length, slot, position, 0, data.Length, ExtentLayout.SumsOf(data));

    /// <summary>The part from <paramref name="from"/> to <paramref name="to"/>, chunk offsets inside this extent.</summary>
    public Extent Slice(int from, int to)
    {
        if (from == Offset && to == End)
        {
            return this;
        }

        if (IsHole)
        {
            return Hole(from, to - from);
        }

        if (IsStaged)
        {
            return Staged(from, to - from, Write, Position + from - Offset);
        }

        int skip = Skip + from - Offset;
        int units = skip / ExtentLayout.UnitBytes;
        int cut = units * ExtentLayout.UnitBytes;
        skip -= cut;
        int whole = ExtentLayout.UnitCount(skip + to - from) * ExtentLayout.UnitBytes;
        int stored = Math.Min(whole, StoredLength - cut);
        return new Extent(
            from, to - from, _home, Position + cut, skip, stored, _sums is null ? _sumOrFirst : _sumOrFirst + (uint)units, _sums);
    }

    /// <summary>Whether this extent is a part of the other one, with the same bytes at the same offsets.</summary>
    public bool IsPartOf(in Extent other)
    {
        if (Offset < other.Offset || End > other.End || IsStaged != other.IsStaged || IsHole || other.IsHole || _home != other._home)
        {
            return false;
        }

        return IsStaged
            ? _skipOrWrite == other._skipOrWrite && Position - Offset == other.Position - other.Offset
            : Position + Skip - Offset == other.Position + other.Skip - other.Offset;
    }
}
