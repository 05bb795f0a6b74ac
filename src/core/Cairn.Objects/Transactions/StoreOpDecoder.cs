using Cairn.Maps;
using Cairn.Objects.Binary;

namespace Cairn.Objects.Transactions;

/// <summary>Decodes the operations of one transaction; the reverse of <see cref="StoreOpEncoder"/>.</summary>
/// <param name="data">Supplies the data of the next write, given its length.</param>
internal struct StoreOpDecoder(Func<int, ReadOnlyMemory<byte>> data)
{
    private ObjectIdTable _objectIds;

    public StoreOp Decode(ref ByteReader reader)
    {
        var tag = (StoreOpTag)reader.ReadByte();
        return tag switch
        {
            StoreOpTag.CreateCollection => new CreateCollection(),
            StoreOpTag.RemoveCollection => new RemoveCollection(),
            StoreOpTag.SplitCollection => new SplitCollection(
                PgId.FromShardedSeed(reader.ReadVarInt(), reader.ReadVarUInt32()),
                reader.ReadVarUInt32()
            ),
            StoreOpTag.SetMeta => new SetMeta(reader.ReadString(), reader.ReadBytes().ToArray()),
            StoreOpTag.RemoveMeta => new RemoveMeta(reader.ReadString()),
            StoreOpTag.RemoveMetaRange => new RemoveMetaRange(reader.ReadString(), reader.ReadString()),
            StoreOpTag.SetLog => new SetLog(ReadVersion(ref reader), reader.ReadBytes().ToArray()),
            StoreOpTag.RemoveLog => new RemoveLog(ReadVersion(ref reader)),
            StoreOpTag.TrimLog => new TrimLog(ReadVersion(ref reader)),
            StoreOpTag.ClearLog => new ClearLog(),
            (>= StoreOpTag.TouchObject and <= StoreOpTag.ClearOmap)
            or StoreOpTag.SetSnapshotInfo
            or StoreOpTag.MoveData => DecodeObjectOp(tag, ReadObjectId(ref reader), ref reader),
            _ => throw new MalformedDataException($"unknown store operation {(byte)tag}"),
        };
    }

    private StoreOp DecodeObjectOp(StoreOpTag tag, ObjectId id, ref ByteReader reader) =>
        tag switch
        {
            StoreOpTag.TouchObject => new TouchObject(id),
            StoreOpTag.WriteData => new WriteData(id, reader.ReadVarUInt(), data(reader.ReadCount(int.MaxValue))),
            StoreOpTag.MoveData => new MoveData(
                id,
                ReadObjectId(ref reader),
                reader.ReadVarUInt(),
                reader.ReadVarUInt()
            ),
            StoreOpTag.ZeroData => new ZeroData(id, reader.ReadVarUInt(), reader.ReadVarUInt()),
            StoreOpTag.TruncateData => new TruncateData(id, reader.ReadVarUInt()),
            StoreOpTag.RemoveObject => new RemoveObject(id),
            StoreOpTag.CloneObject => new CloneObject(id, ReadObjectId(ref reader)),
            StoreOpTag.SetSnapshotInfo => new SetSnapshotInfo(id, reader.ReadVarUInt(), reader.ReadCount(1) == 1),
            StoreOpTag.SetVersion => new SetVersion(id, ReadVersion(ref reader), reader.ReadVarInt()),
            StoreOpTag.SetXattr => new SetXattr(id, reader.ReadString(), reader.ReadBytes().ToArray()),
            StoreOpTag.RemoveXattr => new RemoveXattr(id, reader.ReadString()),
            StoreOpTag.ClearXattrs => new ClearXattrs(id),
            StoreOpTag.SetOmap => new SetOmap(id, reader.ReadOmapKey(), reader.ReadBytes().ToArray()),
            StoreOpTag.RemoveOmap => new RemoveOmap(id, reader.ReadOmapKey()),
            StoreOpTag.ClearOmap => new ClearOmap(id),
            _ => throw new MalformedDataException($"unknown store operation {(byte)tag}"),
        };

    private static Eversion ReadVersion(ref ByteReader reader) =>
        new(new Epoch(reader.ReadVarUInt32()), reader.ReadVarUInt());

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
        var id = new ObjectId(pool, nspace, name, unchecked(reader.ReadVarUInt() - 1));
        _objectIds.Add(id);
        return id;
    }
}
