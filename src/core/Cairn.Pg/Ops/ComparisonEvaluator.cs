using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>Compares stored bytes with those of a request, lexicographically as unsigned bytes.</summary>
internal static class ComparisonEvaluator
{
    /// <returns>Whether the comparison is true, with the stored value as the left operand.</returns>
    public static bool Evaluate(ReadOnlySpan<byte> stored, Comparison comparison, ReadOnlySpan<byte> given)
    {
        int order = stored.SequenceCompareTo(given);
        return comparison switch
        {
            Comparison.Equal => order == 0,
            Comparison.NotEqual => order != 0,
            Comparison.Greater => order > 0,
            Comparison.GreaterOrEqual => order >= 0,
            Comparison.Less => order < 0,
            Comparison.LessOrEqual => order <= 0,
            _ => false, // OpValidator rejects other values.
        };
    }

    public static string GetSymbol(Comparison comparison) =>
        comparison switch
        {
            Comparison.Equal => "==",
            Comparison.NotEqual => "!=",
            Comparison.Greater => ">",
            Comparison.GreaterOrEqual => ">=",
            Comparison.Less => "<",
            _ => "<=",
        };
}
