using System.Text;

namespace Cairn.Buckets.Policies;

/// <summary>
/// A text in a policy. It can contain policy variables, such as ${aws:username}, and in some places the wildcards * for
/// any text and ? for one character.
/// </summary>
/// <remarks>
/// The parts between the stars are matched from left to right, each at the first place where it fits. That never needs
/// to backtrack, because an earlier place leaves more room for the other parts. Only the parts between two stars need a
/// search, and a policy can have only a limited number of those, so its evaluation takes linear time.
/// </remarks>
internal sealed class WildcardPattern
{
    // The wildcards are replaced with two noncharacters, so that a * or a ? from a variable stands for itself.
    private const char AnyText = '\uFFFE';
    private const char AnyCharacter = '\uFFFF';

    /// <summary>A search compares about this many characters in the time that it takes to try one place.</summary>
    private const int CharactersPerComparison = 32;

    /// <summary>The pattern with its variables replaced by <see cref="AnyText"/>.</summary>
    private readonly string _shape;

    /// <summary>The texts before, between and after the variables.</summary>
    private readonly string[] _texts;

    private readonly string[] _variables;

    private WildcardPattern(string source, string[] texts, string[] variables)
    {
        Source = source;
        _texts = texts;
        _variables = variables;
        _shape = string.Join(AnyText, texts);
    }

    /// <summary>The text in the policy.</summary>
    public string Source { get; }

    public bool HasVariables => _variables.Length > 0;

    /// <summary>How often a match can pass over the entire text, at most.</summary>
    public int Searches => _variables.Length + CountSearches(string.Concat(_texts));

    /// <summary>Parses a text in which * and ? are wildcards.</summary>
    public static WildcardPattern Parse(string source) => Parse(source, hasWildcards: true);

    /// <summary>Parses a text in which * and ? stand for themselves.</summary>
    public static WildcardPattern ParseExact(string source) => Parse(source, hasWildcards: false);

    /// <summary>Whether the pattern matches a text. It matches nothing if the caller lacks one of its variables.</summary>
    public bool Matches(string text, Caller caller)
    {
        string? pattern = Expand(caller);
        return pattern is not null && IsMatch(text, pattern);
    }

    /// <summary>Whether the pattern matches a text for some values of its variables.</summary>
    public bool CanMatch(string text) => IsMatch(text, _shape);

    /// <summary>Whether the pattern can match some text that continues a prefix.</summary>
    public bool CanMatchAfter(string prefix)
    {
        int star = _shape.IndexOf(AnyText, StringComparison.Ordinal);
        if (star < 0 && _shape.Length <= prefix.Length)
        {
            return false;
        }

        int length = Math.Min(star < 0 ? _shape.Length : star, prefix.Length);
        return Fits(prefix.AsSpan(0, length), _shape.AsSpan(0, length));
    }

    /// <summary>Whether the pattern matches every text that continues a prefix, for every caller.</summary>
    public bool MatchesAllAfter(string prefix) => !HasVariables && _shape.EndsWith(AnyText) && CanMatch(prefix);

    /// <summary>Replaces the variables, or returns null if the caller has no single value for one of them.</summary>
    public string? Expand(Caller caller)
    {
        if (!HasVariables)
        {
            return _shape;
        }

        StringBuilder expanded = new(_texts[0]);
        for (int i = 0; i < _variables.Length; i++)
        {
            string[] values = caller.Attributes.GetValueOrDefault(_variables[i], []);
            if (values.Length != 1 || values[0].AsSpan().ContainsAny(AnyText, AnyCharacter))
            {
                return null;
            }

            expanded.Append(values[0]).Append(_texts[i + 1]);
        }

        return expanded.ToString();
    }

