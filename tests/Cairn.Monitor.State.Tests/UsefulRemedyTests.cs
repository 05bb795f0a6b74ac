using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

/// <summary>Remedies that cannot help are not offered, and those that are needed have the right risk.</summary>
public sealed class UsefulRemedyTests
{
    [Theory]
    [InlineData("down", new[] { 0, 1 }, RemedyRisk.LosesData)]
    [InlineData("down", new[] { 0, 2 }, RemedyRisk.ReducesRedundancy)]
    [InlineData("incomplete", new int[0], RemedyRisk.LosesData)]
    [InlineData("active+recovery_unfound", new[] { 0, 2 }, RemedyRisk.ReducesRedundancy)]
    public void Giving_up_an_OSD_loses_data_only_if_a_PG_may_need_it(string state, int[] holders, RemedyRisk risk)
    {
        HealthInput input = RemedyExamples.CreateInput(CreateWorldWithDownOsd(), state);
        input.Pgs[0].Stat!.PossibleHolders.AddRange(holders);

        Remedy replace = List(input, "OSD_DOWN", "osd.1")[^1];

        Assert.Equal("osd lost", replace.Steps[0].Command.Name);
        Assert.Equal(risk, replace.Risk);
    }

    [Fact]
    public void An_OSD_that_is_out_may_have_an_old_copy_of_any_PG_that_lacks_data()
    {
        World world = CreateWorldWithDownOsd();
        world.Command(
            new Command
            {
                OsdOut = new() { Osds = { 1 }, Force = true },
            }
        );
        HealthInput input = RemedyExamples.CreateInput(world, "incomplete");
        input.Pgs[0].Stat!.PossibleHolders.AddRange([0, 2]);

        Assert.Equal(RemedyRisk.LosesData, List(input, "OSD_DOWN", "osd.1")[^1].Risk);
    }

    [Fact]
    public void While_a_PG_is_peering_a_replacement_waits_for_it_instead_of_giving_up_the_OSD()
    {
        HealthInput input = RemedyExamples.CreateInput(CreateWorldWithDownOsd(), "peering");

        Remedy replace = List(input, "OSD_DOWN", "osd.1")[^1];

        Assert.Equal("osd replace", replace.Steps[0].Command.Name);
        Assert.Equal(RemedyRisk.ReducesRedundancy, replace.Risk);
    }

    [Fact]
    public void An_OSD_that_a_broken_link_keeps_down_is_started_only_if_it_is_not_running()
    {
        HealthInput input = RemedyExamples.CreateInput(CreateWorldWithDownOsd(), "active+undersized+degraded");
        OsdState held = input.Map.Osds[1]! with { Hold = new OsdHold([new OsdId(0)], IsConfirmed: true) };
        input = input with { Map = input.Map with { Osds = input.Map.Osds.SetItem(1, held) } };

        Remedy start = List(input, "OSD_DOWN", "osd.1").Single(static remedy => remedy.Title == "Start osd.1");

        Assert.Equal(ConditionKind.DaemonStopped, start.Condition.Kind);
    }

    [Fact]
    public void The_host_of_a_destroyed_OSD_can_be_replaced_by_another()
    {
        World world = CreateWorldWithDownOsd();
        world.Command(
            new Command
            {
                OsdDestroy = new() { Osd = 1, Confirm = true },
            }
        );

        Assert.Contains("Add a host", GetTitles(CreateInput(world), "OSD_DOWN", "osd.1"));
    }

    [Fact]
    public void A_pool_that_needs_another_host_gets_a_disk_only_in_a_host_without_one()
    {
        World world = CreateWorldWithDownOsd();
        world.Command(
            new Command
            {
                OsdOut = new() { Osds = { 1 }, Force = true },
            }
        );

        Assert.Equal(["Add a host", "Add a disk to host1"], GetTitles(CreateInput(world), "TOO_FEW_OSDS"));
    }

