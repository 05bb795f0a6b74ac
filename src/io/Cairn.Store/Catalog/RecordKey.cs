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
    /// <summary>The lowest byte value that takes two bytes in a text. See <see cref="Text"/>.</summary>
    public const byte Escaped = 0xfe;

    /// <summary>The first of those two bytes.</summary>
    public const byte EscapePrefix = 0xff;

    private const int MaxBytesPerChar = 3;

    private byte[] _bytes = new byte[128];
    private int _length;

    public ReadOnlySpan<byte> Bytes => _bytes.AsSpan(0, _length);

    public static implicit operator ReadOnlySpan<byte>(RecordKey key) => key.Bytes;

    public RecordKey Begin(RecordKind kind)
    {
        _bytes[0] = (byte)kind;
        _length = 1;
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
        int significantBytes = sizeof(ulong) - (BitOperations.LeadingZeroCount(value) / 8);
        ulong leftAligned = value << (8 * (sizeof(ulong) - significantBytes));

        // All eight bytes are written, but only the significant ones become part of the key.
        Span<byte> target = Reserve(1 + sizeof(ulong));
        target[0] = (byte)significantBytes;
        BinaryPrimitives.WriteUInt64BigEndian(target[1..], leftAligned);
        _length += 1 + significantBytes;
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
        Span<byte> target = Reserve((MaxBytesPerChar * text.Length) + 1);
        int plainLength = OmapKeyEncoding.GetBytes(text, target);

        // Each escaped byte makes the text one byte longer. ASCII has none.
        bool isAscii = plainLength == text.Length && Ascii.IsValid(text);
        int escapedCount = isAscii ? 0 : target[..plainLength].CountAny(Escaped, byte.MaxValue);
        int encodedLength = plainLength + escapedCount;
        EncodeTextInPlace(target, plainLength, encodedLength);

        target[encodedLength] = 0;
        _length += encodedLength + 1;
        return this;
    }

    public byte[] ToArray() => Bytes.ToArray();

    /// <summary>Returns the lowest key after this one.</summary>
    public byte[] ToSuccessor() => [.. Bytes, 0];

    /// <summary>Returns the first key after all keys that start with this one.</summary>
    public byte[] ToPrefixEnd() => IndexScan.GetPrefixEnd(Bytes);

    /// <summary>Creates a scan of all keys that start with this one.</summary>
    public IndexScan ToScan(RecordVisitor visitor) => new(ToArray(), ToPrefixEnd(), visitor);

    /// <summary>Returns the space after the key, which is at least this long.</summary>
    private Span<byte> Reserve(int bytes)
    {
        if (_length + bytes > _bytes.Length)
        {
            Array.Resize(ref _bytes, 2 * (_length + bytes));
        }

        return _bytes.AsSpan(_length);
    }

    /// <summary>
    /// Adds one to each byte of a text, and replaces the two highest byte values by escape sequences.
    /// </summary>
    private static void EncodeTextInPlace(Span<byte> bytes, int plainLength, int encodedLength)
    {
        // The bytes are converted backward, so that none is overwritten before it has been read.
        int to = encodedLength;
        for (int from = plainLength - 1; from >= 0; from--)
        {
            byte original = bytes[from];
            if (original < Escaped)
            {
                to--;
                bytes[to] = (byte)(original + 1);
            }
            else
            {
                to -= 2;
                bytes[to] = EscapePrefix;
                bytes[to + 1] = (byte)(original - Escaped + 1);
            }
        }
    }
}

/// <summary>Reads the fields of a <see cref="RecordKey"/>.</summary>
internal ref struct RecordKeyReader(ReadOnlySpan<byte> key)
{
    private const int MaxStackBytes = 256;

    private ReadOnlySpan<byte> _rest = key[1..];

    public readonly bool IsAtEnd => _rest.IsEmpty;

    /// <summary>
    /// Reads the key of a <see cref="RecordKind.Head"/> or <see cref="RecordKind.Namespace"/> record.
    /// </summary>
    public static ObjectId ReadObjectId(ReadOnlySpan<byte> key, long pool)
    {
        // The reader starts after the first byte, which is the record's kind.
        var reader = new RecordKeyReader(key);
        reader.ReadNumber(); // The keyspace is not part of the ID.

        // The two kinds of key have their fields in different orders, and a head's key has no snapshot.
        uint sortHash;
        string namespaceName;
        ulong snapshot;
        if ((RecordKind)key[0] == RecordKind.Head)
        {
            sortHash = reader.ReadHash();
            namespaceName = reader.ReadText();
            snapshot = ObjectId.Head;
        }
        else
        {
            namespaceName = reader.ReadText();
            snapshot = reader.ReadNumber();
            sortHash = reader.ReadHash();
        }

        string name = reader.ReadText();

        // A sort hash is the hash with its bits reversed, so reversing them again gives the hash.
        uint hash = ObjectId.GetSortHash(sortHash);
        return new ObjectId(pool, namespaceName, name, snapshot, hash);
    }

    public ulong ReadNumber()
    {
        int length = _rest[0];
        ulong value = 0;
        foreach (byte next in _rest.Slice(1, length))
        {
            value = (value << 8) | next;
        }

        _rest = _rest[(1 + length)..];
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
        int terminator = _rest.IndexOf((byte)0);
        int end = terminator >= 0 ? terminator : _rest.Length;

        Span<byte> bytes = end <= MaxStackBytes ? stackalloc byte[end] : new byte[end];
        int length = DecodeText(_rest[..end], bytes);

        _rest = _rest[Math.Min(end + 1, _rest.Length)..];
        return OmapKeyEncoding.GetString(bytes[..length]);
    }

    /// <summary>
    /// Reverses the encoding of <see cref="RecordKey.Text"/>, which adds one to each byte. The exceptions are 0xFE
    /// (<c>Escaped</c>) and 0xFF, which are stored as 0xFF (<c>EscapePrefix</c>) followed by 1 and 2, respectively.
    /// </summary>
    /// <returns>The number of bytes written.</returns>
    private static int DecodeText(ReadOnlySpan<byte> encoded, Span<byte> decoded)
    {
        int length = 0;
        int at = 0;
        while (at < encoded.Length)
        {
            if (encoded[at] != RecordKey.EscapePrefix)
            {
                decoded[length] = (byte)(encoded[at] - 1);
                at++;
            }
            else if (at + 1 < encoded.Length)
            {
                int distanceFromLowestEscaped = encoded[at + 1] - 1;
                decoded[length] = (byte)(RecordKey.Escaped + distanceFromLowestEscaped);
                at += 2;
            }
            else
            {
                break; // The text is cut off in the middle of an escaped byte.
            }

            length++;
        }

        return length;
    }
}
