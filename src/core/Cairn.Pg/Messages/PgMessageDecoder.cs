using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Scrub;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Messages;

/// <summary>
/// Reads the fields of each message, which follow the common part of the header (see <see cref="PgMessageCodec"/>), in
/// the order in which <see cref="PgMessageEncoder"/> writes them.
/// </summary>
internal static class PgMessageDecoder
{
    /// <summary>
    /// A sanity limit that is larger than any list that a PG sends. Lists grow as they are read, and are never sized by
    /// an untrusted count.
    /// </summary>
    private const int MaxCount = 1 << 22;

    /// <summary>The most elements that are allocated for a list before they have been read.</summary>
    private const int MaxInitialCapacity = 1024;

    private delegate T ElementReader<out T>(ref ByteReader reader);

    /// <summary>
    /// Reads the fields of the message type that the tag names. Only writes and pushes have a payload.
    /// </summary>
    public static PgMessage Decode(
        PgMessageTag tag,
        PgId pg,
        Epoch epoch,
        ref ByteReader reader,
        ReadOnlySpan<byte> header,
        ReadOnlyMemory<byte> payload
    )
    {
        bool mayHavePayload =
            tag is PgMessageTag.RepOp or PgMessageTag.Push or PgMessageTag.PushChanges or PgMessageTag.PushState;
        if (!mayHavePayload && !payload.IsEmpty)
        {
            throw new MalformedDataException($"unexpected payload of {payload.Length} bytes in a {tag} message");
        }

        return tag switch
        {
            PgMessageTag.Query => ReadQuery(pg, epoch, ref reader),
            PgMessageTag.Notify => ReadNotify(pg, epoch, ref reader),
            PgMessageTag.LogReply => ReadLogReply(pg, epoch, ref reader),
            PgMessageTag.Activate => ReadActivate(pg, epoch, ref reader),
            PgMessageTag.ActivateAck => new PgActivateAck(PgCodec.ReadEpoch(ref reader)) { Pg = pg, Epoch = epoch },
            PgMessageTag.HistoryUpdate => ReadHistoryUpdate(pg, epoch, ref reader),
            PgMessageTag.Remove => new PgRemove { Pg = pg, Epoch = epoch },
            PgMessageTag.RepOp => ReadRepOp(pg, epoch, ref reader, header, payload),
            PgMessageTag.RepOpReply => ReadRepOpReply(pg, epoch, ref reader),
            PgMessageTag.LeaseRequest => new LeaseRequest(reader.ReadVarInt()) { Pg = pg, Epoch = epoch },
            PgMessageTag.LeaseAck => new LeaseAck(reader.ReadVarInt()) { Pg = pg, Epoch = epoch },
            PgMessageTag.Pull => ReadPull(pg, epoch, ref reader),
            PgMessageTag.PullRefused => ReadPullRefused(pg, epoch, ref reader),
            PgMessageTag.Push => ReadPlainPush(pg, epoch, ref reader, payload),
            PgMessageTag.PushChanges or PgMessageTag.PushState => ReadDeltaPush(tag, pg, epoch, ref reader, payload),
            PgMessageTag.PushReply => ReadPushReply(pg, epoch, ref reader),
            PgMessageTag.PushCancel => new PushCancel(PgCodec.ReadObjectId(ref reader)) { Pg = pg, Epoch = epoch },
            PgMessageTag.ScrubRequest => ReadScrubRequest(pg, epoch, ref reader),
            PgMessageTag.ScrubMap => ReadScrubMap(pg, epoch, ref reader),
            PgMessageTag.ScrubReport => ReadScrubReport(pg, epoch, ref reader),
            PgMessageTag.BackfillScan => ReadBackfillScan(pg, epoch, ref reader),
            PgMessageTag.BackfillDigest => ReadBackfillDigest(pg, epoch, ref reader),
            PgMessageTag.BackfillRemove => ReadBackfillRemove(pg, epoch, ref reader),
            PgMessageTag.BackfillRemoveReply => ReadBackfillRemoveReply(pg, epoch, ref reader),
            PgMessageTag.BackfillProgress => ReadBackfillProgress(pg, epoch, ref reader),
            PgMessageTag.BackfillProgressReply => ReadBackfillProgressReply(pg, epoch, ref reader),
            PgMessageTag.ReserveRequest => ReadReserveRequest(pg, epoch, ref reader),
            PgMessageTag.ReserveGrant => new ReserveGrant { Pg = pg, Epoch = epoch },
            PgMessageTag.ReserveReject => new ReserveReject { Pg = pg, Epoch = epoch },
            PgMessageTag.ReserveRelease => new ReserveRelease { Pg = pg, Epoch = epoch },
            _ => throw new MalformedDataException($"unknown PG message type {(byte)tag}"),
        };
    }

