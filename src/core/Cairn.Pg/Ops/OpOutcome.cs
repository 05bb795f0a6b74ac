using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>
/// The result of executing an operation: either a final result, or a request for the data that it needs first.
/// </summary>
public sealed record OpOutcome
{
    /// <summary>Creates the outcome of an operation that was rejected without being executed.</summary>
    public static OpOutcome CreateRejected(OpStatus status, string message) =>
        new() { Status = status, Message = message };

    public OpStatus Status { get; init; }

    /// <summary>For a status other than Ok: which step failed, and why.</summary>
    public string Message { get; init; } = "";

    /// <summary>One result per step; empty if the operation failed.</summary>
    public IReadOnlyList<StepResult> Results { get; init; } = [];

    /// <summary>
    /// The extents to read from the store. If not empty, nothing has been done yet, and the operation must be executed
    /// again with their data, in this order.
    /// </summary>
    public IReadOnlyList<DataExtent> RequiredExtents { get; init; } = [];

    public bool NeedsData => RequiredExtents.Count > 0;

    /// <summary>The clone to read the data from, or null for the head.</summary>
    public ObjectId? RequiredObject { get; init; }

    /// <summary>
    /// Whether mutations were added to the transaction. A write that changes nothing, such as truncating a nonexistent
    /// object, needs no log entry.
    /// </summary>
    public bool Mutated { get; init; }

    /// <summary>
    /// The stored version before the operation, or zero if the store had neither a head nor a whiteout.
    /// </summary>
    public Eversion Prior { get; init; }

    /// <summary>Whether the object was removed and has no clones left.</summary>
    public bool IsFullyRemoved { get; init; }

    /// <summary>Whether a step removed the object, even if a later one created it again.</summary>
    public bool WasRemoved { get; init; }

    /// <summary>The object before the operation, or null if it did not exist.</summary>
    public ObjectStat? Before { get; init; }

    /// <summary>The object after the operation, or null if it does not exist.</summary>
    public ObjectStat? After { get; init; }

    /// <summary>The version for the reply: the one that was written, or the one that was read.</summary>
    public Eversion Version => (After ?? Before)?.Version ?? Eversion.Zero;
}
