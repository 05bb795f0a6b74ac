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
    private const int MaxChunks = 1 << 24;

    /// <summary>The maximum size of an encoded length in a record.</summary>
    private const int MaxLengthBytes = 4;

    /// <summary>
    /// Returns the maximum number of bytes that an xattr adds to the record: its name and value, each with a length
    /// prefix.
    /// </summary>
    public static long GetXattrSize(string name, int valueBytes) =>
        Encoding.UTF8.GetByteCount(name) + valueBytes + (2 * MaxLengthBytes);

    /// <summary>Writes an onode's record. Its flags say which of the optional groups of fields are present.</summary>
    public static void Encode(Onode onode, ByteWriter writer)
    {
        byte flags = GetFlags(onode);
        writer.WriteByte(flags);
        writer.WriteVarUInt(onode.Size);
        writer.WriteVarUInt(onode.Version.Epoch.Value);
        writer.WriteVarUInt(onode.Version.Version);
        writer.WriteVarInt(onode.ModifiedUnixMs);

        if ((flags & HasSnapshotFields) != 0)
        {
            writer.WriteVarUInt(onode.Since);
            writer.WriteVarUInt(onode.OlderSnapshot);
            writer.WriteVarInt(onode.OwnedBytes);

            // The newer version is often the live object, whose ID is ulong.MaxValue. Adding one wraps that to 0, which
            // takes only one byte.
            writer.WriteVarUInt(unchecked(onode.NewerSnapshot + 1));
        }

        if ((flags & HasOmap) != 0)
        {
            writer.WriteVarUInt(onode.OmapId);
            writer.WriteVarUInt(onode.OmapGeneration);
        }

        // The UID is the ID under which the object's data chunks are stored.
        writer.WriteVarUInt(onode.Uid);
        EncodeXattrs(onode, writer);
        EncodeExtraChunks(onode, writer);
    }

    /// <summary>Writes the number of xattrs, and the name and value of each.</summary>
    private static void EncodeXattrs(Onode onode, ByteWriter writer)
    {
        writer.WriteVarUInt((ulong)onode.Xattrs.Count);
        foreach ((string name, byte[] value) in onode.Xattrs)
        {
            writer.WriteString(name);
            writer.WriteBytes(value);
        }
    }

    /// <summary>Writes the ranges of the numbers of the object's chunks after the first.</summary>
    private static void EncodeExtraChunks(Onode onode, ByteWriter writer)
    {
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

    /// <summary>Decodes a record that <see cref="Encode"/> has written. Absent optional fields are 0.</summary>
    public static Onode Decode(ulong keyspace, Collection collection, ObjectId id, ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        ObjectStat stat = DecodeStat(ref reader, out long ownedBytes);
        byte flags = value[0]; // DecodeStat has consumed this byte, but it describes the remaining fields too.

        ulong newerSnapshot = 0;
        if ((flags & HasSnapshotFields) != 0)
        {
            // The ID is stored plus one, so that the live object's ID, ulong.MaxValue, wraps to 0 and takes one byte.
            newerSnapshot = unchecked(reader.ReadVarUInt() - 1);
        }

        ulong omapId = 0;
        ulong omapGeneration = 0;
        if ((flags & HasOmap) != 0)
        {
            omapId = reader.ReadVarUInt();
            omapGeneration = reader.ReadVarUInt();
        }

        ulong uid = reader.ReadVarUInt();
        var onode = new Onode(uid, keyspace, collection, id)
        {
            Size = stat.Size,
            Version = stat.Version,
            ModifiedUnixMs = stat.ModifiedUnixMs,
            Since = stat.Since,
            OlderSnapshot = stat.OlderClone,
            IsWhiteout = stat.IsWhiteout,
            NewerSnapshot = newerSnapshot,
            OwnedBytes = ownedBytes,
            OmapId = omapId,
            OmapGeneration = omapGeneration,
            IsInIndex = true,
        };

        if ((flags & HasFirstChunk) != 0)
        {
            onode.AddChunk(0);
        }

        DecodeXattrs(onode, ref reader);
        DecodeExtraChunks(onode, ref reader);
        reader.EnsureFullyConsumed();
        return onode;
    }

    private static byte GetFlags(Onode onode)
    {
        byte flags = 0;
        if (onode.IsWhiteout)
        {
            flags |= Whiteout;
        }

        if (onode.Since != 0 || onode.OlderSnapshot != 0 || onode.NewerSnapshot != 0 || onode.OwnedBytes != 0)
        {
            flags |= HasSnapshotFields;
        }

        if (onode.OmapId != 0)
        {
            flags |= HasOmap;
        }

        if (onode.HasChunk(0))
        {
            flags |= HasFirstChunk;
        }

        return flags;
    }

    private static void DecodeXattrs(Onode onode, ref ByteReader reader)
    {
        int count = reader.ReadCount(MaxXattrs);
        for (int i = 0; i < count; i++)
        {
            string name = reader.ReadString();
            byte[] value = reader.ReadBytes().ToArray();
            onode.SetXattr(name, value);
        }
    }

    private static void DecodeExtraChunks(Onode onode, ref ByteReader reader)
    {
        int rangeCount = reader.ReadCount(MaxChunks);
        ulong end = 0;
        for (int i = 0; i < rangeCount; i++)
        {
            uint from = reader.ReadVarUInt32();
            uint count = (uint)reader.ReadCount(MaxChunks);
            if (from < end || count == 0)
            {
                throw new MalformedDataException("chunk ranges are out of order");
            }

            end = (ulong)from + count;
            onode.AppendExtraChunks(from, count);
        }
    }

    /// <summary>
    /// Decodes the start of a record, which has all fields of a stat. The reader stops before
    /// <see cref="Onode.NewerSnapshot"/>.
    /// </summary>
    private static ObjectStat DecodeStat(ref ByteReader reader, out long ownedBytes)
    {
        byte flags = reader.ReadByte();
        ulong size = reader.ReadVarUInt();
        var epoch = new Epoch(reader.ReadVarUInt32());
        var version = new Eversion(epoch, reader.ReadVarUInt());
        long modifiedUnixMs = reader.ReadVarInt();

        ulong since = 0;
        ulong olderClone = 0;
        ownedBytes = 0;
        if ((flags & HasSnapshotFields) != 0)
        {
            since = reader.ReadVarUInt();
            olderClone = reader.ReadVarUInt();
            ownedBytes = reader.ReadVarInt();
        }

        return new ObjectStat(size, version, modifiedUnixMs)
        {
            Since = since,
            OlderClone = olderClone,
            IsWhiteout = (flags & Whiteout) != 0,
        };
    }
}
