using System.Diagnostics.CodeAnalysis;
using Cairn.Common;

namespace Cairn.Store.Extents;

/// <summary>
/// Maps a range of an object's chunk to its data. A staged extent refers to a write that is in memory and in the WAL
/// but not yet in a segment. A stored extent is in a segment, in checksummed 4 KiB units counted from the start of the
/// original write. A hole occurs only in clones, and records that the range had no data, regardless of what newer
/// clones have there. A lost extent has no data either, but reading it is an error.
/// </summary>
/// <remarks>
/// This is a struct, and holds the checksum of a single unit inline. A busy store creates a hundred thousand extents
/// per second. As objects, they would be referenced from the old generation, which the GC would have to scan at every
/// collection. Slicing an extent keeps entire units, since a checksum can be verified only over all its bytes;
/// <see cref="Skip"/> locates the data within the first unit.
/// </remarks>
internal readonly struct Extent
{
    /// <summary>The segment's slot if stored, or the transaction's sequence number if staged.</summary>
    private readonly ulong _slotOrSequence;

    /// <summary>The number of bytes skipped if stored, or the index of the write if staged.</summary>
    private readonly int _skipOrWrite;

    /// <summary>The checksum if there is one unit; otherwise the index of the first checksum in the array.</summary>
    private readonly uint _checksumOrIndex;
    private readonly uint[]? _checksums;

    /// <summary>The <see cref="StoredLength"/> that marks a hole.</summary>
    private const int HoleLength = -1;

    /// <summary>The <see cref="StoredLength"/> that marks a lost extent.</summary>
    private const int LostLength = -2;

    /// <param name="position">The offset of the first unit in the segment.</param>
    /// <param name="skip">The number of bytes in the first unit that precede the range.</param>
    /// <param name="storedLength">
    /// The bytes from the first unit to the end of the last. The last unit is short if the written data ended there.
    /// </param>
    /// <param name="checksums">The units' checksums. The array is only kept if there are several.</param>
    public Extent(int offset, int length, int slot, int position, int skip, int storedLength, uint[] checksums)
        : this(
            offset,
            length,
            (ulong)slot,
            position,
            skip,
            storedLength,
            checksums.Length == 1 ? checksums[0] : 0,
            checksums.Length == 1 ? null : checksums
        ) { }

    /// <summary>Creates a stored extent that has a single checksum, which covers up to 4 KiB.</summary>
    public Extent(int offset, int length, int slot, int position, int skip, int storedLength, uint checksum)
        : this(offset, length, (ulong)slot, position, skip, storedLength, checksum, checksums: null) { }

    /// <summary>
    /// Sets all fields. To keep the struct small, an extent whose data is in a data file (stored) shares fields with
    /// one whose data is still in memory (staged).
    /// </summary>
    /// <param name="offset">The start of the range in the object's chunk.</param>
    /// <param name="length">The length of that range.</param>
    /// <param name="slotOrSequence">The data file if stored, or the transaction if staged.</param>
    /// <param name="position">The start of the first checksum unit in that file, or of the staged data.</param>
    /// <param name="skipOrWrite">The unused bytes at that position if stored, or the write's index if staged.</param>
    /// <param name="storedLength">The number of checksummed bytes if stored, 0 if staged, or else negative.</param>
    /// <param name="checksumOrIndex">The only checksum, or the index of the first one in the array.</param>
    /// <param name="checksums">The checksums, one for each 4 KiB unit, or null if no array is needed.</param>
    private Extent(
        int offset,
        int length,
        ulong slotOrSequence,
        int position,
        int skipOrWrite,
        int storedLength,
        uint checksumOrIndex,
        uint[]? checksums
    )
    {
        Offset = offset;
        Length = length;
        Position = position;
        StoredLength = storedLength;
        _slotOrSequence = slotOrSequence;
        _skipOrWrite = skipOrWrite;
        _checksumOrIndex = checksumOrIndex;
        _checksums = checksums;
    }

    /// <summary>The offset from the start of the chunk.</summary>
    public int Offset { get; }

    public int Length { get; }

    public int End => Offset + Length;

    /// <summary>
    /// If stored, the offset of the first unit in the segment. If staged, the offset of the range in the write's data.
    /// </summary>
    public int Position { get; }

    /// <summary>The bytes from the first unit to the end of the last; 0 if the extent is staged.</summary>
    public int StoredLength { get; }

    public bool IsStaged => StoredLength == 0;

    public bool IsStored => StoredLength > 0;

    public bool IsHole => StoredLength == HoleLength;

    public bool IsLost => StoredLength == LostLength;

    /// <summary>For a staged extent, the write that contains the data.</summary>
    public StagedWriteId Write => new(_slotOrSequence, _skipOrWrite);

    /// <summary>For a stored extent, its segment.</summary>
    public int Slot => (int)_slotOrSequence;

    /// <summary>For a stored extent, the bytes of the first unit that precede the range.</summary>
    public int Skip => _skipOrWrite;

    /// <summary>For a stored extent, the units' checksums.</summary>
    [UnscopedRef]
    public ReadOnlySpan<uint> Checksums =>
        _checksums is null
            ? new ReadOnlySpan<uint>(in _checksumOrIndex)
            : _checksums.AsSpan((int)_checksumOrIndex, ExtentLayout.GetChecksumUnitCount(StoredLength));

    /// <param name="position">The offset of the range in the write's data.</param>
    public static Extent CreateStaged(int offset, int length, StagedWriteId write, int position) =>
        new(
            offset,
            length,
            write.Sequence,
            position,
            write.WriteIndex,
            storedLength: 0,
            checksumOrIndex: 0,
            checksums: null
        );

    public static Extent CreateHole(int offset, int length) => CreateWithoutData(offset, length, HoleLength);

    public static Extent CreateLost(int offset, int length) => CreateWithoutData(offset, length, LostLength);

    private static Extent CreateWithoutData(int offset, int length, int storedLength) =>
        new(
            offset,
            length,
            slotOrSequence: 0,
            position: 0,
            skipOrWrite: 0,
            storedLength,
            checksumOrIndex: 0,
            checksums: null
        );

    /// <summary>Creates a stored extent that covers all of the data, and computes its checksums.</summary>
    public static Extent FromData(int offset, ReadOnlySpan<byte> data, int slot, int position)
    {
        if (data.Length <= ExtentLayout.UnitBytes)
        {
            uint checksum = Crc32C.Compute(data);
            return new Extent(offset, data.Length, slot, position, skip: 0, storedLength: data.Length, checksum);
        }

        uint[] checksums = ExtentLayout.ComputeChecksums(data);
        return new Extent(offset, data.Length, slot, position, skip: 0, storedLength: data.Length, checksums);
    }

    /// <summary>
    /// Returns the part from <paramref name="from"/> to <paramref name="to"/>, which are chunk offsets within this
    /// extent.
    /// </summary>
    public Extent Slice(int from, int to)
    {
        if (from == Offset && to == End)
        {
            return this;
        }

        int length = to - from;
        if (IsHole || IsLost)
        {
            return CreateWithoutData(from, length, StoredLength);
        }

        if (IsStaged)
        {
            return CreateStaged(from, length, Write, Position + from - Offset);
        }

        return SliceStored(from, length);
    }

    /// <summary>
    /// Slices an extent that is on disk. Its data is checksummed in 4 KiB units, so the slice refers to whole units,
    /// and skips the leading bytes of the first one that it does not need.
    /// </summary>
    private Extent SliceStored(int from, int length)
    {
        int bytesBeforeSlice = Skip + from - Offset;
        int droppedUnits = bytesBeforeSlice / ExtentLayout.UnitBytes;
        int droppedBytes = droppedUnits * ExtentLayout.UnitBytes;
        int position = Position + droppedBytes;
        int skip = bytesBeforeSlice - droppedBytes;

        // A single inline checksum stays as it is. With an array, the index moves past the dropped units.
        uint checksumOrIndex = _checksums is null ? _checksumOrIndex : _checksumOrIndex + (uint)droppedUnits;

        // The slice keeps whole units, but the last unit of the original write may be short.
        int keptUnits = ExtentLayout.GetChecksumUnitCount(skip + length);
        int storedLength = Math.Min(keptUnits * ExtentLayout.UnitBytes, StoredLength - droppedBytes);
        return new Extent(from, length, _slotOrSequence, position, skip, storedLength, checksumOrIndex, _checksums);
    }

    /// <summary>
    /// Whether this extent is a part of the other one, with the same bytes at the same offsets. An extent is a hole, is
    /// staged (its data is still in memory and the WAL), or is stored in a data file (segment).
    /// </summary>
    public bool IsPartOf(in Extent other)
    {
        if (Offset < other.Offset || End > other.End)
        {
            return false;
        }

        // Both must be staged or both stored. A hole or a lost extent has no bytes to share.
        bool areStaged = IsStaged && other.IsStaged;
        bool areStored = IsStored && other.IsStored;
        if (!areStaged && !areStored)
        {
            return false;
        }

        // Both must refer to the same segment if stored, or to the same transaction if staged.
        if (_slotOrSequence != other._slotOrSequence)
        {
            return false;
        }

        // Finally, each offset in the chunk must refer to the same byte of that segment or transaction in both.
        return MapsOffsetsLike(other);
    }

    /// <summary>
    /// Whether two extents of the same transaction or segment map each chunk offset to the same byte of it.
    /// </summary>
    private bool MapsOffsetsLike(in Extent other)
    {
        if (IsStaged)
        {
            bool isSameWrite = _skipOrWrite == other._skipOrWrite;
            return isSameWrite && Position - Offset == other.Position - other.Offset;
        }

        return Position + Skip - Offset == other.Position + other.Skip - other.Offset;
    }
}
