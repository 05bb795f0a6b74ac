using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Log;

namespace Cairn.Pg.Messages;

/// <summary>The progress of an object's transfer: data up to an offset, then omap up to a key.</summary>
public sealed record TransferCursor(ulong DataOffset, bool DataDone, string? OmapAfter)
{
    public static TransferCursor Start { get; } = new(0, false, null);

    /// <summary>The snapshot of the state that is being transferred. At the start it is 0, which means the first state.</summary>
    public ulong State { get; init; }
}

/// <summary>
/// The snapshot fields of a push. An object's states are sent oldest first, each as a delta against the previous one. The receiver clones
/// each state before the next arrives, so its states share as much data as the sender's.
/// </summary>
/// <param name="Snapshot">The state that this piece belongs to; <see cref="ObjectId.Head"/> for the current one.</param>
/// <param name="Version">The version of that state.</param>
/// <param name="Since">See <see cref="ObjectStat.Since"/>.</param>
/// <param name="IsGone">See <see cref="ObjectStat.IsGone"/>.</param>
/// <param name="Kept">All older states of the object, sent with the last piece only. The receiver removes any others that it has.</param>
public sealed record PushedState(ulong Snapshot, Eversion Version, ulong Since, bool IsGone, IReadOnlyList<ulong> Kept);

/// <summary>The primary asks a copy for the next piece of an object that is missing on the primary.</summary>
/// <param name="IsAwaited">A client is waiting for the object, so the source reads the piece ahead of its other recovery work.</param>
public sealed record Pull(ObjectId Object, Eversion Version, TransferCursor From, bool IsAwaited) : PgMessage
{
    /// <summary>If not zero, the primary has this version and only needs the changes since.</summary>
    public Eversion Since { get; init; }
}

/// <summary>The copy does not have that version, or can't read it.</summary>
public sealed record PullRefused(ObjectId Object, Eversion Version, string Reason) : PgMessage;

/// <summary>A piece of an object. It is sent to a replica that lacks the object, or as the answer to a <see cref="Pull"/>.</summary>
/// <param name="From">Where this piece starts; the first one replaces whatever the receiver has.</param>
/// <param name="Next">Where the next one starts; null: this is the last, and the object is whole.</param>
/// <param name="ModifiedUnixMs">The modification time of the state that is being sent.</param>
/// <param name="Size">The size of the whole state that is being sent.</param>
/// <param name="Xattrs">All xattrs, sent with the first piece. Null if they are unchanged.</param>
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
    IReadOnlyList<KeyValuePair<string, byte[]>>? Omap) : PgMessage
{
    /// <summary>
    /// Not zero: all that changed since this version, and no more. It is for a copy that has exactly that, and is applied at once.
    /// </summary>
    public Eversion Since { get; init; }

    /// <summary>Null if snapshots do not affect the object.</summary>
    public PushedState? State { get; init; }

    /// <summary>
    /// Where the sender has data, in order. Zeroes beside it are holes there. An older program names nothing.
    /// </summary>
    public IReadOnlyList<DataRange> Extents { get; init; } = [];

    /// <summary>
    /// Not zero: what is pushed is what the object once was, so that its older states are there when the rest comes. Its version is this by
    /// now, or a newer one, which the receiver lacks still.
    /// </summary>
    public Eversion Newest { get; init; }

    public long DataBytes => Data.Sum(static p => (long)p.Bytes.Length);
}

/// <summary>A part of an object's data.</summary>
public readonly record struct DataPart(ulong Offset, ReadOnlyMemory<byte> Bytes);

/// <summary>The piece that started at <paramref name="From"/> is on stable media.</summary>
public sealed record PushReply(ObjectId Object, Eversion Version, TransferCursor From) : PgMessage;

/// <summary>The primary asks a backfill target to list its objects after a given one.</summary>
public sealed record BackfillScan(ObjectId? After, int Max) : PgMessage;

/// <param name="AtEnd">Nothing follows the last of <paramref name="Objects"/>.</param>
public sealed record BackfillDigest(ObjectId? After, IReadOnlyList<ObjectVersion> Objects, bool AtEnd) : PgMessage;

public readonly record struct ObjectVersion(ObjectId Object, Eversion Version);

/// <summary>Tells the target to remove objects that no longer exist.</summary>
public sealed record BackfillRemove(IReadOnlyList<ObjectId> Objects, ulong Sequence) : PgMessage;

public sealed record BackfillRemoveReply(ulong Sequence) : PgMessage;

/// <summary>Tells the target that it is backfilled up to here, so that it can store the position.</summary>
public sealed record BackfillProgress(BackfillCursor LastBackfill, long ObjectCount, long Bytes) : PgMessage;

public sealed record BackfillProgressReply(BackfillCursor LastBackfill) : PgMessage;

/// <summary>The primary asks a receiving OSD for a recovery slot.</summary>
public sealed record ReserveRequest(int Priority, bool Backfill) : PgMessage;

public sealed record ReserveGrant : PgMessage;

/// <summary>The receiving OSD is too full to grant a slot.</summary>
public sealed record ReserveReject : PgMessage;

/// <summary>From the primary, this releases the slot. From the receiver, it revokes the slot.</summary>
public sealed record ReserveRelease : PgMessage;
