namespace Cairn.Store.Index;

/// <summary>Receives a record, whose bytes are valid only during the call. It must not use the index.</summary>
/// <returns>Whether to continue.</returns>
internal delegate bool RecordVisitor(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);

/// <summary>A scan of a key range, which proceeds in steps of bounded length.</summary>
/// <param name="from">The lowest key.</param>
/// <param name="to">The first key after the range.</param>
internal sealed class IndexScan(byte[] from, byte[] to, RecordVisitor visitor)
{
    /// <summary>The lowest key that has not been visited.</summary>
    public byte[] From { get; set; } = from;

    public byte[] To => to;

    public RecordVisitor Visitor => visitor;

    /// <summary>Whether the visitor has stopped the scan, or it <see cref="IsAtEnd"/>.</summary>
    public bool IsDone { get; set; }

    /// <summary>Whether all records in the range have been visited.</summary>
    public bool IsAtEnd { get; set; }

    /// <summary>Returns the first key after all keys that start with this one. No key starts with 0xff.</summary>
    public static byte[] GetPrefixEnd(ReadOnlySpan<byte> prefix)
    {
        byte[] end = prefix.TrimEnd(byte.MaxValue).ToArray();
        end[^1]++;
        return end;
    }
}
