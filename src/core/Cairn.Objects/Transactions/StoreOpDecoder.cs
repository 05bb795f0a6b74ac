using Cairn.Maps;
using Cairn.Objects.Binary;

namespace Cairn.Objects.Transactions;

/// <summary>Decodes the operations of one transaction; the reverse of <see cref="StoreOpEncoder"/>.</summary>
/// <remarks>
/// The constructors' arguments are read from left to right, which is the order of the encoded fields.
/// </remarks>
/// <param name="data">Supplies the data of the next write, given its length.</param>
internal struct StoreOpDecoder(Func<int, ReadOnlyMemory<byte>> data)
{
    private ObjectIdTable _objectIds;

    /// <summary>Reads one operation: its tag, and then its fields in the order of the constructor arguments.</summary>
    public StoreOp Decode(ref ByteReader reader)
    {
        var tag = (StoreOpTag)reader.ReadByte();
        if (IsObjectOp(tag))
        {
            ObjectId id = ReadObjectId(ref reader);
            return DecodeObjectOp(tag, id, ref reader);
        }

        return tag switch
        {
            StoreOpTag.CreateCollection => new CreateCollection(),
            StoreOpTag.RemoveCollection => new RemoveCollection(),
            StoreOpTag.SplitCollection => ReadSplitCollection(ref reader),
            StoreOpTag.SetMeta => new SetMeta(reader.ReadString(), reader.ReadBytes().ToArray()),
            StoreOpTag.RemoveMeta => new RemoveMeta(reader.ReadString()),
            StoreOpTag.RemoveMetaRange => new RemoveMetaRange(reader.ReadString(), reader.ReadString()),
            StoreOpTag.SetLog => new SetLog(ReadVersion(ref reader), reader.ReadBytes().ToArray()),
            StoreOpTag.RemoveLog => new RemoveLog(ReadVersion(ref reader)),
            StoreOpTag.TrimLog => new TrimLog(ReadVersion(ref reader)),
            StoreOpTag.ClearLog => new ClearLog(),
            _ => throw new MalformedDataException($"unknown store operation {(byte)tag}"),
        };
    }

    private static bool IsObjectOp(StoreOpTag tag) =>
        tag is >= StoreOpTag.TouchObject and <= StoreOpTag.ClearOmap
        || tag
            is StoreOpTag.SetSnapshotInfo
                or StoreOpTag.MoveData
                or StoreOpTag.RenameObject
                or StoreOpTag.MarkDataLost;

    private StoreOp DecodeObjectOp(StoreOpTag tag, ObjectId id, ref ByteReader reader) =>
        tag switch
        {
            StoreOpTag.TouchObject => new TouchObject(id),
            StoreOpTag.WriteData => ReadWriteData(id, ref reader),
            StoreOpTag.MoveData => ReadMoveData(id, ref reader),
            StoreOpTag.ZeroData => new ZeroData(id, Offset: reader.ReadVarUInt(), Length: reader.ReadVarUInt()),
            StoreOpTag.MarkDataLost => new MarkDataLost(id, Offset: reader.ReadVarUInt(), Length: reader.ReadVarUInt()),
            StoreOpTag.TruncateData => new TruncateData(id, reader.ReadVarUInt()),
            StoreOpTag.RemoveObject => new RemoveObject(id),
            StoreOpTag.CloneObject => new CloneObject(id, ReadObjectId(ref reader)),
            StoreOpTag.RenameObject => new RenameObject(id, ReadObjectId(ref reader)),
            StoreOpTag.SetSnapshotInfo => ReadSetSnapshotInfo(id, ref reader),
            StoreOpTag.SetVersion => new SetVersion(id, ReadVersion(ref reader), reader.ReadVarInt()),
            StoreOpTag.SetXattr => new SetXattr(id, reader.ReadString(), reader.ReadBytes().ToArray()),
            StoreOpTag.RemoveXattr => new RemoveXattr(id, reader.ReadString()),
            StoreOpTag.ClearXattrs => new ClearXattrs(id),
            StoreOpTag.SetOmap => new SetOmap(id, reader.ReadOmapKey(), reader.ReadBytes().ToArray()),
            StoreOpTag.RemoveOmap => new RemoveOmap(id, reader.ReadOmapKey()),
            StoreOpTag.ClearOmap => new ClearOmap(id),
            _ => throw new MalformedDataException($"unknown store operation {(byte)tag}"),
        };

    private static SplitCollection ReadSplitCollection(ref ByteReader reader)
    {
        long pool = reader.ReadVarInt();
        uint shardedSeed = reader.ReadVarUInt32();
        PgId child = PgId.FromShardedSeed(pool, shardedSeed);
        uint pgNum = reader.ReadVarUInt32();
        return new SplitCollection(child, pgNum);
    }

    private WriteData ReadWriteData(ObjectId id, ref ByteReader reader)
    {
        ulong offset = reader.ReadVarUInt();
        int length = reader.ReadCount(int.MaxValue);
        return new WriteData(id, offset, data(length));
    }

    private MoveData ReadMoveData(ObjectId id, ref ByteReader reader)
    {
        ObjectId source = ReadObjectId(ref reader);
        ulong offset = reader.ReadVarUInt();
        ulong length = reader.ReadVarUInt();
        return new MoveData(id, source, offset, length);
    }

    private static SetSnapshotInfo ReadSetSnapshotInfo(ObjectId id, ref ByteReader reader)
    {
        ulong since = reader.ReadVarUInt();
        bool isWhiteout = reader.ReadCount(max: 1) == 1;
        return new SetSnapshotInfo(id, since, isWhiteout);
    }

    private static Eversion ReadVersion(ref ByteReader reader)
    {
        var epoch = new Epoch(reader.ReadVarUInt32());
        ulong version = reader.ReadVarUInt();
        return new Eversion(epoch, version);
    }

    /// <summary>Reads either a one-based reference to an earlier ID, or 0 followed by a new ID.</summary>
    private ObjectId ReadObjectId(ref ByteReader reader)
    {
        int index = reader.ReadCount(_objectIds.Count);
        if (index > 0)
        {
            return _objectIds[index - 1];
        }

        long pool = reader.ReadVarInt();
        string nspace = reader.ReadString();
        string name = reader.ReadString();

        // The encoder added 1 to the snapshot, so that the head is stored as 0.
        ulong snapshot = unchecked(reader.ReadVarUInt() - 1);
        var id = new ObjectId(pool, nspace, name, snapshot);
        _objectIds.Add(id);
        return id;
    }
}
