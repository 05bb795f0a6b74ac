using System.Globalization;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Redundancy;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class RedundancyTests
{
    private readonly World _world = World.WithOsds(0);

    private Pool Data => _world.Map.FindPool("data")!;

    [Theory]
    [InlineData("a", 1, "1 replica; the loss of a disk loses data")]
    [InlineData("aa", 2, "2 replicas on different disks; it survives the loss of a disk, but not of a host")]
    [InlineData("aaaa", 3, "3 replicas on different disks")]
    [InlineData("aab", 2, "2 replicas on different hosts, because the cluster has only 2 hosts")]
    [InlineData("abc", 3, "created pool 'data'")]
    public void A_new_pool_gets_the_best_redundancy_and_says_so(string hostOfEachDisk, int size, string message)
    {
        AddDisks(hostOfEachDisk);

        ChangeResult result = CreatePool("data");

        ErrorAssert.Mentions(result.Message, message);
        Assert.Equal(size, Data.Size);
        Assert.All(MapPgs(), osds => Assert.Equal(size, osds.Length));
        Assert.Null(FindCheck("POOL_WEAK_REDUNDANCY"));
        Assert.Equal(size == 1, FindCheck("TOO_FEW_OSDS") is not null);
    }

    [Fact]
    public void A_host_that_is_out_does_not_weaken_a_new_pool()
    {
        AddDisks("abc");
        _world.Command(new Command { OsdOut = new() { Osds = { 2 } } });

        CreatePool("data");

        Assert.Equal(3, Data.Size);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_pool_can_be_widened_from_a_large_host_to_small_ones_after_the_first_remedy(bool isRefusal)
    {
        CreatePoolOnLargeHost();
        Command widen = new() { PoolWiden = new() { Pools = { "data" } } };
        Assert.Equal(ErrorCode.PlacementImpossible, CheckSafety(widen, Observe())?.Code);

        Remedy[] remedies = isRefusal
            ? new RemedyCatalog(Observe()).ForRefusal(widen, ErrorCode.PlacementImpossible)
            : ListWideningRemedies(Observe());

        Assert.DoesNotContain(remedies, Widens);
        foreach (RemedyCommand command in remedies[0].Steps.Select(static step => step.Command))
        {
            Assert.Equal("osd crush reweight", command.Name);
            Reweight(command.Arguments[0].Value, command.Arguments[1].Value);
        }

        Assert.Null(CheckSafety(widen, Observe()));
        Assert.True(Widens(Assert.Single(ListWideningRemedies(Observe()))));
        Assert.Equal(CommandStatus.Ok, Widen("data").Status);
        Assert.All(MapPgs(), osds => Assert.Equal(3, osds.DistinctBy(GetHost).Count()));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Health_adds_disks_to_the_host_that_has_no_room_for_a_replica_before_it_widens(bool isFirstHostLarge)
    {
        CreatePoolOnLargeHost(weight: isFirstHostLarge ? "20" : "1");
        AddDisks("bb");
        Command widen = new() { PoolWiden = new() { Pools = { "data" } } };
        Assert.NotNull(CheckSafety(widen, ObserveLargePool()));

        Remedy[] remedies = ListWideningRemedies(ObserveLargePool());

        Assert.Equal(["Add a disk to c", "Add a host", "Delete data"], remedies.Select(static remedy => remedy.Title));
        AddDisks("cc");
        HealthInput grown = ObserveLargePool();
        Assert.Equal(CheckSafety(widen, grown) is null, ListWideningRemedies(grown).Any(Widens));
        Assert.DoesNotContain(ListWideningRemedies(grown), static remedy => remedy.Title == "Add a disk to c");
    }

    [Fact]
    public void Health_lifts_the_protection_of_the_size_before_it_widens()
    {
        AddDisks("a");
        CreatePool("data");
        Set("nosizechange", "true");
        AddDisks("bc");

        RemedyCommand command = Assert.Single(ListWideningRemedies(Observe())).Steps[0].Command;

        Assert.Equal("pool set", command.Name);
        Set(command.Arguments[1].Value, command.Arguments[2].Value);
        WidenIfHealthAdvises();
        Assert.Equal(3, Data.Size);
    }

    [Fact]
    public void Health_does_not_offer_to_widen_beyond_the_limit_on_PGs()
    {
        AddDisks("a");
        CreatePool("data");
        AddDisks("bc");

        Remedy[] remedies = ListWideningRemedies(Observe() with { MaxPgsPerOsd = Data.PgNum - 1 });

        Assert.Equal(["Add a host", "Add a disk"], remedies.Select(static remedy => remedy.Title));
    }

    [Fact]
    public void Health_reduces_the_weight_of_a_host_because_of_which_CRUSH_finds_too_few()
    {
        AddDisks("abc");
        CreatePool("data", new PoolCreate { PgNum = 64 });
        _world.Command(
            new Command
            {
                CrushReweight = new CrushReweight { Item = "osd.0", Weight = 60 },
            }
        );
        HealthInput input = RemedyExamples.CreateInput(_world, "active+undersized");
        PgId pg = _world.Map.EnumeratePgs().First(pg => _world.Map.MapPg(pg).Up.Length < 3);
        input = input with { Pgs = [input.Pgs[0] with { Pg = pg, Mapping = _world.Map.MapPg(pg) }] };

        Remedy first = new RemedyCatalog(input).For(new HealthCheck { Code = "TOO_FEW_OSDS" })[0];

        Assert.Equal(["osd.0", "1"], Assert.Single(first.Steps).Command.Arguments.Select(static a => a.Value));
        Assert.Null(first.Condition);
    }

    [Theory]
    [InlineData(2, "host", false)]
    [InlineData(3, "osd", false)]
    [InlineData(4, "host", false)]
    [InlineData(3, "host", true)]
    public void Weights_are_reduced_only_for_a_pool_that_cannot_use_them(int size, string domain, bool isAdvised)
    {
        AddDisks("abc");
        CreatePool("data", new PoolCreate { Size = 2 });
        foreach (string osd in (string[])["osd.0", "osd.1"])
        {
            _world.Command(
                new Command
                {
                    CrushReweight = new CrushReweight { Item = osd, Weight = 100 },
                }
            );
        }

        PoolCreate create = new()
        {
            Name = "new",
            Size = size,
            FailureDomain = domain,
        };
        RemedyCatalog catalog = new(RemedyExamples.CreateInput(_world, "active+clean"));
        Remedy first = catalog.ForRefusal(new Command { PoolCreate = create }, ErrorCode.PlacementImpossible)[0];

        Assert.Equal(isAdvised, first.Title.Contains("weight", StringComparison.Ordinal));
        Assert.DoesNotContain("weight", catalog.For(new HealthCheck { Code = "TOO_FEW_OSDS" })[0].Title);
        if (isAdvised)
        {
            ErrorAssert.Mentions(first.Condition.Text, "(data)");
            ErrorAssert.Mentions(first.Steps[0].Description, "100");
        }
    }

    [Theory]
    [InlineData("aa")]
    [InlineData("aab")]
    public void A_size_that_was_asked_for_is_never_reduced(string hostOfEachDisk)
    {
        AddDisks(hostOfEachDisk);
        Assert.Equal(ErrorCode.PlacementImpossible, CreatePool("data", new PoolCreate { Size = 3 }).Code);
    }

    [Theory]
    [InlineData("a", "aa", "b", "c")]
    [InlineData("a", "bc")]
    [InlineData("aa", "b", "b", "cd")]
    [InlineData("aaa", "bbbccc")]
    [InlineData("ab", "c")]
    public void Following_health_leads_to_three_replicas_on_three_hosts(string firstDisks, params string[] additions)
    {
        AddDisks(firstDisks);
        CreatePool("data");
        foreach (string disks in additions)
        {
            AddDisks(disks);
            int minSize = Data.MinSize;

            WidenIfHealthAdvises();

            Assert.True(Data.MinSize <= minSize, "widening must not block I/O");
            Assert.Null(FindCheck("POOL_WEAK_REDUNDANCY"));
            RunMinSizePolicy(completeReplicas: Data.Size);
        }

        Assert.Equal((3, 2), (Data.Size, Data.MinSize));
        Assert.Equal(0ul, PoolOptions.DesiredSize.GetNumericValue(Data));
        Assert.All(MapPgs(), osds => Assert.Equal(3, osds.Select(GetHost).Distinct().Count()));
    }

    [Fact]
    public void The_minimum_size_rises_only_when_the_new_replicas_are_complete()
    {
        AddDisks("a");
        CreatePool("data");
        AddDisks("bc");
        Widen("data");

        RunMinSizePolicy(completeReplicas: 1);
        Assert.Equal(1, Data.MinSize);

        RunMinSizePolicy(completeReplicas: 3);
        Assert.Equal(2, Data.MinSize);

        Set("min_size", "1");
        RunMinSizePolicy(completeReplicas: 3);
        Assert.Equal(1, Data.MinSize);
    }

    [Fact]
    public void Health_says_that_widening_to_two_hosts_drops_the_third_replica()
    {
        AddDisks("aaa");
        CreatePool("data");
        AddDisks("b");

        Remedy widen = FindCheck("POOL_WEAK_REDUNDANCY")!.Remedies[^1];

        Assert.Equal(RemedyRisk.ReducesRedundancy, widen.Risk);
        ErrorAssert.Mentions(Widen("data").Message, "2 replicas", "min_size");
    }

    [Fact]
    public void A_size_that_the_administrator_has_set_is_left_alone()
    {
        AddDisks("ab");
        CreatePool("data");
        Set("size", "2");
        AddDisks("c");

        Assert.Null(FindCheck("POOL_WEAK_REDUNDANCY"));
    }

    [Fact]
    public void An_erasure_coded_pool_moves_to_hosts_once_each_shard_can_have_one()
    {
        AddDisks("aaa");
        PoolCreate erasure = new()
        {
            Kind = PoolKind.Erasure,
            Size = 3,
            DataShards = 2,
        };
        ErrorAssert.Mentions(CreatePool("data", erasure).Message, "3 shards on different disks");

        AddDisks("b");
        Assert.Null(FindCheck("POOL_WEAK_REDUNDANCY"));

        AddDisks("c");
        WidenIfHealthAdvises();
        Assert.All(MapPgs(), osds => Assert.Equal(3, osds.Select(GetHost).Distinct().Count()));
    }

    [Fact]
    public void Several_pools_are_widened_together_or_not_at_all()
    {
        AddDisks("aaa");
        CreatePool("data");
        CreatePool("logs");
        AddDisks("bc");
        Pool before = Data;

        Assert.Equal(ErrorCode.PoolNotFound, Widen("data", "typo").Code);
        Assert.Equal(before, Data);

        WidenIfHealthAdvises();
        Assert.Null(FindCheck("POOL_WEAK_REDUNDANCY"));
    }

    /// <summary>Adds one OSD for each letter, on the host with that name.</summary>
    private void AddDisks(string hostOfEachDisk)
    {
        foreach (char host in hostOfEachDisk)
        {
            int osd = _world.Map.Osds.Length;
            _world.Command(new Command { OsdCreate = new() { Uuid = WireGuid.Write(World.GetUuid(osd)) } });
            _world.Apply(new Change { OsdBooted = World.CreateBoot(osd, host: $"{host}") });
        }
    }

    /// <summary>Creates a pool on the three disks of host a, and then adds the hosts b and c with one disk each.</summary>
    private void CreatePoolOnLargeHost(string weight = "20")
    {
        AddDisks("aaa");
        Assert.Equal(CommandStatus.Ok, CreatePool("data", new PoolCreate { PgNum = 64 }).Status);
        AddDisks("bc");
        foreach (int osd in (int[])[0, 1, 2])
        {
            Reweight($"osd.{osd}", weight);
        }
    }

    private void Reweight(string osd, string weight)
    {
        CrushReweight reweight = new() { Item = osd, Weight = double.Parse(weight, CultureInfo.InvariantCulture) };
        Assert.Equal(CommandStatus.Ok, _world.Command(new Command { CrushReweight = reweight }).Status);
    }

    /// <summary>Returns an input in which all PGs are clean, and a whole replica of the pool fills 120% of a disk.</summary>
    private HealthInput ObserveLargePool()
    {
        HealthInput input = Observe();
        const double ReplicaPercent = 120;
        foreach (OsdId osd in Enumerable.Range(0, _world.Map.Osds.Length).Select(static id => new OsdId(id)))
        {
            double share = (double)input.Pgs.Count(view => view.Mapping.Up.Contains(osd)) / input.Pgs.Count;
            OsdStat report = new()
            {
                Osd = osd.Value,
                UpFrom = _world.Osd(osd.Value).UpFrom.Value,
                CapacityBytes = 100_000 * (ulong)FixedPoint.ToDouble(_world.Map.Crush.Tree.GetWeight(osd.Value)!.Value),
                UsedBytes = (ulong)(1000 * ReplicaPercent * share),
            };
            input.Stats.Record(_world.Map, report, [], nowMs: 0);
        }

        return input;
    }

    /// <summary>Returns an input in which all PGs are clean.</summary>
    private HealthInput Observe() =>
        RemedyExamples.CreateInput(_world, "active+clean") with
        {
            Pgs = ListViews(completeReplicas: Data.Size),
        };

    private ChangeResult? CheckSafety(Command command, HealthInput input) =>
        SafetyPolicy.Check(_world.State, _world.Change(command), new(input.Pgs, [.. input.Stats.Osds], []));

    private static Remedy[] ListWideningRemedies(HealthInput input) =>
        [.. HealthEvaluator.Evaluate(input).Checks.Single(static c => c.Code == "POOL_WEAK_REDUNDANCY").Remedies];

    private static bool Widens(Remedy remedy) => remedy.Steps.Any(static step => step.Command?.Name == "pool widen");

    private ChangeResult CreatePool(string name, PoolCreate? create = null)
    {
        create ??= new PoolCreate();
        create.Name = name;
        PoolDefaults defaults = new(Size: 3, MinSize: 0, PgNum: 8);
        return _world.Command(defaults.ApplyTo(new Command { PoolCreate = create }, _world.Map));
    }

    private void Set(string variable, string value)
    {
        PoolSet set = new()
        {
            Pool = "data",
            Variable = variable,
            Value = value,
        };
        Assert.Equal(CommandStatus.Ok, _world.Command(new Command { PoolSet = set }).Status);
    }

    private ChangeResult Widen(params string[] pools) =>
        _world.Command(new Command { PoolWiden = new() { Pools = { pools } } });

    private void WidenIfHealthAdvises()
    {
        HealthCheck? check = FindCheck("POOL_WEAK_REDUNDANCY");
        if (check is null)
        {
            return;
        }

        RemedyCommand command = Assert.Single(check.Remedies[^1].Steps).Command;
        Assert.Equal("pool widen", command.Name);
        Assert.Equal(CommandStatus.Ok, Widen([.. command.Arguments.Select(static a => a.Value)]).Status);
    }

    private List<PgView> ListViews(int completeReplicas)
    {
        List<PgView> views = [];
        foreach (PgId pg in _world.Map.EnumeratePgs())
        {
            PgMapping mapping = _world.Map.MapPg(pg);
            PgStat stat = new() { CompleteReplicas = { mapping.Acting.Take(completeReplicas).Select(o => o.Value) } };
            views.Add(new PgView(pg, stat, "active+clean", PgStates.Active | PgStates.Clean, mapping));
        }

        return views;
    }

    private void RunMinSizePolicy(int completeReplicas)
    {
        List<PgView> views = ListViews(completeReplicas);
        foreach (Command command in MinSizePolicy.Evaluate(_world.Map, () => views))
        {
            Assert.Equal(CommandStatus.Ok, _world.Command(command).Status);
        }
    }

    private HealthCheck? FindCheck(string code)
    {
        HealthReport report = HealthEvaluator.Evaluate(RemedyExamples.CreateInput(_world, "active+clean"));
        return report.Checks.SingleOrDefault(check => check.Code == code);
    }

    private IEnumerable<OsdId[]> MapPgs() => _world.Map.EnumeratePgs().Select(pg => _world.Map.MapPg(pg).Up.ToArray());

    private int GetHost(OsdId osd) => _world.Map.Crush.Tree.GetParents(osd.Value)[0];
}
