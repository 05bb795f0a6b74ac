using System.Buffers.Binary;
using System.Text;

namespace Cairn.Nbd.Protocol;

/// <summary>
/// Reads the data of an option. Missing fields read as zero or empty, and <see cref="IsComplete"/> reports that at the
/// end.
/// </summary>
internal ref struct OptionReader(ReadOnlySpan<byte> data)
{
    private ReadOnlySpan<byte> _rest = data;
    private bool _isTruncated;

    /// <summary>Whether all fields were present and no data remains.</summary>
    public readonly bool IsComplete => !_isTruncated && _rest.IsEmpty;

    public uint ReadUInt32()
    {
        ReadOnlySpan<byte> bytes = ReadBytes(sizeof(uint));
        return bytes.IsEmpty ? 0 : BinaryPrimitives.ReadUInt32BigEndian(bytes);
    }

    public ushort ReadUInt16()
    {
        ReadOnlySpan<byte> bytes = ReadBytes(sizeof(ushort));
        return bytes.IsEmpty ? (ushort)0 : BinaryPrimitives.ReadUInt16BigEndian(bytes);
    }

    /// <summary>Reads a length-prefixed string.</summary>
    public string ReadString()
    {
        uint length = ReadUInt32();
        ReadOnlySpan<byte> bytes = ReadBytes(length);
        return Encoding.UTF8.GetString(bytes);
    }

    /// <returns>The next bytes, or an empty span if the data is truncated.</returns>
    private ReadOnlySpan<byte> ReadBytes(uint count)
    {
        if (_isTruncated || count > _rest.Length)
        {
            _isTruncated = true;
            return default;
        }

        ReadOnlySpan<byte> taken = _rest[..(int)count];
        _rest = _rest[(int)count..];
        return taken;
    }
}
