using System.Text;

namespace Cairn.Manual;

/// <summary>Writes a man page using groff's "man" macros.</summary>
internal sealed class RoffWriter
{
    private readonly StringBuilder _text = new();

    /// <param name="section">
    /// The manual section: 1 for commands, 5 for file formats, 8 for administration commands.
    /// </param>
    public RoffWriter(string name, int section, string version, string summary)
    {
        WriteLine($".TH {Escape(name.ToUpperInvariant())} {section} \"\" \"Cairn {Escape(version)}\" \"Cairn\"");
        WriteHeading("Name");
        WriteLine($"{Escape(name)} \\- {Escape(summary)}");
    }

    public void WriteHeading(string title) => WriteLine($".SH {Escape(title.ToUpperInvariant())}");

    /// <param name="markup">Text that may contain markup from <see cref="Bold"/> and <see cref="Italic"/>.</param>
    public void WriteSubheading(string markup) => WriteLine($".SS {markup}");

    public void WriteParagraph(string text)
    {
        WriteLine(".PP");
        WriteLine(Escape(text));
    }

    /// <summary>Writes a term followed by its indented description.</summary>
    /// <param name="markup">Text that may contain markup from <see cref="Bold"/> and <see cref="Italic"/>.</param>
    public void WriteItem(string markup, string meaning)
    {
        WriteLine(".TP");
        WriteLine(markup);
        WriteLine(Escape(meaning));
    }

    /// <summary>Writes lines without reformatting them.</summary>
    public void WriteVerbatim(IEnumerable<string> lines)
    {
        WriteLine(".PP");
        WriteLine(".nf");
        foreach (string line in lines)
        {
            WriteLine(Escape(line));
        }

        WriteLine(".fi");
    }

    public static string Bold(string text) => $"\\fB{Escape(text)}\\fR";

    public static string Italic(string text) => $"\\fI{Escape(text)}\\fR";

    public override string ToString() => _text.ToString();

    // Escape dashes so that they can be copied from the page. A line that starts with a dot or an apostrophe would be
    // treated as a request.
    private static string Escape(string text)
    {
        string escaped = text.Replace("\\", "\\e", StringComparison.Ordinal)
            .Replace("-", "\\-", StringComparison.Ordinal);
        return escaped.StartsWith('.') || escaped.StartsWith('\'') ? $"\\&{escaped}" : escaped;
    }

    private void WriteLine(string line) => _text.Append(line).Append('\n');
}
