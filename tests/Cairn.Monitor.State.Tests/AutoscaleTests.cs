using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Autoscaling;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

public sealed class AutoscaleTests
{
    private const ulong GiB = 1 << 30;
    private const PgStates Clean = PgStates.Active | PgStates.Clean;

    private readonly World _world = World.WithOsds(12);
    private readonly Dictionary<string, ulong> _stored = [];
    private PgStates _firstPg = Clean;
    private double _fullest;

    [Fact]
    public void A_growing_pool_reaches_its_share_of_PGs_in_small_steps()
    {
        CreatePool("data", 4000 * GiB);
        int steps = 0;
        while (GetPlan("data") is { IsDue: true } plan)
        {
            ApplyStep(plan);
            Assert.InRange(GetMovedFraction(plan.Pool, GetPool("data")), 0.001, 0.051);
            Assert.False(GetPlan("data").IsDue, "the new PGs have not been migrated yet");
            RaisePgpNum();
            steps++;
        }

        Assert.Equal((256u, 256u), (GetPool("data").PgNum, GetPool("data").PgpNum));
        Assert.InRange(steps, 30, 40);
        Assert.Equal("the pool accounts for 100% of the data on its 12 OSDs", GetPlan("data").Reason);
    }

    [Theory]
    [InlineData(0, 32)]
    [InlineData(63, 32)]
    [InlineData(64, 64)]
    [InlineData(200, 128)]
    public void PGs_are_never_split_below_one_GiB(ulong storedGiB, uint target)
    {
        CreatePool("data", storedGiB * GiB);
        Assert.Equal(target, GetPlan("data").TargetPgNum);
    }

    [Fact]
    public void Pools_get_PGs_in_proportion_to_their_data_and_are_scaled_one_at_a_time()
    {
        CreatePool("small", 1000 * GiB);
        CreatePool("large", 3000 * GiB);
        Assert.Equal((64u, 256u), (GetPlan("small").TargetPgNum, GetPlan("large").TargetPgNum));
        Assert.Equal("large", Assert.Single(GetPlans(), static p => p.IsDue).Pool.Name);
        Assert.Equal("waiting for pool 'large' to be scaled first", GetPlan("small").WaitReason);
    }

    [Fact]
    public void The_OSD_with_the_most_PGs_limits_the_target()
    {
        Assert.Equal(CommandStatus.Ok, _world.CreatePool("other", pgNum: 128).Status);
        CreatePool("data", 4000 * GiB);
        Assert.Equal(256u, GetPlan("data").TargetPgNum);

        _world.Command(
            new Command
            {
                CrushReweight = new CrushReweight { Item = "osd.3", Weight = 4 },
            }
        );

        Assert.Equal(128u, GetPlan("data").TargetPgNum);
        Assert.StartsWith("with pg_num 256, osd.3 would have", GetPlan("data").Reason, StringComparison.Ordinal);
    }

    [Fact]
    public void No_pool_is_scaled_while_the_cluster_is_unhealthy_or_nearly_full()
    {
        CreatePool("data", 4000 * GiB);
        _firstPg = PgStates.Active;
        Assert.StartsWith("pg 1.0 is", GetPlan("data").WaitReason, StringComparison.Ordinal);
        _firstPg = Clean;
        _fullest = 0.9;
        Assert.Contains("nearly full", GetPlan("data").WaitReason, StringComparison.Ordinal);
        _fullest = 0.5;
        Assert.True(GetPlan("data").IsDue);
        _world.MarkDown(2);
        Assert.StartsWith("osd.2 is down but still in", GetPlan("data").WaitReason, StringComparison.Ordinal);
    }

    [Fact]
    public void A_doubling_in_progress_completes_even_if_the_data_is_deleted()
    {
        CreatePool("data", 4000 * GiB);
        ApplyStep(GetPlan("data"));
        RaisePgpNum();
        _stored["data"] = 0;
        Assert.Equal((64u, true), (GetPlan("data").TargetPgNum, GetPlan("data").IsDue));
    }

