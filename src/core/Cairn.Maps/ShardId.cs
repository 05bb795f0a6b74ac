namespace Cairn.Maps;

/// <summary>
/// A position in the acting set of an erasure-coded PG. The default is <see cref="None"/>, as for all replicated PGs.
/// </summary>
public readonly record struct ShardId
{
    public const int MaxCount = 31;

    // This is the position plus one, so that the default value of the struct is None.
    private readonly byte _number;

    /// <param name="value">From 0 to 30, or -1 for <see cref="None"/>.</param>
    /// <exception cref="ArgumentOutOfRangeException">The value is out of range.</exception>
    public ShardId(int value)
    {
        if (value is < -1 or >= MaxCount)
        {
            throw new ArgumentOutOfRangeException(nameof(value));
        }

        _number = (byte)(value + 1);
    }

    public static ShardId None => default;

    /// <summary>The position, or -1.</summary>
    public int Value => _number - 1;

    public bool IsValid => _number > 0;

    public override string ToString() => IsValid ? $"s{Value}" : "";
}
