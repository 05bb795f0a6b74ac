using Cairn.Objects.Binary;

namespace Cairn.Store.Catalog;

/// <summary>The users of an omap that clones share.</summary>
/// <param name="HasHead">Whether the head still uses it. It gets a new omap when its omap is cleared.</param>
/// <param name="LastGeneration">
/// The generation of the newest clone that there has been, even if it has been removed.
/// </param>
/// <param name="Generations">The generations of the clones, in ascending order.</param>
internal sealed record OmapSharing(bool HasHead, ulong LastGeneration, List<ulong> Generations)
{
    public static OmapSharing Decode(ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        OmapSharing sharing = new(
            LastGeneration: reader.ReadVarUInt(),
            HasHead: reader.ReadByte() != 0,
            Generations: []
        );
        for (ulong generation = 0; reader.Remaining > 0; )
        {
            sharing.Generations.Add(generation += reader.ReadVarUInt());
        }

        return sharing;
    }

    public static ulong DecodeLastGeneration(ReadOnlySpan<byte> value) => new ByteReader(value).ReadVarUInt();

    public void Encode(ByteWriter writer)
    {
        writer.WriteVarUInt(LastGeneration);
        writer.WriteByte(HasHead ? (byte)1 : (byte)0);
        for (int i = 0; i < Generations.Count; i++)
        {
            writer.WriteVarUInt(Generations[i] - (i == 0 ? 0 : Generations[i - 1]));
        }
    }

    /// <summary>
    /// Whether any clone has a generation above <paramref name="after"/>, up to and including <paramref name="last"/>.
    /// </summary>
    public bool HasCloneIn(ulong after, ulong last) =>
        Generations.BinarySearch(after + 1) is var at
        && (at < 0 ? ~at : at) is var next
        && next < Generations.Count
        && Generations[next] <= last;
}
