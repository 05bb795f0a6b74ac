using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>The result of executing an operation: either an answer, or a request for the data that it needs first.</summary>
public sealed class OpOutcome
{
    /// <summary>Not executed at all.</summary>
    public static OpOutcome Refused(OpStatus status, string message) => new() { Status = status, Message = message };

    public OpStatus Status { get; init; }

    /// <summary>For a status other than Ok: which step failed, and why.</summary>
    public string Message { get; init; } = "";

    /// <summary>One result per step; empty if the operation failed.</summary>
    public IReadOnlyList<StepResult> Results { get; init; } = [];

    /// <summary>
    /// Not empty: nothing was done yet. Read these from the store and execute the operation again with their bytes, in this order.
    /// </summary>
    public IReadOnlyList<DataExtent> Needs { get; init; } = [];

    public bool NeedsData => Needs.Count > 0;

    /// <summary>The state of the object to read the data from; null for the current one.</summary>
    public ObjectId? NeedsOf { get; init; }

    /// <summary>
    /// Whether mutations were added to the transaction. A write that changes nothing (truncating what is not there) needs no log entry.
    /// </summary>
    public bool Mutated { get; init; }

    /// <summary>
    /// The stored version before the operation. It is zero if the store had nothing of the object, not even for snapshots.
    /// </summary>
    public Eversion Prior { get; init; }

    /// <summary>The object was removed, and no older state of it is kept.</summary>
    public bool LeavesNothing { get; init; }

    /// <summary>The object before the operation; null if it was not there.</summary>
    public ObjectStat? Before { get; init; }

    /// <summary>The object after the operation; null if it is not there.</summary>
    public ObjectStat? After { get; init; }

    /// <summary>The version for the reply: the one that was written, or the one that was read.</summary>
    public Eversion Version => (After ?? Before)?.Version ?? Eversion.Zero;
}