    /// <summary>A disk in the largest host would add no room for the loss of that host.</summary>
    [Fact]
    public void An_OSD_that_is_kept_down_can_be_started_or_reconnected_however_many_others_are_down()
    {
        World world = World.WithOsds(6);
        world.CreatePool("data");
        for (int osd = 0; osd < 4; osd++)
        {
            world.MarkDown(osd);
        }

        HealthInput input = RemedyExamples.CreateInput(world, "down");
        OsdState held = input.Map.Osds[3]! with { Hold = new OsdHold([new OsdId(5)], IsConfirmed: true) };
        input = input with { Map = input.Map with { Osds = input.Map.Osds.SetItem(3, held) } };

        string[] titles = GetTitles(input, "PG_AVAILABILITY");

        Assert.Contains("Start osd.3", titles);
        Assert.Contains("Reconnect osd.3", titles);
    }

    [Fact]
    public void A_lack_of_space_is_relieved_by_a_disk_in_the_smallest_host()
    {
        World world = World.WithOsds(7, perHost: 2);
        world.CreatePool("data");

        Assert.Contains("Add a disk to host3", GetTitles(WithFullestOsd(world, 0), "LOW_RECOVERY_SPACE"));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Balancing_is_offered_only_if_the_fullest_OSD_has_too_many_PGs(bool hasAllPgs)
    {
        World world = World.WithOsds(hasAllPgs ? 6 : 3);
        world.CreatePool("data");
        HealthInput input = WithFullestOsd(world, 0);
        PgMapping onFullest = input.Pgs.First(static view => view.Mapping.Up.Contains(new OsdId(0))).Mapping;
        input = input with { Pgs = [.. input.Pgs.Select(view => view with { Mapping = onFullest })] };

        Assert.Equal(hasAllPgs, GetTitles(input, "OSD_NEARFULL").Contains("Balance the OSDs"));
    }

    [Fact]
    public void Balancing_is_offered_if_a_command_is_refused_for_lack_of_space()
    {
        World world = World.WithOsds(6);
        world.CreatePool("data");
        HealthInput input = WithFullestOsd(world, 0);
        PgMapping onFullest = input.Pgs.First(static view => view.Mapping.Up.Contains(new OsdId(0))).Mapping;
        input = input with { Pgs = [.. input.Pgs.Select(view => view with { Mapping = onFullest })] };
        Command markOut = new() { OsdOut = new() { Osds = { 1 } } };

        Remedy[] remedies = new RemedyCatalog(input).ForRefusal(markOut, ErrorCode.InsufficientCapacity);

        Assert.Equal("Balance the OSDs", remedies[0].Title);
    }

    [Fact]
    public void A_lack_of_space_is_relieved_by_an_OSD_that_is_running_but_out()
    {
        World world = World.WithOsds(4);
        world.CreatePool("data");
        world.Command(
            new Command
            {
                OsdOut = new() { Osds = { 3 }, Force = true },
            }
        );

        Assert.Equal("Mark osd.3 in", GetTitles(WithFullestOsd(world, 0), "LOW_RECOVERY_SPACE")[0]);
    }

    [Fact]
    public void A_pool_is_not_widened_onto_a_host_that_is_down()
    {
        string[] titles = GetTitles(CreateInput(CreateWorldWithDownOsd()), "POOL_WEAK_REDUNDANCY", "data");

        Assert.Equal(["Restore or remove the hosts that are down first"], titles);
    }

    [Fact]
    public void Damage_that_cannot_be_repaired_is_not_moved_to_other_disks()
    {
        HealthInput input = WithUnrepairableError(RemedyExamples.CreateWorld(), "active+clean+inconsistent");

        Assert.Equal(["Resolve the errors on osd.0"], GetTitles(input, "OSD_SCRUB_ERRORS", "osd.0"));
    }

    [Fact]
    public void Damaged_objects_are_replaced_only_after_another_scrub_and_if_no_OSD_can_return()
    {
        World world = CreateWorldWithDownOsd();
        world.Command(
            new Command
            {
                OsdOut = new() { Osds = { 1 }, Force = true },
            }
        );

        Remedy[] remedies = List(WithUnrepairableError(world, "active+clean+inconsistent"), "PG_DAMAGED", "1.0");

        Assert.Equal("Start osd.1", remedies[0].Title);
        Remedy replace = remedies.Single(static r =>
            r.Title.StartsWith("Replace the objects", StringComparison.Ordinal)
        );
        Assert.Equal("scrub", replace.Steps[0].Command.Name);
        Assert.Equal(ConditionKind.DownOsdsLost, replace.Condition.Kind);
    }

    /// <summary>The PG cannot be repaired until it is clean.</summary>
    [Fact]
    public void A_down_OSD_can_be_marked_out_while_a_PG_is_inconsistent()
    {
        HealthInput input = WithUnrepairableError(CreateWorldWithDownOsd(), "active+undersized+degraded+inconsistent");

        Assert.Contains("Mark osd.1 out", GetTitles(input, "OSD_DOWN", "osd.1"));
    }

    [Fact]
    public void A_new_OSD_needs_noup_to_be_unset()
    {
        World world = RemedyExamples.CreateWorld();
        world.Command(new Command { ChangeFlags = new() { Set = { "noup" } } });

        Assert.Contains("Unset noup", GetTitles(CreateInput(world), "OSD_NEVER_STARTED", "osd.1"));
    }

    [Fact]
    public void An_import_into_a_full_pool_is_resumed_only_after_making_room()
    {
        HealthInput input = CreateInput(RemedyExamples.CreateWorld());
        Pool pool = input.Map.FindPool("data")! with { Flags = PoolFlags.Full };
        OperationRecord import = new()
        {
            Id = 3,
            Kind = OperationKind.Import,
            Phase = OperationPhase.Failed,
            Request = new() { Volume = new() { Pool = pool.Id } },
        };
        input = input with
        {
            Map = input.Map with { Pools = input.Map.Pools.SetItem(pool.Id, pool) },
            State = input.State with { Operations = OperationTable.Empty.With(import) },
        };

        Assert.Equal("Make room, and resume operation 3", GetTitles(input, "OPERATION_FAILED", "3")[0]);
    }

    private static World CreateWorldWithDownOsd()
    {
        World world = RemedyExamples.CreateWorld();
        world.MarkDown(1);
        return world;
    }

    private static HealthInput CreateInput(World world) => RemedyExamples.CreateInput(world, "active");

    private static HealthInput WithUnrepairableError(World world, string pgState)
    {
        HealthInput input = RemedyExamples.CreateInput(world, pgState);
        PgStat stat = input.Pgs[0].Stat!;
        stat.ScrubErrors = 1;
        stat.UnrepairableScrubErrors = 1;
        stat.ScrubErrorsByOsd.Add(new ScrubErrorCount { Osd = 0, Errors = 1 });
        return input;
    }

    /// <summary>Returns an input with all PGs, in which only one OSD has reported its usage.</summary>
    private static HealthInput WithFullestOsd(World world, int osd)
    {
        HealthInput input = CreateInput(world);
        OsdStat report = new()
        {
            Osd = osd,
            UpFrom = world.Osd(osd).UpFrom.Value,
            CapacityBytes = 100,
            AvailableBytes = 12,
        };
        input.Stats.Record(world.Map, report, [], nowMs: 0);

        PgView first = input.Pgs[0];
        IEnumerable<PgView> pgs = world
            .Map.EnumeratePgs()
            .Select(pg => first with { Pg = pg, Mapping = world.Map.MapPg(pg) });
        return input with { Pgs = [.. pgs] };
    }

    private static Remedy[] List(HealthInput input, string code, params string[] subjects)
    {
        HealthCheck check = new() { Code = code, Subjects = { subjects.Select(s => new HealthSubject { Name = s }) } };
        return new RemedyCatalog(input).For(check);
    }

    private static string[] GetTitles(HealthInput input, string code, params string[] subjects) =>
        [.. List(input, code, subjects).Select(static remedy => remedy.Title)];
}
