using Cairn.Maps;

namespace Cairn.Objects.Operations;

/// <summary>A client's request to the primary of a PG.</summary>
/// <param name="Object">The target object, or null for operations on the PG itself, such as listing.</param>
/// <param name="MapEpoch">The epoch of the map that the client used to choose the primary.</param>
public sealed record OsdOp(RequestId Id, PgId Pg, ObjectId? Object, Epoch MapEpoch, IReadOnlyList<ObjectOp> Steps)
{
    /// <summary>
    /// The latest backoff for the PG that the client has honored, or <see cref="NoBackoff"/> before the first one. 0
    /// means that the client does not support backoff.
    /// </summary>
    public uint Backoff { get; init; }

    public const uint NoBackoff = 1;

    /// <summary>Whether an earlier copy of this write may have been executed.</summary>
    /// <remarks>
    /// This only selects the status of a refusal. A copy that was sent first can arrive last, so a PG checks all alike.
    /// </remarks>
    public bool IsResend { get; init; }

    /// <summary>
    /// For a write, a position that its PG had reached before the write was first sent: an
    /// <see cref="OsdOpReply.Position"/> of that PG, or the epoch of a map with the counter 0. No copy of the write is
    /// executed before this position, so the PG needs no record of older requests to rule out a duplicate.
    /// </summary>
    public Eversion Position { get; init; }

    /// <summary>
    /// The sequence number of the client's write to the same object that this operation must not overtake, or 0. If the
    /// PG has not accepted that write, it drops this operation.
    /// </summary>
    public ulong Predecessor { get; init; }

    /// <summary>
    /// The newest <see cref="OsdOpReply.SnapshotEpoch"/> that the client has received, if it does not have that map
    /// yet; otherwise none. The operation waits until the OSD has that map, so that a snapshot never contains a write
    /// without the writes that it depends on.
    /// </summary>
    public Epoch SnapshotEpoch { get; init; }

    /// <summary>The epoch that the OSD must have reached to serve the request.</summary>
    public Epoch RequiredEpoch => SnapshotEpoch > MapEpoch ? SnapshotEpoch : MapEpoch;

    /// <summary>
    /// The epoch of the client's map when it first issued the operation. Resends keep this epoch, so a client that has
    /// lost a namespace in the meantime cannot get its old writes accepted by acquiring the namespace again.
    /// </summary>
    public Epoch StartEpoch
    {
        get => field == Epoch.None ? MapEpoch : field;
        init => field = value == MapEpoch ? Epoch.None : value;
    }

    /// <summary>
    /// The pool's entry in <see cref="OsdMap.PoolIdentities"/> according to the client, or 0 if it is not checked.
    /// </summary>
    public ulong PoolIdentity { get; init; }

    /// <summary>The client's span, if the client is tracing this operation.</summary>
    public TraceParent? Trace { get; init; }

    public bool IsWrite => Steps.Any(static s => s.IsWrite);
}

/// <summary>The result of one step.</summary>
public sealed record StepResult(OpStatus Status)
{
    public static StepResult Done { get; } = new(OpStatus.Ok);

    /// <summary>The data of a read, or the value of an xattr.</summary>
    public ReadOnlyMemory<byte> Data { get; init; }

    public ObjectStat? Stat { get; init; }

    /// <summary>Xattrs or omap entries.</summary>
    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> Values { get; init; } = [];

    public IReadOnlyList<ObjectId> Objects { get; init; } = [];

    /// <summary>Whether more entries follow those that a range or listing returned.</summary>
    public bool More { get; init; }

    /// <summary>
    /// The cursor to continue a listing after. If null, continue after the last of <see cref="Objects"/>.
    /// </summary>
    public ObjectId? ListedTo { get; init; }
}

/// <summary>The reply to an <see cref="OsdOp"/>.</summary>
/// <param name="Version">The object's version after a write, or the version that was read.</param>
/// <param name="Message">If the status is not Ok, a human-readable description of which step failed and why.</param>
public sealed record OsdOpReply(
    RequestId Id,
    OpStatus Status,
    Eversion Version,
    IReadOnlyList<StepResult> Results,
    string Message = ""
)
{
    /// <summary>
    /// The epoch in which the newest snapshot was created, if that is newer than the request's map; otherwise none.
    /// </summary>
    public Epoch SnapshotEpoch { get; init; }

    /// <summary>
    /// For a write, the PG's map epoch and the counter of its log's head. See <see cref="OsdOp.Position"/>.
    /// </summary>
    public Eversion Position { get; init; }
}
