using Cairn.Common;

namespace Cairn.Configuration;

/// <summary>
/// Parses Ceph-style INI configuration: sections, <c>name = value</c> lines, and comments that start with <c>#</c> or
/// <c>;</c> at the beginning of a line or after whitespace.
/// </summary>
internal static class IniParser
{
    public static IReadOnlyList<IniLine> Parse(string text, string path)
    {
        List<IniLine> lines = [];
        string? section = null;
        int number = 0;
        foreach (string raw in text.Split('\n'))
        {
            number++;
            string line = StripComment(raw).Trim();
            if (line.Length == 0)
            {
                continue;
            }

            if (line[0] == '[')
            {
                section = ParseSectionHeader(line, path, number);
            }
            else
            {
                lines.Add(ParseOption(line, section, path, number));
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

    private static IniLine ParseOption(string line, string? section, string path, int number)
    {
        int equals = line.IndexOf('=', StringComparison.Ordinal);
        if (equals <= 0)
        {
            throw new ConfigException(
                ErrorCode.ConfigSyntax,
                $"{path}:{number}: expected 'option = value', found '{line}'"
            );
        }

        string name = line[..equals].Trim();
        if (section is null)
        {
            throw new ConfigException(
                ErrorCode.ConfigSyntax,
                $"{path}:{number}: option '{name}' must be inside a section, such as [global]"
            );
        }

        string value = line[(equals + 1)..].Trim();
        return new IniLine(section, OptionCatalog.NormalizeName(name), Unquote(value), number);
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
