using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class UpmapTests
{
    private const uint Pgs = 128;
    private readonly World _world = World.WithOsds(12, perHost: 2);

    public UpmapTests()
    {
        _world.CreatePool("data", size: 3, pgNum: Pgs);
        Assert.Equal(CommandStatus.Ok, _world.Command(
            new Command { UpmapPlan = UpmapBalancer.Propose(_world.Map, [1], maxMoves: 1000).ToCommand(_world.Map) }).Status);
        Assert.NotEmpty(_world.Map.PgUpmapItems);
    }

    [Fact]
    public void No_upmap_leaves_two_copies_on_one_host_when_an_OSD_is_marked_out()
    {
        for (int osd = 0; osd < 12; osd++)
        {
            _world.MarkDown(osd);
            _world.Apply(new Change { OsdMarkOut = new OsdMarkOut { Osd = osd, DownAt = _world.Osd(osd).DownAt.Value } });
            Assert.False(_world.Osd(osd).In);
            AssertHostsApart();
        }
    }

    [Fact]
    public void No_upmap_leaves_two_copies_on_one_host_when_a_disk_moves_to_another()
    {
        for (int osd = 0; osd < 12; osd += 2)
        {
            CrushMove move =
                new() { Item = $"osd.{osd}", Location = { new CrushLocation { Type = "host", Name = $"host{(osd + 2) % 12 / 2}" } } };
            Assert.Equal(CommandStatus.Ok, _world.Command(new Command { CrushMove = move }).Status);
            AssertHostsApart();
        }
    }

    [Fact]
    public void An_OSD_whose_CRUSH_weight_is_taken_away_is_drained_of_what_upmaps_put_there()
    {
        int osd = _world.Map.PgUpmapItems.First().Value[0].To.Value;
        Assert.Equal(
            CommandStatus.Ok, _world.Command(new Command { CrushReweight = new CrushReweight { Item = $"osd.{osd}", Weight = 0 } }).Status);
        Assert.All(Ups(), up => Assert.DoesNotContain(new OsdId(osd), up));
    }

    [Theory]
    [InlineData(new[] { 3 }, "3", "1")]
    [InlineData(new[] { -5, 9999, 0 }, "osd.-5")]
    public void An_upmap_of_a_whole_PG_names_as_many_OSDs_as_it_has_copies_and_only_such_that_exist(int[] osds, params string[] mentions)
    {
        ChangeResult result = _world.Command(new Command { UpmapSet = new UpmapSet { Pg = "1.0", Osds = { osds } } });
        ResultAssert.Is(ErrorCode.InvalidArgument, result, mentions);
        Assert.Equal(CommandStatus.Invalid, result.Status);
    }

    [Fact]
    public void An_upmap_of_a_whole_PG_goes_when_the_pool_gets_another_size()
    {
        Assert.Equal(CommandStatus.Ok, _world.Command(new Command { UpmapSet = new UpmapSet { Pg = "1.0", Osds = { 0, 2, 4 } } }).Status);
        Assert.Single(_world.Map.PgUpmap);
        Assert.Equal(CommandStatus.Ok, _world.Command(
            new Command { PoolSet = new PoolSet { Pool = "data", Variable = "size", Value = "4" } }).Status);
        Assert.Empty(_world.Map.PgUpmap);
    }

    private void AssertHostsApart() => Assert.All(Ups(), up => Assert.Equal(up.Length, up.Select(HostOf).Distinct().Count()));

    private IEnumerable<ImmutableArray<OsdId>> Ups() =>
        Enumerable.Range(0, (int)Pgs).Select(seed => _world.Map.MapPg(new PgId(1, (uint)seed)).Up);

    private int HostOf(OsdId osd) => _world.Map.Crush.Tree.RealParentsOf(osd.Value)[0];
}
