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

    public uint ReadUInt32() =>
        ReadBytes(sizeof(uint)) is { IsEmpty: false } bytes ? BinaryPrimitives.ReadUInt32BigEndian(bytes) : 0;

    public ushort ReadUInt16() =>
        ReadBytes(sizeof(ushort)) is { IsEmpty: false } bytes ? BinaryPrimitives.ReadUInt16BigEndian(bytes) : (ushort)0;

    /// <summary>Reads a length-prefixed string.</summary>
    public string ReadString() => Encoding.UTF8.GetString(ReadBytes(ReadUInt32()));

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
