using Cairn.Maps;

namespace Cairn.Objects.Operations;

/// <summary>A client's request to the primary of a PG.</summary>
/// <param name="Object">It is null for operations on the PG as a whole, such as listing.</param>
/// <param name="MapEpoch">The map by which the client chose the primary.</param>
public sealed record OsdOp(RequestId Id, PgId Pg, ObjectId? Object, Epoch MapEpoch, IReadOnlyList<ObjectOp> Steps)
{
    /// <summary>
    /// The newest order to back off from the PG that the client has obeyed; <see cref="NoBackoff"/> before the first. 0: it would
    /// not understand one.
    /// </summary>
    public uint Backoff { get; init; }

    public const uint NoBackoff = 1;

    /// <summary>
    /// Nobody forgets a request as fast as this. One that was held up for longer may have been sent again meanwhile, carried out elsewhere,
    /// and forgotten, though it was the first of its kind when it left.
    /// </summary>
    private const long UnnoticedMs = 100;

    /// <summary>How long ago the request was first sent. 0 means just now, so that it can't have been carried out before.</summary>
    /// <remarks>
    /// If the age were too low, a PG could mistake a request that it has forgotten for a new one, and carry it out twice. So every delay is
    /// added to the age: see <see cref="HeldUp"/>. The only delay that is not counted is the transit time of a gRPC request.
    /// </remarks>
    public uint AgeMs { get; init; }

    /// <summary>
    /// The newest epoch of those that <see cref="OsdOpReply.SnapshotEpoch"/> told the client, if it has no map of it yet; none: no such.
    /// The operation waits until the OSD has that map: what follows from a change must not be in a snapshot that the change is not in.
    /// </summary>
    public Epoch SnapshotEpoch { get; init; }

    /// <summary>The epoch that the OSD must have reached to serve the request.</summary>
    public Epoch NeededEpoch => SnapshotEpoch > MapEpoch ? SnapshotEpoch : MapEpoch;

    /// <summary>
    /// The epoch of the client's map when it decided on this. However often and by whatever map it is sent again, who lost a namespace
    /// between does not get its old writes through by taking it once more.
    /// </summary>
    public Epoch BegunIn
    {
        get => field == Epoch.None ? MapEpoch : field;
        init => field = value == MapEpoch ? Epoch.None : value;
    }

    /// <summary>The client's span, if it records a trace of this operation.</summary>
    public TraceParent? Trace { get; init; }

    public bool IsWrite => Steps.Any(static s => s.IsWrite);

    /// <summary>Returns the request with its age increased by a delay in transit, or in a queue outside its PG.</summary>
    public OsdOp HeldUp(long forMs) => forMs <= 0 || (AgeMs == 0 && forMs < UnnoticedMs)
        ? this
        : this with { AgeMs = AgeMs + (uint)Math.Min(forMs, uint.MaxValue - AgeMs) };
}

/// <summary>What one step returned.</summary>
public sealed record StepResult(OpStatus Status)
{
    public static StepResult Done { get; } = new(OpStatus.Ok);

    /// <summary>Bytes of a read or xattr.</summary>
    public ReadOnlyMemory<byte> Data { get; init; }

    public ObjectStat? Stat { get; init; }

    /// <summary>Xattrs or omap entries.</summary>
    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> Values { get; init; } = [];

    public IReadOnlyList<ObjectId> Objects { get; init; } = [];

    /// <summary>Whether more entries follow those that a range or listing returned.</summary>
    public bool More { get; init; }

    /// <summary>The cursor to continue a listing after. If null, continue after the last of <see cref="Objects"/>.</summary>
    public ObjectId? ListedTo { get; init; }
}

/// <summary>The answer to an <see cref="OsdOp"/>.</summary>
/// <param name="Version">The object's version after a write, or the version that was read.</param>
/// <param name="Message">If the status is not Ok, a text for people that says which step failed and why.</param>
public sealed record OsdOpReply(RequestId Id, OpStatus Status, Eversion Version, IReadOnlyList<StepResult> Results, string Message = "")
{
    /// <summary>The epoch that created the newest snapshot, if that is newer than the request's map; otherwise none.</summary>
    public Epoch SnapshotEpoch { get; init; }
}
