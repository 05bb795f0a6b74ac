using System.Text;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Store.Extents;

namespace Cairn.Store.Catalog;

/// <summary>
/// Encodes an onode as an index record: format version, collection, object ID, attributes, the numbers of the extra chunks, and the extents
/// of the first chunk.
/// </summary>
internal static class OnodeCodec
{
    private const byte Version = 1;

    /// <summary>The format version that adds the snapshot fields. Objects that are not affected by snapshots keep the old format.</summary>
    private const byte VersionWithSnapshots = 2;

    private const byte Whiteout = 1;
    private const byte NewerIsHead = 2;
    private const byte NewerFollows = 4;
    private const int MaxXattrs = 1 << 20;

    /// <summary>The maximum size of an encoded length in a record.</summary>
    private const int MaxLengthBytes = 4;

    /// <summary>
    /// Returns the maximum number of bytes that an xattr adds to the record: its name and value, each with a length prefix.
    /// </summary>
    public static long GetXattrSize(string name, int valueBytes) => Encoding.UTF8.GetByteCount(name) + valueBytes + (2 * MaxLengthBytes);

    public static void Encode(Onode onode, ByteWriter writer)
    {
        bool hasSnapshotFields = onode.IsWhiteout || (onode.Since | onode.OlderSnapshot | onode.NewerSnapshot) != 0;
        writer.WriteByte(hasSnapshotFields ? VersionWithSnapshots : Version);
        writer.WriteVarUInt(onode.Collection.Id);
        writer.WriteVarInt(onode.Id.Pool);
        writer.WriteString(onode.Id.Namespace);
        writer.WriteString(onode.Id.Name);
        writer.WriteVarUInt(unchecked(onode.Id.Snapshot + 1)); // This encodes the head in one byte.
        writer.WriteVarUInt(onode.Size);
        writer.WriteVarUInt(onode.Version.Epoch.Value);
        writer.WriteVarUInt(onode.Version.Version);
        writer.WriteVarInt(onode.ModifiedUnixMs);
        if (hasSnapshotFields)
        {
            EncodeSnapshotFields(onode, writer);
        }

        writer.WriteVarUInt((ulong)onode.Xattrs.Count);
        foreach ((string name, byte[] value) in onode.Xattrs)
        {
            writer.WriteString(name);
            writer.WriteBytes(value);
        }

        EncodeExtraChunks(onode.ExtraChunks, writer);
        ChunkCodec.Encode(onode.FirstChunk, writer);
    }

    /// <param name="collection">Finds a collection by ID, or returns null.</param>
    public static Onode Decode(ulong uid, ReadOnlySpan<byte> value, Func<ulong, Collection?> collection)
    {
        var reader = new ByteReader(value);
        byte version = ReadVersion(ref reader);
        ulong collectionId = reader.ReadVarUInt();
        Collection owner = collection(collectionId)
            ?? throw new MalformedDataException($"onode refers to collection {collectionId}, which does not exist");
        long pool = reader.ReadVarInt();
        string nspace = reader.ReadString();
        var id = new ObjectId(pool, nspace, reader.ReadString(), unchecked(reader.ReadVarUInt() - 1));
        var onode = new Onode(uid, owner, id)
        {
            Size = reader.ReadVarUInt(),
            Version = new Eversion(new Epoch(reader.ReadVarUInt32()), reader.ReadVarUInt()),
            ModifiedUnixMs = reader.ReadVarInt(),
        };
        if (version == VersionWithSnapshots)
        {
            DecodeSnapshotFields(onode, ref reader);
        }

        int xattrs = reader.ReadCount(MaxXattrs);
        for (int i = 0; i < xattrs; i++)
        {
            onode.SetXattr(reader.ReadString(), reader.ReadBytes().ToArray());
        }

        DecodeExtraChunks(onode, ref reader);
        onode.FirstChunk = ChunkCodec.Decode(uid, 0, ref reader);
        onode.IsInIndex = true;
        reader.EnsureFullyConsumed();
        return onode;
    }

    /// <summary>Decodes only what startup needs, without allocating strings, attributes or the onode itself.</summary>
    public static OnodeSummary DecodeSummary(ulong uid, ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        (ulong collection, long pool, uint hash, ulong snapshot) = DecodeHeader(ref reader);
        Chunk first = ChunkCodec.Decode(uid, 0, ref reader);
        reader.EnsureFullyConsumed();
        var sortKey = new ObjectSortKey(ObjectSortKey.ComputeHash(ObjectId.GetSortHash(hash), snapshot), uid);
        return new OnodeSummary(collection, pool, sortKey, snapshot != ObjectId.Head, first);
    }

