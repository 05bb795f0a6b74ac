using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using Cairn.Hosting;

namespace Cairn.Messaging.Tests.Hosting;

public sealed class EscapingTextWriterTests
{
    private const string Hostile = "a\e]0;x\a\r\u009b\u202eb";

    [Fact]
    public async Task Every_write_method_escapes_terminal_control_characters()
    {
        StringWriter terminal = new();
        EscapingTextWriter writer = new(terminal);
        writer.Write(Hostile);
        writer.Write(Hostile.AsSpan());
        writer.Write(Hostile.ToCharArray());
        writer.Write(new StringBuilder(Hostile));
        writer.Write("{0}", Hostile);
        foreach (char character in Hostile)
        {
            writer.Write(character);
        }

        await writer.WriteAsync(Hostile);
        await writer.WriteAsync(Hostile.AsMemory());
        writer.WriteLine(Hostile + "\t");
        await writer.WriteLineAsync(Hostile);
        const string Shown = @"a\x1b]0;x\x07\x0d\x9b\u202eb";
        Assert.Equal($"{string.Concat(Enumerable.Repeat(Shown, 9))}\t\n{Shown}\n", terminal.ToString());
    }

    [Fact]
    public void Only_the_ClearScreen_constant_clears_the_screen()
    {
        StringWriter terminal = new();
        EscapingTextWriter writer = new(terminal);
        writer.Write(EscapingTextWriter.ClearScreen);
        writer.Write(new string(EscapingTextWriter.ClearScreen.AsSpan()));
        Assert.Equal(EscapingTextWriter.ClearScreen + @"\x1b[H\x1b[2J", terminal.ToString());
    }

    [Fact]
    public void Escaping_preserves_the_meaning_of_JSON()
    {
        string all = new([.. Enumerable.Range(0, 0x3000).Select(static c => (char)c)]);
        StringWriter terminal = new();
        new EscapingTextWriter(terminal).Write(
            $"\"{JsonEncodedText.Encode(all, JavaScriptEncoder.UnsafeRelaxedJsonEscaping)}\""
        );
        using JsonDocument read = JsonDocument.Parse(terminal.ToString());
        Assert.Equal(all, read.RootElement.GetString());
    }
}
