namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>
/// Encodes key-value entries, with the keys and value lengths in the header and the values in the payload.
/// </summary>
internal static class KeyValueCodec
{
    public static void Write(
        ProtoWriter writer,
        int dataLengthField,
        (int Text, int Binary) keysField,
        int lengthsField,
        IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> entries,
        List<ReadOnlyMemory<byte>> payload
    )
    {
        if (entries.Count == 0)
        {
            return;
        }

        long total = 0;
        for (int i = 0; i < entries.Count; i++)
        {
            total += entries[i].Value.Length;
        }

        writer.WriteVarint(dataLengthField, (ulong)total);
        writer.WriteKeys(keysField.Text, keysField.Binary, entries.Select(static e => e.Key));
        int mark = writer.BeginMessage(lengthsField);
        for (int i = 0; i < entries.Count; i++)
        {
            writer.WritePackedElement((ulong)entries[i].Value.Length);
            payload.Add(entries[i].Value);
        }

        writer.EndMessage(mark);
    }

    /// <summary>Reassembles entries from their keys, lengths and values.</summary>
    public static IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> Read(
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
        KeyValuePair<string, ReadOnlyMemory<byte>>[] entries = new KeyValuePair<string, ReadOnlyMemory<byte>>[
            keys.Count
        ];
        for (int i = 0; i < entries.Length; i++)
        {
            entries[i] = new(keys[i], values.Take(lengths[i]));
        }

        values.RequireEnd();
        return entries;
    }
}
