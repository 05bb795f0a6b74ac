using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests;

/// <summary>
/// Tests that all console output goes through <c>EscapingTextWriter</c>, which escapes control characters in untrusted
/// text.
/// </summary>
public sealed partial class ConsoleOutputTests
{
    private static IEnumerable<(string Name, string Text)> Sources =>
        SourceTree
            .Files.Where(static f =>
                f.StartsWith("src/", StringComparison.Ordinal) && f.EndsWith(".cs", StringComparison.Ordinal)
            )
            .Select(static f => (Path.GetFileName(f), File.ReadAllText(Path.Combine(ProjectFile.Root, f))));

    [Fact]
    public void Every_executable_protects_its_console_before_doing_anything_else()
    {
        string[] entryPoints = [.. Sources.Where(static s => s.Name == "Program.cs").Select(static s => s.Text)];
        Assert.NotEmpty(entryPoints);
        Assert.All(entryPoints, static text =>
            Assert.Equal(
                "EscapingTextWriter.Install();",
                text.Split('\n').First(static l => l.Length > 0 && !l.StartsWith("using ", StringComparison.Ordinal))
            )
        );
    }

    [Fact]
    public void No_other_code_creates_a_text_writer_for_the_console() =>
        Assert.Equal(
            ["EscapingTextWriter.cs", "StandardOutput.cs", "TransferProgress.cs"],
            Sources
                .Where(static s => BypassPattern().IsMatch(s.Text))
                .Select(static s => s.Name)
                .Order(StringComparer.Ordinal)
        );

    [GeneratedRegex(
        @"RawError|Console\.Set(Out|Error)|OpenStandardError|new StreamWriter\((new StandardOutput|Console\.Open)"
    )]
    private static partial Regex BypassPattern();
}
