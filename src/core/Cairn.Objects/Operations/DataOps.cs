namespace Cairn.Objects.Operations;

public sealed record WriteOp(ulong Offset, ReadOnlyMemory<byte> Data) : ObjectOp
{
    public override string Kind => "write";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.UsesData;

    public override long PayloadBytes => Data.Length;

    public override (ulong Offset, ulong Length) Extent => (Offset, (ulong)Data.Length);
}

/// <summary>Fills a range with copies of a pattern.</summary>
public sealed record WriteSameOp(ulong Offset, ulong Length, ReadOnlyMemory<byte> Pattern) : ObjectOp
{
    public override string Kind => "write-same";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.UsesData;

    public override long PayloadBytes => Pattern.Length;

    /// <summary>Nothing is returned, but the expanded data takes the same share of the OSD's memory.</summary>
    public override long ReplyBytes => (long)Math.Min(Length, ObjectLimits.MaxWriteSameBytes);

    public override (ulong Offset, ulong Length) Extent => (Offset, Length);

    public override string? ValidationError =>
        Pattern.IsEmpty || Length % (ulong)Pattern.Length != 0
            ? $"the length {Length} is not a multiple of the pattern's {Pattern.Length} bytes"
            : null;
}

/// <summary>The numeric values are part of the wire format.</summary>
public enum ChecksumKind
{
    Crc32C = 1,
    XxHash32 = 2,
    XxHash64 = 3,
}

/// <summary>
/// Returns the little-endian checksum of each chunk of a range, which is cut off at the end of the object.
/// </summary>
/// <param name="Length">The number of bytes, or 0 for all.</param>
/// <param name="ChunkBytes">The size of each chunk except the last, or 0 for a single one.</param>
public sealed record ChecksumOp(ChecksumKind Algorithm, ulong Offset, ulong Length, int ChunkBytes, ulong Seed)
    : ObjectOp
{
    public const int MaxChunks = 1 << 16;

    public override string Kind => "checksum";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.UsesData;

    /// <summary>The data takes as much of the OSD's memory as if it were returned.</summary>
    public override long ReplyBytes => new ReadOp(Offset, Length).ReplyBytes;

    public override string? ValidationError
    {
        get
        {
            if (Algorithm is < ChecksumKind.Crc32C or > ChecksumKind.XxHash64)
            {
                return $"unknown checksum algorithm {(int)Algorithm}";
            }

            if (Algorithm != ChecksumKind.XxHash64 && Seed > uint.MaxValue)
            {
                return $"the seed of {Algorithm} must fit in 32 bits";
            }

            return CheckOverflow(Offset, Length);
        }
    }
}

/// <summary>Replaces all of the object's data. Xattrs and omap are preserved.</summary>
public sealed record WriteFullOp(ReadOnlyMemory<byte> Data) : ObjectOp
{
    public override string Kind => "write-full";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.UsesData;

    public override long PayloadBytes => Data.Length;

    public override (ulong Offset, ulong Length) Extent => (0, (ulong)Data.Length);
}

public sealed record AppendOp(ReadOnlyMemory<byte> Data) : ObjectOp
{
    public override string Kind => "append";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.UsesData;

    public override long PayloadBytes => Data.Length;

    public override (ulong Offset, ulong Length) Extent => (0, (ulong)Data.Length);
}

public sealed record TruncateOp(ulong Size) : ObjectOp
{
    public override string Kind => "truncate";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.UsesData;

    public override (ulong Offset, ulong Length) Extent => (0, Size);
}

public sealed record ZeroOp(ulong Offset, ulong Length) : ObjectOp
{
    public override string Kind => "zero";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.UsesData;

    public override string? ValidationError => CheckOverflow(Offset, Length);
}

/// <summary>
/// Reads up to <paramref name="Length"/> bytes, or to the end if it is 0. A read past the end returns fewer bytes or
/// none.
/// </summary>
public sealed record ReadOp(ulong Offset, ulong Length) : ObjectOp
{
    public override string Kind => "read";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.UsesData;

    /// <remarks>
    /// A client that does not know an object's size requests more than it needs, so a large length does not imply a
    /// large reply.
    /// </remarks>
    public override long ReplyBytes =>
        Length is 0 or > ReplySizeEstimator.TypicalObject ? ReplySizeEstimator.TypicalObject : (long)Length;

    public override string? ValidationError => CheckOverflow(Offset, Length);
}

/// <summary>
/// Fails the operation unless the data at the offset equals the given data. Bytes past the end count as zero.
/// </summary>
public sealed record CompareExtentOp(ulong Offset, ReadOnlyMemory<byte> Data) : ObjectOp
{
    public override string Kind => "compare-extent";

    public override StepTraits Traits => StepTraits.UsesData;

    public override long PayloadBytes => Data.Length;

    public override (ulong Offset, ulong Length) Extent => (Offset, (ulong)Data.Length);
}

/// <summary>
/// Returns the allocated ranges of the object's data, at 4 KiB granularity (see <see cref="StoredRange"/>). All other
/// ranges read as zeroes.
/// </summary>
public sealed record ListExtentsOp(ulong Offset, ulong Length) : ObjectOp
{
    public override string Kind => "map-data";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.UsesData;

    public override long ReplyBytes => ReplySizeEstimator.Ranges;

    public override string? ValidationError => CheckOverflow(Offset, Length);
}

/// <summary>
/// Returns the ranges that may have changed since a snapshot, in the same format as <see cref="ListExtentsOp"/>. If the
/// object did not exist in the snapshot, the entire object is returned as changed.
/// </summary>
public sealed record ListChangedExtentsOp(ulong Since, ulong Offset, ulong Length) : ObjectOp
{
    public override string Kind => "map-changes";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.UsesData;

    public override long ReplyBytes => ReplySizeEstimator.Ranges;

    public override string? ValidationError => CheckOverflow(Offset, Length);
}

/// <summary>
/// Rolls back the object's data, size, xattrs and omap to a snapshot. An object that did not exist in the snapshot is
/// removed.
/// </summary>
public sealed record RollbackOp(ulong Snapshot) : ObjectOp
{
    public override string Kind => "restore";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.UsesData;

    public override string? ValidationError =>
        Snapshot is 0 or ObjectId.Head ? "rollback requires a snapshot ID" : null;
}
