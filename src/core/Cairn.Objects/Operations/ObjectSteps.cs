namespace Cairn.Objects.Operations;

/// <summary>Creates an empty object; with <paramref name="Exclusive"/>, fails with <see cref="OpStatus.Exists"/> if there is one.</summary>
public sealed record CreateOp(bool Exclusive) : ObjectOp
{
    public override string Kind => "create";

    public override StepTraits Traits => StepTraits.Writes;
}

/// <summary>Removes the object; <see cref="OpStatus.NotFound"/> if there is none.</summary>
public sealed record RemoveOp : ObjectOp
{
    public override string Kind => "remove";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.TakesData | StepTraits.FreesSpace;
}

/// <summary>Returns size, modification time and version, or <see cref="OpStatus.NotFound"/> if there is no object.</summary>
public sealed record StatOp : ObjectOp
{
    public override string Kind => "stat";

    public override StepTraits Traits => StepTraits.Returns | StepTraits.TakesData;
}

public sealed record AssertExistsOp : ObjectOp
{
    public override string Kind => "assert-exists";

    public override StepTraits Traits => StepTraits.None;
}

public sealed record AssertVersionOp(Eversion Version) : ObjectOp
{
    public override string Kind => "assert-version";

    public override StepTraits Traits => StepTraits.None;
}

/// <summary>Lists objects of the PG that the operation names, after a cursor. The operation then has no object.</summary>
public sealed record ListObjectsOp(ObjectId? After, int Max, string? Namespace) : ObjectOp
{
    /// <summary>The snapshot to list the objects of. It needs a namespace, because a snapshot belongs to one.</summary>
    public ulong Snapshot { get; init; } = ObjectId.Head;

    public override string Kind => "list-objects";

    public override StepTraits Traits => StepTraits.Returns | StepTraits.OfPg;

    public override long AnswerBytes => AnswerSize.Names;

    public override IReadOnlyList<string> Namespaces => Namespace is { } name ? [name] : [];

    public override IReadOnlyList<string> Names => Namespaces;

    public override string? Fault => Max <= 0 ? $"the most entries to list must be positive, not {Max}"
        : Snapshot != ObjectId.Head && Namespace is null ? "a snapshot is of one namespace, and none is named"
        : null;
}

/// <summary>
/// Lists the objects that may differ between two snapshots of a namespace, including those that exist in only one. In all else it works
/// like <see cref="ListObjectsOp"/>.
/// </summary>
/// <param name="Since">The earlier snapshot; 0 means before any object existed.</param>
/// <param name="Snapshot">The later snapshot; <see cref="ObjectId.Head"/> means now.</param>
public sealed record ListChangedOp(ObjectId? After, int Max, string Namespace, ulong Since, ulong Snapshot) : ObjectOp
{
    public override string Kind => "list-changed";

    public override StepTraits Traits => StepTraits.Returns | StepTraits.OfPg;

    public override long AnswerBytes => AnswerSize.Names;

    public override IReadOnlyList<string> Namespaces => [Namespace];

    public override IReadOnlyList<string> Names => Namespaces;

    public override string? Fault => Max <= 0 ? $"the most entries to list must be positive, not {Max}"
        : Since >= Snapshot ? $"snapshot {Since} is not before {Snapshot}"
        : null;
}

/// <summary>
/// Returns which of these objects the PG has, as one bit each, starting with the lowest bit of the first byte. The cost depends on the
/// number of names, not on the size of the PG. A client that takes over a namespace sends this to every PG, even with no names.
/// </summary>
public sealed record FindObjectsOp(string Namespace, IReadOnlyList<string> Sought) : ObjectOp
{
    /// <summary>The most names in one step, so that other PGs get their turn.</summary>
    public const int SoughtMax = 2048;

    /// <summary>The snapshot to look in.</summary>
    public ulong Snapshot { get; init; } = ObjectId.Head;

    public override string Kind => "find-objects";

    public override StepTraits Traits => StepTraits.Returns | StepTraits.OfPg;

    public override long AnswerBytes => (Sought.Count / 8) + 1;

    public override IReadOnlyList<string> Namespaces => [Namespace];

    public override IReadOnlyList<string> Names => [Namespace, .. Sought];

    public override string? Fault =>
        Sought.Count <= SoughtMax ? null : $"{Sought.Count} objects are sought, at most {SoughtMax} are allowed";
}
