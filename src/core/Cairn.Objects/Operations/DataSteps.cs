namespace Cairn.Objects.Operations;

public sealed record WriteOp(ulong Offset, ReadOnlyMemory<byte> Data) : ObjectOp
{
    public override string Kind => "write";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.TakesData;

    public override long PayloadBytes => Data.Length;

    public override (ulong Offset, ulong Length) Extent => (Offset, (ulong)Data.Length);
}

/// <summary>Replaces the whole data; xattrs and omap stay.</summary>
public sealed record WriteFullOp(ReadOnlyMemory<byte> Data) : ObjectOp
{
    public override string Kind => "write-full";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.TakesData;

    public override long PayloadBytes => Data.Length;

    public override (ulong Offset, ulong Length) Extent => (0, (ulong)Data.Length);
}

public sealed record AppendOp(ReadOnlyMemory<byte> Data) : ObjectOp
{
    public override string Kind => "append";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.TakesData;

    public override long PayloadBytes => Data.Length;

    public override (ulong Offset, ulong Length) Extent => (0, (ulong)Data.Length);
}

public sealed record TruncateOp(ulong Size) : ObjectOp
{
    public override string Kind => "truncate";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.TakesData;

    public override (ulong Offset, ulong Length) Extent => (0, Size);
}

public sealed record ZeroOp(ulong Offset, ulong Length) : ObjectOp
{
    public override string Kind => "zero";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.TakesData;

    public override string? Fault => Overflow(Offset, Length);
}

/// <summary>Reads up to <paramref name="Length"/> bytes; 0 means to the end. Past the end gives fewer or none.</summary>
public sealed record ReadOp(ulong Offset, ulong Length) : ObjectOp
{
    public override string Kind => "read";

    public override StepTraits Traits => StepTraits.Returns | StepTraits.TakesData;

    /// <remarks>
    /// A client that does not know an object's size asks for too much, so a large length does not predict a large answer.
    /// </remarks>
    public override long AnswerBytes => Length is 0 or > AnswerSize.UsualObject ? AnswerSize.UsualObject : (long)Length;

    public override string? Fault => Overflow(Offset, Length);
}

/// <summary>Fails the operation unless the data at the offset equals the given data. Bytes past the end count as zero.</summary>
public sealed record CompareExtentOp(ulong Offset, ReadOnlyMemory<byte> Data) : ObjectOp
{
    public override string Kind => "compare-extent";

    public override StepTraits Traits => StepTraits.TakesData;

    public override long PayloadBytes => Data.Length;

    public override (ulong Offset, ulong Length) Extent => (Offset, (ulong)Data.Length);
}

/// <summary>
/// Tells which ranges of the object's data are stored, exact to 4 KiB: see <see cref="StoredRange"/>. All others read as zeroes.
/// </summary>
public sealed record MapDataOp(ulong Offset, ulong Length) : ObjectOp
{
    public override string Kind => "map-data";

    public override StepTraits Traits => StepTraits.Returns | StepTraits.TakesData;

    public override long AnswerBytes => AnswerSize.Ranges;

    public override string? Fault => Overflow(Offset, Length);
}

/// <summary>
/// Returns the ranges that may have changed since a snapshot, in the same form as <see cref="MapDataOp"/>. If the object did not exist
/// then, that is all of it.
/// </summary>
public sealed record MapChangesOp(ulong Since, ulong Offset, ulong Length) : ObjectOp
{
    public override string Kind => "map-changes";

    public override StepTraits Traits => StepTraits.Returns | StepTraits.TakesData;

    public override long AnswerBytes => AnswerSize.Ranges;

    public override string? Fault => Overflow(Offset, Length);
}

/// <summary>Rolls the object back to a snapshot: data, size, xattrs and omap. An object that did not exist then is removed.</summary>
public sealed record RestoreOp(ulong Snapshot) : ObjectOp
{
    public override string Kind => "restore";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.TakesData;

    public override string? Fault => Snapshot is 0 or ObjectId.Head ? "name the snapshot to go back to" : null;
}
