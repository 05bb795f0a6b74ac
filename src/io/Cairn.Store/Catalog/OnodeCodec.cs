using System.Text;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Catalog;

/// <summary>
/// Encodes an onode as an index record: flags, size, version, modification time, the fields that the flags announce,
/// the onode's ID, the xattrs, and the ranges of its chunks after the first. The object's name is in the key.
/// </summary>
internal static class OnodeCodec
{
    private const byte Whiteout = 1;
    private const byte HasSnapshotFields = 2;
    private const byte HasOmap = 4;
    private const byte HasFirstChunk = 8;
    private const int MaxXattrs = 1 << 20;
    private const uint MaxChunks = 1 << 24;

    /// <summary>The maximum size of an encoded length in a record.</summary>
    private const int MaxLengthBytes = 4;

    /// <summary>
    /// Returns the maximum number of bytes that an xattr adds to the record: its name and value, each with a length
    /// prefix.
    /// </summary>
    public static long GetXattrSize(string name, int valueBytes) =>
        Encoding.UTF8.GetByteCount(name) + valueBytes + (2 * MaxLengthBytes);

    public static void Encode(Onode onode, ByteWriter writer)
    {
        bool hasSnapshotFields =
            (onode.Since | onode.OlderSnapshot | onode.NewerSnapshot | (ulong)onode.OwnedBytes) != 0;
        writer.WriteByte(
            (byte)(
                (onode.IsWhiteout ? Whiteout : 0)
                | (hasSnapshotFields ? HasSnapshotFields : 0)
                | (onode.OmapId != 0 ? HasOmap : 0)
                | (onode.HasChunk(0) ? HasFirstChunk : 0)
            )
        );
        writer.WriteVarUInt(onode.Size);
        writer.WriteVarUInt(onode.Version.Epoch.Value);
        writer.WriteVarUInt(onode.Version.Version);
        writer.WriteVarInt(onode.ModifiedUnixMs);
        if (hasSnapshotFields)
        {
            writer.WriteVarUInt(onode.Since);
            writer.WriteVarUInt(onode.OlderSnapshot);
            writer.WriteVarInt(onode.OwnedBytes);
            writer.WriteVarUInt(unchecked(onode.NewerSnapshot + 1)); // This encodes the head in one byte.
        }

        if (onode.OmapId != 0)
        {
            writer.WriteVarUInt(onode.OmapId);
            writer.WriteVarUInt(onode.OmapGeneration);
        }

        writer.WriteVarUInt(onode.Uid);
        writer.WriteVarUInt((ulong)onode.Xattrs.Count);
        foreach ((string name, byte[] value) in onode.Xattrs)
        {
            writer.WriteString(name);
            writer.WriteBytes(value);
        }

        writer.WriteVarUInt((ulong)onode.ExtraChunks.Ranges.Count);
        foreach ((uint from, uint count) in onode.ExtraChunks.Ranges)
        {
            writer.WriteVarUInt(from);
            writer.WriteVarUInt(count);
        }
    }

    public static ObjectStat DecodeStat(ReadOnlySpan<byte> value, out long ownedBytes)
    {
        var reader = new ByteReader(value);
        return DecodeStat(ref reader, out ownedBytes);
    }

    public static Onode Decode(ulong keyspace, Collection collection, ObjectId id, ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        ObjectStat stat = DecodeStat(ref reader, out long ownedBytes);
        ulong newer = (value[0] & HasSnapshotFields) != 0 ? unchecked(reader.ReadVarUInt() - 1) : 0;
        (ulong omap, ulong generation) =
            (value[0] & HasOmap) != 0 ? (reader.ReadVarUInt(), reader.ReadVarUInt()) : default;
        var onode = new Onode(reader.ReadVarUInt(), keyspace, collection, id)
        {
            Size = stat.Size,
            Version = stat.Version,
            ModifiedUnixMs = stat.ModifiedUnixMs,
            Since = stat.Since,
            OlderSnapshot = stat.OlderClone,
            IsWhiteout = stat.IsWhiteout,
            NewerSnapshot = newer,
            OwnedBytes = ownedBytes,
            OmapId = omap,
            OmapGeneration = generation,
            IsInIndex = true,
        };
        if ((value[0] & HasFirstChunk) != 0)
        {
            onode.AddChunk(0);
        }

        DecodeXattrsAndChunks(onode, ref reader);
        reader.EnsureFullyConsumed();
        return onode;
    }

    private static void DecodeXattrsAndChunks(Onode onode, ref ByteReader reader)
    {
        for (int xattrs = reader.ReadCount(MaxXattrs); xattrs > 0; xattrs--)
        {
            onode.SetXattr(reader.ReadString(), reader.ReadBytes().ToArray());
        }

        ulong end = 0;
        for (int ranges = reader.ReadCount((int)MaxChunks); ranges > 0; ranges--)
        {
            (uint from, uint count) = (reader.ReadVarUInt32(), (uint)reader.ReadCount((int)MaxChunks));
            if (from < end || count == 0)
            {
                throw new MalformedDataException("chunk ranges are out of order");
            }

            end = (ulong)from + count;
            onode.AppendExtraChunks(from, count);
        }
    }

    private static ObjectStat DecodeStat(ref ByteReader reader, out long ownedBytes)
    {
        byte flags = reader.ReadByte();
        ObjectStat stat = new(
            reader.ReadVarUInt(),
            new Eversion(new Epoch(reader.ReadVarUInt32()), reader.ReadVarUInt()),
            reader.ReadVarInt()
        );
        (ulong since, ulong older, ownedBytes) =
            (flags & HasSnapshotFields) != 0
                ? (reader.ReadVarUInt(), reader.ReadVarUInt(), reader.ReadVarInt())
                : default;
        return stat with { Since = since, OlderClone = older, IsWhiteout = (flags & Whiteout) != 0 };
    }
}
