using Cairn.Maps;

namespace Cairn.Objects.Operations;

/// <summary>A client's request to the primary of a PG.</summary>
/// <param name="Object">Null for operations on the PG (listing).</param>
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

    /// <summary>How long ago it was first sent; 0: just now, so that nobody can have carried it out before.</summary>
    /// <remarks>
    /// A PG that is told too short a time would take a request for one that it never had, when it has only forgotten it, and carry it out
    /// again. So whatever holds a request up makes it older, see <see cref="HeldUp"/>. Not noticed is only how long a request over gRPC was
    /// under way.
    /// </remarks>
    public uint AgeMs { get; init; }

    /// <summary>
    /// The newest epoch of those that <see cref="OsdOpReply.SnapshotEpoch"/> told the client, if it has no map of it yet; none: no such.
    /// The operation waits until the OSD has that map: what follows from a change must not be in a snapshot that the change is not in.
    /// </summary>
    public Epoch SnapshotEpoch { get; init; }

    /// <summary>The map that the OSD must have to serve it.</summary>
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

    /// <summary>The request after it was under way, or waited outside of its PG, for so long.</summary>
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

    /// <summary>More entries follow what a range or list returned.</summary>
    public bool More { get; init; }

    /// <summary>Of a list with more: where to go on after. Null: after the last of <see cref="Objects"/>.</summary>
    public ObjectId? ListedTo { get; init; }
}

/// <summary>The answer to an <see cref="OsdOp"/>.</summary>
/// <param name="Version">The object's version after a write, or that was read.</param>
/// <param name="Message">For a status other than Ok: what is wrong with which step, for people.</param>
public sealed record OsdOpReply(RequestId Id, OpStatus Status, Eversion Version, IReadOnlyList<StepResult> Results, string Message = "")
{
    /// <summary>The epoch that made the newest snapshot, if that is newer than the map by which the client asked; else none.</summary>
    public Epoch SnapshotEpoch { get; init; }
}
