namespace Cairn.Objects.Operations;

/// <summary>
/// How a stored value must compare with a given value. The stored value is the left operand. The numeric values are
/// part of the wire format.
/// </summary>
public enum Comparison : byte
{
    Equal = 1,
    NotEqual = 2,
    Greater = 3,
    GreaterOrEqual = 4,
    Less = 5,
    LessOrEqual = 6,
}

internal static class ComparisonExtensions
{
    /// <returns>The validation error, or null if the comparison is valid.</returns>
    public static string? Validate(this Comparison comparison) =>
        comparison is >= Comparison.Equal and <= Comparison.LessOrEqual
            ? null
            : $"unknown comparison operator {(int)comparison}";
}
