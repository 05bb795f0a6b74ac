using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class RefusalRemedyTests
{
    private const string Degraded = "active+undersized+degraded";

    private readonly World _world = RemedyExamples.CreateWorld();

    [Fact]
    public void Stopping_a_second_OSD_is_answered_with_starting_the_first()
    {
        _world.MarkDown(1);
        Command stop = new() { OsdDown = new() { Osds = { 2 } } };

        Remedy[] remedies = GetRemediesOfRefusal(stop, Degraded);

        Assert.Equal("Start osd.1", remedies[0].Title);
        Assert.Equal(RemedyRisk.InterruptsIo, remedies[^1].Risk);
        Assert.All(remedies[..^1], static remedy => Assert.Equal(RemedyRisk.None, remedy.Risk));

        _world.Reboot(1);
        Assert.Null(Check(stop, "active+clean"));
    }

    [Theory]
    [InlineData(1, false)]
    [InlineData(2, true)]
    public void Marking_a_down_OSD_out_is_offered_unless_that_is_what_was_refused(int refusedOsd, bool isOffered)
    {
        _world.MarkDown(1);
        Command markOut = new() { OsdOut = new() { Osds = { refusedOsd } } };

        Remedy[] remedies = CreateCatalog(Degraded).ForRefusal(markOut, ErrorCode.InsufficientCapacity);

        Assert.Equal("Start osd.1", remedies[0].Title);
        Assert.Equal(isOffered, remedies.Any(static remedy => remedy.Title == "Mark osd.1 out"));
    }

    [Fact]
    public void Skipping_the_check_for_destroying_an_OSD_is_labeled_as_losing_data()
    {
        _world.MarkDown(1);

        Remedy[] remedies = GetRemediesOfRefusal(new Command { OsdDestroy = new() { Osd = 1 } }, "down");

        Assert.Equal(RemedyRisk.LosesData, remedies[^1].Risk);
    }

    [Fact]
    public void A_disk_that_cannot_be_drained_can_be_replaced_as_the_remedy_says()
    {
        OperationStart start = new() { Kind = OperationKind.Replace, Osds = { 1 } };
        Command replace = new() { OperationStart = start };

        Remedy last = GetRemediesOfRefusal(replace, "active+clean")[^1];

        Assert.Equal("cairn osd replace osd.1 --now", RemedyFormatter.FormatCommandLine(last.Steps[0]));
        start.SkipDrain = true;
        Assert.Null(Check(replace, "active+clean"));
    }

    [Fact]
    public void A_replacement_that_an_inconsistent_PG_prevents_needs_a_repair_instead_of_more_replicas()
    {
        HealthInput input = RemedyExamples.CreateInput(_world, "active+clean+inconsistent");
        input.Pgs[0].Stat!.ScrubErrors = 1;
        Command replace = new()
        {
            OperationStart = new() { Kind = OperationKind.Replace, Osds = { 1 } },
        };

        Remedy[] remedies = new RemedyCatalog(input).ForRefusal(replace, ErrorCode.UnsafeToStop);

        Assert.Equal("Repair the inconsistent PGs", Assert.Single(remedies).Title);
    }

    [Fact]
    public void A_drain_has_remedies_only_while_something_blocks_it()
    {
        OperationRecord drain = new() { Id = 3, Kind = OperationKind.Drain };
        Assert.Empty(CreateCatalog("active+remapped+backfilling").ForWaiting(drain));

        _world.Command(new Command { ChangeFlags = new() { Set = { "nobackfill" } } });

        Remedy[] remedies = CreateCatalog("active+remapped+backfill_wait").ForWaiting(drain);
        Assert.Equal(["Unset nobackfill", "Cancel operation 3"], remedies.Select(static remedy => remedy.Title));
    }

    [Theory]
    [InlineData("a", "b c", true)]
    [InlineData("a b", "c", false)]
    public void Promoting_a_monitor_is_offered_only_if_a_majority_is_silent(
        string running,
        string silent,
        bool isOffered
    )
    {
        Remedy[] remedies = QuorumRemedies.For(running.Split(' '), silent.Split(' '));

        Assert.Equal(isOffered, remedies.Any(static remedy => remedy.Risk == RemedyRisk.LosesData));
        Assert.Equal(RemedyRisk.None, remedies[0].Risk);
    }

    [Fact]
    public void Linking_an_OSD_into_a_second_host_is_refused_because_it_would_get_two_shards_of_a_PG()
    {
        _world.CreateErasurePool("coded", k: 2, m: 1);
        CrushLocation root = new() { Type = "root", Name = "default" };
        CrushAddBucket addHost = new()
        {
            Name = "ghost",
            Type = "host",
            Location = { root },
        };
        _world.Command(new Command { CrushAddBucket = addHost });
        CrushLink link = new()
        {
            Item = "osd.0",
            Location =
            {
                new CrushLocation { Type = "host", Name = "ghost" },
            },
        };

        PgView first = RemedyExamples.CreateInput(_world, "active+clean").Pgs[0];
        PgView[] pgs =
        [
            .. _world.Map.EnumeratePgs().Select(pg => first with { Pg = pg, Mapping = _world.Map.MapPg(pg) }),
        ];

        Change change = _world.Change(new Command { CrushLink = link });
        ChangeResult? refusal = SafetyPolicy.Check(_world.State, change, new ClusterObservation(pgs, [], []));

        ErrorAssert.Mentions(refusal!.Message, "the same OSD twice");
    }

    private RemedyCatalog CreateCatalog(string pgState) => new(RemedyExamples.CreateInput(_world, pgState));

    private ChangeResult? Check(Command command, string pgState)
    {
        HealthInput input = RemedyExamples.CreateInput(_world, pgState);
        return SafetyPolicy.Check(_world.State, _world.Change(command), new ClusterObservation(input.Pgs, [], []));
    }

    private Remedy[] GetRemediesOfRefusal(Command command, string pgState)
    {
        ErrorCode code = Check(command, pgState)!.Code!.Value;
        Assert.True(RemedyCatalog.HasRemedies(code));
        return CreateCatalog(pgState).ForRefusal(command, code);
    }
}
