namespace Cairn.Crush.Text;

/// <summary>
/// Splits the text of a map into words and brackets. <c>#</c> starts a comment that extends to the end of the line.
/// </summary>
internal static class CrushLexer
{
    /// <summary>The memory of a token, with its text and its share of the syntax tree.</summary>
    private const int TokenBytes = 64;

    /// <summary>
    /// Splits text into words and brackets, each with its line and column. Skips white space and comments.
    /// </summary>
    public static List<Token> Tokenize(string text, long maxBytes)
    {
        var tokens = new List<Token>();
        int line = 1;
        int lineStart = 0;
        int position = 0;
        while (position < text.Length)
        {
            char current = text[position];
            if (current == '\n')
            {
                position++;
                line++;
                lineStart = position;
            }
            else if (current == '#')
            {
                position = FindEndOfLine(text, position);
            }
            else if (char.IsWhiteSpace(current))
            {
                position++;
            }
            else
            {
                int end = IsBracket(current) ? position + 1 : FindEndOfWord(text, position);
                tokens.Add(new Token(text[position..end], line, Column: position - lineStart + 1));
                position = end;
                if (tokens.Count > maxBytes / TokenBytes)
                {
                    throw tokens[^1].CreateError("the map has too many words", ErrorCode.CrushMapTooComplex);
                }
            }
        }

        // An empty token marks the end of the input.
        tokens.Add(new Token("", line, Column: position - lineStart + 1));
        return tokens;
    }

    private static int FindEndOfLine(string text, int start)
    {
        int newline = text.IndexOf('\n', start);
        return newline >= 0 ? newline : text.Length;
    }

    private static int FindEndOfWord(string text, int start)
    {
        int end = start;
        while (end < text.Length && !EndsWord(text[end]))
        {
            end++;
        }

        return end;
    }

    private static bool EndsWord(char c) => IsBracket(c) || c == '#' || char.IsWhiteSpace(c);

    private static bool IsBracket(char c) => c is '{' or '}' or '[' or ']';
}
