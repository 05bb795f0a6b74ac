namespace Cairn.Pg.Log;

/// <summary>Bytes of an object's data.</summary>
/// <param name="From">The first.</param>
/// <param name="To">The exclusive end of the range. <see cref="NoEnd"/> means the end of the object.</param>
public readonly record struct DataRange(ulong From, ulong To)
{
    public const ulong NoEnd = ulong.MaxValue;

    public static DataRange Everything { get; } = new(0, NoEnd);

    public ulong Length => To - From;

    public static DataRange Of(ulong offset, ulong length) => new(offset, length > NoEnd - offset ? NoEnd : offset + length);

    /// <summary>The smallest range that contains both.</summary>
    public DataRange Cover(DataRange other) =>
        Length == 0 ? other : other.Length == 0 ? this : new DataRange(Math.Min(From, other.From), Math.Max(To, other.To));

    public bool Overlaps(DataRange other) => From < other.To && other.From < To;
}
