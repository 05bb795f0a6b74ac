using System.Text;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Store.Extents;

namespace Cairn.Store.Catalog;

/// <summary>An onode as an index record: version, collection, identity, attributes, further chunks' numbers, the first's extents.</summary>
internal static class OnodeCodec
{
    private const byte Version = 1;

    /// <summary>This version adds the snapshot fields. Objects that snapshots don't affect keep the old format.</summary>
    private const byte VersionWithStates = 2;

    private const byte Gone = 1;
    private const byte NewerIsHead = 2;
    private const byte NewerFollows = 4;
    private const int XattrsMax = 1 << 20;

    /// <summary>The most bytes that an encoded length takes in a record.</summary>
    private const int LengthBytesMax = 4;

    /// <summary>The most that an xattr adds to the record: its name and value, each with its length.</summary>
    public static long XattrBytes(string name, int valueBytes) => Encoding.UTF8.GetByteCount(name) + valueBytes + (2 * LengthBytesMax);

    public static void Encode(Onode onode, ByteWriter writer)
    {
        bool hasStates = onode.IsGone || (onode.Since | onode.Older | onode.Newer) != 0;
        writer.Byte(hasStates ? VersionWithStates : Version);
        writer.VarUInt(onode.Collection.Id);
        writer.VarInt(onode.Id.Pool);
        writer.Text(onode.Id.Namespace);
        writer.Text(onode.Id.Name);
        writer.VarUInt(unchecked(onode.Id.Snapshot + 1)); // The head takes one byte this way.
        writer.VarUInt(onode.Size);
        writer.VarUInt(onode.Version.Epoch.Value);
        writer.VarUInt(onode.Version.Version);
        writer.VarInt(onode.ModifiedUnixMs);
        if (hasStates)
        {
            EncodeStates(onode, writer);
        }

        writer.VarUInt((ulong)onode.Xattrs.Count);
        foreach ((string name, byte[] value) in onode.Xattrs)
        {
            writer.Text(name);
            writer.Bytes(value);
        }

        EncodeFurther(onode.Further, writer);
        ChunkCodec.Encode(onode.First, writer);
    }

    /// <param name="collection">Finds a collection by its number, or returns null.</param>
    public static Onode Decode(ulong uid, ReadOnlySpan<byte> value, Func<ulong, Collection?> collection)
    {
        var reader = new ByteReader(value);
        byte version = ReadVersion(ref reader);
        ulong collectionId = reader.VarUInt();
        Collection owner = collection(collectionId)
            ?? throw new MalformedDataException($"onode of collection {collectionId}, which is not there");
        long pool = reader.VarInt();
        string nspace = reader.Text();
        var id = new ObjectId(pool, nspace, reader.Text(), unchecked(reader.VarUInt() - 1));
        var onode = new Onode(uid, owner, id)
        {
            Size = reader.VarUInt(),
            Version = new Eversion(new Epoch(reader.VarUInt32()), reader.VarUInt()),
            ModifiedUnixMs = reader.VarInt(),
        };
        if (version == VersionWithStates)
        {
            DecodeStates(onode, ref reader);
        }

        int xattrs = reader.Count(XattrsMax);
        for (int i = 0; i < xattrs; i++)
        {
            onode.SetXattr(reader.Text(), reader.Bytes().ToArray());
        }

        DecodeFurther(onode, ref reader);
        onode.First = ChunkCodec.Decode(uid, 0, ref reader);
        onode.IsInIndex = true;
        reader.RequireEnd();
        return onode;
    }

    /// <summary>Decodes only what startup needs, without allocating strings, attributes or the onode itself.</summary>
    public static OnodeSketch DecodeSketch(ulong uid, ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        (ulong collection, long pool, uint hash, ulong snapshot) = DecodeHead(ref reader);
        Chunk first = ChunkCodec.Decode(uid, 0, ref reader);
        reader.RequireEnd();
        var place = new ObjectPlace(ObjectPlace.HashOf(ObjectId.SortHashOf(hash), snapshot), uid);
        return new OnodeSketch(collection, pool, place, snapshot != ObjectId.Head, first);
    }

