using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

public sealed class AuthCommandTests
{
    private readonly World _world = new();

    [Theory]
    [InlineData("allow r", "allow rw")]
    [InlineData("", "allow r")]
    public void A_conditional_change_does_not_overwrite_capabilities_that_its_sender_has_not_seen(
        string expected,
        string result
    )
    {
        World world = World.WithOsds(3);
        world.Command(
            new Command
            {
                AuthAdd = new()
                {
                    Entity = "client.a",
                    Caps = new() { Mon = "allow r" },
                },
            }
        );
        AuthCaps change = new()
        {
            Entity = "client.a",
            Caps = new() { Mon = "allow rw" },
            Expected = new() { Mon = expected },
        };

        Assert.Equal(
            expected == "",
            world.Command(new Command { AuthCaps = change }).Code == ErrorCode.ConcurrentChange
        );
        Assert.Equal(result, world.Map.Auth["client.a"].Mon);
    }

    [Theory]
    [InlineData("allow rw pool=a object_prefix=''")]
    [InlineData("allow r, allow w object_prefix \"\"")]
    [InlineData("allow rw pool=a namespace=''")]
    [InlineData("allow rw pool=''")]
    [InlineData("profile volumes pool=a volume=''")]
    public void An_empty_restriction_is_an_error(string osd) =>
        Assert.Equal(ErrorCode.CapsInvalid, _world.Command(CreateAddCommand("client.a", "", osd)).Code);

    [Theory]
    [InlineData("profile osd-provisioner")]
    [InlineData("profile monitor-backup")]
    [InlineData("profile service")]
    [InlineData("profile gateway-admin user=client.b")]
    public void A_profile_that_release_01_has_refused_is_refused_in_its_log(string mon)
    {
        World world = new(FeatureLevel.Oldest);
        Assert.Equal(ErrorCode.CapsInvalid, world.Command(CreateAddCommand("client.a", mon, "")).Code);
    }

    [Fact]
    public void A_client_of_release_01_can_stay_confined_to_the_default_namespace()
    {
        const string Confined = "allow rw pool=a namespace=''";
        World world = new(FeatureLevel.Oldest);
        Assert.Null(world.Command(CreateAddCommand("client.a", "", Confined)).Code);
        world.LogFeatureLevel = FeatureLevel.Latest;

        Assert.Null(world.Command(CreateSetCapsCommand("client.a", "allow r", Confined)).Code);
    }

    [Fact]
    public void An_empty_prefix_of_release_01_is_replayed_and_reported_until_it_is_corrected()
    {
        World world = new(FeatureLevel.Oldest);
        Assert.Null(world.Command(CreateAddCommand("client.a", "", "allow rw pool=a object_prefix=''")).Code);
        world.LogFeatureLevel = FeatureLevel.Latest;
        Assert.True(IsReported());

        Assert.Null(world.Command(CreateSetCapsCommand("client.a", "", "allow rw pool=a object_prefix='a.'")).Code);
        Assert.False(IsReported());

        bool IsReported()
        {
            HealthInput input = new(world.State, world.Map, [], new ClusterStats(), ["a"], ["a"], 1, 0);
            return HealthEvaluator.Evaluate(input).Checks.Any(static check => check.Code == "CLIENT_PREFIX_EMPTY");
        }
    }

    [Fact]
    public void A_client_can_be_added_updated_and_removed_idempotently()
    {
        AssertOk(CreateAddCommand("client.backup", "allow r", "allow rw pool=x"));
        AssertOk(CreateAddCommand("client.backup", "allow r", "allow rw pool=x"));
        Assert.Equal(new ClientCaps("allow r", "allow rw pool=x"), _world.Map.Auth["client.backup"]);
        Assert.Equal(
            CommandStatus.Exists,
            _world.Command(CreateAddCommand("client.backup", "allow r", "allow *")).Status
        );

        AssertOk(CreateSetCapsCommand("client.backup", "", "allow r"));
        Assert.Equal(new ClientCaps("", "allow r"), _world.Map.Auth["client.backup"]);
        Assert.Contains(_world.Events, e => e.Message == "capabilities of client.backup set to mon '' osd 'allow r'");

        AssertOk(new Command { AuthRemove = new AuthRemove { Entity = "client.backup" } });
        AssertOk(new Command { AuthRemove = new AuthRemove { Entity = "client.backup" } });
        Assert.Empty(_world.Map.Auth);
    }

    [Fact]
    public void A_client_whose_name_has_the_hash_of_another_is_rejected()
    {
        AssertOk(CreateAddCommand("client.app", "allow r", "allow rw"));
        Command twin = CreateAddCommand(
            "client.k8s-bbcbbbbcbcbbccbbcbccccbccbccbccbbbbbbbbbbbbb",
            "allow r",
            "allow rw pool=x"
        );
        ResultAssert.Is(ErrorCode.InvalidName, _world.Command(twin), "same hash");
    }

    [Fact]
    public void No_client_has_the_hash_of_a_daemon() =>
        Assert.All(
            // CRC-32C: that of mon.a, and 1.
            ["client.cbbcbccbbcccbbccbccccbccbccbcbccbbbbbbbb", "client.bbbbbbccccbbbbccccbbbbccbcbcbbbbbbbbbbbb"],
            static name =>
                Assert.NotEqual(new ClientPermissions("mon.a").EntityHash, new ClientPermissions(name).EntityHash)
        );

