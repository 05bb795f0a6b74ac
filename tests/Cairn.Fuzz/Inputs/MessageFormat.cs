using Google.Protobuf;
using Google.Protobuf.Reflection;
using WireType = Google.Protobuf.WireFormat.WireType;

namespace Cairn.Fuzz.Inputs;

/// <summary>A form of Protobuf messages in which all bytes are a well-formed message.</summary>
/// <remarks>
/// Protobuf prefixes each nested message with its length, so most mutations would only test the Protobuf library. Here,
/// a message is a list of fields that ends with two zero bytes. A field is its number in two bytes, followed by its
/// value. Numbers have a fixed width, so that one mutation can give them an extreme value. Fields are identified by
/// their numbers, so that the corpus keeps its meaning when a message gets more of them.
/// </remarks>
internal static class MessageFormat
{
    private const int EndOfMessage = 0;

    /// <summary>
    /// A message can contain its own type, but the Protobuf library refuses to nest it without limit.
    /// </summary>
    private const int MaxDepth = 16;

    /// <summary>Reads a message in this form, and returns its Protobuf encoding.</summary>
    public static byte[] ReadAsProtobuf(InputReader input, MessageDescriptor type) => ReadFields(input, type, depth: 0);

    /// <summary>Writes a message in this form, given its Protobuf encoding.</summary>
    public static void WriteFromProtobuf(InputWriter output, MessageDescriptor type, byte[] protobuf)
    {
        CodedInputStream input = new(protobuf);
        while (!input.IsAtEnd)
        {
            uint tag = input.ReadTag();
            FieldDescriptor field = type.FindFieldByNumber(WireFormat.GetTagFieldNumber(tag));
            if (WireFormat.GetTagWireType(tag) == GetWireType(field))
            {
                WriteField(output, field, input);
                continue;
            }

            // The values of a repeated number are packed into one field.
            CodedInputStream packed = new(input.ReadBytes().ToByteArray());
            while (!packed.IsAtEnd)
            {
                WriteField(output, field, packed);
            }
        }

        output.AddUInt16(EndOfMessage);
    }

    private static byte[] ReadFields(InputReader input, MessageDescriptor type, int depth)
    {
        IList<FieldDescriptor> fields = type.Fields.InFieldNumberOrder();
        using MemoryStream protobuf = new();
        using CodedOutputStream output = new(protobuf, bufferSize: 64, leaveOpen: true);
        while (true)
        {
            int number = input.ReadUInt16();
            if (number == EndOfMessage || fields.Count == 0 || depth == MaxDepth)
            {
                output.Flush();
                return protobuf.ToArray();
            }

            FieldDescriptor field = type.FindFieldByNumber(number) ?? fields[number % fields.Count];
            output.WriteTag(field.FieldNumber, GetWireType(field));
            ReadValue(input, field, output, depth);
        }
    }

    private static void ReadValue(InputReader input, FieldDescriptor field, CodedOutputStream output, int depth)
    {
        switch (field.FieldType)
        {
            case FieldType.Message:
                output.WriteBytes(ByteString.CopyFrom(ReadFields(input, field.MessageType, depth + 1)));
                break;
            case FieldType.String:
                output.WriteString(input.ReadText());
                break;
            case FieldType.Bytes:
                output.WriteBytes(ByteString.CopyFrom(input.ReadBytes()));
                break;
            case FieldType.Double or FieldType.Fixed64 or FieldType.SFixed64:
                output.WriteFixed64(input.ReadNumber(sizeof(ulong)));
                break;
            case FieldType.Float or FieldType.Fixed32 or FieldType.SFixed32:
                output.WriteFixed32((uint)input.ReadNumber(sizeof(uint)));
                break;
            default:
                output.WriteUInt64(input.ReadNumber(GetVarintBytes(field)));
                break;
        }
    }

    private static void WriteField(InputWriter output, FieldDescriptor field, CodedInputStream input)
    {
        output.AddUInt16(field.FieldNumber);
        switch (field.FieldType)
        {
            case FieldType.Message:
                WriteFromProtobuf(output, field.MessageType, input.ReadBytes().ToByteArray());
                break;
            case FieldType.String:
                output.AddText(input.ReadString());
                break;
            case FieldType.Bytes:
                output.AddBytes(input.ReadBytes().Span);
                break;
            case FieldType.Double or FieldType.Fixed64 or FieldType.SFixed64:
                output.AddNumber(input.ReadFixed64(), sizeof(ulong));
                break;
            case FieldType.Float or FieldType.Fixed32 or FieldType.SFixed32:
                output.AddNumber(input.ReadFixed32(), sizeof(uint));
                break;
            default:
                output.AddNumber(input.ReadUInt64(), GetVarintBytes(field));
                break;
        }
    }

    private static WireType GetWireType(FieldDescriptor field) =>
        field.FieldType switch
        {
            FieldType.Message or FieldType.String or FieldType.Bytes => WireType.LengthDelimited,
            FieldType.Double or FieldType.Fixed64 or FieldType.SFixed64 => WireType.Fixed64,
            FieldType.Float or FieldType.Fixed32 or FieldType.SFixed32 => WireType.Fixed32,
            _ => WireType.Varint,
        };

    private static int GetVarintBytes(FieldDescriptor field) =>
        field.FieldType switch
        {
            FieldType.Bool => sizeof(byte),
            FieldType.Int64 or FieldType.UInt64 or FieldType.SInt64 => sizeof(ulong),
            _ => sizeof(uint),
        };
}
