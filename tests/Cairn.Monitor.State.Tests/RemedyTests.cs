using System.Text.RegularExpressions;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;

namespace Cairn.Monitor.State.Tests;

public sealed partial class RemedyTests
{
    internal static readonly string Root = FindRoot(AppContext.BaseDirectory);
    private static readonly string[] Codes = [.. HealthCodes.All.Keys, "CLIENT_CERTIFICATE_EXPIRING"];

    /// <summary>Returns the remedies of a check as the command line shows them.</summary>
    public static string Render(HealthCheck check) =>
        string.Join('\n', new RemedyListFormatter().Format(check.Code, check.Remedies));

    [Fact]
    public void Every_check_has_remedies_and_lists_the_safest_first() => Assert.All(Codes, static code =>
        {
            foreach (Remedy[] remedies in RemedyExamples.For(code))
            {
                RemedyRisk[] risks = [.. remedies.Select(static remedy => remedy.Risk)];
                Assert.NotEmpty(remedies);
                Assert.Equal(risks.Order(), risks);
                Assert.All(remedies, static remedy => Assert.NotEmpty(remedy.Steps));
            }
        });

    [Fact]
    public void The_guide_lists_the_remedies_of_each_check()
    {
        string path = Path.Combine(Root, "docs/health.md");
        string guide = File.ReadAllText(path);
        RemedyListFormatter formatter = new();

        string expected = Section().Replace(guide, section => RenderSection(section, formatter));
        expected = ErrorList().Replace(expected, _ => RenderErrors(formatter));

        if (Environment.GetEnvironmentVariable("CAIRN_REWRITE_DOCS") == "1")
        {
            File.WriteAllText(path, expected);
            return;
        }

        Assert.True(expected == guide, "docs/health.md is out of date; run this test with CAIRN_REWRITE_DOCS=1");
    }

    /// <summary>RemedyCommandTests parses the commands in the guide, so a command without an example escapes it.</summary>
    [Fact]
    public void Every_command_in_the_source_has_an_example()
    {
        IEnumerable<string> inSource = Directory
            .GetFiles(Path.Combine(Root, "src/core/Cairn.Monitor.State/Remedies"))
            .SelectMany(static file => CommandName().Matches(File.ReadAllText(file)))
            .Select(static match => match.Groups[1].Value);
        IEnumerable<string?> inExamples = Codes
            .SelectMany(RemedyExamples.For)
            .Concat(RemedyExamples.ForErrors().Select(static error => error.Remedies))
            .SelectMany(static remedies => remedies.SelectMany(static remedy => remedy.Steps))
            .Select(static step => step.Command?.Name);

        Assert.Empty(inSource.Except(inExamples));
    }

    [Theory]
    [InlineData("active+clean", RemedyRisk.None, false)]
    [InlineData("active+undersized+degraded", RemedyRisk.ReducesRedundancy, false)]
    [InlineData("undersized+degraded+peered", RemedyRisk.ReducesRedundancy, true)]
    [InlineData("down", RemedyRisk.LosesData, true)]
    [InlineData("incomplete", RemedyRisk.LosesData, true)]
    [InlineData("stale+active+clean", RemedyRisk.LosesData, true)]
    [InlineData("active+recovery_unfound+degraded", RemedyRisk.LosesData, true)]
    public void Replacing_a_down_OSD_comes_last_and_its_risk_follows_the_PGs(string pgs, RemedyRisk risk, bool isLost)
    {
        World world = RemedyExamples.CreateWorld();
        world.MarkDown(1);

        HealthCheck check = Evaluate(RemedyExamples.CreateInput(world, pgs), "OSD_DOWN");

        Assert.Equal("Start osd.1", check.Remedies[0].Title);
        Remedy last = check.Remedies[^1];
        string?[] commands = [.. last.Steps.Select(static step => step.Command?.Name)];
        Assert.Contains("osd replace", commands);
        Assert.Equal(isLost, commands.Contains("osd lost"));
        Assert.Equal(risk, last.Risk);
        Assert.NotNull(last.Condition);
    }

