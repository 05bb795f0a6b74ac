using Cairn.Common;

namespace Cairn.Cli.Shell;

/// <summary>
/// Formats tables whose columns are as wide as their widest cell. Empty cells are printed as '-', so that scripts can
/// split the output on whitespace.
/// </summary>
internal static class TextTable
{
    private const string ColumnSeparator = "  ";
    private const char RightAlignMarker = '>';

    /// <summary>Returns the lines of a table: the header, and then one line for each row.</summary>
    /// <param name="header">
    /// The column titles, separated by '|'. A title that starts with '>' is right-aligned, as numbers are.
    /// </param>
    public static IEnumerable<string> Format<T>(string header, IEnumerable<T> rows, Func<T, object?[]> getCells)
    {
        string[] titles = header.Split('|');
        string[] headerLine = [.. titles.Select(static title => title.TrimStart(RightAlignMarker))];

        List<string[]> lines = [headerLine];
        foreach (T row in rows)
        {
            object?[] cells = getCells(row);
            if (cells.Length != titles.Length)
            {
                throw new ArgumentException(
                    $"the row has {cells.Length} cells, but the table has {titles.Length} columns"
                );
            }

            lines.Add([.. cells.Select(FormatCell)]);
        }

        int[] widths = new int[titles.Length];
        for (int column = 0; column < widths.Length; column++)
        {
            widths[column] = lines.Max(line => line[column].Length);
        }

        return lines.Select(line => FormatLine(line, titles, widths));
    }

    private static string FormatCell(object? cell)
    {
        string text = $"{cell}";
        return text.Length == 0 ? "-" : PrintableText.Sanitize(text);
    }

    private static string FormatLine(string[] cells, string[] titles, int[] widths)
    {
        string[] padded = new string[cells.Length];
        for (int i = 0; i < cells.Length; i++)
        {
            bool isRightAligned = titles[i][0] == RightAlignMarker;
            padded[i] = isRightAligned ? cells[i].PadLeft(widths[i]) : cells[i].PadRight(widths[i]);
        }

        return string.Join(ColumnSeparator, padded).TrimEnd();
    }
}
