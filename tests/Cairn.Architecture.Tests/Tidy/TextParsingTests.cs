using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests.Tidy;

/// <summary>
/// Messages and the names of states are for people, and their wording may change. Code decides by flags, enums and
/// error codes instead. These tests find the usual ways of breaking that rule.
/// </summary>
public sealed class TextParsingTests
{
    /// <summary>The files that may interpret such text.</summary>
    private static readonly string[] Exempt =
    [
        "src/core/Cairn.Maps/Stats/PgStates.cs", // This file decodes the PG states that OSDs report.
        "src/admin/Cairn.Admin/Pools/PoolAdmin.cs", // Users type an erasure profile as "4+2".
        "src/client/Cairn.Volumes/LuksMapping.cs", // The dmsetup tool has the same exit code for every failure.
    ];

    [Fact]
    public void Programs_do_not_parse_messages_or_states()
    {
        Regex parsing = new(
            @"\.Split\('\+'\)"
                + @"|\.(Message|Summary|Detail|Reason|State|Status)\.(Contains|StartsWith|EndsWith|IndexOf)\("
                + @"|\.(Message|Summary|Detail|Reason|State|Status) (==|!=|is|is not) ""\w"
                + @"|Match\([\w.]*\.(Message|Summary|Detail|Reason|State|Status)\b"
        );
        Assert.Empty(FindLines(parsing, ".cs"));
    }

    [Fact]
    public void The_console_does_not_parse_messages_or_states()
    {
        Regex parsing = new(
            @"\b(message|sentence|reason|state)\.(includes|startsWith|endsWith|match|split)\("
                + @"|\.test\([\w.]*\b(message|sentence|reason|state|summary)\)"
        );
        Assert.Empty(FindLines(parsing, ".ts", ".tsx"));
    }

    /// <summary>Returns the location of each matching line in the source files with these extensions.</summary>
    private static List<string> FindLines(Regex pattern, params string[] extensions)
    {
        IEnumerable<string> paths = SourceTree
            .Files.Where(static path => path.StartsWith("src/", StringComparison.Ordinal))
            .Where(path => extensions.Contains(Path.GetExtension(path)))
            .Except(Exempt);

        List<string> found = [];
        foreach (string path in paths)
        {
            foreach ((int index, string line) in File.ReadLines(Path.Combine(ProjectFile.Root, path)).Index())
            {
                if (pattern.IsMatch(line))
                {
                    found.Add($"{path}:{index + 1}");
                }
            }
        }

        return found;
    }
}
