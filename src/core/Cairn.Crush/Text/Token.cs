namespace Cairn.Crush.Text;

/// <summary>A word or bracket of a map's text, with its position. An empty text marks the end.</summary>
internal readonly record struct Token(string Text, int Line, int Column)
{
    public bool IsEnd => Text.Length == 0;

    public CrushTextException CreateError(string problem, ErrorCode code = ErrorCode.CrushMapInvalid) =>
        new(code, Line, Column, problem);
}
