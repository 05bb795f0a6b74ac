using System.Buffers;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Pg.Backends.Erasure;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Scrub;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Messages;

/// <summary>
/// Writes the fields of each message, which follow the common part of the header (see <see cref="PgMessageCodec"/>).
/// <see cref="PgMessageDecoder"/> reads them in the same order.
/// </summary>
internal static class PgMessageEncoder
{
    public static PgMessageTag GetTag(PgMessage message) =>
        message switch
        {
            PgQuery => PgMessageTag.Query,
            PgNotify => PgMessageTag.Notify,
            PgLogReply => PgMessageTag.LogReply,
            PgActivate => PgMessageTag.Activate,
            PgActivateAck => PgMessageTag.ActivateAck,
            PgHistoryUpdate => PgMessageTag.HistoryUpdate,
            PgRemove => PgMessageTag.Remove,
            RepOp => PgMessageTag.RepOp,
            RepOpReply => PgMessageTag.RepOpReply,
            LeaseRequest => PgMessageTag.LeaseRequest,
            LeaseAck => PgMessageTag.LeaseAck,
            Pull => PgMessageTag.Pull,
            PullRefused => PgMessageTag.PullRefused,
            Push push => GetPushTag(push),
            PushReply => PgMessageTag.PushReply,
            PushCancel => PgMessageTag.PushCancel,
            BackfillScan => PgMessageTag.BackfillScan,
            BackfillDigest => PgMessageTag.BackfillDigest,
            BackfillRemove => PgMessageTag.BackfillRemove,
            BackfillRemoveReply => PgMessageTag.BackfillRemoveReply,
            BackfillProgress => PgMessageTag.BackfillProgress,
            BackfillProgressReply => PgMessageTag.BackfillProgressReply,
            ReserveRequest => PgMessageTag.ReserveRequest,
            ReserveGrant => PgMessageTag.ReserveGrant,
            ReserveReject => PgMessageTag.ReserveReject,
            ReserveRelease => PgMessageTag.ReserveRelease,
            ScrubRequest => PgMessageTag.ScrubRequest,
            ScrubMap => PgMessageTag.ScrubMap,
            ScrubReport => PgMessageTag.ScrubReport,
            ShardRead => PgMessageTag.ShardRead,
            ShardReadReply => PgMessageTag.ShardReadReply,
            CommitPoll => PgMessageTag.CommitPoll,
            _ => throw new ArgumentException($"cannot encode PG message {message.GetType().Name}", nameof(message)),
        };

    /// <summary>Writes the fields of a write, lease or peering message, and passes any other message on.</summary>
    public static void Encode(
        PgMessage message,
        ByteWriter writer,
        IBufferWriter<byte> header,
        ICollection<ReadOnlyMemory<byte>> payload
    )
    {
        switch (message)
        {
            case RepOp op:
                WriteRepOp(writer, op, header, payload);
                break;
            case RepOpReply reply:
                PgCodec.Write(writer, reply.Committed);
                WriteBool(writer, reply.IsStoreFull);
                break;
            case LeaseRequest request:
                writer.WriteVarInt(request.SentAtMs);
                break;
            case LeaseAck ack:
                writer.WriteVarInt(ack.SentAtMs);
                break;
            case PgQuery query:
                writer.WriteByte((byte)query.Kind);
                PgCodec.Write(writer, query.Since);
                break;
            case PgNotify notify:
                PgCodec.Write(writer, notify.Info);
                PgCodec.Write(writer, notify.PastIntervals);
                WriteLeases(writer, notify.Leases);
                break;
            case PgLogReply reply:
                PgCodec.Write(writer, reply.Info);
                WriteLogSegment(writer, reply.Log);
                WriteMissing(writer, reply.Missing);
                break;
            case PgActivate activate:
                WriteActivate(writer, activate);
                break;
            case PgActivateAck ack:
                writer.WriteVarUInt(ack.Started.Value);
                break;
            case PgHistoryUpdate update:
                PgCodec.Write(writer, update.History);
                break;
            default:
                EncodeRecovery(message, writer, payload);
                break;
        }
    }

