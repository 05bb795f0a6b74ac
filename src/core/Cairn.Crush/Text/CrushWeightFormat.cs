using System.Globalization;
using System.Text.RegularExpressions;

namespace Cairn.Crush.Text;

/// <summary>
/// Parses and formats weights. Ceph reads a 32-bit float, multiplies it by 65536 and truncates, which determines the
/// last bit of a weight.
/// </summary>
internal static partial class CrushWeightFormat
{
    /// <summary>
    /// A weight with at least this many decimals, more than Ceph ever writes, is parsed exactly. Weights that a float
    /// cannot represent are written this way.
    /// </summary>
    public const int ExactDecimals = 7;

    [GeneratedRegex(@"^[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]{1,3})?$")]
    private static partial Regex FloatPattern();

    /// <exception cref="CrushTextException">
    /// The text is not a number, is negative, or is too large for 16.16 fixed point.
    /// </exception>
    public static uint ParseWeight(Token token)
    {
        if (!FloatPattern().IsMatch(token.Text))
        {
            throw token.CreateError($"expected a weight, found '{token.Text}'");
        }

        int point = token.Text.IndexOf('.', StringComparison.Ordinal);
        bool exact =
            point >= 0
            && token.Text.Length - point - 1 >= ExactDecimals
            && token.Text.AsSpan().IndexOfAny('e', 'E') < 0;
        double fixedPoint = exact
            ? Math.Round(double.Parse(token.Text, CultureInfo.InvariantCulture) * 0x10000)
            : float.Parse(token.Text, CultureInfo.InvariantCulture) * (float)0x10000;
        if (fixedPoint < 0 || fixedPoint >= 4294967296.0)
        {
            throw token.CreateError($"weight {token.Text} is out of range (0 to 65535.99998)");
        }

        return (uint)fixedPoint;
    }

    /// <summary>
    /// Formats a weight in the shortest of Ceph's forms (3 decimals up to Pacific, 5 since) that round-trips, or with
    /// more decimals if none does.
    /// </summary>
    public static string FormatExact(uint weight)
    {
        for (int decimals = 3; decimals < ExactDecimals; decimals++)
        {
            string text = (weight / 65536.0).ToString($"F{decimals}", CultureInfo.InvariantCulture);
            if (
                (float.Parse(text, CultureInfo.InvariantCulture) * (float)0x10000) is var read
                && read < 4294967296f
                && (uint)read == weight
            )
            {
                return text;
            }
        }

        return (weight / 65536.0).ToString($"F{ExactDecimals}", CultureInfo.InvariantCulture);
    }

    public static string Format(uint weight, int decimals) =>
        ((double)(weight / (float)0x10000)).ToString($"F{decimals}", CultureInfo.InvariantCulture);
}