    private static WildcardPattern Parse(string source, bool hasWildcards)
    {
        if (source.AsSpan().ContainsAny(AnyText, AnyCharacter))
        {
            throw Policy.CreateError("A policy cannot contain the characters U+FFFE and U+FFFF.");
        }

        string[] pieces = source.Split("${");
        List<string> texts = [];
        List<string> variables = [];
        StringBuilder text = new(MarkWildcards(pieces[0], hasWildcards));
        foreach (string piece in pieces.Skip(1))
        {
            string[] nameAndRest = piece.Split('}', 2);
            if (nameAndRest.Length < 2)
            {
                throw Policy.CreateError($"A policy variable in '{source}' lacks its closing brace.");
            }

            // These three are the escapes for characters that would otherwise be special.
            string name = nameAndRest[0];
            if (name is "*" or "?" or "$")
            {
                text.Append(name);
            }
            else
            {
                variables.Add(CheckVariable(name));
                texts.Add(text.ToString());
                text.Clear();
            }

            text.Append(MarkWildcards(nameAndRest[1], hasWildcards));
        }

        texts.Add(text.ToString());
        return new WildcardPattern(source, [.. texts], [.. variables]);
    }

    private static string MarkWildcards(string text, bool hasWildcards) =>
        hasWildcards ? text.Replace('*', AnyText).Replace('?', AnyCharacter) : text;

    private static string CheckVariable(string name)
    {
        bool hasDefaultValue = name.Contains(',', StringComparison.Ordinal);
        if (hasDefaultValue || ConditionKeys.Find(name) is not { DescribesCaller: true })
        {
            throw Policy.CreateError(
                $"The policy variable ${{{name}}} is not supported. Use aws:username, aws:userid or the claim of a token."
            );
        }

        return name;
    }

    private static int CountSearches(string pattern)
    {
        string[] parts = pattern.Split(AnyText);
        int searches = 0;
        foreach (string part in parts.Skip(1).SkipLast(1))
        {
            // A part with a ? is compared one character at a time.
            bool hasWildcard = part.Contains(AnyCharacter, StringComparison.Ordinal);
            searches += hasWildcard ? part.Length : 1 + (part.Length / CharactersPerComparison);
        }

        return searches;
    }

    private static bool IsMatch(ReadOnlySpan<char> text, ReadOnlySpan<char> pattern)
    {
        int firstStar = pattern.IndexOf(AnyText);
        if (firstStar < 0)
        {
            return text.Length == pattern.Length && Fits(text, pattern);
        }

        int lastStar = pattern.LastIndexOf(AnyText);
        ReadOnlySpan<char> head = pattern[..firstStar];
        ReadOnlySpan<char> tail = pattern[(lastStar + 1)..];
        if (text.Length < head.Length + tail.Length)
        {
            return false;
        }

        if (!Fits(text[..head.Length], head) || !Fits(text[^tail.Length..], tail))
        {
            return false;
        }

        return ContainsInOrder(text[head.Length..^tail.Length], parts: pattern[firstStar..lastStar]);
    }

    private static bool ContainsInOrder(ReadOnlySpan<char> text, ReadOnlySpan<char> parts)
    {
        foreach (Range range in parts.Split(AnyText))
        {
            ReadOnlySpan<char> part = parts[range];
            int start = Find(text, part);
            if (start < 0)
            {
                return false;
            }

            text = text[(start + part.Length)..];
        }

        return true;
    }

    /// <summary>Returns the first place at which a part without stars fits, or -1.</summary>
    private static int Find(ReadOnlySpan<char> text, ReadOnlySpan<char> part)
    {
        if (!part.Contains(AnyCharacter))
        {
            return text.IndexOf(part);
        }

        for (int start = 0; start + part.Length <= text.Length; start++)
        {
            if (Fits(text.Slice(start, part.Length), part))
            {
                return start;
            }
        }

        return -1;
    }

    /// <summary>Whether a part without stars matches a text of the same length.</summary>
    private static bool Fits(ReadOnlySpan<char> text, ReadOnlySpan<char> part)
    {
        for (int i = text.CommonPrefixLength(part); i < part.Length; i++)
        {
            if (part[i] != text[i] && part[i] != AnyCharacter)
            {
                return false;
            }
        }

        return true;
    }
}
