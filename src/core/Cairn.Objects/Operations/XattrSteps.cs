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

    public override StepTraits Traits => StepTraits.Returns;

    public override long AnswerBytes => ObjectLimits.XattrValueBytesMax;

    public override string Xattr => Name;
}

public sealed record GetXattrsOp : ObjectOp
{
    public override string Kind => "get-xattrs";

    public override StepTraits Traits => StepTraits.Returns;

    public override long AnswerBytes => ObjectLimits.XattrValueBytesMax;
}

/// <summary>Fails the operation unless "stored value, operator, given value" holds. An absent xattr counts as empty.</summary>
public sealed record CompareXattrOp(string Name, Comparison Comparison, ReadOnlyMemory<byte> Value) : ObjectOp
{
    public override string Kind => "compare-xattr";

    public override StepTraits Traits => StepTraits.None;

    public override long PayloadBytes => Value.Length;

    public override string Xattr => Name;

    public override string? Fault => Comparison.Fault();
}
