using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Log;

namespace Cairn.Pg.Messages;

/// <summary>Where in an object a transfer stands: data up to an offset, then omap up to a key.</summary>
public sealed record TransferCursor(ulong DataOffset, bool DataDone, string? OmapAfter)
{
    public static TransferCursor Start { get; } = new(0, false, null);

    /// <summary>Which state of the object is transferred, by its snapshot. 0 at the start: whichever comes first.</summary>
    public ulong State { get; init; }
}

/// <summary>
/// What belongs to an object's snapshots. Its states come one after the other, the oldest first, each as what differs from the one before:
/// so the receiver, who keeps each before the next comes, shares as much among them as the sender.
/// </summary>
/// <param name="Snapshot">Of which state the piece is; <see cref="ObjectId.Head"/>: the present one.</param>
/// <param name="Version">Of that state.</param>
/// <param name="Since">See <see cref="ObjectStat.Since"/>.</param>
/// <param name="IsGone">See <see cref="ObjectStat.IsGone"/>.</param>
/// <param name="Kept">All older states that the object has. With the last piece only: what else the receiver has goes.</param>
public sealed record PushedState(ulong Snapshot, Eversion Version, ulong Since, bool IsGone, IReadOnlyList<ulong> Kept);

/// <summary>The primary asks a copy for the next piece of an object that it lacks itself.</summary>
/// <param name="IsAwaited">A client waits for it: the piece is read at once, whatever else the copy has to recover.</param>
public sealed record Pull(ObjectId Object, Eversion Version, TransferCursor From, bool IsAwaited) : PgMessage
{
    /// <summary>Not zero: the primary has this version, so that what changed since is enough.</summary>
    public Eversion Since { get; init; }
}

/// <summary>The copy does not have that version, or can't read it.</summary>
public sealed record PullRefused(ObjectId Object, Eversion Version, string Reason) : PgMessage;

/// <summary>A piece of an object: to a replica that lacks it, or the answer to a <see cref="Pull"/>.</summary>
/// <param name="From">Where this piece starts; the first one replaces whatever the receiver has.</param>
/// <param name="Next">Where the next one starts; null: this is the last, and the object is whole.</param>
/// <param name="ModifiedUnixMs">As the next, of the state that is transferred.</param>
/// <param name="Size">Of the whole object.</param>
/// <param name="Xattrs">With the first piece: all of them. Null: unchanged.</param>
/// <param name="Omap">Null: unchanged.</param>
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

    /// <summary>Null: the object has nothing to do with snapshots.</summary>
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

/// <summary>The primary asks a backfill target what it holds after an object.</summary>
public sealed record BackfillScan(ObjectId? After, int Max) : PgMessage;

/// <param name="AtEnd">Nothing follows the last of <paramref name="Objects"/>.</param>
public sealed record BackfillDigest(ObjectId? After, IReadOnlyList<ObjectVersion> Objects, bool AtEnd) : PgMessage;

public readonly record struct ObjectVersion(ObjectId Object, Eversion Version);

/// <summary>The target holds objects that exist no more.</summary>
public sealed record BackfillRemove(IReadOnlyList<ObjectId> Objects, ulong Sequence) : PgMessage;

public sealed record BackfillRemoveReply(ulong Sequence) : PgMessage;

/// <summary>The target is filled up to here, and may remember it.</summary>
public sealed record BackfillProgress(BackfillCursor LastBackfill, long ObjectCount, long Bytes) : PgMessage;

public sealed record BackfillProgressReply(BackfillCursor LastBackfill) : PgMessage;

/// <summary>The primary asks a receiving OSD for a place among its recoveries.</summary>
public sealed record ReserveRequest(int Priority, bool Backfill) : PgMessage;

public sealed record ReserveGrant : PgMessage;

/// <summary>Too full for a backfill.</summary>
public sealed record ReserveReject : PgMessage;

/// <summary>From the primary: no longer needed. From the receiver: taken back.</summary>
public sealed record ReserveRelease : PgMessage;