    [Fact]
    public void With_many_OSDs_down_the_list_is_bounded_and_offers_to_start_each_one_that_is_named()
    {
        World world = World.WithOsds(60);
        world.CreatePool("data");
        for (int osd = 0; osd < 55; osd++)
        {
            world.MarkDown(osd);
        }

        HealthCheck check = Evaluate(RemedyExamples.CreateInput(world, "down"), "OSD_DOWN");

        IEnumerable<Remedy> safe = check.Remedies.TakeWhile(static remedy => remedy.Risk == RemedyRisk.None);
        Assert.Equal(check.Subjects.Select(static osd => $"Start {osd.Name}"), safe.Select(static r => r.Title));
        Assert.Equal(53, check.Remedies.Count);
    }

    [Fact]
    public void A_PG_whose_OSDs_have_left_the_map_gets_a_way_to_find_them()
    {
        HealthInput input = RemedyExamples.CreateInput(RemedyExamples.CreateWorld(), "incomplete");

        Remedy remedy = Assert.Single(Evaluate(input, "PG_AVAILABILITY").Remedies);

        Assert.Equal("pg query", remedy.Steps[0].Command.Name);
    }

    [Fact]
    public void A_former_member_that_does_not_reply_to_a_peering_PG_is_reconnected()
    {
        World world = World.WithOsds(4);
        world.CreatePool("data");
        HealthInput input = RemedyExamples.CreateInput(world, "peering");
        PgMapping mapping = input.Pgs[0].Mapping;
        OsdId former = Enumerable.Range(0, 4).Select(static id => new OsdId(id)).Except(mapping.Up).Single();
        input.Pgs[0].Stat!.BlockedBy.Add([mapping.Up[^1].Value, former.Value]);

        Remedy[] remedies = new Remedies.RemedyCatalog(input).For(new HealthCheck { Code = "PG_AVAILABILITY" });

        string reconnect = $"Reconnect {former} to {mapping.ActingPrimary}";
        Assert.Equal(["Wait for peering", reconnect], remedies.Select(static remedy => remedy.Title));
    }

    [Fact]
    public void Replacing_an_OSD_with_orphaned_PGs_loses_data_whichever_check_advises_it()
    {
        HealthInput input = RemedyExamples.WithOrphanedPgs();
        var check = new HealthCheck { Code = "OSD_SLOW_DISK", Subjects = { new HealthSubject { Name = "osd.1" } } };

        Remedy[] replacements = Array.FindAll(new Remedies.RemedyCatalog(input).For(check), IsReplacement);

        Assert.Equal([RemedyRisk.LosesData, RemedyRisk.LosesData], replacements.Select(static r => r.Risk));

        static bool IsReplacement(Remedy remedy) => remedy.Steps[0].Command?.Name == "osd replace";
    }

    [Fact]
    public void Unfound_objects_of_an_erasure_coded_PG_can_only_be_deleted()
    {
        World world = World.WithOsds(4);
        world.CreateErasurePool("data", k: 2, m: 2);
        HealthInput input = RemedyExamples.CreateInput(world, "active+recovery_unfound+degraded");

        Remedy remedy = Assert.Single(Evaluate(input, "OBJECT_UNFOUND").Remedies);

        Assert.StartsWith("Delete", remedy.Title, StringComparison.Ordinal);
        Assert.Equal("loss ls", remedy.Steps[0].Command.Name);
        Assert.DoesNotContain(Evaluate(input, "PG_DEGRADED").Remedies, static r => r.Title == "Wait for recovery");
    }

    [Fact]
    public void Unfound_objects_of_a_replicated_PG_are_deleted_only_after_a_revert_has_failed()
    {
        World world = RemedyExamples.CreateWorld();
        HealthInput input = RemedyExamples.CreateInput(world, "active+recovery_unfound+degraded");

        Remedy delete = Evaluate(input, "OBJECT_UNFOUND").Remedies[^1];

        Assert.StartsWith("Delete", delete.Title, StringComparison.Ordinal);
        Assert.Equal((ConditionKind.RevertFailed, "1.0"), (delete.Condition.Kind, delete.Condition.Subject));
    }

