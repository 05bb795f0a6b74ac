using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Splitting;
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
    public void A_pool_that_fills_grows_to_its_share_in_steps_that_move_little()
    {
        Create("data", 4000 * GiB);
        int steps = 0;
        while (Plan("data") is { IsDue: true } plan)
        {
            Take(plan);
            Assert.InRange(ShareMoved(plan.Pool, PoolOf("data")), 0.001, 0.051);
            Assert.False(Plan("data").IsDue, "the new PGs have yet to move");
            Follow();
            steps++;
        }

        Assert.Equal((256u, 256u), (PoolOf("data").PgNum, PoolOf("data").PgpNum));
        Assert.InRange(steps, 30, 40);
        Assert.Equal("it has 100% of the data on its 12 OSDs", Plan("data").Reason);
    }

    [Theory]
    [InlineData(0, 32)]
    [InlineData(63, 32)]
    [InlineData(64, 64)]
    [InlineData(200, 128)]
    public void No_PG_is_made_smaller_than_a_gibibyte(ulong storedGiB, uint goal)
    {
        Create("data", storedGiB * GiB);
        Assert.Equal(goal, Plan("data").Goal);
    }

    [Fact]
    public void Pools_share_by_their_data_and_grow_one_at_a_time()
    {
        Create("small", 1000 * GiB);
        Create("large", 3000 * GiB);
        Assert.Equal((64u, 256u), (Plan("small").Goal, Plan("large").Goal));
        Assert.Equal("large", Assert.Single(Judge(), static p => p.IsDue).Pool.Name);
        Assert.Equal("pool 'large' grows first", Plan("small").WaitsFor);
    }

    [Fact]
    public void The_OSD_with_the_most_PGs_sets_the_limit()
    {
        Assert.Equal(CommandStatus.Ok, _world.CreatePool("other", pgNum: 128).Status);
        Create("data", 4000 * GiB);
        Assert.Equal(256u, Plan("data").Goal);

        _world.Command(new Command { CrushReweight = new CrushReweight { Item = "osd.3", Weight = 4 } });

        Assert.Equal(128u, Plan("data").Goal);
        Assert.StartsWith("with 256 PGs osd.3 would have", Plan("data").Reason, StringComparison.Ordinal);
    }

    [Fact]
    public void Nothing_grows_while_the_cluster_is_not_at_rest()
    {
        Create("data", 4000 * GiB);
        _firstPg = PgStates.Active;
        Assert.StartsWith("pg 1.0 is", Plan("data").WaitsFor, StringComparison.Ordinal);
        (_firstPg, _fullest) = (Clean, 0.9);
        Assert.Contains("nearly full", Plan("data").WaitsFor, StringComparison.Ordinal);
        _fullest = 0.5;
        Assert.True(Plan("data").IsDue);
        _world.MarkDown(2);
        Assert.StartsWith("osd.2 is in but down", Plan("data").WaitsFor, StringComparison.Ordinal);
    }

    [Fact]
    public void A_doubling_is_finished_though_the_data_has_gone()
    {
        Create("data", 4000 * GiB);
        Take(Plan("data"));
        Follow();
        _stored["data"] = 0;
        Assert.Equal((64u, true), (Plan("data").Goal, Plan("data").IsDue));
    }

    [Fact]
    public void A_number_given_at_the_beginning_stays_until_the_pool_is_handed_over()
    {
        Create("data", 4000 * GiB, pgNum: 32);
        Assert.Equal((256u, false), (Plan("data").Goal, Plan("data").IsDue));
        Set("pg_autoscale_mode", "on");
        Assert.True(Plan("data").IsDue);
    }

    [Fact]
    public void A_number_given_later_stays_even_if_a_step_was_on_its_way()
    {
        Create("data", 4000 * GiB);
        PoolSet step = AutoscaleJudge.StepOf(Plan("data"));
        Assert.Contains("pg_autoscale_mode on", Set("pg_num", "33").Message, StringComparison.Ordinal);
        Assert.Equal(CommandStatus.Refused, _world.Command(new Command { PoolSet = step }).Status);
        Assert.Equal(33u, PoolOf("data").PgNum);
    }

    [Fact]
    public void Beside_older_monitors_a_new_pool_is_what_they_make_of_it()
    {
        World older = World.WithOsds(3, logRules: Rules.Operations - 1);
        older.Command(new PoolDefaults(3, 0, 32).Fill(new Command { PoolCreate = new PoolCreate { Name = "data" } }));
        Assert.Empty(older.Map.FindPool("data")!.Options);
    }

    /// <summary>Of all hashes, the share that belongs to a new PG.</summary>
    private static double ShareMoved(Pool before, Pool after)
    {
        uint hashes = System.Numerics.BitOperations.RoundUpToPowerOf2(after.PgNum);
        return (double)(after.PgNum - before.PgNum) / hashes;
    }

    private void Create(string name, ulong stored, uint pgNum = 0)
    {
        Command create = new PoolDefaults(3, 0, 32).Fill(new Command { PoolCreate = new PoolCreate { Name = name, PgNum = pgNum } });
        Assert.Equal(CommandStatus.Ok, _world.Command(create).Status);
        _stored[name] = stored;
    }

    private ChangeResult Set(string variable, string value) =>
        _world.Command(new Command { PoolSet = new PoolSet { Pool = "data", Variable = variable, Value = value } });

    private void Take(PoolPlan plan) =>
        Assert.Equal(CommandStatus.Ok, _world.Command(new Command { PoolSet = AutoscaleJudge.StepOf(plan) }).Status);

    private void Follow() => _world.Command(new Command { PoolSet = Assert.Single(PgpNumJudge.Judge(_world.Map, Views)) });

    private Pool PoolOf(string name) => _world.Map.FindPool(name)!;

    private PoolPlan Plan(string name) => Judge().Single(p => p.Pool.Name == name);

    private ImmutableArray<PoolPlan> Judge() => AutoscaleJudge.Judge(_world.Map, Views(), (new OsdId(0), _fullest), new AutoscaleOptions());

    private PgView[] Views() =>
    [
        .. _world.Map.Pools.Values.SelectMany(pool => Enumerable.Range(0, (int)pool.PgNum).Select(seed =>
        {
            PgId pg = new(pool.Id, (uint)seed);
            PgStat stat = new() { Bytes = _stored.GetValueOrDefault(pool.Name) / pool.PgNum };
            return new PgView(pg, stat, "", seed == 0 ? _firstPg : Clean, _world.Map.MapPg(pg));
        })),
    ];
}
