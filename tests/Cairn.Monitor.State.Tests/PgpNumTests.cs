using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Autoscaling;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

public sealed class PgpNumTests
{
    private const PgStates Clean = PgStates.Active | PgStates.Clean;

    private readonly World _world = World.WithOsds(4);

    public PgpNumTests()
    {
        _world.CreatePool("data", pgNum: 8);
        _world.Command(
            new Command
            {
                PoolSet = new PoolSet
                {
                    Pool = "data",
                    Variable = "pg_num",
                    Value = "16",
                },
            }
        );
    }

    private Pool Pool => _world.Map.FindPool("data")!;

    [Fact]
    public void Pgp_num_is_raised_when_all_PGs_of_the_split_pool_are_clean()
    {
        Command raise = Assert.Single(Evaluate(CreateViews(16, static _ => Clean)));
        Assert.Equal(CommandStatus.Ok, _world.Command(raise).Status);
        Assert.Equal(16u, Pool.PgpNum);
        Assert.Empty(Evaluate(CreateViews(16, static _ => Clean)));
    }

    [Fact]
    public void Pgp_num_is_not_raised_while_a_child_PG_is_unclean() =>
        Assert.Empty(
            Evaluate(CreateViews(16, static seed => seed == 12 ? PgStates.Active | PgStates.Degraded : Clean))
        );

    [Fact]
    public void Pgp_num_is_not_raised_until_every_child_PG_has_reported() =>
        Assert.Empty(Evaluate(CreateViews(15, static _ => Clean)));

    [Fact]
    public void Pgp_num_is_not_raised_for_a_pool_with_nopgchange()
    {
        _world.Command(
            new Command
            {
                PoolSet = new PoolSet
                {
                    Pool = "data",
                    Variable = "nopgchange",
                    Value = "true",
                },
            }
        );
        Assert.Empty(Evaluate(CreateViews(16, static _ => Clean)));
    }

    [Fact]
    public void Pgp_num_cannot_be_lowered_manually()
    {
        Assert.Equal(
            CommandStatus.Refused,
            _world
                .Command(
                    new Command
                    {
                        PoolSet = new PoolSet
                        {
                            Pool = Pool.Name,
                            Variable = "pgp_num",
                            Value = "1",
                        },
                    }
                )
                .Status
        );
    }

    private ImmutableArray<Command> Evaluate(IReadOnlyList<PgView> pgs) => PgpNumPolicy.Evaluate(_world.Map, () => pgs);

    private IReadOnlyList<PgView> CreateViews(uint count, Func<uint, PgStates> state) =>
        [
            .. Enumerable
                .Range(0, (int)count)
                .Select(seed => new PgId(Pool.Id, (uint)seed))
                .Select(pg => new PgView(pg, null, "", state(pg.Seed), _world.Map.MapPg(pg))),
        ];
}
