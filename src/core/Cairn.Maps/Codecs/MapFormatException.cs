using Cairn.Crush;
using Google.Protobuf;

namespace Cairn.Maps.Codecs;

/// <summary>The bytes are not a valid map or incremental.</summary>
public sealed class MapFormatException : Exception
{
    public MapFormatException(string message)
        : base(message) { }

    public MapFormatException(string message, Exception inner)
        : base(message, inner) { }

    /// <summary>Runs a decoder and converts any error caused by malformed input into this exception.</summary>
    internal static TResult DecodeOrThrow<TInput, TResult>(string what, TInput input, Func<TInput, TResult> decode)
    {
        try
        {
            return decode(input);
        }
        catch (Exception e) when (IsCausedByMalformedInput(e))
        {
            throw new MapFormatException($"invalid {what}: {e.Message}", e);
        }
    }

    private static bool IsCausedByMalformedInput(Exception exception) =>
        exception
            is InvalidProtocolBufferException
                or CrushException
                or ArgumentException
                or IndexOutOfRangeException
                or OverflowException;
}
