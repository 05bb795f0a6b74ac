using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Redundancy;

namespace Cairn.Monitor.State.Tests;

public sealed class FaultToleranceTests
{
    [Fact]
    public void A_pool_that_needs_all_of_its_replicas_is_reported_until_it_can_spare_one()
    {
        World world = RemedyExamples.CreateWorld();
        Assert.Null(FindCheck(RemedyExamples.CreateInput(world, "active+clean")));
        SetPool(world, "min_size", "3");

        HealthCheck check = FindCheck(RemedyExamples.CreateInput(world, "active+clean"))!;
        ErrorAssert.Mentions(Assert.Single(check.Detail), "one host can stop I/O", "2 replica(s)", "min_size is 3");

        RemedyCommand lower = Assert.Single(check.Remedies[^1].Steps).Command;
        SetPool(world, lower.Arguments[1].Value, lower.Arguments[2].Value);
        Assert.Null(FindCheck(RemedyExamples.CreateInput(world, "active+clean")));
    }

    [Fact]
    public void A_lower_min_size_is_not_advised_if_too_few_shards_would_remain()
    {
        HealthInput input = RemedyExamples.WithTwoCopiesOnOneHost(static pool =>
            pool with
            {
                Type = PoolType.Erasure,
                DataShards = 2,
            }
        );

        HealthCheck check = FindCheck(input)!;

        ErrorAssert.Mentions(Assert.Single(check.Detail), "can lose data");
        Assert.Equal("Place each copy of data in a different host", Assert.Single(check.Remedies).Title);
    }

    [Fact]
    public void Copies_that_share_a_host_until_they_have_moved_are_reported()
    {
        HealthInput input = RemedyExamples.WithTwoCopiesOnOneHost(static pool => pool);
        PgMapping moving = input.Pgs[0].Mapping with { Up = [new(0), new(4), new(2)] };

        HealthCheck check = FindCheck(input with { Pgs = [input.Pgs[0] with { Mapping = moving }] })!;

        Assert.Equal("Wait until the data has moved", Assert.Single(check.Remedies).Title);
    }

    [Fact]
    public void A_new_rule_keeps_the_root_and_the_device_class()
    {
        HealthInput input = RemedyExamples.WithTwoCopiesOnOneHost(static pool => pool);
        CrushEditor editor = new(input.Map.Crush);
        editor.Classes.Set(0, "ssd");
        editor.Rules.CreateReplicated("fast", "default", "host", "ssd");
        CrushMap crush = editor.ToMap();
        input = input with { Map = input.Map with { Crush = crush } };
        input = RemedyExamples.WithPool(input, pool => pool with { CrushRule = crush.FindRule("fast")!.Id });

        RemedyCommand create = FindCheck(input)!.Remedies[0].Steps[0].Command;

        Assert.Equal(["RULE", "default", "host", "ssd"], create.Arguments.Select(static argument => argument.Value));
    }

    [Fact]
    public void A_PG_whose_upmap_entry_overrides_the_rule_is_named()
    {
        HealthInput input = RemedyExamples.WithTwoCopiesOnOneHost(static pool => pool);
        OsdMap map = input.Map with { PgUpmap = input.Map.PgUpmap.Add(input.Pgs[0].Pg, input.Pgs[0].Mapping.Up) };

        HealthCheck check = FindCheck(input with { Map = map })!;

        Assert.Equal("Remove the pg_upmap entry of PG 1.0", Assert.Single(check.Remedies).Title);
    }

    [Theory]
    [InlineData(2, "rack")]
    [InlineData(1, "host")]
    public void The_failure_domain_is_the_largest_type_that_the_rule_spreads_across(int racks, string domain)
    {
        CrushMap crush = RemedyExamples.CreateWorld().Map.Crush;
        CrushRule simple = crush.Rules.Values.First();
        CrushStep chooseHosts = simple.Steps.Single(static step => step.IsChoose);
        CrushStep chooseRacks = chooseHosts with { Arg1 = racks, Arg2 = crush.FindType("rack")!.Value };
        CrushRule nested = simple with { Steps = simple.Steps.Insert(simple.Steps.IndexOf(chooseHosts), chooseRacks) };

        Assert.Equal(domain, new FaultTolerance(crush, nested).DomainType);
    }

    private static HealthCheck? FindCheck(HealthInput input) =>
        HealthEvaluator.Evaluate(input).Checks.SingleOrDefault(static c => c.Code == "POOL_NOT_FAULT_TOLERANT");

    private static void SetPool(World world, string variable, string value)
    {
        PoolSet set = new()
        {
            Pool = "data",
            Variable = variable,
            Value = value,
        };
        Assert.Equal(CommandStatus.Ok, world.Command(new Command { PoolSet = set }).Status);
    }
}