    /// <summary>Whether the first chunk has data in one of the segments.</summary>
    public static bool IsIn(ReadOnlySpan<byte> value, HashSet<int> slots)
    {
        var reader = new ByteReader(value);
        DecodeHead(ref reader);
        return ChunkCodec.IsIn(ref reader, slots);
    }

    /// <summary>Reads everything before the first chunk's extents.</summary>
    private static (ulong Collection, long Pool, uint Hash, ulong Snapshot) DecodeHead(ref ByteReader reader)
    {
        byte version = ReadVersion(ref reader);
        ulong collection = reader.VarUInt();
        long pool = reader.VarInt();
        ReadOnlySpan<byte> nspace = reader.Bytes();
        uint hash = ObjectHash.Compute(nspace, reader.Bytes());
        ulong snapshot = unchecked(reader.VarUInt() - 1);
        reader.VarUInt(); // Size, version's epoch and number, time.
        reader.VarUInt32();
        reader.VarUInt();
        reader.VarInt();
        if (version == VersionWithStates)
        {
            for (int left = (reader.Byte() & NewerFollows) != 0 ? 3 : 2; left > 0; left--)
            {
                reader.VarUInt();
            }
        }

        for (int xattrs = reader.Count(XattrsMax); xattrs > 0; xattrs--)
        {
            reader.Bytes();
            reader.Bytes();
        }

        for (int ranges = reader.Count(int.MaxValue); ranges > 0; ranges--)
        {
            reader.VarUInt32();
            reader.VarUInt32();
        }

        return (collection, pool, hash, snapshot);
    }

    private static byte ReadVersion(ref ByteReader reader) =>
        reader.Byte() is var version and (Version or VersionWithStates)
            ? version
            : throw new MalformedDataException("onode of an unknown version");

    private static void EncodeStates(Onode onode, ByteWriter writer)
    {
        byte newer = onode.Newer == ObjectId.Head ? NewerIsHead : onode.Newer != 0 ? NewerFollows : (byte)0;
        writer.Byte((byte)(newer | (onode.IsGone ? Gone : 0)));
        writer.VarUInt(onode.Since);
        writer.VarUInt(onode.Older);
        if (newer == NewerFollows)
        {
            writer.VarUInt(onode.Newer);
        }
    }

    private static void DecodeStates(Onode onode, ref ByteReader reader)
    {
        byte flags = reader.Byte();
        if (flags > (Gone | NewerFollows))
        {
            throw new MalformedDataException($"onode with states of kind {flags}");
        }

        onode.IsGone = (flags & Gone) != 0;
        onode.Since = reader.VarUInt();
        onode.Older = reader.VarUInt();
        onode.Newer = (flags & NewerIsHead) != 0 ? ObjectId.Head : (flags & NewerFollows) != 0 ? reader.VarUInt() : 0;
    }

    /// <summary>The numbers are stored as ranges, so an object without gaps needs only one.</summary>
    private static void EncodeFurther(ChunkNumbers further, ByteWriter writer)
    {
        writer.VarUInt((ulong)further.Ranges.Count);
        foreach ((uint from, uint count) in further.Ranges)
        {
            writer.VarUInt(from);
            writer.VarUInt(count);
        }
    }

    private static void DecodeFurther(Onode onode, ref ByteReader reader)
    {
        const uint ChunksMax = 1 << 24;
        ulong end = 0;
        for (int ranges = reader.Count((int)ChunksMax); ranges > 0; ranges--)
        {
            uint from = reader.VarUInt32();
            uint count = (uint)reader.Count((int)ChunksMax);
            if (from < end || count == 0)
            {
                throw new MalformedDataException("ranges of chunks are not in order");
            }

            end = (ulong)from + count;
            onode.AppendFurther(from, count);
        }
    }
}

/// <param name="Collection">The number of the object's collection.</param>
/// <param name="IsKept">Whether this is an older state of an object.</param>
internal readonly record struct OnodeSketch(ulong Collection, long Pool, ObjectPlace Place, bool IsKept, Chunk First);
