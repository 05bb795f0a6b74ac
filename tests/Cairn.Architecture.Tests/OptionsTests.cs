using System.Text.RegularExpressions;
using Cairn.Hosting.Options;

namespace Cairn.Architecture.Tests;

/// <summary>An option that is accepted and changes nothing is worse than none.</summary>
public sealed partial class OptionsTests
{
    private static readonly string[] s_sources =
    [
        .. Directory.EnumerateFiles(Path.Combine(ProjectFile.Root, "src"), "*.cs", SearchOption.AllDirectories)
            .Where(static f => !Path.GetFileName(f).StartsWith("KnownOptions", StringComparison.Ordinal)
                && !Path.GetFileName(f).StartsWith("OptionCatalog", StringComparison.Ordinal)
                && !f.Contains("/obj/", StringComparison.Ordinal))
            .Select(File.ReadAllText),
    ];

    [Fact]
    public void Each_option_is_read_by_somebody()
    {
        Regex[] read =
        [
            .. s_sources.SelectMany(static s => Read().Matches(s)).Select(static m => Pattern(m.Groups["name"].Value)).Distinct()
                .Select(static p => new Regex(p)),
        ];
        Assert.All(KnownOptions.All, option => Assert.True(Array.Exists(read, r => r.IsMatch(option.Name)), $"nobody reads {option.Name}"));
    }

    /// <summary>What is read into a record must be taken out of it again.</summary>
    [Theory]
    [InlineData("Cairn.Osd/OsdOptions.cs")]
    [InlineData("Cairn.Pg/PgOptions.cs")]
    [InlineData("Cairn.Pg/Ops/OpLimits.cs")]
    [InlineData("DataPlane/DataPlaneOptions.cs")]
    [InlineData("Objecter/ObjecterOptions.cs")]
    [InlineData("Scheduling/SchedulerOptions.cs")]
    public void Each_property_of_a_record_of_options_is_used(string file)
    {
        string own = File.ReadAllText(Directory
            .EnumerateFiles(Path.Combine(ProjectFile.Root, "src"), Path.GetFileName(file), SearchOption.AllDirectories)
            .Single(f => f.EndsWith(file, StringComparison.Ordinal)));
        string[] properties = [.. Property().Matches(own).Select(static m => m.Groups[1].Value)];
        Assert.NotEmpty(properties);
        // Once it is declared; where it is only set, nobody is the wiser.
        Assert.All(properties, p => Assert.True(Uses(p) > 1, $"nobody uses {p}"));
    }

    private static int Uses(string property) =>
        s_sources.Where(s => s.Contains(property, StringComparison.Ordinal)).Sum(s => Regex.Count(s, $@"\b{property}\b(?! = )"));

    // Names that are put together, as the scheduler's for each class of work, stand for all that fit.
    private static string Pattern(string name) => $"^{Regex.Replace(name, @"\{[^}]*\}", "[a-z_]+")}$";

    [GeneratedRegex(@"""(?<name>[a-z][a-z_]{3,}(?:\{\w+\}[a-z_]*)?)""")]
    private static partial Regex Read();

    [GeneratedRegex(@"public (?:required )?[\w<>?\[\], ()]+ (\w+) (?:\{ get; init; \}|=> )")]
    private static partial Regex Property();
}
