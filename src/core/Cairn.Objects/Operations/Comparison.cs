namespace Cairn.Objects.Operations;

/// <summary>How a stored value must compare with a given one. The stored value is the left operand. The numbers are on the wire.</summary>
public enum Comparison : byte
{
    Equal = 1,
    NotEqual = 2,
    Greater = 3,
    GreaterOrEqual = 4,
    Less = 5,
    LessOrEqual = 6,
}

internal static class ComparisonFaults
{
    /// <returns>Null if the comparison is valid.</returns>
    public static string? Fault(this Comparison comparison) =>
        comparison is >= Comparison.Equal and <= Comparison.LessOrEqual ? null : $"there is no comparison {(int)comparison}";
}
