namespace Cairn.Buckets.Compression;

/// <summary>The bytes from a start up to, but not including, an end.</summary>
internal readonly record struct ByteRange(long Start, long End)
{
    public long Length => End - Start;

    public bool IsEmpty => End <= Start;

    public ByteRange Intersect(ByteRange other) => new(Math.Max(Start, other.Start), Math.Min(End, other.End));

    /// <summary>Returns the same bytes as offsets from another origin.</summary>
    public ByteRange RelativeTo(long origin) => new(Start - origin, End - origin);
}
