namespace Cairn.Pg.Log;

/// <summary>A byte range of an object's data.</summary>
/// <param name="From">The offset of the first byte.</param>
/// <param name="To">The exclusive end of the range. <see cref="Unbounded"/> means the end of the object.</param>
public readonly record struct DataRange(ulong From, ulong To)
{
    public const ulong Unbounded = ulong.MaxValue;

    public static DataRange All { get; } = new(0, Unbounded);

    public ulong Length => To - From;

    /// <summary>Creates a range from an offset and a length. It is unbounded if its end would overflow.</summary>
    public static DataRange FromLength(ulong offset, ulong length)
    {
        bool overflows = length > Unbounded - offset;
        return new DataRange(offset, overflows ? Unbounded : offset + length);
    }

    /// <summary>Returns the smallest range that contains both ranges.</summary>
    public DataRange Union(DataRange other)
    {
        if (Length == 0)
        {
            return other;
        }

        if (other.Length == 0)
        {
            return this;
        }

        return new DataRange(Math.Min(From, other.From), Math.Max(To, other.To));
    }

    public bool Overlaps(DataRange other) => From < other.To && other.From < To;
}