    private static PgQuery ReadQuery(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        var kind = (QueryKind)reader.ReadByte();
        Eversion since = PgCodec.ReadEversion(ref reader);
        return new PgQuery(kind, since) { Pg = pg, Epoch = epoch };
    }

    private static PgNotify ReadNotify(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        PgInfo info = PgCodec.ReadInfo(ref reader);
        PastIntervals past = PgCodec.ReadPastIntervals(ref reader);
        List<LeaseBound> leases = ReadList(ref reader, ReadLeaseBound);
        return new PgNotify(info, past, leases) { Pg = pg, Epoch = epoch };
    }

    private static PgLogReply ReadLogReply(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        PgInfo info = PgCodec.ReadInfo(ref reader);
        LogSegment log = ReadLogSegment(ref reader);
        List<MissingItem> missing = ReadList(ref reader, PgCodec.ReadMissing);
        return new PgLogReply(info, log, missing) { Pg = pg, Epoch = epoch };
    }

    private static PgActivate ReadActivate(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        PgInfo info = PgCodec.ReadInfo(ref reader);
        PastIntervals past = PgCodec.ReadPastIntervals(ref reader);
        LogSegment log = ReadLogSegment(ref reader);
        bool startsBackfill = ReadBool(ref reader);
        List<LeaseBound> leases = ReadList(ref reader, ReadLeaseBound);
        Epoch started = PgCodec.ReadEpoch(ref reader);
        return new PgActivate(info, past, log, startsBackfill, leases, started) { Pg = pg, Epoch = epoch };
    }

    private static PgHistoryUpdate ReadHistoryUpdate(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        PgHistory history = PgCodec.ReadHistory(ref reader);
        return new PgHistoryUpdate(history) { Pg = pg, Epoch = epoch };
    }

    /// <summary>
    /// Reads a write that the primary sends to a replica. The reader is positioned within the header.
    /// </summary>
    private static RepOp ReadRepOp(
        PgId pg,
        Epoch epoch,
        ref ByteReader reader,
        ReadOnlySpan<byte> header,
        ReadOnlyMemory<byte> payload
    )
    {
        LogEntry entry = PgCodec.ReadLogEntry(ref reader);
        Eversion previous = PgCodec.ReadEversion(ref reader);
        bool logOnly = ReadBool(ref reader);
        Eversion trimTo = PgCodec.ReadEversion(ref reader);
        long objectCount = reader.ReadVarInt();
        long bytes = reader.ReadVarInt();
        Eversion? have = ReadBool(ref reader) ? PgCodec.ReadEversion(ref reader) : null;
        LogEntry[] merged = ReadMergedEntries(ref reader);

        // The transaction comes last and fills the rest of the header.
        ReadOnlySpan<byte> restOfHeader = header[^reader.Remaining..];
        StoreTransaction transaction = StoreTransactionCodec.Decode(restOfHeader, payload);
        return new RepOp(entry, previous, transaction, logOnly, trimTo, objectCount, bytes)
        {
            Pg = pg,
            Epoch = epoch,
            Have = have,
            Merged = merged,
        };
    }

    private static LogEntry[] ReadMergedEntries(ref ByteReader reader)
    {
        ulong count = reader.ReadVarUInt();
        if (count == 0)
        {
            return [];
        }

        if (count > RepOp.MaxMerged)
        {
            throw new MalformedDataException($"a write has {count} merged entries, which exceeds the limit");
        }

        var entries = new LogEntry[count];
        for (int i = 0; i < entries.Length; i++)
        {
            entries[i] = PgCodec.ReadLogEntry(ref reader);
        }

        return entries;
    }

    private static RepOpReply ReadRepOpReply(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        Eversion committed = PgCodec.ReadEversion(ref reader);
        bool isStoreFull = ReadBool(ref reader);
        return new RepOpReply(committed, isStoreFull) { Pg = pg, Epoch = epoch };
    }

    private static Pull ReadPull(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        TransferCursor from = ReadCursor(ref reader);
        bool isUrgent = ReadBool(ref reader);
        Eversion since = PgCodec.ReadEversion(ref reader);
        return new Pull(id, version, from, isUrgent)
        {
            Pg = pg,
            Epoch = epoch,
            Since = since,
        };
    }

