using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests.Tidy;

/// <summary>A method, constructor or property fits on a screen. The count includes its signature, but not its documentation.</summary>
public sealed partial class MethodLengthTests
{
    private const int LinesMax = 70;

    [Fact]
    public void No_method_of_the_product_is_longer_than_70_lines()
    {
        string[] found =
        [
            .. SourceFile.All.Where(static f => f.Path.StartsWith("src/", StringComparison.Ordinal)).SelectMany(static f =>
                Members(f.Lines).Where(static m => m.Lines > LinesMax).Select(m => $"{f.Path}:{m.Start + 1} has {m.Lines} lines")),
        ];
        Assert.True(found.Length == 0, string.Join('\n', found));
    }

    [Fact]
    public void Members_are_measured_and_types_and_fields_are_not() => Assert.Equal(
        [(3, 6), (10, 4)],
        Members([
            "    private sealed class Inner",
            "    {",
            "        private readonly int _field = 1;",
            "        public Inner(",
            "            int a)",
            "        {",
            "",
            "            Run();",
            "        }",
            "",
            "        private static int[] Table() =>",
            "        [",
            "            1,",
            "        ];",
            "    }",
        ]));

    /// <summary>Relies on the formatting: all lines of a member are indented further than its first, except for its brackets.</summary>
    private static IEnumerable<(int Start, int Lines)> Members(string[] lines)
    {
        static int Indent(string line) => line.Length - line.TrimStart().Length;
        foreach (int start in Enumerable.Range(0, lines.Length).Where(i => Member().IsMatch(lines[i])))
        {
            int indent = Indent(lines[start]);
            int end = start;
            for (int i = start + 1; i < lines.Length; i++)
            {
                if (lines[i].Length == 0)
                {
                    continue;
                }

                bool isOwnBracket = Indent(lines[i]) == indent && lines[i - 1].Length > 0 && lines[i][indent] is '{' or '}' or '[' or ']';
                if (Indent(lines[i]) <= indent && !isOwnBracket)
                {
                    break;
                }

                end = i;
            }

            yield return (start, end - start + 1);
        }
    }

    [GeneratedRegex(@"^ +(?!.*\b(?:class|struct|interface|enum|record) [A-Z])(?![^(]* =(?: |$))(?:public|internal|protected|private) ")]
    private static partial Regex Member();
}
