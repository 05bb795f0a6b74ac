using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Log;

namespace Cairn.Pg.Messages;

/// <summary>The progress of an object's transfer: data up to an offset, then omap up to a key.</summary>
public sealed record TransferCursor(ulong DataOffset, bool DataDone, string? OmapAfter)
{
    public static TransferCursor Start { get; } = new(0, false, null);

    /// <summary>
    /// The snapshot id of the clone or head that is being transferred. At the start it is 0, which means the oldest.
    /// </summary>
    public ulong Snapshot { get; init; }

    /// <summary>If only the changed omap keys are sent, how many of them have been.</summary>
    public int OmapKeysDone { get; init; }
}

/// <summary>
/// The snapshot fields of a push. An object's clones are sent oldest first and the head last, each as a delta against
/// the previous one. The receiver creates each clone before the next arrives, so its clones share as much data as the
/// sender's.
/// </summary>
/// <param name="Snapshot">The clone that this chunk belongs to, or <see cref="ObjectId.Head"/>.</param>
/// <param name="Version">The version of that clone or head.</param>
/// <param name="Since">See <see cref="ObjectStat.Since"/>.</param>
/// <param name="IsWhiteout">See <see cref="ObjectStat.IsWhiteout"/>.</param>
/// <param name="Clones">
/// All clones of the object, sent with the last chunk only. The receiver removes any others that it has.
/// </param>
public sealed record PushedClone(
    ulong Snapshot,
    Eversion Version,
    ulong Since,
    bool IsWhiteout,
    IReadOnlyList<ulong> Clones
);

/// <summary>The primary's request to a peer for the next chunk of an object that is missing on the primary.</summary>
/// <param name="IsUrgent">
/// Whether a client is waiting for the object. If so, the source reads the chunk ahead of its other recovery work.
/// </param>
public sealed record Pull(ObjectId Object, Eversion Version, TransferCursor From, bool IsUrgent) : PgMessage
{
    /// <summary>If not zero, the primary has this version and only needs the changes since.</summary>
    public Eversion Since { get; init; }
}

/// <summary>The peer does not have the requested version, or cannot read it.</summary>
public sealed record PullRefused(ObjectId Object, Eversion Version, string Reason) : PgMessage;

/// <summary>
/// A chunk of an object. It is sent to a replica that is missing the object, or in reply to a <see cref="Pull"/>.
/// </summary>
/// <param name="From">Where this chunk starts.</param>
/// <param name="Next">Where the next chunk starts, or null if this is the last one and the object is complete.</param>
/// <param name="ModifiedUnixMs">The modification time of the clone or head that is being sent.</param>
/// <param name="Size">The total size of the clone or head that is being sent.</param>
/// <param name="Xattrs">All xattrs, sent with the first chunk. Null if they are unchanged.</param>
/// <param name="Omap">Null if the omap is unchanged.</param>
public sealed record Push(
    ObjectId Object,
    Eversion Version,
    long ModifiedUnixMs,
    ulong Size,
    TransferCursor From,
    TransferCursor? Next,
    IReadOnlyList<DataPart> Data,
    IReadOnlyList<KeyValuePair<string, byte[]>>? Xattrs,
    IReadOnlyList<KeyValuePair<string, byte[]>>? Omap
) : PgMessage
{
    /// <summary>
    /// If not zero, the push contains only the changes since this version. The receiver must have exactly that version.
    /// </summary>
    public Eversion Since { get; init; }

    /// <summary>
    /// If not null, the receiver keeps its omap, sets the entries in <see cref="Omap"/>, and removes these keys.
    /// </summary>
    public IReadOnlyList<string>? RemovedOmapKeys { get; init; }

    /// <summary>Null if snapshots do not affect the object.</summary>
    public PushedClone? CloneInfo { get; init; }

    /// <summary>The ranges where the sender has data, in order. Zeroes outside them are holes.</summary>
    public IReadOnlyList<DataRange> Extents { get; init; } = [];

    /// <summary>The ranges of a shard that could not be decoded. The receiver marks them as lost.</summary>
    public IReadOnlyList<DataRange> Lost { get; init; } = [];

    /// <summary>
    /// If not zero, the push contains an earlier version of the object, so that its clones are in place before the head
    /// is sent. The object is now at this version or a newer one, which the receiver is still missing.
    /// </summary>
    public Eversion Newest { get; init; }

    /// <summary>
    /// Whether the receiver must keep its copy of the object until the last chunk has arrived. Such a transfer is
    /// either a single chunk or the entire object.
    /// </summary>
    public bool KeepsOlderCopy { get; init; }

    /// <summary>Whether this chunk changes an older version, and further chunks follow.</summary>
    public bool IsIncompleteDelta => Since != Eversion.Zero && Next is not null;

    public long DataBytes => Data.Sum(static p => (long)p.Bytes.Length);
}

/// <summary>A part of an object's data.</summary>
public readonly record struct DataPart(ulong Offset, ReadOnlyMemory<byte> Bytes);

/// <summary>Acknowledges that the chunk that started at <paramref name="From"/> is durable.</summary>
public sealed record PushReply(ObjectId Object, Eversion Version, TransferCursor From) : PgMessage;

/// <summary>The primary has abandoned the repair of a shard, so the chunks that it has sent are not needed.</summary>
public sealed record PushCancel(ObjectId Object) : PgMessage;

/// <summary>Requests that a backfill target list its objects after a given one.</summary>
public sealed record BackfillScan(ObjectId? After, int Max) : PgMessage;

/// <summary>A backfill target's reply to a <see cref="BackfillScan"/>, with its objects in order.</summary>
/// <param name="AtEnd">Whether the target has no objects after the last of <paramref name="Objects"/>.</param>
public sealed record BackfillDigest(ObjectId? After, IReadOnlyList<ObjectVersion> Objects, bool AtEnd) : PgMessage;

public readonly record struct ObjectVersion(ObjectId Object, Eversion Version);

/// <summary>Instructs the target to remove objects that no longer exist.</summary>
public sealed record BackfillRemove(IReadOnlyList<ObjectId> Objects, ulong Sequence) : PgMessage;

public sealed record BackfillRemoveReply(ulong Sequence) : PgMessage;

/// <summary>Reports the backfill position to the target, so that it can persist it.</summary>
public sealed record BackfillProgress(BackfillCursor LastBackfill, long ObjectCount, long Bytes) : PgMessage;

public sealed record BackfillProgressReply(BackfillCursor LastBackfill) : PgMessage;

/// <summary>Requests a remote reservation for recovery or backfill from the receiving OSD.</summary>
public sealed record ReserveRequest(int Priority, bool Backfill) : PgMessage;

public sealed record ReserveGrant : PgMessage;

/// <summary>The receiving OSD is too full to grant a reservation.</summary>
public sealed record ReserveReject : PgMessage;

/// <summary>Releases the reservation if sent by the primary, or revokes it if sent by the receiving OSD.</summary>
public sealed record ReserveRelease : PgMessage;
