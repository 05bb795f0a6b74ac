using System.Text.RegularExpressions;
using Cairn.Hosting.Options;

namespace Cairn.Architecture.Tests;

/// <summary>Tests that every option is used. An option that is accepted but has no effect is worse than none.</summary>
public sealed partial class OptionsTests
{
    private static readonly string[] Sources =
    [
        .. Directory
            .EnumerateFiles(Path.Combine(ProjectFile.Root, "src"), "*.cs", SearchOption.AllDirectories)
            .Where(static f =>
                !Path.GetFileName(f).StartsWith("KnownOptions", StringComparison.Ordinal)
                && !Path.GetFileName(f).StartsWith("OptionCatalog", StringComparison.Ordinal)
                && !f.Contains("/obj/", StringComparison.Ordinal)
            )
            .Select(File.ReadAllText),
    ];

    [Fact]
    public void Every_option_is_read_somewhere()
    {
        Regex[] patterns =
        [
            .. Sources
                .SelectMany(static s => OptionNamePattern().Matches(s))
                .Select(static m => ToRegex(m.Groups["name"].Value))
                .Distinct()
                .Select(static p => new Regex(p)),
        ];
        Assert.All(KnownOptions.All, option =>
            Assert.True(Array.Exists(patterns, r => r.IsMatch(option.Name)), $"{option.Name} is never read")
        );
    }

    /// <summary>A value that is read into an options record must also be used.</summary>
    [Theory]
    [InlineData("Cairn.Osd/OsdOptions.cs")]
    [InlineData("Cairn.Pg/PgOptions.cs")]
    [InlineData("Cairn.Objects/Operations/OpLimits.cs")]
    [InlineData("DataPlane/DataPlaneOptions.cs")]
    [InlineData("Objecter/ObjecterOptions.cs")]
    [InlineData("Scheduling/SchedulerOptions.cs")]
    public void Every_property_of_an_options_record_is_used(string file)
    {
        string own = File.ReadAllText(
            Directory
                .EnumerateFiles(
                    Path.Combine(ProjectFile.Root, "src"),
                    Path.GetFileName(file),
                    SearchOption.AllDirectories
                )
                .Single(f => f.EndsWith(file, StringComparison.Ordinal))
        );
        string[] properties = [.. PropertyPattern().Matches(own).Select(static m => m.Groups[1].Value)];
        Assert.NotEmpty(properties);
        // One occurrence is the declaration. Assignments do not count as uses.
        Assert.All(properties, p => Assert.True(CountUses(p) > 1, $"{p} is never used"));
    }

    private static int CountUses(string property) =>
        Sources
            .Where(s => s.Contains(property, StringComparison.Ordinal))
            .Sum(s => Regex.Count(s, $@"\b{property}\b(?! = )"));

    // Interpolated names, such as the scheduler's for each work class, match all options that fit the pattern.
    private static string ToRegex(string name) => $"^{Regex.Replace(name, @"\{[^}]*\}", "[a-z_]+")}$";

    [GeneratedRegex(@"""(?<name>[a-z][a-z_]{3,}(?:\{\w+\}[a-z_]*)?)""")]
    private static partial Regex OptionNamePattern();

    [GeneratedRegex(@"public (?:required )?[\w<>?\[\], ()]+ (\w+) (?:\{ get; init; \}|=> )")]
    private static partial Regex PropertyPattern();
}
