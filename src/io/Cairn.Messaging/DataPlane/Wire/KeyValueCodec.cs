using Entry = System.Collections.Generic.KeyValuePair<string, System.ReadOnlyMemory<byte>>;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>
/// Encodes key-value entries, with the keys and value lengths in the header and the values in the payload.
/// </summary>
internal static class KeyValueCodec
{
    /// <summary>
    /// Writes the total size, the keys and the value lengths to the header, and adds the values to the payload.
    /// </summary>
    public static void Write(
        ProtoWriter writer,
        FieldNumbers fields,
        IReadOnlyList<Entry> entries,
        List<ReadOnlyMemory<byte>> payload
    )
    {
        if (entries.Count == 0)
        {
            return;
        }

        long dataLength = 0;
        for (int i = 0; i < entries.Count; i++)
        {
            dataLength += entries[i].Value.Length;
        }

        writer.WriteVarint(fields.DataLength, (ulong)dataLength);
        writer.WriteKeys(fields.Keys, fields.BinaryKeys, entries.Select(static e => e.Key));

        // The lengths are a packed repeated field, which is delimited like a nested message.
        int mark = writer.BeginMessage(fields.ValueLengths);
        for (int i = 0; i < entries.Count; i++)
        {
            writer.WritePackedElement((ulong)entries[i].Value.Length);
            payload.Add(entries[i].Value);
        }

        writer.EndMessage(mark);
    }

    /// <summary>Reassembles entries from their keys, lengths and values.</summary>
    public static IReadOnlyList<Entry> Read(
        List<string> keys,
        List<int> lengths,
        int dataLength,
        ref PayloadCursor payload
    )
    {
        if (keys.Count != lengths.Count)
        {
            throw new FrameFormatException($"the header has {keys.Count} key(s) but {lengths.Count} value length(s)");
        }

        PayloadCursor values = new(payload.Take(dataLength));
        Entry[] entries = new Entry[keys.Count];
        for (int i = 0; i < entries.Length; i++)
        {
            ReadOnlyMemory<byte> value = values.Take(lengths[i]);
            entries[i] = new Entry(keys[i], value);
        }

        values.RequireEnd();
        return entries;
    }

    /// <summary>The fields in which a message describes its entries.</summary>
    public readonly record struct FieldNumbers(int DataLength, int Keys, int BinaryKeys, int ValueLengths);
}