    /// <summary>Whether the first chunk has data in one of the segments.</summary>
    public static bool UsesAnySegment(ReadOnlySpan<byte> value, HashSet<int> slots)
    {
        var reader = new ByteReader(value);
        DecodeHeader(ref reader);
        return ChunkCodec.UsesAnySegment(ref reader, slots);
    }

    /// <summary>Reads everything before the first chunk's extents.</summary>
    private static (ulong Collection, long Pool, uint Hash, ulong Snapshot) DecodeHeader(ref ByteReader reader)
    {
        byte version = ReadVersion(ref reader);
        ulong collection = reader.ReadVarUInt();
        long pool = reader.ReadVarInt();
        ReadOnlySpan<byte> nspace = reader.ReadBytes();
        uint hash = ObjectHash.Compute(nspace, reader.ReadBytes());
        ulong snapshot = unchecked(reader.ReadVarUInt() - 1);
        reader.ReadVarUInt(); // Skip the size, the version (epoch and number) and the mtime.
        reader.ReadVarUInt32();
        reader.ReadVarUInt();
        reader.ReadVarInt();
        if (version == VersionWithSnapshots)
        {
            for (int left = (reader.ReadByte() & NewerFollows) != 0 ? 3 : 2; left > 0; left--)
            {
                reader.ReadVarUInt();
            }
        }

        for (int xattrs = reader.ReadCount(MaxXattrs); xattrs > 0; xattrs--)
        {
            reader.ReadBytes();
            reader.ReadBytes();
        }

        for (int ranges = reader.ReadCount(int.MaxValue); ranges > 0; ranges--)
        {
            reader.ReadVarUInt32();
            reader.ReadVarUInt32();
        }

        return (collection, pool, hash, snapshot);
    }

    private static byte ReadVersion(ref ByteReader reader) =>
        reader.ReadByte() is var version and (Version or VersionWithSnapshots)
            ? version
            : throw new MalformedDataException("onode has an unknown format version");

    private static void EncodeSnapshotFields(Onode onode, ByteWriter writer)
    {
        byte newer = onode.NewerSnapshot == ObjectId.Head ? NewerIsHead : onode.NewerSnapshot != 0 ? NewerFollows : (byte)0;
        writer.WriteByte((byte)(newer | (onode.IsWhiteout ? Whiteout : 0)));
        writer.WriteVarUInt(onode.Since);
        writer.WriteVarUInt(onode.OlderSnapshot);
        if (newer == NewerFollows)
        {
            writer.WriteVarUInt(onode.NewerSnapshot);
        }
    }

    private static void DecodeSnapshotFields(Onode onode, ref ByteReader reader)
    {
        byte flags = reader.ReadByte();
        if (flags > (Whiteout | NewerFollows))
        {
            throw new MalformedDataException($"onode has invalid snapshot flags {flags}");
        }

        onode.IsWhiteout = (flags & Whiteout) != 0;
        onode.Since = reader.ReadVarUInt();
        onode.OlderSnapshot = reader.ReadVarUInt();
        onode.NewerSnapshot = (flags & NewerIsHead) != 0 ? ObjectId.Head : (flags & NewerFollows) != 0 ? reader.ReadVarUInt() : 0;
    }

    /// <summary>The numbers are stored as ranges, so an object without gaps needs only one.</summary>
    private static void EncodeExtraChunks(ChunkNumberSet extraChunks, ByteWriter writer)
    {
        writer.WriteVarUInt((ulong)extraChunks.Ranges.Count);
        foreach ((uint from, uint count) in extraChunks.Ranges)
        {
            writer.WriteVarUInt(from);
            writer.WriteVarUInt(count);
        }
    }

    private static void DecodeExtraChunks(Onode onode, ref ByteReader reader)
    {
        const uint MaxChunks = 1 << 24;
        ulong end = 0;
        for (int ranges = reader.ReadCount((int)MaxChunks); ranges > 0; ranges--)
        {
            uint from = reader.ReadVarUInt32();
            uint count = (uint)reader.ReadCount((int)MaxChunks);
            if (from < end || count == 0)
            {
                throw new MalformedDataException("chunk ranges are out of order");
            }

            end = (ulong)from + count;
            onode.AppendExtraChunks(from, count);
        }
    }
}

/// <param name="Collection">The ID of the object's collection.</param>
/// <param name="IsClone">Whether the object is a snapshot clone.</param>
internal readonly record struct OnodeSummary(ulong Collection, long Pool, ObjectSortKey SortKey, bool IsClone, Chunk First);
