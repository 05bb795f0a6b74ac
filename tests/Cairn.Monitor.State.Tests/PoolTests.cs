using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class PoolTests
{
    [Fact]
    public void A_pool_with_more_replicas_than_the_cluster_can_place_is_refused_and_changes_nothing()
    {
        World world = World.WithOsds(4, perHost: 2);
        Epoch before = world.Map.Epoch;
        ChangeResult result = world.CreatePool("big", size: 3);
        Assert.Equal(CommandStatus.Refused, result.Status);
        Assert.Contains(
            "needs 3 replica(s), but CRUSH rule 'replicated_rule' can place only 2",
            result.Message,
            StringComparison.Ordinal
        );
        Assert.Equal(before, world.Map.Epoch);
    }

    [Theory]
    [InlineData(".", false)]
    [InlineData("..", false)]
    [InlineData("...", true)]
    public void A_pool_cannot_be_named_like_the_current_or_parent_directory(string name, bool isAccepted)
    {
        World created = World.WithOsds(3),
            renamed = World.WithOsds(3);
        renamed.CreatePool("p");
        ChangeResult[] results =
        [
            created.CreatePool(name),
            renamed.Command(
                new Command
                {
                    PoolRename = new PoolRename { Name = "p", NewName = name },
                }
            ),
        ];
        Assert.All(results, result =>
            Assert.Equal(isAccepted ? CommandStatus.Ok : CommandStatus.Invalid, result.Status)
        );
    }

    [Fact]
    public void An_OSD_that_is_down_or_out_still_counts_toward_placement_capacity()
    {
        World world = World.WithOsds(3);
        world.MarkDown(0);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 0 } } });
        Assert.Equal(CommandStatus.Ok, world.CreatePool("p").Status);
    }

    [Fact]
    public void A_pool_records_the_epoch_in_which_it_was_created()
    {
        World world = World.WithOsds(3);
        ChangeResult result = world.CreatePool("p", pgNum: 16);
        Pool pool = world.Map.Pools[result.Pool];
        Assert.Equal(
            ("p", 3, 2, 16u, world.Map.Epoch, result.Epoch),
            (pool.Name, pool.Size, pool.MinSize, pool.PgNum, pool.CreatedIn, world.Map.Epoch.Value)
        );
    }

    [Theory]
    [InlineData("")]
    [InlineData("-p")]
    [InlineData("a b")]
    [InlineData("a/b")]
    public void An_invalid_pool_name_is_refused(string name)
    {
        Assert.Equal(CommandStatus.Invalid, World.WithOsds(3).CreatePool(name).Status);
    }

    [Fact]
    public void A_name_over_128_characters_is_refused()
    {
        World world = World.WithOsds(3);
        Assert.Equal(CommandStatus.Invalid, world.CreatePool(new string('x', 129)).Status);
        Assert.Equal(CommandStatus.Ok, world.CreatePool(new string('x', 128)).Status);
    }

    [Fact]
    public void A_pool_with_too_many_PGs_for_the_OSDs_is_refused()
    {
        World world = World.WithOsds(3);
        Assert.Equal(CommandStatus.Ok, world.CreatePool("p", pgNum: 128).Status);
        Assert.Equal(CommandStatus.Refused, world.CreatePool("q", pgNum: 128).Status);
    }

    [Fact]
    public void Removing_a_pool_requires_its_name_twice_and_its_ID_is_not_reused()
    {
        World world = World.WithOsds(3);
        long id = world.CreatePool("p").Pool;
        Assert.Equal(
            CommandStatus.Refused,
            world.Command(new Command { PoolRemove = new PoolRemove { Name = "p" } }).Status
        );
        Assert.Equal(
            CommandStatus.Ok,
            world
                .Command(
                    new Command
                    {
                        PoolRemove = new PoolRemove { Name = "p", ConfirmName = "p" },
                    }
                )
                .Status
        );
        Assert.Equal(id + 1, world.CreatePool("p").Pool);
    }

    [Theory]
    [InlineData("size", "2", CommandStatus.Ok)]
    [InlineData("size", "4", CommandStatus.Refused)]
    [InlineData("size", "1", CommandStatus.Refused)]
    [InlineData("size", "0", CommandStatus.Invalid)]
    [InlineData("min_size", "4", CommandStatus.Invalid)]
    [InlineData("pg_num", "16", CommandStatus.Ok)]
    [InlineData("pg_num", "4", CommandStatus.Refused)]
    [InlineData("pgp_num", "9", CommandStatus.Invalid)]
    [InlineData("crush_rule", "none", CommandStatus.NotFound)]
    [InlineData("nodelete", "maybe", CommandStatus.Invalid)]
    [InlineData("quota_max_bytes", "1000", CommandStatus.Ok)]
    [InlineData("application", "rbd", CommandStatus.Ok)]
    public void Pool_options_are_validated_when_they_are_set(string variable, string value, CommandStatus expected)
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        ChangeResult result = world.Command(
            new Command
            {
                PoolSet = new PoolSet
                {
                    Pool = "p",
                    Variable = variable,
                    Value = value,
                },
            }
        );
        Assert.Equal((expected, true), (result.Status, result.Message.Length > 0));
    }

    [Theory]
    [InlineData("min_size", false)]
    [InlineData("minsize", true)]
    public void Setting_an_unknown_pool_option_returns_a_warning(string variable, bool unknown)
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        ChangeResult result = world.Command(
            new Command
            {
                PoolSet = new PoolSet
                {
                    Pool = "p",
                    Variable = variable,
                    Value = "1",
                },
            }
        );
        Assert.Equal(unknown, result.Message.Contains("unknown option", StringComparison.Ordinal));
    }

    /// <summary>
    /// Unknown options are stored as text, so a new option changes the effect of existing entries and needs a new
    /// level.
    /// </summary>
    [Fact]
    public void The_options_are_those_of_the_latest_feature_level() =>
        Assert.Equal(
            [
                "size",
                "min_size",
                "desired_size",
                "pg_num",
                "pgp_num",
                "pg_autoscale_mode",
                "crush_rule",
                "quota_max_bytes",
                "quota_max_objects",
                "nodelete",
                "nopgchange",
                "nosizechange",
                "noscrub",
                "nodeep-scrub",
                "scrub_min_interval",
                "deep_scrub_interval",
            ],
            PoolOptions.All.Select(static o => o.Name)
        );

    [Fact]
    public void An_option_is_read_back_as_it_was_set()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        foreach (
            (string name, string value) in ((string, string)[])
                [
                    ("nodelete", "true"),
                    ("quota_max_bytes", "1000"),
                    ("deep_scrub_interval", "3600"),
                    ("size", "2"),
                    ("application", "rbd"),
                ]
        )
        {
            world.Command(
                new Command
                {
                    PoolSet = new PoolSet
                    {
                        Pool = "p",
                        Variable = name,
                        Value = value,
                    },
                }
            );
            Assert.Contains(KeyValuePair.Create(name, value), PoolOptions.GetAll(world.Map.FindPool("p")!, world.Map));
        }
    }

    [Fact]
    public void Only_the_primary_can_set_pg_temp_and_it_is_removed_when_redundant()
    {
        World world = World.WithOsds(4);
        long pool = world.CreatePool("p", pgNum: 1).Pool;
        PgId pg = new(pool, 0);
        PgMapping mapping = world.Map.MapPg(pg);
        int nonMember = Enumerable.Range(0, 4).First(o => !mapping.Up.Contains(new OsdId(o)));
        int[] wanted = [nonMember, .. mapping.Up.Skip(1).Select(o => o.Value)];

        RequestPgTemp(world, pool, nonMember, wanted);
        Assert.Empty(world.Map.PgTemp);
        RequestPgTemp(world, pool, mapping.UpPrimary.Value, wanted);
        Assert.Equal(wanted, world.Map.MapPg(pg).Acting.Select(o => o.Value));

        RequestPgTemp(world, pool, nonMember, [.. mapping.Up.Select(o => o.Value)]);
        Assert.Empty(world.Map.PgTemp);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Pg_temp_is_removed_when_the_up_set_becomes_equal_to_it(bool byWeight)
    {
        World world = World.WithOsds(3);
        long pool = world.CreatePool("p", pgNum: 1).Pool;
        PgId pg = new(pool, 0);
        int[] up = [.. world.Map.MapPg(pg).Up.Select(o => o.Value)];
        RequestPgTemp(world, pool, up[0], up[0], up[1]);
        Assert.Single(world.Map.PgTemp);

        // Marking an OSD down does not change the CRUSH result, but marking it out does.
        if (byWeight)
        {
            world.Command(new Command { OsdOut = new OsdOut { Osds = { up[2] } } });
        }
        else
        {
            world.MarkDown(up[2]);
        }

        Assert.Empty(world.Map.PgTemp);
    }

    [Fact]
    public void The_only_remaining_replica_can_be_the_primary_so_that_others_are_backfilled_from_it()
    {
        World world = World.WithOsds(5);
        long pool = world.CreatePool("p", pgNum: 1).Pool;
        PgId pg = new(pool, 0);
        int[] up = [.. world.Map.MapPg(pg).Up.Select(o => o.Value)];
        world.MarkDown(up[1]);
        world.MarkDown(up[2]);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { up[1], up[2] } } });
        Assert.Equal(3, world.Map.MapPg(pg).Up.Length);

        RequestPgTemp(world, pool, world.Map.MapPg(pg).UpPrimary.Value, up[0]);
        Assert.Equal([new OsdId(up[0])], world.Map.MapPg(pg).Acting);

        Epoch before = world.Map.Epoch;
        RequestPgTemp(world, pool, up[0], up[0]);
        Assert.Equal(before, world.Map.Epoch);

        world.MarkDown(up[0]);
        Assert.Empty(world.Map.PgTemp);
    }

    private static void RequestPgTemp(World world, long pool, int osd, params int[] acting) =>
        world.Apply(
            new Wire.Change
            {
                PgTemp = new Wire.PgTempRequest
                {
                    Osd = osd,
                    UpFrom = world.Osd(osd).UpFrom.Value,
                    Entries =
                    {
                        new Wire.PgTempRequest.Types.Entry { Pool = pool, Acting = { acting } },
                    },
                },
            }
        );
}
