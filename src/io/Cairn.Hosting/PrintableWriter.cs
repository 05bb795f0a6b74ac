using System.Text;
using Cairn.Common;

namespace Cairn.Hosting;

/// <summary>
/// The only way by which text leaves a program, to a terminal or a log. Terminal control characters are escaped here, so code that prints a
/// name need not care who chose it.
/// </summary>
/// <remarks>
/// Tabs and ends of lines pass, since nothing here can tell whose they are. Where a stranger's text must stay one line, it goes through
/// <see cref="PrintableText"/> first. The daemons' logs put each message on one line by themselves.
/// </remarks>
public sealed class PrintableWriter(TextWriter inner) : TextWriter
{
    /// <summary>
    /// Clears the screen when it is written by itself. It is known by reference, which only this literal in our own code has: the same
    /// characters from anywhere else are escaped.
    /// </summary>
    public const string ClearScreen = "\e[H\e[2J";

    /// <summary>Standard error as it was before <see cref="Protect"/>, for a progress bar. What is shown there is escaped first.</summary>
    public static TextWriter RawError { get; } = Console.Error;

    /// <inheritdoc/>
    public override Encoding Encoding => inner.Encoding;

    /// <summary>Has all that this process writes to the console, its log included, go this way. Each program calls it first.</summary>
    public static void Protect()
    {
        Console.SetError(new PrintableWriter(RawError));
        Console.SetOut(new PrintableWriter(Console.Out));
    }

    /// <inheritdoc/>
    public override void Write(char value) => inner.Write(Escape([value]));

    /// <inheritdoc/>
    public override void Write(char[] buffer, int index, int count) => inner.Write(Escape(buffer.AsSpan(index, count)));

    /// <inheritdoc/>
    public override void Write(ReadOnlySpan<char> buffer) => inner.Write(Escape(buffer));

    /// <inheritdoc/>
    public override void Write(string? value) => inner.Write(ReferenceEquals(value, ClearScreen) ? value : Escape(value));

    /// <summary>Hands the line on in one piece, so that it leaves by one system call.</summary>
    public override void WriteLine(string? value) => inner.WriteLine(Escape(value));

    /// <inheritdoc/>
    public override Task WriteLineAsync(string? value) => inner.WriteLineAsync(Escape(value));

    /// <inheritdoc/>
    public override void Flush() => inner.Flush();

    private static string Escape(ReadOnlySpan<char> text)
    {
        StringBuilder? escaped = null;
        int done = 0;
        for (int i = 0; i < text.Length; i++)
        {
            if (text[i] is not ('\n' or '\t') && PrintableText.IsUnprintable(text[i]))
            {
                (escaped ??= new StringBuilder()).Append(text[done..i]).Append(PrintableText.Escape(text[i]));
                done = i + 1;
            }
        }

        return escaped?.Append(text[done..]).ToString() ?? text.ToString();
    }
}
