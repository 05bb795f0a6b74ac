namespace Cairn.Fuzz.Targets;

internal static class Payloads
{
    /// <summary>Joins the parts of a payload, as sending and receiving it does.</summary>
    public static byte[] Join(IEnumerable<ReadOnlyMemory<byte>> parts)
    {
        using MemoryStream joined = new();
        foreach (ReadOnlyMemory<byte> part in parts)
        {
            joined.Write(part.Span);
        }

        return joined.ToArray();
    }
}
