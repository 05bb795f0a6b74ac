using Cairn.Common;

namespace Cairn.Cli.Shell;

/// <summary>
/// Formats tables whose columns are as wide as their widest cell. Empty cells are printed as '-', so that scripts can
/// split the output on whitespace.
/// </summary>
internal static class TextTable
{
    /// <param name="header">
    /// The column titles, separated by '|'. A title that starts with '>' is right-aligned, as numbers are.
    /// </param>
    public static IEnumerable<string> Format<T>(string header, IEnumerable<T> rows, Func<T, object?[]> getCells)
    {
        string[] titles = header.Split('|');
        string[][] lines =
        [
            [.. titles.Select(static title => title.TrimStart('>'))],
            .. rows.Select(getCells)
                .Select(cells =>
                    cells.Length == titles.Length
                        ? cells
                            .Select(static cell =>
                                $"{cell}" is { Length: > 0 } text ? PrintableText.Sanitize(text) : "-"
                            )
                            .ToArray()
                        : throw new ArgumentException(
                            $"the row has {cells.Length} cells, but the table has {titles.Length} columns"
                        )
                ),
        ];
        int[] widths = [.. titles.Select((_, column) => lines.Max(line => line[column].Length))];
        return lines.Select(line =>
            string.Join(
                    "  ",
                    line.Select((cell, i) => titles[i][0] == '>' ? cell.PadLeft(widths[i]) : cell.PadRight(widths[i]))
                )
                .TrimEnd()
        );
    }
}
