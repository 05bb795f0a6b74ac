using System.Buffers.Binary;
using System.Text;

namespace Cairn.Nbd.Protocol;

/// <summary>Reads the data of an option. Missing fields read as zero or empty, and <see cref="IsWhole"/> reports that at the end.</summary>
internal ref struct OptionData(ReadOnlySpan<byte> data)
{
    private ReadOnlySpan<byte> _rest = data;
    private bool _isShort;

    /// <summary>Everything was there, and nothing is left.</summary>
    public readonly bool IsWhole => !_isShort && _rest.IsEmpty;

    public uint UInt32() => Take(sizeof(uint)) is { IsEmpty: false } bytes ? BinaryPrimitives.ReadUInt32BigEndian(bytes) : 0;

    public ushort UInt16() => Take(sizeof(ushort)) is { IsEmpty: false } bytes ? BinaryPrimitives.ReadUInt16BigEndian(bytes) : (ushort)0;

    /// <summary>A length, and a text of so many bytes.</summary>
    public string Text() => Encoding.UTF8.GetString(Take(UInt32()));

    private ReadOnlySpan<byte> Take(uint count)
    {
        if (_isShort || count > _rest.Length)
        {
            _isShort = true;
            return default;
        }

        ReadOnlySpan<byte> taken = _rest[..(int)count];
        _rest = _rest[(int)count..];
        return taken;
    }
}