    [Fact]
    public void A_PG_count_set_at_creation_is_kept_until_autoscaling_is_enabled()
    {
        CreatePool("data", 4000 * GiB, pgNum: 32);
        Assert.Equal((256u, false), (GetPlan("data").TargetPgNum, GetPlan("data").IsDue));
        SetOption("pg_autoscale_mode", "on");
        Assert.True(GetPlan("data").IsDue);
    }

    [Fact]
    public void A_manually_set_PG_count_overrides_an_autoscaler_step_in_flight()
    {
        CreatePool("data", 4000 * GiB);
        Command step = PgAutoscaler.CreateStepCommand(_world.Map, GetPlan("data"));
        Assert.Contains("pg_autoscale_mode on", SetOption("pg_num", "33").Message, StringComparison.Ordinal);
        Assert.Equal(CommandStatus.Refused, _world.Command(step).Status);
        Assert.Equal(33u, GetPool("data").PgNum);
    }

    [Fact]
    public void A_step_in_flight_spares_another_pool_that_has_taken_the_name()
    {
        CreatePool("data", 4000 * GiB);
        Command split = PgAutoscaler.CreateStepCommand(_world.Map, GetPlan("data"));
        ApplyStep(GetPlan("data"));
        Command migration = Assert.Single(PgpNumPolicy.Evaluate(_world.Map, GetViews));
        _world.Command(
            new Command
            {
                PoolRename = new PoolRename { Name = "data", NewName = "old" },
            }
        );
        CreatePool("data", 0);

        Assert.All([split, migration], step => ResultAssert.Is(ErrorCode.ConcurrentChange, _world.Command(step)));
    }

    /// <summary>Returns the fraction of all hashes that belong to a new PG.</summary>
    private static double GetMovedFraction(Pool before, Pool after)
    {
        uint hashes = System.Numerics.BitOperations.RoundUpToPowerOf2(after.PgNum);
        return (double)(after.PgNum - before.PgNum) / hashes;
    }

    private void CreatePool(string name, ulong stored, uint pgNum = 0)
    {
        Command create = new PoolDefaults(3, 0, 32).ApplyTo(
            new Command
            {
                PoolCreate = new PoolCreate { Name = name, PgNum = pgNum },
            },
            _world.Map
        );
        Assert.Equal(CommandStatus.Ok, _world.Command(create).Status);
        _stored[name] = stored;
    }

    private ChangeResult SetOption(string variable, string value) =>
        _world.Command(
            new Command
            {
                PoolSet = new PoolSet
                {
                    Pool = "data",
                    Variable = variable,
                    Value = value,
                },
            }
        );

    private void ApplyStep(PoolScalingPlan poolPlan) =>
        Assert.Equal(CommandStatus.Ok, _world.Command(PgAutoscaler.CreateStepCommand(_world.Map, poolPlan)).Status);

    private void RaisePgpNum() => _world.Command(Assert.Single(PgpNumPolicy.Evaluate(_world.Map, GetViews)));

    private Pool GetPool(string name) => _world.Map.FindPool(name)!;

    private PoolScalingPlan GetPlan(string name) => GetPlans().Single(p => p.Pool.Name == name);

    private ImmutableArray<PoolScalingPlan> GetPlans() =>
        PgAutoscaler.CreatePlans(_world.Map, GetViews(), (new OsdId(0), _fullest), new AutoscaleOptions());

    private PgView[] GetViews() =>
        [
            .. _world.Map.Pools.Values.SelectMany(pool =>
                Enumerable
                    .Range(0, (int)pool.PgNum)
                    .Select(seed =>
                    {
                        PgId pg = new(pool.Id, (uint)seed);
                        PgStat stat = new() { Bytes = _stored.GetValueOrDefault(pool.Name) / pool.PgNum };
                        return new PgView(pg, stat, "", seed == 0 ? _firstPg : Clean, _world.Map.MapPg(pg));
                    })
            ),
        ];
}
