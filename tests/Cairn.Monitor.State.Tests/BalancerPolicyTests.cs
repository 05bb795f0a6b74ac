using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

public sealed class BalancerPolicyTests
{
    private const uint Pgs = 128;
    private const PgStates Clean = PgStates.Active | PgStates.Clean;

    private readonly World _world = World.WithOsds(8);
    private readonly BalancerOptions _options = new();

    public BalancerPolicyTests() => _world.CreatePool("data", size: 3, pgNum: Pgs);

    [Fact]
    public void Repeated_small_plans_bring_every_OSD_within_one_PG_of_its_share()
    {
        int rounds = 0;
        int moves = 0;
        for (BalancerPlan plan = CreatePlan(GetViews()); !plan.IsEmpty; plan = CreatePlan(GetViews()))
        {
            Assert.InRange(plan.Moves, 1, (int)(0.05 * Pgs * 3));
            moves += plan.Moves;
            rounds++;
            Assert.Equal(
                CommandStatus.Ok,
                _world.Command(new Command { UpmapPlan = plan.ToCommand(_world.Map) }).Status
            );
            Assert.InRange(rounds, 1, 20);
        }

        Assert.InRange(moves, 1, 40);
        int[] counts = new int[8];
        for (uint seed = 0; seed < Pgs; seed++)
        {
            foreach (OsdId osd in _world.Map.MapPg(new PgId(1, seed)).Up)
            {
                counts[osd.Value]++;
            }
        }

        Assert.All(counts, count => Assert.InRange(count, ((int)Pgs * 3 / 8) - 1, ((int)Pgs * 3 / 8) + 1));
    }

    [Fact]
    public void Nothing_moves_when_the_balancer_is_off() =>
        Assert.True(
            BalancerPolicy.CreatePlan(_world.Map, Observe(GetViews()), _options with { Enabled = false }).IsEmpty
        );

    [Theory]
    [InlineData("norebalance")]
    [InlineData("nobackfill")]
    [InlineData("norecover")]
    public void Nothing_moves_while_a_flag_blocks_data_movement(string flag)
    {
        _world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { flag } } });
        Assert.Equal($"{flag} flag(s) set", BalancerPolicy.GetIdleReason(_world.Map, GetViews(), _options));
    }

    [Theory]
    [InlineData(PgStates.Active | PgStates.Degraded | PgStates.Undersized)]
    [InlineData(PgStates.Peering)]
    [InlineData(PgStates.Unknown)]
    [InlineData(PgStates.Active | PgStates.Clean | PgStates.Stale)]
    [InlineData(PgStates.Active | PgStates.BackfillTooFull)]
    public void Nothing_moves_while_any_PG_is_unhealthy(PgStates states)
    {
        PgView[] views = GetViews();
        views[77] = views[77] with { States = states, State = "ailing" };
        Assert.Equal($"pg {views[77].Pg} is ailing", BalancerPolicy.GetIdleReason(_world.Map, views, _options));
        Assert.True(CreatePlan(views).IsEmpty);
    }

    [Fact]
    public void Nothing_moves_while_an_OSD_that_is_in_is_down()
    {
        _world.MarkDown(5);
        Assert.StartsWith(
            "osd.5 is down but still in",
            BalancerPolicy.GetIdleReason(_world.Map, GetViews(), _options),
            StringComparison.Ordinal
        );
    }

    [Theory]
    [InlineData(0, 19)] // 5 % of 384 replicas.
    [InlineData(1, 15)] // One percent is already moving.
    [InlineData(4, 3)]
    [InlineData(5, 0)]
    public void Data_that_is_already_misplaced_counts_against_the_throttle(ulong misplacedPercent, int maxMoves)
    {
        PgView[] views = GetViews(misplacedPercent);
        int allowed = BalancerPolicy.GetIdleReason(_world.Map, views, _options) is null
            ? BalancerPolicy.GetMaxMoves(_world.Map, views, _options.MaxMisplacedRatio)
            : 0;
        Assert.Equal(maxMoves, allowed);
        Assert.InRange(CreatePlan(views).Moves, 0, maxMoves);
    }

    [Fact]
    public void No_replica_is_moved_to_an_OSD_that_it_would_fill()
    {
        OsdId emptiest = GetReceivers(CreatePlan(GetViews())).First();

        BalancerPlan plan = BalancerPolicy.CreatePlan(_world.Map, ObserveNearlyFull(emptiest), _options);

        Assert.NotEmpty(GetReceivers(plan));
        Assert.DoesNotContain(emptiest, GetReceivers(plan));
    }

    [Fact]
    public void A_plan_from_the_command_line_is_refused_if_it_would_fill_an_OSD()
    {
        BalancerPlan plan = CreatePlan(GetViews());
        OsdId emptiest = GetReceivers(plan).First();
        Wire.Change change = _world.Change(new Command { UpmapPlan = plan.ToCommand(_world.Map) });

        Applying.ChangeResult? refusal = SafetyPolicy.Check(_world.State, change, ObserveNearlyFull(emptiest));

        Assert.NotNull(refusal);
        ResultAssert.Is(ErrorCode.InsufficientCapacity, refusal, $"{emptiest} would be");
    }

    private static IEnumerable<OsdId> GetReceivers(BalancerPlan plan) =>
        plan.Items.Values.SelectMany(static pairs => pairs).Select(static pair => pair.To);

    private static ClusterObservation Observe(PgView[] views) => new(views, Osds: [], Monitors: []);

    /// <summary>All replicas have the same size. One OSD is 89.9% full, and the others are 10% full.</summary>
    private ClusterObservation ObserveNearlyFull(OsdId nearlyFull)
    {
        const ulong ReplicaBytes = 1000;
        PgView[] views = GetViews();
        List<OsdStat> reports = [];
        for (int id = 0; id < _world.Map.Osds.Length; id++)
        {
            OsdId osd = new(id);
            ulong usedBytes = ReplicaBytes * (ulong)views.Count(view => view.Mapping.Acting.Contains(osd));
            double usedRatio = osd == nearlyFull ? 0.899 : 0.1;
            reports.Add(
                new OsdStat
                {
                    Osd = id,
                    UsedBytes = usedBytes,
                    CapacityBytes = (ulong)(usedBytes / usedRatio),
                }
            );
        }

        return new ClusterObservation(views, reports, Monitors: []);
    }

    private BalancerPlan CreatePlan(PgView[] views) => BalancerPolicy.CreatePlan(_world.Map, Observe(views), _options);

    private PgView[] GetViews(ulong misplacedPercent = 0) =>
        [
            .. Enumerable
                .Range(0, (int)Pgs)
                .Select(seed =>
                {
                    PgId pg = new(1, (uint)seed);
                    PgStat stat = new()
                    {
                        Pool = 1,
                        Seed = pg.Seed,
                        Objects = 50,
                        ObjectCopies = 100,
                        ObjectsMisplaced = misplacedPercent,
                    };
                    return new PgView(pg, stat, "active+clean", Clean, _world.Map.MapPg(pg));
                }),
        ];
}
