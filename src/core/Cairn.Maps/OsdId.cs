namespace Cairn.Maps;

/// <summary>The ID of an OSD. <see cref="None"/> is a hole in a set.</summary>
public readonly record struct OsdId(int Value) : IComparable<OsdId>
{
    /// <summary>CRUSH's "no item" (2147483647): an unfilled position in an erasure-coded set.</summary>
    public static OsdId None => new(int.MaxValue);

    /// <summary>The value that indicates that a PG has no primary.</summary>
    public static OsdId NoPrimary => new(-1);

    public bool IsValid => Value >= 0 && Value != int.MaxValue;

    public int CompareTo(OsdId other) => Value.CompareTo(other.Value);

    public override string ToString() => Value == int.MaxValue ? "-" : $"osd.{Value}";
}