    private static PullRefused ReadPullRefused(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        string reason = reader.ReadString();
        return new PullRefused(id, version, reason) { Pg = pg, Epoch = epoch };
    }

    /// <summary>Reads a chunk of an entire object without clones.</summary>
    private static Push ReadPlainPush(PgId pg, Epoch epoch, ref ByteReader reader, ReadOnlyMemory<byte> payload)
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        long modified = reader.ReadVarInt();
        ulong size = reader.ReadVarUInt();
        TransferCursor from = ReadCursor(ref reader);
        TransferCursor? next = ReadOptionalCursor(ref reader);
        ulong length = reader.ReadVarUInt();
        if (length != (ulong)payload.Length)
        {
            throw new MalformedDataException(
                $"push message declares {length} bytes of data, but its payload is {payload.Length} bytes"
            );
        }

        var xattrs = ReadList(ref reader, ReadKeyValuePair);
        var omap = ReadList(ref reader, ReadKeyValuePair);
        DataPart[] data = payload.IsEmpty ? [] : [new DataPart(from.DataOffset, payload)];
        var push = new Push(id, version, modified, size, from, next, data, xattrs, omap) { Pg = pg, Epoch = epoch };
        return ReadPushTrailer(push, ref reader);
    }

    /// <summary>
    /// Reads a push (a recovery message) whose data is a list of extents. A <c>PushChanges</c> is a whole transfer in
    /// one message. A <c>PushState</c> is one chunk of an object with snapshot history, so it also has a position in
    /// its transfer and clone info.
    /// </summary>
    private static Push ReadDeltaPush(
        PgMessageTag tag,
        PgId pg,
        Epoch epoch,
        ref ByteReader reader,
        ReadOnlyMemory<byte> payload
    )
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        long modified = reader.ReadVarInt();
        ulong size = reader.ReadVarUInt();

        bool isClonePush = tag == PgMessageTag.PushState;
        TransferCursor from = TransferCursor.Start;
        TransferCursor? next = null;
        if (isClonePush)
        {
            from = ReadCursor(ref reader);
            next = ReadOptionalCursor(ref reader);
        }

        // Unless this is zero, the push holds only the changes since this version, which the receiver must have.
        Eversion since = PgCodec.ReadEversion(ref reader);
        List<PayloadExtent> extents = ReadList(ref reader, ReadPayloadExtent);

        ValidateDelta(isClonePush, since, extents, payload.Length);
        DataPart[] data = SplitPayload(payload, extents);
        var xattrs = ReadOptionalKeyValuePairs(ref reader);
        var omap = ReadOptionalKeyValuePairs(ref reader);
        PushedClone? cloneInfo = isClonePush ? ReadCloneInfo(ref reader) : null;
        var push = new Push(id, version, modified, size, from, next, data, xattrs, omap)
        {
            Pg = pg,
            Epoch = epoch,
            Since = since,
            CloneInfo = cloneInfo,
        };

        // The trailer holds the fields that every kind of push ends with, such as the removed omap keys.
        return ReadPushTrailer(push, ref reader);
    }

    /// <summary>Throws if a delta lacks its base version, or if its extents do not add up to its payload.</summary>
    private static void ValidateDelta(bool isClonePush, Eversion since, List<PayloadExtent> extents, int payloadBytes)
    {
        // Only a push with clones may send everything in this format. Any other must name the version that it builds
        // on.
        bool lacksBaseVersion = !isClonePush && since == Eversion.Zero;

        // The payload is the data of the extents, concatenated.
        long declaredBytes = extents.Sum(static extent => (long)extent.Length);
        if (lacksBaseVersion || declaredBytes != payloadBytes)
        {
            throw new MalformedDataException(
                $"invalid delta push from version {since}: the payload of {payloadBytes} bytes does not match "
                    + $"its {extents.Count} extent(s)"
            );
        }
    }

    private static PayloadExtent ReadPayloadExtent(ref ByteReader reader)
    {
        ulong offset = reader.ReadVarUInt();
        int length = reader.ReadCount(int.MaxValue);
        return new PayloadExtent(offset, length);
    }

    private static DataPart[] SplitPayload(ReadOnlyMemory<byte> payload, List<PayloadExtent> extents)
    {
        var parts = new DataPart[extents.Count];
        int position = 0;
        for (int i = 0; i < parts.Length; i++)
        {
            PayloadExtent extent = extents[i];
            parts[i] = new DataPart(extent.Offset, payload.Slice(position, extent.Length));
            position += extent.Length;
        }

        return parts;
    }

    /// <summary>Reads the fields that every kind of push ends with.</summary>
    private static Push ReadPushTrailer(Push push, ref ByteReader reader)
    {
        IReadOnlyList<DataRange> extents = ObjectChangesCodec.ReadRanges(ref reader);
        Eversion newest = PgCodec.ReadEversion(ref reader);
        IReadOnlyList<string>? removedOmapKeys = ObjectChangesCodec.ReadKeys(ref reader);
        bool keepsOlderCopy = ReadBool(ref reader);
        IReadOnlyList<DataRange> lost = ObjectChangesCodec.ReadRanges(ref reader);
        return push with
        {
            Extents = extents,
            Newest = newest,
            RemovedOmapKeys = removedOmapKeys,
            KeepsOlderCopy = keepsOlderCopy,
            Lost = lost,
        };
    }

    private static PushedClone ReadCloneInfo(ref ByteReader reader)
    {
        ulong snapshot = ReadSnapshotId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        ulong since = reader.ReadVarUInt();
        bool isWhiteout = ReadBool(ref reader);
        List<ulong> clones = ReadList(ref reader, static (ref ByteReader r) => r.ReadVarUInt());
        return new PushedClone(snapshot, version, since, isWhiteout, clones);
    }

    private static PushReply ReadPushReply(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        TransferCursor from = ReadCursor(ref reader);
        return new PushReply(id, version, from) { Pg = pg, Epoch = epoch };
    }

    private static ScrubRequest ReadScrubRequest(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ulong sequence = reader.ReadVarUInt();
        ObjectId? after = ReadOptionalObjectId(ref reader);
        ObjectId? upTo = ReadOptionalObjectId(ref reader);
        bool deep = ReadBool(ref reader);
        bool clonesOnly = ReadBool(ref reader);
        return new ScrubRequest(sequence, after, upTo, deep)
        {
            Pg = pg,
            Epoch = epoch,
            ClonesOnly = clonesOnly,
        };
    }

    private static ScrubMap ReadScrubMap(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ulong sequence = reader.ReadVarUInt();
        List<ScrubEntry> entries = ReadList(ref reader, ReadScrubEntry);
        return new ScrubMap(sequence, entries) { Pg = pg, Epoch = epoch };
    }

    private static ScrubEntry ReadScrubEntry(ref ByteReader reader)
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        ulong size = reader.ReadVarUInt();
        uint xattrDigest = reader.ReadUInt32();
        uint omapDigest = reader.ReadUInt32();
        uint dataDigest = reader.ReadUInt32();
        bool readFailed = ReadBool(ref reader);
        return new ScrubEntry(id, version, size, xattrDigest, omapDigest, dataDigest, readFailed);
    }

    private static ScrubReport ReadScrubReport(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ScrubFindings findings = PgCodec.ReadScrubFindings(ref reader);
        return new ScrubReport(findings) { Pg = pg, Epoch = epoch };
    }

    private static BackfillScan ReadBackfillScan(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ObjectId? after = ReadOptionalObjectId(ref reader);
        int max = reader.ReadCount(MaxCount);
        return new BackfillScan(after, max) { Pg = pg, Epoch = epoch };
    }

    private static BackfillDigest ReadBackfillDigest(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ObjectId? after = ReadOptionalObjectId(ref reader);
        bool atEnd = ReadBool(ref reader);
        List<ObjectVersion> objects = ReadList(ref reader, ReadObjectVersion);
        return new BackfillDigest(after, objects, atEnd) { Pg = pg, Epoch = epoch };
    }

    private static ObjectVersion ReadObjectVersion(ref ByteReader reader)
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        return new ObjectVersion(id, version);
    }

    private static BackfillRemove ReadBackfillRemove(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ulong sequence = reader.ReadVarUInt();
        List<ObjectId> objects = ReadList(ref reader, PgCodec.ReadObjectId);
        return new BackfillRemove(objects, sequence) { Pg = pg, Epoch = epoch };
    }

    private static BackfillRemoveReply ReadBackfillRemoveReply(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ulong sequence = reader.ReadVarUInt();
        return new BackfillRemoveReply(sequence) { Pg = pg, Epoch = epoch };
    }

    private static BackfillProgress ReadBackfillProgress(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        BackfillCursor lastBackfill = PgCodec.ReadCursor(ref reader);
        long objectCount = reader.ReadVarInt();
        long bytes = reader.ReadVarInt();
        return new BackfillProgress(lastBackfill, objectCount, bytes) { Pg = pg, Epoch = epoch };
    }

    private static BackfillProgressReply ReadBackfillProgressReply(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        BackfillCursor lastBackfill = PgCodec.ReadCursor(ref reader);
        return new BackfillProgressReply(lastBackfill) { Pg = pg, Epoch = epoch };
    }

    private static ReserveRequest ReadReserveRequest(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        int priority = (int)reader.ReadVarInt();
        bool isBackfill = ReadBool(ref reader);
        return new ReserveRequest(priority, isBackfill) { Pg = pg, Epoch = epoch };
    }

    private static TransferCursor ReadCursor(ref ByteReader reader)
    {
        ulong offset = reader.ReadVarUInt();
        var flags = (TransferCursorFlags)reader.ReadByte();
        bool dataDone = flags.HasFlag(TransferCursorFlags.DataDone);
        string? omapAfter = flags.HasFlag(TransferCursorFlags.HasOmapAfter) ? reader.ReadOmapKey() : null;
        ulong snapshot = flags.HasFlag(TransferCursorFlags.HasSnapshot) ? ReadSnapshotId(ref reader) : 0;
        int omapKeysDone = flags.HasFlag(TransferCursorFlags.HasOmapKeysDone) ? reader.ReadCount(int.MaxValue) : 0;
        return new TransferCursor(offset, dataDone, omapAfter) { Snapshot = snapshot, OmapKeysDone = omapKeysDone };
    }

    private static TransferCursor? ReadOptionalCursor(ref ByteReader reader) =>
        ReadBool(ref reader) ? ReadCursor(ref reader) : null;

    /// <summary>Reads a snapshot id. It is encoded as the id plus 1, so that 0 stands for the head.</summary>
    private static ulong ReadSnapshotId(ref ByteReader reader) => unchecked(reader.ReadVarUInt() - 1);

    private static ObjectId? ReadOptionalObjectId(ref ByteReader reader) =>
        ReadBool(ref reader) ? PgCodec.ReadObjectId(ref reader) : null;

    private static bool ReadBool(ref ByteReader reader)
    {
        byte flag = reader.ReadByte();
        if (flag > 1)
        {
            throw new MalformedDataException($"invalid boolean value {flag} in a PG message");
        }

        return flag == 1;
    }

    private static List<KeyValuePair<string, byte[]>>? ReadOptionalKeyValuePairs(ref ByteReader reader) =>
        ReadBool(ref reader) ? ReadList(ref reader, ReadKeyValuePair) : null;

    private static KeyValuePair<string, byte[]> ReadKeyValuePair(ref ByteReader reader)
    {
        string key = reader.ReadOmapKey();
        byte[] value = reader.ReadBytes().ToArray();
        return KeyValuePair.Create(key, value);
    }

    private static LeaseBound ReadLeaseBound(ref ByteReader reader)
    {
        OsdId holder = PgCodec.ReadOsd(ref reader);
        long remainingMs = reader.ReadVarInt();
        return new LeaseBound(holder, remainingMs);
    }

    private static LogSegment ReadLogSegment(ref ByteReader reader)
    {
        Eversion tail = PgCodec.ReadEversion(ref reader);
        Eversion head = PgCodec.ReadEversion(ref reader);
        List<LogEntry> entries = ReadList(ref reader, PgCodec.ReadLogEntry);
        List<DupEntry> dups = ReadList(ref reader, ReadDup);
        DroppedRequests dropped = PgCodec.ReadDroppedRequests(ref reader);
        return new LogSegment(tail, head, entries, dups) { Dropped = dropped };
    }

    private static DupEntry ReadDup(ref ByteReader reader)
    {
        var dupReader = new ByteReader(reader.ReadBytes());
        DupEntry dup = PgCodec.ReadDup(ref dupReader);
        dupReader.EnsureFullyConsumed();
        return dup;
    }

    private static List<T> ReadList<T>(ref ByteReader reader, ElementReader<T> read)
    {
        int count = reader.ReadCount(MaxCount);
        var items = new List<T>(Math.Min(count, MaxInitialCapacity));
        for (int i = 0; i < count; i++)
        {
            items.Add(read(ref reader));
        }

        return items;
    }

    /// <summary>Where in the object the next bytes of a push's payload belong.</summary>
    private readonly record struct PayloadExtent(ulong Offset, int Length);
}