    /// <summary>Writes the fields of a recovery or scrub message, and passes any other message on.</summary>
    private static void EncodeRecovery(PgMessage message, ByteWriter writer, ICollection<ReadOnlyMemory<byte>> payload)
    {
        switch (message)
        {
            case Pull pull:
                WriteObjectIdAndVersion(writer, pull.Object, pull.Version);
                WriteCursor(writer, pull.From);
                WriteBool(writer, pull.IsUrgent);
                PgCodec.Write(writer, pull.Since);
                break;
            case PullRefused refused:
                WriteObjectIdAndVersion(writer, refused.Object, refused.Version);
                writer.WriteString(refused.Reason);
                break;
            case Push push:
                WritePush(writer, push, payload);
                break;
            case PushCancel cancel:
                PgCodec.Write(writer, cancel.Object);
                break;
            case PushReply reply:
                WriteObjectIdAndVersion(writer, reply.Object, reply.Version);
                WriteCursor(writer, reply.From);
                break;
            case ScrubRequest request:
                writer.WriteVarUInt(request.Sequence);
                WriteOptional(writer, request.After);
                WriteOptional(writer, request.UpTo);
                WriteBool(writer, request.Deep);
                WriteBool(writer, request.ClonesOnly);
                break;
            case ScrubReport report:
                PgCodec.Write(writer, report.Findings);
                break;
            case ScrubMap map:
                WriteScrubMap(writer, map);
                break;
            default:
                EncodeBackfill(message, writer);
                break;
        }
    }

    /// <summary>Writes the fields of a backfill or reservation message.</summary>
    private static void EncodeBackfill(PgMessage message, ByteWriter writer)
    {
        switch (message)
        {
            case BackfillScan scan:
                WriteOptional(writer, scan.After);
                writer.WriteVarUInt((ulong)scan.Max);
                break;
            case BackfillDigest digest:
                WriteBackfillDigest(writer, digest);
                break;
            case BackfillRemove remove:
                WriteBackfillRemove(writer, remove);
                break;
            case BackfillRemoveReply reply:
                writer.WriteVarUInt(reply.Sequence);
                break;
            case BackfillProgress progress:
                PgCodec.Write(writer, progress.LastBackfill);
                writer.WriteVarInt(progress.ObjectCount);
                writer.WriteVarInt(progress.Bytes);
                break;
            case BackfillProgressReply reply:
                PgCodec.Write(writer, reply.LastBackfill);
                break;
            case ReserveRequest request:
                writer.WriteVarInt(request.Priority);
                WriteBool(writer, request.Backfill);
                break;
            default:
                // The other messages have no fields.
                break;
        }
    }

    /// <summary>
    /// Encodes a write for a replica. <c>writer</c> wraps <c>header</c>, so both append to the same buffer.
    /// </summary>
    private static void WriteRepOp(
        ByteWriter writer,
        RepOp op,
        IBufferWriter<byte> header,
        ICollection<ReadOnlyMemory<byte>> payload
    )
    {
        PgCodec.Write(writer, op.Entry);
        PgCodec.Write(writer, op.Previous);
        WriteBool(writer, op.LogOnly);
        PgCodec.Write(writer, op.TrimTo);
        writer.WriteVarInt(op.ObjectCount);
        writer.WriteVarInt(op.Bytes);

        // Have is set only if the object is missing on the replica, and is the version that the replica still has.
        WriteBool(writer, op.Have is not null);
        if (op.Have is not null)
        {
            PgCodec.Write(writer, op.Have.Value);
        }

        writer.WriteVarUInt((ulong)op.Merged.Count);
        for (int i = 0; i < op.Merged.Count; i++)
        {
            PgCodec.Write(writer, op.Merged[i]);
        }

        // The transaction comes last and fills the rest of the header.
        StoreTransactionCodec.Encode(op.Transaction, header, payload);
    }

    private static void WriteActivate(ByteWriter writer, PgActivate activate)
    {
        PgCodec.Write(writer, activate.Info);
        PgCodec.Write(writer, activate.PastIntervals);
        WriteLogSegment(writer, activate.Log);
        WriteBool(writer, activate.StartsBackfill);
        WriteLeases(writer, activate.Leases);
        writer.WriteVarUInt(activate.Started.Value);
    }

    private static void WriteMissing(ByteWriter writer, IReadOnlyList<MissingItem> missing)
    {
        writer.WriteVarUInt((ulong)missing.Count);
        foreach (MissingItem item in missing)
        {
            PgCodec.Write(writer, item);
        }
    }

