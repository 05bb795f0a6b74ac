using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Runtime.CompilerServices;

namespace Cairn.Common;

/// <summary>
/// An interpolated string handler that builds an assertion message only if the condition is false. A plain string would
/// be built on every call: five of them accounted for half of the allocations of a small store write.
/// </summary>
[InterpolatedStringHandler]
[SuppressMessage("Performance", "CA1815", Justification = "Never compared.")]
public ref struct AssertionMessageHandler
{
    private readonly bool _isEnabled;
    private DefaultInterpolatedStringHandler _text;

    public AssertionMessageHandler(int literalLength, int formattedCount, bool condition, out bool shouldAppend)
    {
        _isEnabled = !condition;
        shouldAppend = _isEnabled;
        _text = _isEnabled
            ? new DefaultInterpolatedStringHandler(literalLength, formattedCount, CultureInfo.InvariantCulture)
            : default;
    }

    public void AppendLiteral(string value) => _text.AppendLiteral(value);

    public void AppendFormatted<T>(T value) => _text.AppendFormatted(value);

    public void AppendFormatted<T>(T value, string? format) => _text.AppendFormatted(value, format);

    public string ToStringAndClear() => _isEnabled ? _text.ToStringAndClear() : "";
}
