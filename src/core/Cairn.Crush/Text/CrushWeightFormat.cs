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

    /// <summary>The number of decimals that Ceph 16 writes.</summary>
    public const int PacificDecimals = 3;

    /// <summary>The number of decimals that Ceph 17 and later write.</summary>
    public const int QuincyDecimals = 5;

    /// <summary>The first value that does not fit in the 32 bits of a weight.</summary>
    private const double FixedPointLimit = 1L << 32;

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

        double fixedPoint = HasExactDecimals(token.Text) ? ParseExactly(token.Text) : ParseLikeCeph(token.Text);
        if (fixedPoint < 0 || fixedPoint >= FixedPointLimit)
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
        double value = weight / (double)CrushWeight.One;
        for (int decimals = PacificDecimals; decimals < ExactDecimals; decimals++)
        {
            string text = FormatDecimals(value, decimals);
            float readBack = ParseLikeCeph(text);
            if (readBack < FixedPointLimit && (uint)readBack == weight)
            {
                return text;
            }
        }

        return FormatDecimals(value, ExactDecimals);
    }

    /// <summary>Formats a weight as Ceph does, by way of a 32-bit float. That may lose precision.</summary>
    public static string Format(uint weight, int decimals)
    {
        float value = weight / (float)CrushWeight.One;
        return FormatDecimals(value, decimals);
    }

    /// <summary>Whether a number has no exponent and at least <see cref="ExactDecimals"/> decimals.</summary>
    private static bool HasExactDecimals(string text)
    {
        int point = text.IndexOf('.', StringComparison.Ordinal);
        bool hasExponent = text.AsSpan().ContainsAny('e', 'E');
        if (point < 0 || hasExponent)
        {
            return false;
        }

        int decimals = text.Length - point - 1;
        return decimals >= ExactDecimals;
    }

    /// <summary>Returns the nearest 16.16 fixed-point value. The caller checks its range.</summary>
    private static double ParseExactly(string text) =>
        Math.Round(double.Parse(text, CultureInfo.InvariantCulture) * CrushWeight.One);

    /// <summary>
    /// Returns the 16.16 fixed-point value in single precision. The caller checks its range and truncates it.
    /// </summary>
    private static float ParseLikeCeph(string text) =>
        float.Parse(text, CultureInfo.InvariantCulture) * (float)CrushWeight.One;

    private static string FormatDecimals(double value, int decimals) =>
        value.ToString($"F{decimals}", CultureInfo.InvariantCulture);
}
