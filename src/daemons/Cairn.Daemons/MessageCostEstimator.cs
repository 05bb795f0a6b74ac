using Google.Protobuf;

namespace Cairn.Daemons;

/// <summary>
/// Estimates the memory of the objects that parsing a protobuf message creates. It depends on the number of fields and
/// not on their size: an empty element of a list takes two bytes in a message, and up to 750 once it is parsed.
/// </summary>
/// <remarks>
/// The estimate needs no schema. It assumes that each scalar is an unknown field, which the parser keeps, and that each
/// string is a nested message for as long as it looks like one. It never stops at an error that the parser accepts.
/// </remarks>
internal static class MessageCostEstimator
{
    /// <summary>The largest objects are elements of a request's own lists, such as the statistics of a PG.</summary>
    private const int TopLevelElementBytes = 768;

    private const int FieldBytes = 192;

    /// <summary>A scalar that repeats the previous field only extends a list of numbers.</summary>
    private const int RepeatedScalarBytes = 16;

    /// <summary>The parser refuses a message that is nested more deeply.</summary>
    private const int MaxDepth = 100;

    private const int MaxVarintBytes = 10;

    /// <summary>Returns the estimate in bytes. It stops counting once that exceeds the limit.</summary>
    public static long Estimate(ReadOnlySpan<byte> message, long limit) => Estimate(message, limit, depth: 0);

    private static long Estimate(ReadOnlySpan<byte> message, long limit, int depth)
    {
        long bytes = 0;
        uint previousTag = 0;
        while (!message.IsEmpty && bytes <= limit)
        {
            uint tag = ReadVarint(ref message);
            WireFormat.WireType type = WireFormat.GetTagWireType(tag);
            if (WireFormat.GetTagFieldNumber(tag) == 0 || type > WireFormat.WireType.Fixed32)
            {
                break;
            }

            if (type == WireFormat.WireType.LengthDelimited)
            {
                uint length = ReadVarint(ref message);
                ReadOnlySpan<byte> content = Take(ref message, length);
                bytes += EstimateElement(content, limit - bytes, depth);
            }
            else
            {
                SkipScalar(ref message, type);
                bool isRepeatedScalar = tag == previousTag && type != WireFormat.WireType.StartGroup;
                bytes += isRepeatedScalar ? RepeatedScalarBytes : FieldBytes;
            }

            previousTag = tag;
        }

        return bytes;
    }

    /// <summary>Estimates a string, a packed list or a nested message.</summary>
    private static long EstimateElement(ReadOnlySpan<byte> content, long limit, int depth)
    {
        long bytes = depth == 0 ? TopLevelElementBytes : FieldBytes;
        if (depth == MaxDepth)
        {
            return bytes;
        }

        return bytes + Estimate(content, limit - bytes, depth + 1);
    }

    /// <summary>Skips the value of a field. The tags that start and end a group have none.</summary>
    private static void SkipScalar(ref ReadOnlySpan<byte> message, WireFormat.WireType type)
    {
        switch (type)
        {
            case WireFormat.WireType.Varint:
                ReadVarint(ref message);
                break;
            case WireFormat.WireType.Fixed32:
                Take(ref message, sizeof(uint));
                break;
            case WireFormat.WireType.Fixed64:
                Take(ref message, sizeof(ulong));
                break;
        }
    }

    /// <summary>Reads a varint, and discards all but its lowest 32 bits, as the parser does.</summary>
    private static uint ReadVarint(ref ReadOnlySpan<byte> message)
    {
        ulong value = 0;
        for (int i = 0; i < MaxVarintBytes && !message.IsEmpty; i++)
        {
            byte next = message[0];
            message = message[1..];
            value |= (ulong)(next & 0x7f) << (7 * i);
            if (next < 0x80)
            {
                break;
            }
        }

        return (uint)value;
    }

    /// <summary>Takes the next bytes, or all if there are fewer. The parser notices that only at their end.</summary>
    private static ReadOnlySpan<byte> Take(ref ReadOnlySpan<byte> message, uint length)
    {
        ReadOnlySpan<byte> taken = message[..(int)Math.Min(length, message.Length)];
        message = message[taken.Length..];
        return taken;
    }
}
