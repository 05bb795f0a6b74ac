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
        Assert.Equal(
            CommandStatus.Ok,
            _world
                .Command(
                    new Command
                    {
                        UpmapPlan = UpmapBalancer.ComputePlan(_world.Map, [1], maxMoves: 1000).ToCommand(_world.Map),
                    }
                )
                .Status
        );
        Assert.NotEmpty(_world.Map.PgUpmapItems);
    }

    [Fact]
    public void Upmaps_never_place_two_replicas_on_one_host_after_an_OSD_is_marked_out()
    {
        for (int osd = 0; osd < 12; osd++)
        {
            _world.MarkDown(osd);
            _world.Apply(
                new Change
                {
                    OsdMarkOut = new OsdMarkOut { Osd = osd, DownAt = _world.Osd(osd).DownAt.Value },
                }
            );
            Assert.False(_world.Osd(osd).In);
            AssertDistinctHosts();
        }
    }

    [Fact]
    public void Upmaps_never_place_two_replicas_on_one_host_after_a_disk_moves()
    {
        for (int osd = 0; osd < 12; osd += 2)
        {
            CrushMove move = new()
            {
                Item = $"osd.{osd}",
                Location =
                {
                    new CrushLocation { Type = "host", Name = $"host{(osd + 2) % 12 / 2}" },
                },
            };
            Assert.Equal(CommandStatus.Ok, _world.Command(new Command { CrushMove = move }).Status);
            AssertDistinctHosts();
        }
    }

    [Fact]
    public void Upmaps_to_an_OSD_are_removed_when_its_CRUSH_weight_becomes_zero()
    {
        int osd = _world.Map.PgUpmapItems.First().Value[0].To.Value;
        Assert.Equal(
            CommandStatus.Ok,
            _world
                .Command(
                    new Command
                    {
                        CrushReweight = new CrushReweight { Item = $"osd.{osd}", Weight = 0 },
                    }
                )
                .Status
        );
        Assert.All(GetUpSets(), up => Assert.DoesNotContain(new OsdId(osd), up));
    }

    [Theory]
    [InlineData(new[] { 3 }, "3", "1")]
    [InlineData(new[] { -5, 9999, 0 }, "osd.-5")]
    public void A_pg_upmap_must_match_the_pool_size_and_list_only_existing_OSDs(int[] osds, params string[] mentions)
    {
        ChangeResult result = _world.Command(
            new Command
            {
                UpmapSet = new UpmapSet { Pg = "1.0", Osds = { osds } },
            }
        );
        ResultAssert.Is(ErrorCode.InvalidArgument, result, mentions);
        Assert.Equal(CommandStatus.Invalid, result.Status);
    }

    [Fact]
    public void A_pg_upmap_is_removed_when_the_pool_size_changes()
    {
        Assert.Equal(
            CommandStatus.Ok,
            _world
                .Command(
                    new Command
                    {
                        UpmapSet = new UpmapSet { Pg = "1.0", Osds = { 0, 2, 4 } },
                    }
                )
                .Status
        );
        Assert.Single(_world.Map.PgUpmap);
        Assert.Equal(
            CommandStatus.Ok,
            _world
                .Command(
                    new Command
                    {
                        PoolSet = new PoolSet
                        {
                            Pool = "data",
                            Variable = "size",
                            Value = "4",
                        },
                    }
                )
                .Status
        );
        Assert.Empty(_world.Map.PgUpmap);
    }

    private void AssertDistinctHosts() =>
        Assert.All(GetUpSets(), up => Assert.Equal(up.Length, up.Select(GetHost).Distinct().Count()));

    private IEnumerable<ImmutableArray<OsdId>> GetUpSets() =>
        Enumerable.Range(0, (int)Pgs).Select(seed => _world.Map.MapPg(new PgId(1, (uint)seed)).Up);

    private int GetHost(OsdId osd) => _world.Map.Crush.Tree.GetParents(osd.Value)[0];
}
