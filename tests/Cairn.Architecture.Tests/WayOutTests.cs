using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests;

/// <summary>Text leaves the programs through <c>PrintableWriter</c>, which escapes what strangers have put into it.</summary>
public sealed partial class WayOutTests
{
    private static IEnumerable<(string Name, string Text)> Sources => SourceTree.Files
        .Where(static f => f.StartsWith("src/", StringComparison.Ordinal) && f.EndsWith(".cs", StringComparison.Ordinal))
        .Select(static f => (Path.GetFileName(f), File.ReadAllText(Path.Combine(ProjectFile.Root, f))));

    [Fact]
    public void Each_program_protects_its_console_before_it_does_anything_else()
    {
        string[] programs = [.. Sources.Where(static s => s.Name == "Program.cs").Select(static s => s.Text)];
        Assert.NotEmpty(programs);
        Assert.All(programs, static text => Assert.Equal(
            "PrintableWriter.Protect();",
            text.Split('\n').First(static l => l.Length > 0 && !l.StartsWith("using ", StringComparison.Ordinal))));
    }

    [Fact]
    public void Nothing_else_makes_a_writer_of_text_for_the_console() => Assert.Equal(
        ["PrintableWriter.cs", "StandardOutput.cs", "TransferProgress.cs"],
        Sources.Where(static s => WayAround().IsMatch(s.Text)).Select(static s => s.Name).Order(StringComparer.Ordinal));

    [GeneratedRegex(@"RawError|Console\.Set(Out|Error)|OpenStandardError|new StreamWriter\((new StandardOutput|Console\.Open)")]
    private static partial Regex WayAround();
}
