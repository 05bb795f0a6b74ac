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
            Push push => push.CloneInfo is not null ? PgMessageTag.PushState
            : push.Since == Eversion.Zero ? PgMessageTag.Push
            : PgMessageTag.PushChanges,
            PushReply => PgMessageTag.PushReply,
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
                PgCodec.Write(writer, op.Entry);
                PgCodec.Write(writer, op.Previous);
                writer.WriteByte(op.LogOnly ? (byte)1 : (byte)0);
                PgCodec.Write(writer, op.TrimTo);
                writer.WriteVarInt(op.ObjectCount);
                writer.WriteVarInt(op.Bytes);
                writer.WriteByte(op.Have is null ? (byte)0 : (byte)1);
                if (op.Have is { } have)
                {
                    PgCodec.Write(writer, have);
                }

                // The transaction comes last and fills the rest of the header.
                StoreTransactionCodec.Encode(op.Transaction, header, payload);
                break;
            case RepOpReply reply:
                PgCodec.Write(writer, reply.Committed);
                writer.WriteByte(reply.IsStoreFull ? (byte)1 : (byte)0);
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
                WriteMissing(writer, reply);
                break;
            case PgActivate activate:
                PgCodec.Write(writer, activate.Info);
                PgCodec.Write(writer, activate.PastIntervals);
                WriteLogSegment(writer, activate.Log);
                writer.WriteByte(activate.StartsBackfill ? (byte)1 : (byte)0);
                WriteLeases(writer, activate.Leases);
                writer.WriteVarUInt(activate.Started.Value);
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

    private static void WriteMissing(ByteWriter writer, PgLogReply reply)
    {
        writer.WriteVarUInt((ulong)reply.Missing.Count);
        foreach (MissingItem item in reply.Missing)
        {
            PgCodec.Write(writer, item);
        }
    }

    private static void EncodeRecovery(PgMessage message, ByteWriter writer, ICollection<ReadOnlyMemory<byte>> payload)
    {
        switch (message)
        {
            case Pull pull:
                WriteObjectIdAndVersion(writer, pull.Object, pull.Version);
                Write(writer, pull.From);
                writer.WriteByte(pull.IsUrgent ? (byte)1 : (byte)0);
                PgCodec.Write(writer, pull.Since);
                break;
            case PullRefused refused:
                WriteObjectIdAndVersion(writer, refused.Object, refused.Version);
                writer.WriteString(refused.Reason);
                break;
            case Push push:
                Write(writer, push);
                ObjectChangesCodec.Write(writer, push.Extents);
                PgCodec.Write(writer, push.Newest);
                ObjectChangesCodec.WriteKeys(writer, push.RemovedOmapKeys);
                foreach (DataPart part in push.Data)
                {
                    payload.Add(part.Bytes);
                }

                break;
            case PushReply reply:
                WriteObjectIdAndVersion(writer, reply.Object, reply.Version);
                Write(writer, reply.From);
                break;
            case ScrubRequest request:
                writer.WriteVarUInt(request.Sequence);
                WriteOptional(writer, request.After);
                WriteOptional(writer, request.UpTo);
                writer.WriteByte(request.Deep ? (byte)1 : (byte)0);
                writer.WriteByte(request.ClonesOnly ? (byte)1 : (byte)0);
                break;
            case ScrubReport report:
                PgCodec.Write(writer, report.Findings);
                break;
            case ScrubMap map:
                writer.WriteVarUInt(map.Sequence);
                writer.WriteVarUInt((ulong)map.Entries.Count);
                foreach (ScrubEntry entry in map.Entries)
                {
                    WriteObjectIdAndVersion(writer, entry.Object, entry.Version);
                    writer.WriteVarUInt(entry.Size);
                    writer.WriteUInt32(entry.XattrDigest);
                    writer.WriteUInt32(entry.OmapDigest);
                    writer.WriteUInt32(entry.DataDigest);
                    writer.WriteByte(entry.ReadFailed ? (byte)1 : (byte)0);
                }

                break;
            default:
                EncodeBackfill(message, writer);
                break;
        }
    }

    private static void EncodeBackfill(PgMessage message, ByteWriter writer)
    {
        switch (message)
        {
            case BackfillScan scan:
                WriteOptional(writer, scan.After);
                writer.WriteVarUInt((ulong)scan.Max);
                break;
            case BackfillDigest digest:
                WriteOptional(writer, digest.After);
                writer.WriteByte(digest.AtEnd ? (byte)1 : (byte)0);
                writer.WriteVarUInt((ulong)digest.Objects.Count);
                foreach (ObjectVersion item in digest.Objects)
                {
                    WriteObjectIdAndVersion(writer, item.Object, item.Version);
                }

                break;
            case BackfillRemove remove:
                writer.WriteVarUInt(remove.Sequence);
                writer.WriteVarUInt((ulong)remove.Objects.Count);
                foreach (ObjectId id in remove.Objects)
                {
                    PgCodec.Write(writer, id);
                }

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
                writer.WriteByte(request.Backfill ? (byte)1 : (byte)0);
                break;
            default:
                break; // The other messages have no fields.
        }
    }

    private static void Write(ByteWriter writer, Push push)
    {
        WriteObjectIdAndVersion(writer, push.Object, push.Version);
        writer.WriteVarInt(push.ModifiedUnixMs);
        writer.WriteVarUInt(push.Size);
        if (push.CloneInfo is { } state)
        {
            WriteClonePush(writer, push, state);
            return;
        }

        if (push.Since != Eversion.Zero)
        {
            WriteDeltaPush(writer, push);
            return;
        }

        Write(writer, push.From);
        writer.WriteByte(push.Next is null ? (byte)0 : (byte)1);
        if (push.Next is { } next)
        {
            Write(writer, next);
        }

        writer.WriteVarUInt((ulong)push.DataBytes);
        WriteKeyValuePairs(writer, push.Xattrs ?? []);
        WriteKeyValuePairs(writer, push.Omap ?? []);
    }

    private static void WriteClonePush(ByteWriter writer, Push push, PushedClone state)
    {
        Write(writer, push.From);
        writer.WriteByte(push.Next is null ? (byte)0 : (byte)1);
        if (push.Next is { } next)
        {
            Write(writer, next);
        }

        WriteDeltaPush(writer, push);
        writer.WriteVarUInt(unchecked(state.Snapshot + 1)); // Add 1 so that the head is encoded in one byte.
        PgCodec.Write(writer, state.Version);
        writer.WriteVarUInt(state.Since);
        writer.WriteByte(state.IsWhiteout ? (byte)1 : (byte)0);
        writer.WriteVarUInt((ulong)state.Clones.Count);
        foreach (ulong kept in state.Clones)
        {
            writer.WriteVarUInt(kept);
        }
    }

    private static void WriteDeltaPush(ByteWriter writer, Push push)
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
        writer.WriteByte(values is null ? (byte)0 : (byte)1);
        if (values is not null)
        {
            WriteKeyValuePairs(writer, values);
        }
    }

    private static void Write(ByteWriter writer, TransferCursor cursor)
    {
        writer.WriteVarUInt(cursor.DataOffset);
        writer.WriteByte(
            (byte)(
                (cursor.DataDone ? 1 : 0)
                | (cursor.OmapAfter is null ? 0 : 2)
                | (cursor.Snapshot == 0 ? 0 : 4)
                | (cursor.OmapKeysDone == 0 ? 0 : 8)
            )
        );
        if (cursor.OmapAfter is { } after)
        {
            writer.WriteOmapKey(after);
        }

        if (cursor.Snapshot != 0)
        {
            writer.WriteVarUInt(unchecked(cursor.Snapshot + 1));
        }

        if (cursor.OmapKeysDone != 0)
        {
            writer.WriteVarUInt((ulong)cursor.OmapKeysDone);
        }
    }

    private static void WriteObjectIdAndVersion(ByteWriter writer, ObjectId id, Eversion version)
    {
        PgCodec.Write(writer, id);
        PgCodec.Write(writer, version);
    }

    private static void WriteOptional(ByteWriter writer, ObjectId? id)
    {
        writer.WriteByte(id is null ? (byte)0 : (byte)1);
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

        writer.WriteVarUInt((ulong)log.Ages.Count);
        foreach (RequestAge age in log.Ages)
        {
            writer.WriteVarUInt(age.UpTo);
            writer.WriteVarInt(age.AgeMs);
        }
    }
}
