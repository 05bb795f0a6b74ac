namespace Cairn.Objects.Operations;

public sealed record SetXattrOp(string Name, ReadOnlyMemory<byte> Value) : ObjectOp
{
    public override string Kind => "set-xattr";

    public override StepTraits Traits => StepTraits.Writes;

    public override long PayloadBytes => Value.Length;

    public override string Xattr => Name;
}

public sealed record RemoveXattrOp(string Name) : ObjectOp
{
    public override string Kind => "remove-xattr";

    public override StepTraits Traits => StepTraits.Writes;

    public override string Xattr => Name;
}

public sealed record GetXattrOp(string Name) : ObjectOp
{
    public override string Kind => "get-xattr";

    public override StepTraits Traits => StepTraits.ReturnsResult;

    public override long ReplyBytes => ObjectLimits.MaxXattrValueBytes;

    public override string Xattr => Name;
}

public sealed record GetXattrsOp : ObjectOp
{
    public override string Kind => "get-xattrs";

    public override StepTraits Traits => StepTraits.ReturnsResult;

    public override long ReplyBytes => ObjectLimits.MaxXattrValueBytes;
}

/// <summary>
/// Fails the operation unless the stored value compares with the given value as specified. A missing xattr is treated
/// as empty.
/// </summary>
public sealed record CompareXattrOp(string Name, Comparison Comparison, ReadOnlyMemory<byte> Value) : ObjectOp
{
    public override string Kind => "compare-xattr";

    public override StepTraits Traits => StepTraits.None;

    public override long PayloadBytes => Value.Length;

    public override string Xattr => Name;

    public override string? ValidationError => Comparison.Validate();
}
