using Cairn.Common;

namespace Cairn.Configuration;

/// <summary>
/// Parses Ceph-style INI configuration: sections, <c>name = value</c> lines, and comments that start with <c>#</c> or
/// <c>;</c> at the beginning of a line or after whitespace.
/// </summary>
internal static class IniParser
{
    /// <summary>
    /// Returns the option lines of a file, each with its section. The path is used only in error messages.
    /// </summary>
    public static IReadOnlyList<IniLine> Parse(string text, string path)
    {
        List<IniLine> lines = [];
        string? currentSection = null;
        int lineNumber = 0;
        foreach (string rawLine in text.Split('\n'))
        {
            lineNumber++;
            string line = StripComment(rawLine).Trim();
            if (line.Length == 0)
            {
                continue;
            }

            if (line[0] == '[')
            {
                currentSection = ParseSectionHeader(line, path, lineNumber);
            }
            else
            {
                lines.Add(ParseOption(line, currentSection, path, lineNumber));
            }
        }

        return lines;
    }

    /// <summary>Returns the name of the section that a line such as <c>[osd.0]</c> starts.</summary>
    private static string ParseSectionHeader(string line, string path, int number)
    {
        if (line.Length > 2 && line[^1] == ']')
        {
            string name = line[1..^1].Trim();
            if (IsValidSectionName(name))
            {
                return name;
            }
        }

        throw new ConfigException(
            ErrorCode.ConfigSyntax,
            $"{path}:{number}: invalid section '{line}': expected [global], [mon], [osd], "
                + "[client] or a daemon section such as [osd.0]"
        );
    }

    /// <summary>
    /// Parses a <c>name = value</c> line. The section is null if the line precedes the first section header.
    /// </summary>
    private static IniLine ParseOption(string line, string? section, string path, int lineNumber)
    {
        int equalsIndex = line.IndexOf('=', StringComparison.Ordinal);
        if (equalsIndex <= 0)
        {
            throw new ConfigException(
                ErrorCode.ConfigSyntax,
                $"{path}:{lineNumber}: expected 'option = value', found '{line}'"
            );
        }

        string name = line[..equalsIndex].Trim();
        if (section is null)
        {
            throw new ConfigException(
                ErrorCode.ConfigSyntax,
                $"{path}:{lineNumber}: option '{name}' must be inside a section, such as [global]"
            );
        }

        string value = line[(equalsIndex + 1)..].Trim();
        return new IniLine(section, OptionCatalog.NormalizeName(name), Unquote(value), lineNumber);
    }

    private static bool IsValidSectionName(string name) =>
        name is "global" or "mon" or "osd" or "client" || EntityName.TryParse(name, out _);

    private static string StripComment(string line)
    {
        bool isQuoted = false;
        for (int i = 0; i < line.Length; i++)
        {
            if (line[i] == '"')
            {
                isQuoted = !isQuoted;
            }

            bool isCommentMarker = line[i] is '#' or ';';
            bool startsWord = i == 0 || char.IsWhiteSpace(line[i - 1]);
            if (isCommentMarker && startsWord && !isQuoted)
            {
                return line[..i];
            }
        }

        return line;
    }

    private static string Unquote(string value) =>
        value.Length >= 2 && value[0] == '"' && value[^1] == '"' ? value[1..^1] : value;
}
