using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

public sealed class PgMoveTests
{
    private static readonly PgId Pg = new(1, 0);

    [Fact]
    public void Each_move_is_either_refused_or_changes_one_member_and_keeps_the_hosts_apart()
    {
        World world = World.WithOsds(8, perHost: 2);
        world.CreatePool("data");
        Random random = new(1);
        int moves = 0;
        for (int attempt = 0; attempt < 300; attempt++)
        {
            OsdId from = new(random.Next(9));
            OsdId to = new(random.Next(9));
            PgMover mover = new(world.Map, Pg);
            if (mover.GetRefusalReason(from, to) is not null)
            {
                continue;
            }

            OsdId[] expected = [.. world.Map.MapPg(Pg).Up.Replace(from, to)];
            Command move = new() { UpmapPlan = mover.Plan(from, to).ToCommand(world.Map) };
            Assert.Equal(CommandStatus.Ok, world.Command(move).Status);
            Assert.Equal(expected, world.Map.MapPg(Pg).Up);
            Assert.Equal(3, expected.DistinctBy(world.Map.GetHostId).Count());
            moves++;
        }

        Assert.True(moves > 10, $"only {moves} moves were allowed");
    }

    [Fact]
    public void A_backfill_that_waits_for_a_full_OSD_is_redirected_to_the_emptiest_one()
    {
        HealthInput input = RemedyExamples.WithBlockedBackfill();
        OsdId emptiest = new(input.Stats.Osds.MinBy(static stat => stat.UsedBytes)!.Osd);

        Assert.Equal([new PgMove(Pg, input.Pgs[0].Mapping.Up[^1], emptiest)], PgMoveFinder.Find(input));
    }

    [Fact]
    public void A_backfill_is_not_redirected_to_an_OSD_that_it_would_fill()
    {
        HealthInput input = RemedyExamples.WithBlockedBackfill();
        input.Pgs[0].Stat!.Bytes = 40;

        Assert.Empty(PgMoveFinder.Find(input));
    }

    [Fact]
    public void Redirected_backfills_do_not_fill_their_target_together()
    {
        HealthInput input = RemedyExamples.WithBlockedBackfill();
        PgView view = input.Pgs[0];
        view.Stat!.Bytes = 25;

        PgMove[] moves = PgMoveFinder.Find(input with { Pgs = [view, view, view] });

        Assert.Equal(2, moves.Length);
        Assert.NotEqual(moves[0].To, moves[1].To);
    }

    /// <summary>The report lists the OSD as complete because of the old shard, although its new one cannot be recovered.</summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_full_OSD_that_is_listed_as_complete_loses_its_shard_only_if_it_has_two(bool hasTwoShards)
    {
        World world = World.WithOsds(4);
        world.CreateErasurePool("data", k: 2, m: 1);
        HealthInput input = RemedyExamples.CreateInput(world, "active+remapped+recovery_toofull");
        PgView view = input.Pgs[0];
        OsdId full = view.Mapping.Up[0];
        OsdId spare = Enumerable.Range(0, 4).Select(static id => new OsdId(id)).Except(view.Mapping.Up).Single();
        RemedyExamples.ReportUsage(input, full, percent: 96, isFull: true);
        RemedyExamples.ReportUsage(input, spare, percent: 50);
        PgMapping mapping = view.Mapping with { Acting = view.Mapping.Up.SetItem(2, hasTwoShards ? full : spare) };

        PgMove[] moves = PgMoveFinder.Find(input with { Pgs = [view with { Mapping = mapping }] });

        Assert.Equal(hasTwoShards ? [new PgMove(Pg, full, spare)] : [], moves);
    }

    [Fact]
    public void Nothing_moves_in_a_pool_whose_rule_does_not_exist()
    {
        HealthInput input = RemedyExamples.WithBlockedBackfill();
        input = RemedyExamples.WithPool(input, static pool => pool with { CrushRule = 99 });

        Assert.Empty(PgMoveFinder.Find(input));
        Assert.NotNull(new PgMover(input.Map, Pg).GetRefusalReason(new OsdId(0), new OsdId(1)));
    }

    [Fact]
    public void A_move_is_logged_with_its_PG_and_its_OSDs()
    {
        UpmapItemsSet change = new()
        {
            Pg = "1.0",
            Items =
            {
                new UpmapItem { From = 3, To = 5 },
            },
        };
        Command move = new() { UpmapPlan = new() { Changes = { change } } };

        Assert.Equal("osd pg-upmap-items 1.0 3>5", Records.CommandFormatter.Format(move, MonitorState.Empty));
    }

    [Theory]
    [InlineData(10, 50, true)]
    [InlineData(10, 75, false)] // The target would become the fullest OSD.
    [InlineData(1, 50, false)] // The PG is too small to matter.
    public void A_large_PG_moves_from_the_fullest_OSD_to_a_much_emptier_one(ulong pgBytes, ulong others, bool moves)
    {
        World world = World.WithOsds(6);
        world.CreatePool("data");
        HealthInput input = RemedyExamples.CreateInput(world, "active+clean");
        input.Pgs[0].Stat!.Bytes = pgBytes;
        PgView[] views =
        [
            .. world.Map.EnumeratePgs().Select(pg => input.Pgs[0] with { Pg = pg, Mapping = world.Map.MapPg(pg) }),
        ];
        var pgCounts = views.SelectMany(static view => view.Mapping.Up).CountBy(static osd => osd).ToArray();
        OsdId fullest = pgCounts.MaxBy(static count => count.Value).Key;
        foreach ((OsdId osd, _) in pgCounts)
        {
            RemedyExamples.ReportUsage(input, osd, osd == fullest ? 80 : others);
        }

        PgMove[] found = PgMoveFinder.Find(input with { Pgs = views });

        Assert.Equal(moves ? [fullest] : [], found.Select(static move => move.From));
    }
}
