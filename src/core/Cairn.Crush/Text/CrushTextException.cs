namespace Cairn.Crush.Text;

/// <summary>The text of a CRUSH map cannot be read. The exception says where and why.</summary>
public sealed class CrushTextException(ErrorCode code, int line, int column, string problem)
    : Exception($"line {line}, column {column}: {problem}"), IHasErrorCode
{
    public ErrorCode Code { get; } = code;

    public int Line { get; } = line;

    public int Column { get; } = column;

    public string Problem { get; } = problem;
}
