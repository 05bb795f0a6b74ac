using System.Text;
using Google.Protobuf;

namespace Cairn.Fuzz.Inputs;

/// <summary>Builds a seed. Each method is the inverse of one of <see cref="InputReader"/>.</summary>
internal sealed class InputWriter
{
    private readonly List<byte> _bytes = [];

    public InputWriter AddNumber(ulong number, int bytes)
    {
        for (int i = 0; i < bytes; i++)
        {
            _bytes.Add((byte)(number >> (8 * i)));
        }

        return this;
    }

    public InputWriter AddByte(int number) => AddNumber((ulong)number, sizeof(byte));

    public InputWriter AddUInt16(int number) => AddNumber((ulong)number, sizeof(ushort));

    public InputWriter AddChoice(Enum choice) => AddByte(Convert.ToInt32(choice));

    public InputWriter AddBytes(ReadOnlySpan<byte> bytes) => AddUInt16(bytes.Length).AddRest(bytes);

    public InputWriter AddText(string text) => AddRest(Encoding.UTF8.GetBytes(text)).AddByte(InputReader.EndOfText);

    public InputWriter AddMessage(IMessage message)
    {
        MessageFormat.WriteFromProtobuf(this, message.Descriptor, message.ToByteArray());
        return this;
    }

    public InputWriter AddRest(ReadOnlySpan<byte> bytes)
    {
        _bytes.AddRange(bytes);
        return this;
    }

    public byte[] ToArray() => [.. _bytes];
}
