using System.Buffers.Binary;
using System.Numerics;
using System.Text;
using Cairn.Objects;
using Cairn.Store.Extents;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// Builds keys whose bytes sort like their fields. The buffer is reused, so each key replaces the previous one.
/// </summary>
internal sealed class RecordKey
{
    public const byte Escaped = 0xfe;

    private byte[] _bytes = new byte[128];
    private int _length;

    public ReadOnlySpan<byte> Bytes => _bytes.AsSpan(0, _length);

    public static implicit operator ReadOnlySpan<byte>(RecordKey key) => key.Bytes;

    public RecordKey Begin(RecordKind kind)
    {
        (_bytes[0], _length) = ((byte)kind, 1);
        return this;
    }

    public RecordKey Chunk(ChunkId id) => Begin(RecordKind.Chunk).Number(id.Uid).Number(id.Number);

    public RecordKey Onode(ulong keyspace, ObjectId id) =>
        id.Snapshot == ObjectId.Head ? Head(keyspace, id) : InNamespace(keyspace, id);

    public RecordKey Head(ulong keyspace, ObjectId id) =>
        Begin(RecordKind.Head).Number(keyspace).Hash(id.SortHash).Text(id.Namespace).Text(id.Name);

    public RecordKey InNamespace(ulong keyspace, ObjectId id) =>
        Begin(RecordKind.Namespace)
            .Number(keyspace)
            .Text(id.Namespace)
            .Number(id.Snapshot)
            .Hash(id.SortHash)
            .Text(id.Name);

    /// <summary>Appends the count of significant bytes, and those bytes in big-endian order.</summary>
    public RecordKey Number(ulong value)
    {
        int bytes = sizeof(ulong) - (BitOperations.LeadingZeroCount(value) / 8);
        Span<byte> target = Reserve(1 + sizeof(ulong));
        target[0] = (byte)bytes;
        BinaryPrimitives.WriteUInt64BigEndian(target[1..], value << (8 * (sizeof(ulong) - bytes)));
        _length += 1 + bytes;
        return this;
    }

    public RecordKey Hash(uint sortHash)
    {
        BinaryPrimitives.WriteUInt32BigEndian(Reserve(sizeof(uint)), sortHash);
        _length += sizeof(uint);
        return this;
    }

    /// <summary>
    /// Appends the bytes of a name or an omap key with one added to each, so that a zero can end the text. The two
    /// highest bytes, which UTF-8 never has, become 0xff followed by 1 or 2.
    /// </summary>
    public RecordKey Text(string text)
    {
        Span<byte> target = Reserve((3 * text.Length) + 1);
        int count = OmapKeyEncoding.GetBytes(text, target);
        int length =
            count
            + (count == text.Length && Ascii.IsValid(text) ? 0 : target[..count].CountAny(Escaped, byte.MaxValue));
        for (int from = count - 1, to = length - 1; from >= 0; from--)
        {
            byte b = target[from];
            target[to--] = (byte)(b < Escaped ? b + 1 : b - Escaped + 1);
            if (b >= Escaped)
            {
                target[to--] = byte.MaxValue;
            }
        }

        target[length] = 0;
        _length += length + 1;
        return this;
    }

    public byte[] ToArray() => Bytes.ToArray();

    /// <summary>Returns the first key after all keys that start with this one.</summary>
    public byte[] ToPrefixEnd() => IndexScan.GetPrefixEnd(Bytes);

    /// <summary>Creates a scan of all keys that start with this one.</summary>
    public IndexScan ToScan(RecordVisitor visitor) => new(ToArray(), ToPrefixEnd(), visitor);

    private Span<byte> Reserve(int bytes)
    {
        if (_length + bytes > _bytes.Length)
        {
            Array.Resize(ref _bytes, 2 * (_length + bytes));
        }

        return _bytes.AsSpan(_length);
    }
}

/// <summary>Reads the fields of a <see cref="RecordKey"/>.</summary>
internal ref struct RecordKeyReader(ReadOnlySpan<byte> key)
{
    private ReadOnlySpan<byte> _rest = key[1..];

    /// <summary>
    /// Reads the key of a <see cref="RecordKind.Head"/> or <see cref="RecordKind.Namespace"/> record.
    /// </summary>
    public static ObjectId ReadObjectId(ReadOnlySpan<byte> key, long pool)
    {
        var reader = new RecordKeyReader(key);
        reader.ReadNumber();
        (uint sortHash, string nspace, ulong snapshot) = (0, "", ObjectId.Head);
        if ((RecordKind)key[0] == RecordKind.Head)
        {
            (sortHash, nspace) = (reader.ReadHash(), reader.ReadText());
        }
        else
        {
            (nspace, snapshot, sortHash) = (reader.ReadText(), reader.ReadNumber(), reader.ReadHash());
        }

        // Reversing twice gives the hash.
        return new ObjectId(pool, nspace, reader.ReadText(), snapshot, ObjectId.GetSortHash(sortHash));
    }

    public ulong ReadNumber()
    {
        ulong value = 0;
        foreach (byte b in _rest.Slice(1, _rest[0]))
        {
            value = (value << 8) | b;
        }

        _rest = _rest[(1 + _rest[0])..];
        return value;
    }

    public uint ReadHash()
    {
        uint hash = BinaryPrimitives.ReadUInt32BigEndian(_rest);
        _rest = _rest[sizeof(uint)..];
        return hash;
    }

    /// <summary>Reads a text, which may be cut off, as in a separator of the index.</summary>
    public string ReadText()
    {
        int end = _rest.IndexOf((byte)0) is >= 0 and var zero ? zero : _rest.Length;
        Span<byte> bytes = end <= 256 ? stackalloc byte[end] : new byte[end];
        int length = 0;
        for (int i = 0; i < end && (_rest[i] != byte.MaxValue || i + 1 < end); i++)
        {
            bytes[length++] = (byte)(_rest[i] == byte.MaxValue ? RecordKey.Escaped + _rest[++i] - 1 : _rest[i] - 1);
        }

        _rest = _rest[Math.Min(end + 1, _rest.Length)..];
        return OmapKeyEncoding.GetString(bytes[..length]);
    }
}
