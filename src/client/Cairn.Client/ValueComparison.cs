namespace Cairn.Client;

/// <summary>
/// How a stored value must compare with the given one, byte by byte. The stored value is the left operand.
/// </summary>
/// <remarks>
/// For xattrs, librados puts the given value on the left. A condition that is ported from there must be reversed.
/// </remarks>
public enum ValueComparison
{
    /// <summary>The values are equal.</summary>
    Equal = 1,

    /// <summary>The values differ.</summary>
    NotEqual = 2,

    /// <summary>The stored value is greater than the given one.</summary>
    Greater = 3,

    /// <summary>The stored value is greater than or equal to the given one.</summary>
    GreaterOrEqual = 4,

    /// <summary>The stored value is less than the given one.</summary>
    Less = 5,

    /// <summary>The stored value is less than or equal to the given one.</summary>
    LessOrEqual = 6,
}
