using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

public sealed class HostLossHealthTests
{
    private readonly ClusterStats _stats = new();

    [Theory]
    [InlineData(3, "host0", "host0")]
    [InlineData(3, "host0 host1", "host0 host1")]
    [InlineData(3, "host0 host0 host1", "host0")]
    [InlineData(3, "host0 host1 host2", "")]
    [InlineData(3, "host0 host0 host1 host1 host2", "")]
    [InlineData(2, "host0", "host0")]
    [InlineData(2, "host0 host1 host2", "")]
    [InlineData(1, "host0", "")]
    public void Each_host_whose_loss_would_end_the_quorum_is_named(int osdHosts, string monitorHosts, string expected)
    {
        World world = World.WithOsds(osdHosts);
        Report(world, static osd => new OsdStat { Host = $"host{osd}" });

        string[] detail = GetDetail(world, "MON_NO_REDUNDANCY", monitorHosts.Split(' '));

        IEnumerable<string> named = detail.Select(static line => line.Split(',')[0].Split(' ')[^1]);
        Assert.Equal(expected, string.Join(' ', named));
    }

    [Fact]
    public void One_monitor_is_enough_for_a_development_cluster_that_simulates_hosts()
    {
        World world = World.WithOsds(3);
        Report(world, static _ => new OsdStat { Host = "laptop" });
        Assert.Empty(GetDetail(world, "MON_NO_REDUNDANCY", "laptop"));
    }

    [Fact]
    public void One_monitor_is_enough_for_the_containers_of_one_host()
    {
        World world = World.WithOsds(3, perHost: 3);
        Report(world, static osd => new OsdStat { Host = $"pod{osd}" });
        Assert.Empty(GetDetail(world, "MON_NO_REDUNDANCY", "pod9"));
    }

    [Theory]
    [InlineData(1, false)]
    [InlineData(2, true)]
    [InlineData(3, true)]
    public void A_rule_that_ignores_hosts_is_reported_once_there_are_several(int hosts, bool isReported)
    {
        World world = World.WithOsds(3 * hosts, perHost: 3);
        CreateRule(world, "byosd", "osd");
        PoolCreate create = new()
        {
            Name = "data",
            PgNum = 8,
            Size = 3,
            CrushRule = "byosd",
        };
        Assert.Equal(CommandStatus.Ok, world.Command(new Command { PoolCreate = create }).Status);

        Assert.Equal(isReported, GetDetail(world, "POOL_WEAK_REDUNDANCY").Length > 0);
    }

    [Fact]
    public void A_rule_for_hosts_clears_the_warning_about_the_failure_domain()
    {
        World world = World.WithOsds(6, perHost: 2);
        world.CreatePool("data");
        CreateRule(world, "byosd", "osd");
        SetRule(world, "byosd");
        Assert.Single(GetDetail(world, "POOL_WEAK_REDUNDANCY"));
        HealthReport report = HealthEvaluator.Evaluate(RemedyExamples.CreateInput(world, "active+clean"));
        string remedies = RemedyTests.Render(report.Checks.Single(static c => c.Code == "POOL_WEAK_REDUNDANCY"));
        ErrorAssert.Mentions(remedies, "cairn pool widen data");

        CreateRule(world, "byhost", "host");
        SetRule(world, "byhost");

        Assert.Empty(GetDetail(world, "POOL_WEAK_REDUNDANCY"));
    }

    [Theory]
    [InlineData(4, 67, false)]
    [InlineData(4, 68, true)]
    [InlineData(10, 80, false)]
    [InlineData(10, 82, true)]
    [InlineData(3, 84, false)] // Three replicas have no other host to recover on.
    public void The_other_hosts_need_room_for_the_data_of_one(int hosts, ulong usedPercent, bool isReported)
    {
        World world = World.WithOsds(2 * hosts, perHost: 2);
        world.CreatePool("data");
        Report(world, _ => new OsdStat { UsedBytes = usedPercent, CapacityBytes = 100 });

        Assert.Equal(isReported, GetDetail(world, "LOW_RECOVERY_SPACE").Length > 0);
    }

    [Fact]
    public void The_room_for_recovery_is_judged_by_the_largest_host()
    {
        World world = World.WithOsds(5);
        world.CreatePool("data");
        double doubleWeight = 2.0 * world.Map.Crush.Tree.GetWeight(4)!.Value / OsdState.FullWeight;
        world.Command(
            new Command
            {
                CrushReweight = new() { Item = "osd.4", Weight = doubleWeight },
            }
        );
        Report(world, static _ => new OsdStat { UsedBytes = 62, CapacityBytes = 100 });

        string detail = Assert.Single(GetDetail(world, "LOW_RECOVERY_SPACE"));

        ErrorAssert.Mentions(detail, "the loss of host4", "93% full");
    }

    private static void CreateRule(World world, string name, string failureDomain)
    {
        CrushRuleCreate create = new()
        {
            Name = name,
            Root = "default",
            FailureDomain = failureDomain,
        };
        Assert.Equal(CommandStatus.Ok, world.Command(new Command { CrushRuleCreate = create }).Status);
    }

    private static void SetRule(World world, string rule)
    {
        PoolSet set = new()
        {
            Pool = "data",
            Variable = "crush_rule",
            Value = rule,
        };
        Assert.Equal(CommandStatus.Ok, world.Command(new Command { PoolSet = set }).Status);
    }

    private void Report(World world, Func<int, OsdStat> createReport)
    {
        for (int osd = 0; osd < world.Map.Osds.Length; osd++)
        {
            OsdStat report = createReport(osd);
            report.Osd = osd;
            report.UpFrom = world.Osd(osd).UpFrom.Value;
            _stats.Record(world.Map, report, [], world.NowMs);
        }
    }

    private string[] GetDetail(World world, string code, params string[] monitorHosts)
    {
        Dictionary<string, MonitorStat> monitorStats = [];
        foreach (string host in monitorHosts)
        {
            monitorStats.Add($"m{monitorStats.Count}", new MonitorStat { Host = host });
        }

        string[] monitors = [.. monitorStats.Keys];
        HealthInput input = new(world.State, world.Map, [], _stats, monitors, monitors, 3, LeaderForMs: 60_000)
        {
            MonitorStats = monitorStats,
        };
        IEnumerable<HealthCheck> checks = HealthEvaluator.Evaluate(input).Checks.Where(check => check.Code == code);
        return [.. checks.SelectMany(static check => check.Detail)];
    }
}
