using System.Text;
using Cairn.Common;

namespace Cairn.Hosting;

/// <summary>
/// The only path by which text leaves the process for a terminal or a log. Terminal control characters are escaped
/// here, so code can safely print names from untrusted sources.
/// </summary>
/// <remarks>
/// Tabs and newlines pass through, because their origin is unknown here. Untrusted text that must stay on one line goes
/// through <see cref="PrintableText"/> first. The daemons' loggers already put each message on a single line.
/// </remarks>
public sealed class EscapingTextWriter(TextWriter inner) : TextWriter
{
    /// <summary>
    /// Clears the screen when written on its own. It is recognized by reference, which only this literal has; the same
    /// characters from any other source are escaped.
    /// </summary>
    public const string ClearScreen = "\e[H\e[2J";

    /// <summary>
    /// Standard error as it was before <see cref="Install"/> was called, for progress bars. Text written to it must be
    /// escaped first.
    /// </summary>
    public static TextWriter RawError { get; } = Console.Error;

    /// <inheritdoc/>
    public override Encoding Encoding => inner.Encoding;

    /// <summary>
    /// Routes all console output of this process, including its log, through this writer. Every executable calls this
    /// first.
    /// </summary>
    public static void Install()
    {
        Console.SetError(new EscapingTextWriter(RawError));
        Console.SetOut(new EscapingTextWriter(Console.Out));
    }

    /// <inheritdoc/>
    public override void Write(char value) => inner.Write(Escape([value]));

    /// <inheritdoc/>
    public override void Write(char[] buffer, int index, int count) => inner.Write(Escape(buffer.AsSpan(index, count)));

    /// <inheritdoc/>
    public override void Write(ReadOnlySpan<char> buffer) => inner.Write(Escape(buffer));

    /// <inheritdoc/>
    public override void Write(string? value) =>
        inner.Write(ReferenceEquals(value, ClearScreen) ? value : Escape(value));

    /// <summary>Writes the line in one call, so that it takes a single system call.</summary>
    public override void WriteLine(string? value) => inner.WriteLine(Escape(value));

    /// <inheritdoc/>
    public override Task WriteLineAsync(string? value) => inner.WriteLineAsync(Escape(value));

    /// <inheritdoc/>
    public override void Flush() => inner.Flush();

    /// <summary>Returns the text with every unprintable character escaped, except for newlines and tabs.</summary>
    private static string Escape(ReadOnlySpan<char> text)
    {
        if (!NeedsEscaping(text))
        {
            return text.ToString();
        }

        StringBuilder escaped = new();
        foreach (char character in text)
        {
            if (NeedsEscaping(character))
            {
                escaped.Append(PrintableText.Escape(character));
            }
            else
            {
                escaped.Append(character);
            }
        }

        return escaped.ToString();
    }

    private static bool NeedsEscaping(ReadOnlySpan<char> text)
    {
        foreach (char character in text)
        {
            if (NeedsEscaping(character))
            {
                return true;
            }
        }

        return false;
    }

    private static bool NeedsEscaping(char character) =>
        character is not ('\n' or '\t') && PrintableText.IsUnprintable(character);
}
