using Cairn.Objects.Binary;

namespace Cairn.Store.Catalog;

/// <summary>The users of an omap that clones share.</summary>
/// <param name="HasHead">Whether the head still uses it. It gets a new omap when its omap is cleared.</param>
/// <param name="LastGeneration">
/// The generation of the most recently created clone, even if that clone has been removed.
/// </param>
/// <param name="Generations">The generations of the clones, in ascending order.</param>
internal sealed record OmapSharing(bool HasHead, ulong LastGeneration, List<ulong> Generations)
{
    public static OmapSharing Decode(ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        ulong lastGeneration = reader.ReadVarUInt();
        bool hasHead = reader.ReadByte() != 0;

        // Each generation is stored as its difference from the previous one.
        List<ulong> generations = [];
        ulong generation = 0;
        while (reader.Remaining > 0)
        {
            generation += reader.ReadVarUInt();
            generations.Add(generation);
        }

        return new OmapSharing(hasHead, lastGeneration, generations);
    }

    public static ulong DecodeLastGeneration(ReadOnlySpan<byte> value) => new ByteReader(value).ReadVarUInt();

    public void Encode(ByteWriter writer)
    {
        writer.WriteVarUInt(LastGeneration);
        writer.WriteByte(HasHead ? (byte)1 : (byte)0);

        ulong previous = 0;
        foreach (ulong generation in Generations)
        {
            writer.WriteVarUInt(generation - previous);
            previous = generation;
        }
    }

    /// <summary>
    /// Whether any clone has a generation above <paramref name="after"/>, up to and including <paramref name="last"/>.
    /// </summary>
    public bool HasCloneIn(ulong after, ulong last)
    {
        int found = Generations.BinarySearch(after + 1);
        int next = found >= 0 ? found : ~found;
        return next < Generations.Count && Generations[next] <= last;
    }
}
