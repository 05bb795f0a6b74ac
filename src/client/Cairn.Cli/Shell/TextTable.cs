using Cairn.Common;

namespace Cairn.Cli.Shell;

/// <summary>
/// A text table whose columns are as wide as their widest cell. Empty cells are printed as '-', so that scripts can split the output on
/// whitespace.
/// </summary>
internal sealed class TextTable(params string[] header)
{
    private readonly List<string[]> _rows = [];
    private readonly bool[] _rightAligned = new bool[header.Length];

    /// <summary>Right-aligns the given columns, typically those with numbers.</summary>
    public TextTable AlignRight(params int[] columns)
    {
        foreach (int column in columns)
        {
            _rightAligned[column] = true;
        }

        return this;
    }

    public void AddRow(params string[] cells)
    {
        if (cells.Length != header.Length)
        {
            throw new ArgumentException($"the row has {cells.Length} cells, but the table has {header.Length} columns", nameof(cells));
        }

        _rows.Add([.. cells.Select(PrintableText.Sanitize)]);
    }

    public void Write(TextWriter output)
    {
        int[] widths = [.. header.Select((title, column) => _rows.Select(r => Math.Max(r[column].Length, 1)).Append(title.Length).Max())];
        foreach (string[] row in _rows.Prepend(header))
        {
            IEnumerable<string> cells = row.Select((cell, column) =>
            {
                string text = cell.Length == 0 ? "-" : cell;
                return _rightAligned[column] ? text.PadLeft(widths[column]) : text.PadRight(widths[column]);
            });
            output.WriteLine(string.Join("  ", cells).TrimEnd());
        }
    }
}