    private static void WriteScrubMap(ByteWriter writer, ScrubMap map)
    {
        writer.WriteVarUInt(map.Sequence);
        writer.WriteVarUInt((ulong)map.Entries.Count);
        foreach (ScrubEntry entry in map.Entries)
        {
            WriteObjectIdAndVersion(writer, entry.Object, entry.Version);
            writer.WriteVarUInt(entry.Size);
            writer.WriteUInt32(entry.XattrDigest);
            writer.WriteUInt32(entry.OmapDigest);
            writer.WriteUInt32(entry.DataDigest);
            WriteBool(writer, entry.ReadFailed);
        }
    }

    private static void WriteBackfillDigest(ByteWriter writer, BackfillDigest digest)
    {
        WriteOptional(writer, digest.After);
        WriteBool(writer, digest.AtEnd);
        writer.WriteVarUInt((ulong)digest.Objects.Count);
        foreach (ObjectVersion item in digest.Objects)
        {
            WriteObjectIdAndVersion(writer, item.Object, item.Version);
        }
    }

    private static void WriteBackfillRemove(ByteWriter writer, BackfillRemove remove)
    {
        writer.WriteVarUInt(remove.Sequence);
        writer.WriteVarUInt((ulong)remove.Objects.Count);
        foreach (ObjectId id in remove.Objects)
        {
            PgCodec.Write(writer, id);
        }
    }

    /// <summary>
    /// A push has one of three formats: with clone info, as a delta, or as a chunk of an entire object.
    /// </summary>
    private static PgMessageTag GetPushTag(Push push)
    {
        if (push.CloneInfo is not null)
        {
            return PgMessageTag.PushState;
        }

        return push.Since == Eversion.Zero ? PgMessageTag.Push : PgMessageTag.PushChanges;
    }

    /// <summary>
    /// Writes a push in the format of its tag: a chunk with clone info, a delta in one message, or a chunk of an entire
    /// object. All formats begin and end with the same fields, and their data goes into the payload.
    /// </summary>
    private static void WritePush(ByteWriter writer, Push push, ICollection<ReadOnlyMemory<byte>> payload)
    {
        WriteObjectIdAndVersion(writer, push.Object, push.Version);
        writer.WriteVarInt(push.ModifiedUnixMs);
        writer.WriteVarUInt(push.Size);

        WritePushBody(writer, push);

        ObjectChangesCodec.Write(writer, push.Extents);
        PgCodec.Write(writer, push.Newest);
        ObjectChangesCodec.WriteKeys(writer, push.RemovedOmapKeys);
        WriteBool(writer, push.KeepsOlderCopy);
        ObjectChangesCodec.Write(writer, push.Lost);

        foreach (DataPart part in push.Data)
        {
            payload.Add(part.Bytes);
        }
    }

    /// <summary>Writes the fields in which the formats of a push differ. See <see cref="GetPushTag"/>.</summary>
    private static void WritePushBody(ByteWriter writer, Push push)
    {
        if (push.CloneInfo is not null)
        {
            WriteChunkPosition(writer, push);
            WriteDelta(writer, push);
            WriteCloneInfo(writer, push.CloneInfo);
        }
        else if (GetPushTag(push) == PgMessageTag.PushChanges)
        {
            WriteDelta(writer, push);
        }
        else
        {
            WriteChunkPosition(writer, push);
            writer.WriteVarUInt((ulong)push.DataBytes);
            WriteKeyValuePairs(writer, push.Xattrs ?? []);
            WriteKeyValuePairs(writer, push.Omap ?? []);
        }
    }

    private static void WriteChunkPosition(ByteWriter writer, Push push)
    {
        WriteCursor(writer, push.From);
        WriteBool(writer, push.Next is not null);
        if (push.Next is not null)
        {
            WriteCursor(writer, push.Next);
        }
    }

    private static void WriteCloneInfo(ByteWriter writer, PushedClone clone)
    {
        WriteSnapshotId(writer, clone.Snapshot);
        PgCodec.Write(writer, clone.Version);
        writer.WriteVarUInt(clone.Since);
        WriteBool(writer, clone.IsWhiteout);
        writer.WriteVarUInt((ulong)clone.Clones.Count);
        foreach (ulong snapshot in clone.Clones)
        {
            writer.WriteVarUInt(snapshot);
        }
    }

