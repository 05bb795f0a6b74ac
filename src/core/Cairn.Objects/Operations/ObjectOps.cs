namespace Cairn.Objects.Operations;

/// <summary>
/// Creates an empty object. If <paramref name="Exclusive"/> is set and the object exists, fails with
/// <see cref="OpStatus.Exists"/>.
/// </summary>
public sealed record CreateOp(bool Exclusive) : ObjectOp
{
    public override string Kind => "create";

    public override StepTraits Traits => StepTraits.Writes;
}

/// <summary>Removes the object. Fails with <see cref="OpStatus.NotFound"/> if it does not exist.</summary>
public sealed record RemoveOp : ObjectOp
{
    public override string Kind => "remove";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.UsesData | StepTraits.FreesSpace;
}

/// <summary>
/// Returns the size, modification time and version, or <see cref="OpStatus.NotFound"/> if the object does not exist.
/// </summary>
public sealed record StatOp : ObjectOp
{
    public override string Kind => "stat";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.UsesData;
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

/// <summary>
/// Lists the objects in the operation's PG, starting after a cursor. The operation has no target object.
/// </summary>
public sealed record ListObjectsOp(ObjectId? After, int Max, string? Namespace) : ObjectOp
{
    /// <summary>
    /// The snapshot whose objects are listed. A namespace is required, because snapshots belong to namespaces.
    /// </summary>
    public ulong Snapshot { get; init; } = ObjectId.Head;

    public override string Kind => "list-objects";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.TargetsPg;

    public override long ReplyBytes => ReplySizeEstimator.Names;

    public override IReadOnlyList<string> Namespaces => Namespace is { } name ? [name] : [];

    public override IReadOnlyList<string> Names => Namespaces;

    public override string? ValidationError
    {
        get
        {
            if (Max <= 0)
            {
                return $"the maximum number of entries must be positive, not {Max}";
            }

            if (Snapshot != ObjectId.Head && Namespace is null)
            {
                return "listing the objects in a snapshot requires a namespace";
            }

            return null;
        }
    }
}

/// <summary>
/// Lists the objects that may differ between two snapshots of a namespace, including those that exist in only one of
/// them. Otherwise the same as <see cref="ListObjectsOp"/>.
/// </summary>
/// <param name="Since">The earlier snapshot; 0 means before any object existed.</param>
/// <param name="Snapshot">The later snapshot; <see cref="ObjectId.Head"/> means the current contents.</param>
public sealed record ListChangedObjectsOp(ObjectId? After, int Max, string Namespace, ulong Since, ulong Snapshot)
    : ObjectOp
{
    public override string Kind => "list-changed";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.TargetsPg;

    public override long ReplyBytes => ReplySizeEstimator.Names;

    public override IReadOnlyList<string> Namespaces => [Namespace];

    public override IReadOnlyList<string> Names => Namespaces;

    public override string? ValidationError
    {
        get
        {
            if (Max <= 0)
            {
                return $"the maximum number of entries must be positive, not {Max}";
            }

            if (Since >= Snapshot)
            {
                return $"snapshot {Since} is not older than snapshot {Snapshot}";
            }

            return null;
        }
    }
}

/// <summary>
/// Returns a bitmap of which of the given objects exist in the PG, starting with the lowest bit of the first byte. The
/// cost depends on the number of names, not on the size of the PG. A client that takes over a namespace sends this to
/// every PG, even with an empty list.
/// </summary>
public sealed record FindObjectsOp(string Namespace, IReadOnlyList<string> ObjectNames) : ObjectOp
{
    /// <summary>The maximum number of names in one step, so that other PGs are not starved.</summary>
    public const int MaxObjectNames = 2048;

    /// <summary>The snapshot to search.</summary>
    public ulong Snapshot { get; init; } = ObjectId.Head;

    public override string Kind => "find-objects";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.TargetsPg;

    public override long ReplyBytes => (ObjectNames.Count / 8) + 1;

    public override IReadOnlyList<string> Namespaces => [Namespace];

    public override IReadOnlyList<string> Names => [Namespace, .. ObjectNames];

    public override string? ValidationError =>
        ObjectNames.Count <= MaxObjectNames
            ? null
            : $"too many object names: {ObjectNames.Count} (maximum {MaxObjectNames})";
}
