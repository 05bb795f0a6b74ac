namespace Cairn.Pg.Log;

/// <summary>A byte range of an object's data.</summary>
/// <param name="From">The offset of the first byte.</param>
/// <param name="To">The exclusive end of the range. <see cref="Unbounded"/> means the end of the object.</param>
public readonly record struct DataRange(ulong From, ulong To)
{
    public const ulong Unbounded = ulong.MaxValue;

    public static DataRange All { get; } = new(0, Unbounded);

    public ulong Length => To - From;

    public static DataRange FromLength(ulong offset, ulong length) =>
        new(offset, length > Unbounded - offset ? Unbounded : offset + length);

    /// <summary>Returns the smallest range that contains both ranges.</summary>
    public DataRange Union(DataRange other) =>
        Length == 0 ? other
        : other.Length == 0 ? this
        : new DataRange(Math.Min(From, other.From), Math.Max(To, other.To));

    public bool Overlaps(DataRange other) => From < other.To && other.From < To;
}
