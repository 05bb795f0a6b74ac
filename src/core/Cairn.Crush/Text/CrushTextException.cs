namespace Cairn.Crush.Text;

/// <summary>
/// The exception that is thrown when the text of a CRUSH map cannot be parsed. It gives the position and the reason.
/// </summary>
public sealed class CrushTextException(ErrorCode code, int line, int column, string problem)
    : Exception($"line {line}, column {column}: {problem}"),
        IHasErrorCode
{
    public ErrorCode Code { get; } = code;

    public int Line { get; } = line;

    public int Column { get; } = column;

    public string Problem { get; } = problem;
}