    private static void WriteDelta(ByteWriter writer, Push push)
    {
        PgCodec.Write(writer, push.Since);
        writer.WriteVarUInt((ulong)push.Data.Count);
        foreach (DataPart part in push.Data)
        {
            writer.WriteVarUInt(part.Offset);
            writer.WriteVarUInt((ulong)part.Bytes.Length);
        }

        WriteOptional(writer, push.Xattrs);
        WriteOptional(writer, push.Omap);
    }

    private static void WriteOptional(ByteWriter writer, IReadOnlyList<KeyValuePair<string, byte[]>>? values)
    {
        WriteBool(writer, values is not null);
        if (values is not null)
        {
            WriteKeyValuePairs(writer, values);
        }
    }

    private static void WriteCursor(ByteWriter writer, TransferCursor cursor)
    {
        writer.WriteVarUInt(cursor.DataOffset);
        writer.WriteByte((byte)GetFlags(cursor));
        if (cursor.OmapAfter is not null)
        {
            writer.WriteOmapKey(cursor.OmapAfter);
        }

        if (cursor.Snapshot != 0)
        {
            WriteSnapshotId(writer, cursor.Snapshot);
        }

        if (cursor.OmapKeysDone != 0)
        {
            writer.WriteVarUInt((ulong)cursor.OmapKeysDone);
        }
    }

    private static TransferCursorFlags GetFlags(TransferCursor cursor)
    {
        TransferCursorFlags flags = TransferCursorFlags.None;
        if (cursor.DataDone)
        {
            flags |= TransferCursorFlags.DataDone;
        }

        if (cursor.OmapAfter is not null)
        {
            flags |= TransferCursorFlags.HasOmapAfter;
        }

        if (cursor.Snapshot != 0)
        {
            flags |= TransferCursorFlags.HasSnapshot;
        }

        if (cursor.OmapKeysDone != 0)
        {
            flags |= TransferCursorFlags.HasOmapKeysDone;
        }

        return flags;
    }

    /// <summary>Writes the id plus 1, so that the id of the head wraps around to 0 and takes only one byte.</summary>
    private static void WriteSnapshotId(ByteWriter writer, ulong snapshot) =>
        writer.WriteVarUInt(unchecked(snapshot + 1));

    private static void WriteBool(ByteWriter writer, bool value) => writer.WriteByte(value ? (byte)1 : (byte)0);

    private static void WriteObjectIdAndVersion(ByteWriter writer, ObjectId id, Eversion version)
    {
        PgCodec.Write(writer, id);
        PgCodec.Write(writer, version);
    }

    private static void WriteOptional(ByteWriter writer, ObjectId? id)
    {
        WriteBool(writer, id is not null);
        if (id is not null)
        {
            PgCodec.Write(writer, id);
        }
    }

    private static void WriteKeyValuePairs(ByteWriter writer, IReadOnlyList<KeyValuePair<string, byte[]>> values)
    {
        writer.WriteVarUInt((ulong)values.Count);
        foreach (var (key, value) in values)
        {
            writer.WriteOmapKey(key);
            writer.WriteBytes(value);
        }
    }

    private static void WriteLeases(ByteWriter writer, IReadOnlyList<LeaseBound> leases)
    {
        writer.WriteVarUInt((ulong)leases.Count);
        foreach (LeaseBound lease in leases)
        {
            writer.WriteVarInt(lease.Holder.Value);
            writer.WriteVarInt(lease.RemainingMs);
        }
    }

    private static void WriteLogSegment(ByteWriter writer, LogSegment log)
    {
        PgCodec.Write(writer, log.Tail);
        PgCodec.Write(writer, log.Head);
        writer.WriteVarUInt((ulong)log.Entries.Count);
        foreach (LogEntry entry in log.Entries)
        {
            PgCodec.Write(writer, entry);
        }

        // A dup ends with an optional field, so each is preceded by its length.
        var encodedDup = new ArrayBufferWriter<byte>();
        writer.WriteVarUInt((ulong)log.Dups.Count);
        foreach (DupEntry dup in log.Dups)
        {
            encodedDup.ResetWrittenCount();
            PgCodec.Write(new ByteWriter(encodedDup), dup);
            writer.WriteBytes(encodedDup.WrittenSpan);
        }

        PgCodec.Write(writer, log.Dropped);
    }
}
