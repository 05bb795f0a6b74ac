using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class PoolTests
{
    [Fact]
    public void A_pool_bigger_than_the_cluster_can_place_is_refused_and_changes_nothing()
    {
        World world = World.WithOsds(4, perHost: 2);
        Epoch before = world.Map.Epoch;
        ChangeResult result = world.CreatePool("big", size: 3);
        Assert.Equal(CommandStatus.Refused, result.Status);
        Assert.Contains("wants 3 copies, but CRUSH rule 'replicated_rule' can place 2", result.Message, StringComparison.Ordinal);
        Assert.Equal(before, world.Map.Epoch);
    }

    [Fact]
    public void An_OSD_that_is_down_or_out_still_counts_for_what_can_be_placed()
    {
        World world = World.WithOsds(3);
        world.MarkDown(0);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 0 } } });
        Assert.Equal(CommandStatus.Ok, world.CreatePool("p").Status);
    }

    [Fact]
    public void A_pool_is_created_in_the_epoch_that_shows_it()
    {
        World world = World.WithOsds(3);
        ChangeResult result = world.CreatePool("p", pgNum: 16);
        Pool pool = world.Map.Pools[result.Pool];
        Assert.Equal(("p", 3, 2, 16u, world.Map.Epoch, result.Epoch), (
            pool.Name, pool.Size, pool.MinSize, pool.PgNum, pool.CreatedIn, world.Map.Epoch.Value));
    }

    [Theory]
    [InlineData("")]
    [InlineData("-p")]
    [InlineData("a b")]
    [InlineData("a/b")]
    public void A_bad_name_is_refused(string name)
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
    public void Too_many_PGs_for_the_OSDs_are_refused()
    {
        World world = World.WithOsds(3);
        Assert.Equal(CommandStatus.Ok, world.CreatePool("p", pgNum: 128).Status);
        Assert.Equal(CommandStatus.Refused, world.CreatePool("q", pgNum: 128).Status);
    }

    [Fact]
    public void Removing_a_pool_takes_its_name_twice_and_its_id_is_not_used_again()
    {
        World world = World.WithOsds(3);
        long id = world.CreatePool("p").Pool;
        Assert.Equal(CommandStatus.Refused, world.Command(new Command { PoolRemove = new PoolRemove { Name = "p" } }).Status);
        Assert.Equal(CommandStatus.Ok, world.Command(new Command { PoolRemove = new PoolRemove { Name = "p", ConfirmName = "p" } }).Status);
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
    public void A_variable_is_set_or_refused(string variable, string value, CommandStatus expected)
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        ChangeResult result = world.Command(new Command { PoolSet = new PoolSet { Pool = "p", Variable = variable, Value = value } });
        Assert.Equal((expected, true), (result.Status, result.Message.Length > 0));
    }

    [Theory]
    [InlineData("min_size", false)]
    [InlineData("minsize", true)]
    public void Who_sets_a_variable_that_the_cluster_does_not_know_is_told_so(string variable, bool unknown)
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        ChangeResult result = world.Command(new Command { PoolSet = new PoolSet { Pool = "p", Variable = variable, Value = "1" } });
        Assert.Equal(unknown, result.Message.Contains("means nothing to the cluster", StringComparison.Ordinal));
    }

    /// <summary>
    /// Such an entry kept any text then. It must do so again when a monitor of today replays it, or the map would be another.
    /// </summary>
    [Fact]
    public void An_entry_from_before_an_option_was_known_does_what_it_did()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        foreach (PoolOption option in PoolOptions.All.Where(static o => o.Since > 0))
        {
            Command set = new() { PoolSet = new PoolSet { Pool = "p", Variable = option.Name, Value = "any text" } };
            LogEntry older = new() { StampUnixMs = world.NowMs, Limits = World.Limits, Rules = option.Since - 1 };
            older.Changes.Add(world.Change(set));
            Pool kept = (world.State with { Rules = older.Rules }).Apply(older).State.Map!.FindPool("p")!;
            Assert.Equal("any text", kept.Options[option.Name]);
            Assert.Equal(0u, option.NumberOf(kept));
            Assert.Equal(CommandStatus.Invalid, world.Command(set).Status);
        }
    }

    /// <summary>
    /// Whoever adds one says since which rules it means something: with 0, entries that are there already would mean something else.
    /// </summary>
    [Fact]
    public void Only_the_first_options_are_of_all_times() => Assert.Equal(
        [
            "size", "min_size", "pg_num", "pgp_num", "crush_rule", "quota_max_bytes", "quota_max_objects",
            "nodelete", "nopgchange", "nosizechange", "noscrub", "nodeep-scrub",
        ],
        PoolOptions.All.Where(static o => o.Since == 0).Select(static o => o.Name));

    [Fact]
    public void An_option_is_read_back_as_it_was_set()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        foreach ((string name, string value) in ((string, string)[])
            [("nodelete", "true"), ("quota_max_bytes", "1000"), ("deep_scrub_interval", "3600"), ("size", "2"), ("application", "rbd")])
        {
            world.Command(new Command { PoolSet = new PoolSet { Pool = "p", Variable = name, Value = value } });
            Assert.Contains(KeyValuePair.Create(name, value), PoolOptions.Of(world.Map.FindPool("p")!, world.Map));
        }
    }

    [Fact]
    public void Pg_temp_is_the_primarys_to_ask_for_and_goes_when_it_means_nothing_any_more()
    {
        World world = World.WithOsds(4);
        long pool = world.CreatePool("p", pgNum: 1).Pool;
        PgId pg = new(pool, 0);
        PgMapping mapping = world.Map.MapPg(pg);
        int stranger = Enumerable.Range(0, 4).First(o => !mapping.Up.Contains(new OsdId(o)));
        int[] wanted = [stranger, .. mapping.Up.Skip(1).Select(o => o.Value)];

        Ask(world, pool, stranger, wanted);
        Assert.Empty(world.Map.PgTemp);
        Ask(world, pool, mapping.UpPrimary.Value, wanted);
        Assert.Equal(wanted, world.Map.MapPg(pg).Acting.Select(o => o.Value));

        Ask(world, pool, stranger, [.. mapping.Up.Select(o => o.Value)]);
        Assert.Empty(world.Map.PgTemp);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Pg_temp_goes_when_the_up_set_becomes_what_it_names(bool byWeight)
    {
        World world = World.WithOsds(3);
        long pool = world.CreatePool("p", pgNum: 1).Pool;
        PgId pg = new(pool, 0);
        int[] up = [.. world.Map.MapPg(pg).Up.Select(o => o.Value)];
        Ask(world, pool, up[0], up[0], up[1]);
        Assert.Single(world.Map.PgTemp);

        // An OSD that goes down leaves CRUSH's answer alone, and one that goes out does not.
        _ = byWeight ? world.Command(new Command { OsdOut = new OsdOut { Osds = { up[2] } } }) : world.MarkDown(up[2]);
        Assert.Empty(world.Map.PgTemp);
    }

    [Fact]
    public void The_only_copy_left_may_lead_its_pg_so_that_others_can_be_filled_from_it()
    {
        World world = World.WithOsds(5);
        long pool = world.CreatePool("p", pgNum: 1).Pool;
        PgId pg = new(pool, 0);
        int[] up = [.. world.Map.MapPg(pg).Up.Select(o => o.Value)];
        world.MarkDown(up[1]);
        world.MarkDown(up[2]);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { up[1], up[2] } } });
        Assert.Equal(3, world.Map.MapPg(pg).Up.Length);

        Ask(world, pool, world.Map.MapPg(pg).UpPrimary.Value, up[0]);
        Assert.Equal([new OsdId(up[0])], world.Map.MapPg(pg).Acting);

        Epoch before = world.Map.Epoch;
        Ask(world, pool, up[0], up[0]);
        Assert.Equal(before, world.Map.Epoch);

        world.MarkDown(up[0]);
        Assert.Empty(world.Map.PgTemp);
    }

    private static void Ask(World world, long pool, int osd, params int[] acting) => world.Apply(new Wire.Change
    {
        PgTemp = new Wire.PgTempRequest
        {
            Osd = osd,
            UpFrom = world.Osd(osd).UpFrom.Value,
            Entries = { new Wire.PgTempRequest.Types.Entry { Pool = pool, Acting = { acting } } },
        },
    });
}
