using System.Text;
using Google.Protobuf;

namespace Cairn.Fuzz.Inputs;

/// <summary>
/// Divides the fuzzer's bytes into the values that a target needs. It never fails, because the input is treated as if
/// zeros followed it.
/// </summary>
public sealed class InputReader(byte[] input)
{
    /// <summary>Ends a text. This byte does not occur in UTF-8.</summary>
    public const byte EndOfText = 0xff;

    private int _position;

    public bool IsAtEnd => _position == input.Length;

    /// <summary>Reads a little-endian number of up to eight bytes.</summary>
    public ulong ReadNumber(int bytes)
    {
        ulong number = 0;
        ReadOnlySpan<byte> digits = Take(bytes);
        for (int i = 0; i < digits.Length; i++)
        {
            number |= (ulong)digits[i] << (8 * i);
        }

        return number;
    }

    public byte ReadByte() => (byte)ReadNumber(sizeof(byte));

    public ushort ReadUInt16() => (ushort)ReadNumber(sizeof(ushort));

    /// <summary>Reads one byte, which selects an item by its position.</summary>
    public T ReadChoice<T>(IReadOnlyList<T> choices) => choices[ReadByte() % choices.Count];

    /// <summary>Reads one byte, which selects a member of an enumeration whose values count from zero.</summary>
    public T ReadChoice<T>()
        where T : struct, Enum => ReadChoice(Enum.GetValues<T>());

    /// <summary>Reads a length of two bytes, and then that many bytes.</summary>
    public byte[] ReadBytes() => Take(ReadUInt16()).ToArray();

    /// <summary>
    /// Reads UTF-8 up to <see cref="EndOfText"/>. Without a length, an insertion needs no second change.
    /// </summary>
    public string ReadText()
    {
        int length = input.AsSpan(_position).IndexOf(EndOfText);
        string text = Encoding.UTF8.GetString(Take(length < 0 ? input.Length : length));
        Take(sizeof(byte));
        return text;
    }

    /// <summary>Reads a message in the form of <see cref="MessageFormat"/>.</summary>
    public T ReadMessage<T>()
        where T : IMessage<T>, new()
    {
        T message = new();
        message.MergeFrom(MessageFormat.ReadAsProtobuf(this, message.Descriptor));
        return message;
    }

    public byte[] ReadRest() => Take(input.Length).ToArray();

    private ReadOnlySpan<byte> Take(int count)
    {
        ReadOnlySpan<byte> bytes = input.AsSpan(_position, Math.Min(count, input.Length - _position));
        _position += bytes.Length;
        return bytes;
    }
}
