using Cairn.Objects.Binary;

namespace Cairn.Objects.Transactions;

/// <summary>Encodes the operations of one transaction, writing each object id in full only once.</summary>
internal struct StoreOpEncoder
{
    /// <summary>An ID is written in full again unless it is among this many most recently added ones.</summary>
    private const int MaxSearchedIds = 8;

    private ObjectIdTable _objectIds;

    /// <summary>Writes an operation's tag, followed by its fields.</summary>
    public void Encode(StoreOp op, ByteWriter writer)
    {
        switch (op)
        {
            case CreateCollection:
                WriteTag(StoreOpTag.CreateCollection, writer);
                break;
            case RemoveCollection:
                WriteTag(StoreOpTag.RemoveCollection, writer);
                break;
            case SplitCollection split:
                WriteTag(StoreOpTag.SplitCollection, writer);
                writer.WriteVarInt(split.Child.Pool);
                writer.WriteVarUInt(split.Child.ShardedSeed);
                writer.WriteVarUInt(split.PgNum);
                break;
            case SetMeta set:
                WriteTag(StoreOpTag.SetMeta, writer);
                writer.WriteString(set.Key);
                writer.WriteBytes(set.Value.Span);
                break;
            case RemoveMeta remove:
                WriteTag(StoreOpTag.RemoveMeta, writer);
                writer.WriteString(remove.Key);
                break;
            case RemoveMetaRange range:
                WriteTag(StoreOpTag.RemoveMetaRange, writer);
                writer.WriteString(range.From);
                writer.WriteString(range.To);
                break;
            case PerObjectStoreOp objectOp:
                EncodeObjectOp(objectOp, writer);
                break;
            default:
                EncodeLogOp(op, writer);
                break;
        }
    }

    private static void EncodeLogOp(StoreOp op, ByteWriter writer)
    {
        switch (op)
        {
            case SetLog set:
                WriteTag(StoreOpTag.SetLog, writer);
                WriteVersion(set.Version, writer);
                writer.WriteBytes(set.Value.Span);
                break;
            case RemoveLog remove:
                WriteTag(StoreOpTag.RemoveLog, writer);
                WriteVersion(remove.Version, writer);
                break;
            case TrimLog trim:
                WriteTag(StoreOpTag.TrimLog, writer);
                WriteVersion(trim.Through, writer);
                break;
            case ClearLog:
                WriteTag(StoreOpTag.ClearLog, writer);
                break;
            default:
                throw new ArgumentException($"cannot encode store operation {op.GetType().Name}");
        }
    }

    /// <summary>Writes an operation on one object: its tag, the object ID and its fields.</summary>
    private void EncodeObjectOp(PerObjectStoreOp op, ByteWriter writer)
    {
        switch (op)
        {
            case TouchObject:
                WriteHeader(StoreOpTag.TouchObject, op, writer);
                break;
            case WriteData write:
                // Only the length is written here. The data follows the header of the transaction.
                WriteHeader(StoreOpTag.WriteData, op, writer);
                writer.WriteVarUInt(write.Offset);
                writer.WriteVarUInt((ulong)write.Data.Length);
                break;
            case MoveData move:
                WriteHeader(StoreOpTag.MoveData, op, writer);
                WriteObjectId(move.Source, writer);
                writer.WriteVarUInt(move.Offset);
                writer.WriteVarUInt(move.Length);
                break;
            case ZeroData zero:
                WriteHeader(StoreOpTag.ZeroData, op, writer);
                writer.WriteVarUInt(zero.Offset);
                writer.WriteVarUInt(zero.Length);
                break;
            case MarkDataLost lost:
                WriteHeader(StoreOpTag.MarkDataLost, op, writer);
                writer.WriteVarUInt(lost.Offset);
                writer.WriteVarUInt(lost.Length);
                break;
            case TruncateData truncate:
                WriteHeader(StoreOpTag.TruncateData, op, writer);
                writer.WriteVarUInt(truncate.Size);
                break;
            case RemoveObject:
                WriteHeader(StoreOpTag.RemoveObject, op, writer);
                break;
            case CloneObject clone:
                WriteHeader(StoreOpTag.CloneObject, op, writer);
                WriteObjectId(clone.Target, writer);
                break;
            case RenameObject rename:
                WriteHeader(StoreOpTag.RenameObject, op, writer);
                WriteObjectId(rename.Target, writer);
                break;
            case SetSnapshotInfo set:
                WriteHeader(StoreOpTag.SetSnapshotInfo, op, writer);
                writer.WriteVarUInt(set.Since);
                writer.WriteVarUInt(set.IsWhiteout ? 1u : 0);
                break;
            case SetVersion set:
                WriteHeader(StoreOpTag.SetVersion, op, writer);
                WriteVersion(set.Version, writer);
                writer.WriteVarInt(set.ModifiedUnixMs);
                break;
            default:
                EncodeAttributeOp(op, writer);
                break;
        }
    }

    private void EncodeAttributeOp(PerObjectStoreOp op, ByteWriter writer)
    {
        switch (op)
        {
            case SetXattr set:
                WriteHeader(StoreOpTag.SetXattr, op, writer);
                writer.WriteString(set.Name);
                writer.WriteBytes(set.Value.Span);
                break;
            case RemoveXattr remove:
                WriteHeader(StoreOpTag.RemoveXattr, op, writer);
                writer.WriteString(remove.Name);
                break;
            case ClearXattrs:
                WriteHeader(StoreOpTag.ClearXattrs, op, writer);
                break;
            case SetOmap set:
                WriteHeader(StoreOpTag.SetOmap, op, writer);
                writer.WriteOmapKey(set.Key);
                writer.WriteBytes(set.Value.Span);
                break;
            case RemoveOmap remove:
                WriteHeader(StoreOpTag.RemoveOmap, op, writer);
                writer.WriteOmapKey(remove.Key);
                break;
            case ClearOmap:
                WriteHeader(StoreOpTag.ClearOmap, op, writer);
                break;
            default:
                throw new ArgumentException($"cannot encode store operation {op.GetType().Name}");
        }
    }

    private static void WriteTag(StoreOpTag tag, ByteWriter writer) => writer.WriteByte((byte)tag);

    private static void WriteVersion(Eversion version, ByteWriter writer)
    {
        writer.WriteVarUInt(version.Epoch.Value);
        writer.WriteVarUInt(version.Version);
    }

    private void WriteHeader(StoreOpTag tag, PerObjectStoreOp op, ByteWriter writer)
    {
        WriteTag(tag, writer);
        WriteObjectId(op.Object, writer);
    }

    /// <summary>
    /// Writes an object ID. One that this transaction has recently written is abbreviated to its one-based index. Any
    /// other is written as 0 followed by its fields, and is remembered.
    /// </summary>
    private void WriteObjectId(ObjectId id, ByteWriter writer)
    {
        // Search backwards, since most operations are on the most recent object. A transaction has few objects, so a
        // list is faster than a dictionary.
        int oldestSearched = Math.Max(0, _objectIds.Count - MaxSearchedIds);
        for (int i = _objectIds.Count - 1; i >= oldestSearched; i--)
        {
            if (_objectIds[i].Equals(id))
            {
                writer.WriteVarUInt((ulong)i + 1);
                return;
            }
        }

        _objectIds.Add(id);
        writer.WriteVarUInt(0);
        writer.WriteVarInt(id.Pool);
        writer.WriteString(id.Namespace);
        writer.WriteString(id.Name);

        // Add 1 so that Head, the common case, wraps to 0 instead of taking ten bytes.
        writer.WriteVarUInt(unchecked(id.Snapshot + 1));
    }
}