    [Theory]
    [InlineData("backup", "", "", ErrorCode.InvalidName)]
    [InlineData("osd.3", "", "", ErrorCode.InvalidName)]
    [InlineData("client.", "", "", ErrorCode.InvalidName)]
    [InlineData("client.a/b", "", "", ErrorCode.InvalidName)]
    [InlineData("client.a\n", "", "", ErrorCode.InvalidName)]
    [InlineData("client.a", "allow q", "", ErrorCode.CapsInvalid, "mon capabilities 'allow q'", "'q'")]
    [InlineData(
        "client.a",
        "",
        "allow rw where=x",
        ErrorCode.CapsInvalid,
        "osd capabilities 'allow rw where=x'",
        "pool=NAME"
    )]
    public void An_invalid_name_or_capability_is_rejected(
        string entity,
        string mon,
        string osd,
        ErrorCode code,
        params string[] mentions
    )
    {
        ChangeResult result = _world.Command(CreateAddCommand(entity, mon, osd));
        Assert.Equal(CommandStatus.Invalid, result.Status);
        ResultAssert.Is(code, result, mentions);
        Assert.Empty(_world.Map.Auth);
    }

    [Fact]
    public void Grants_are_added_to_all_hosts_or_to_none()
    {
        World world = World.WithOsds(1);
        CommandStatus Grant(bool add, string pool, params string[] hosts) =>
            world
                .Command(
                    new Command
                    {
                        HostGrant = new()
                        {
                            Hosts = { hosts },
                            Pools = { pool },
                            Add = add,
                        },
                    }
                )
                .Status;
        world.Command(CreateAddCommand("client.backup", "allow r", "allow r"));
        Assert.Equal(CommandStatus.Ok, Grant(add: true, "p", "a"));
        Assert.Equal(CommandStatus.Ok, Grant(add: false, "q", "a"));
        Assert.Equal(CommandStatus.Ok, Grant(add: true, "p", "a", "b"));
        Assert.Equal(
            "profile osd-host, profile volumes pool=p, profile volumes pool=q",
            world.Map.Auth["client.a"].Mon
        );
        Assert.Equal("profile volumes pool=p", world.Map.Auth["client.b"].Osd);

        Epoch before = world.Map.Epoch;
        Assert.Equal(CommandStatus.Exists, Grant(add: true, "r", "a", "c", "backup"));
        Assert.Equal(CommandStatus.Invalid, Grant(add: true, "r", "a", "c", "d/"));
        Assert.Equal(CommandStatus.NotFound, Grant(add: false, "r", "a", "c"));
        Assert.Equal(CommandStatus.Invalid, Grant(add: true, "*", "a"));
        Assert.Equal(before, world.Map.Epoch);
    }

    [Fact]
    public void The_administrator_cannot_be_locked_out()
    {
        Assert.Equal(
            CommandStatus.Refused,
            _world.Command(CreateSetCapsCommand("client.admin", "allow rw", "allow *")).Status
        );
        Assert.Equal(
            CommandStatus.Refused,
            _world.Command(new Command { AuthRemove = new AuthRemove { Entity = "client.admin" } }).Status
        );
        AssertOk(CreateSetCapsCommand("client.admin", "allow *", "allow r"));
        Assert.Equal("allow r", _world.Map.Auth["client.admin"].Osd);
    }

    [Theory]
    [InlineData(36_500, CommandStatus.Ok)]
    [InlineData(3_000_000, CommandStatus.Invalid)]
    public void A_duration_must_end_at_a_time_that_can_be_printed(ulong days, CommandStatus expected)
    {
        ulong ms = days * 86_400_000;
        Assert.Equal(
            expected,
            _world
                .Command(
                    new Command
                    {
                        BlocklistAdd = new() { Entity = "client.a", DurationMs = ms },
                    }
                )
                .Status
        );
        Assert.Equal(
            expected,
            _world
                .Command(
                    new Command
                    {
                        HealthMute = new() { Code = "OSD_DOWN", DurationMs = ms },
                    }
                )
                .Status
        );
    }

    [Theory]
    [InlineData("client.backup", CommandStatus.Ok)]
    [InlineData("client.backup:1234567", CommandStatus.Ok)]
    [InlineData("backup", CommandStatus.Invalid)]
    [InlineData("client.backup:", CommandStatus.Invalid)]
    [InlineData("client.backup:abc", CommandStatus.Invalid)]
    [InlineData("osd.3", CommandStatus.Invalid)]
    public void A_blocklist_entry_that_matches_no_client_is_rejected(string who, CommandStatus expected)
    {
        Assert.Equal(expected, _world.Command(new Command { BlocklistAdd = new BlocklistAdd { Entity = who } }).Status);
        Assert.Equal(expected == CommandStatus.Ok ? 1 : 0, _world.Map.Blocklist.Count);
    }

    [Fact]
    public void Setting_the_capabilities_of_an_unknown_client_fails() =>
        Assert.Equal(CommandStatus.NotFound, _world.Command(CreateSetCapsCommand("client.none", "allow r", "")).Status);

    private static Command CreateAddCommand(string entity, string mon, string osd) =>
        new()
        {
            AuthAdd = new AuthAdd
            {
                Entity = entity,
                Caps = new Capabilities { Mon = mon, Osd = osd },
            },
        };

    private static Command CreateSetCapsCommand(string entity, string mon, string osd) =>
        new()
        {
            AuthCaps = new AuthCaps
            {
                Entity = entity,
                Caps = new Capabilities { Mon = mon, Osd = osd },
            },
        };

    private void AssertOk(Command command)
    {
        ChangeResult result = _world.Command(command);
        Assert.True(result.Status == CommandStatus.Ok, result.Message);
    }
}