    [Theory]
    [InlineData(2, RemedyRisk.None)]
    [InlineData(3, RemedyRisk.LosesData)]
    public void A_repair_is_advised_only_while_it_can_resolve_an_error(ulong unrepairable, RemedyRisk risk)
    {
        HealthInput input = RemedyExamples.CreateInput(RemedyExamples.CreateWorld(), "active+clean+inconsistent");
        PgStat stat = input.Pgs[0].Stat!;
        stat.ScrubErrors = 3;
        stat.ScrubErrorsByOsd.Add(new ScrubErrorCount { Osd = 1, Errors = 3 });
        stat.UnrepairableScrubErrors = unrepairable;

        Assert.Equal(risk, Assert.Single(Evaluate(input, "PG_DAMAGED").Remedies).Risk);
        bool repairsOsd = Evaluate(input, "OSD_SCRUB_ERRORS")
            .Remedies.Any(static r => r.Title == "Repair the PGs of osd.1");
        Assert.Equal(risk == RemedyRisk.None, repairsOsd);
    }

    [Fact]
    public void A_destroyed_OSD_can_be_marked_out_while_PGs_are_inactive()
    {
        World world = RemedyExamples.CreateWorld();
        world.MarkDown(1);
        world.Command(
            new Maps.Commands.Command
            {
                OsdDestroy = new() { Osd = 1, Confirm = true },
            }
        );

        HealthCheck check = Evaluate(RemedyExamples.CreateInput(world, "undersized+degraded+peered"), "OSD_DOWN");

        Assert.Contains(check.Remedies, static remedy => remedy.Title == "Mark osd.1 out");
    }

    private static HealthCheck Evaluate(HealthInput input, string code) =>
        HealthEvaluator.Evaluate(input).Checks.Single(check => check.Code == code);

    private static string RenderSection(Match section, RemedyListFormatter formatter)
    {
        string code = section.Groups["code"].Value;
        IEnumerable<Remedy> all = RemedyExamples.For(code).SelectMany(static remedies => remedies);
        IEnumerable<Remedy> distinct = all.Distinct().OrderBy(static remedy => remedy.Risk);
        string list = string.Join('\n', formatter.Format(code, distinct));

        const string Marker = "<!-- remedies: generated by RemedyTests -->";
        string prose = section.Value.Split(Marker)[0].TrimEnd();
        string separator = section.Value.EndsWith("\n\n", StringComparison.Ordinal) ? "\n" : "";
        return $"{prose}\n\n{Marker}\n\n```text\n{list}\n```\n{separator}";
    }

    private static string RenderErrors(RemedyListFormatter formatter)
    {
        List<string> lists = [];
        foreach (var errors in RemedyExamples.ForErrors().GroupBy(static error => error.Code, static e => e.Remedies))
        {
            IEnumerable<Remedy> all = errors.SelectMany(static remedies => remedies);
            IEnumerable<Remedy> distinct = all.Distinct().OrderBy(static remedy => remedy.Risk);
            lists.Add(string.Join('\n', [errors.Key, .. formatter.Format(errors.Key, distinct)]));
        }

        return string.Join("\n\n", lists);
    }

    private static string FindRoot(string directory) =>
        File.Exists(Path.Combine(directory, "Cluster.sln")) ? directory : FindRoot(Path.GetDirectoryName(directory)!);

    [GeneratedRegex(@"^### (?<code>[A-Z_]+)\n.*?(?=^##|\z)", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex Section();

    [GeneratedRegex(
        @"(?<=<!-- errors: generated by RemedyTests -->\n\n```text\n).*?(?=\n```)",
        RegexOptions.Singleline
    )]
    private static partial Regex ErrorList();

    [GeneratedRegex(@"\bRun\(\s*""([^""]+)""")]
    private static partial Regex CommandName();
}
