using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Membership;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class MonitorMembershipTests
{
    private static readonly MonitorMap ThreeMonitors = MonitorMap.Create([
        CreateEntry("a"),
        CreateEntry("b"),
        CreateEntry("c"),
    ]);

    [Fact]
    public void A_monitor_becomes_a_member_only_when_it_is_ready()
    {
        World world = CreateWorld(ThreeMonitors);
        Assert.Equal(CommandStatus.Ok, world.Command(CreateAddCommand("d")).Status);
        Assert.Equal((1u, 3), (world.Map.Monitors.Version, world.Map.Monitors.Members.Length));
        world.Apply(CreateReadyChange("d", version: 1));
        Assert.Equal(
            (2u, "abcd", true),
            (world.Map.Monitors.Version, GetMemberNames(world), world.Map.Monitors.Joining.IsEmpty)
        );
        OsdMap read = OsdMap.Decode(world.Map.Encode());
        Assert.Equal(world.Map.Monitors.Members, read.Monitors.Members);
    }

    /// <summary>
    /// The quorums before and after one change always overlap. After two simultaneous changes, they may not.
    /// </summary>
    [Fact]
    public void Only_the_first_of_two_changes_based_on_the_same_membership_is_applied()
    {
        World world = CreateWorld(ThreeMonitors);
        world.Command(CreateAddCommand("d"));
        IReadOnlyList<ChangeResult> results = world.Apply(
            CreateReadyChange("d", version: 1),
            world.Change(CreateRemoveCommand("a", version: 1))
        );
        Assert.Equal([CommandStatus.Ok, CommandStatus.Refused], results.Select(static r => r.Status));
        Assert.Equal("abcd", GetMemberNames(world));
    }

    [Fact]
    public void A_moving_monitor_leaves_before_it_joins_at_its_new_address()
    {
        World world = CreateWorld(ThreeMonitors);
        Command move = CreateAddCommand("b");
        move.MonAdd.Address = "10.0.0.9:3300";
        Assert.Equal(CommandStatus.Exists, world.Command(move).Status);
        move.MonAdd.IsMove = true;
        Assert.Equal(CommandStatus.Ok, world.Command(move).Status);
        world.Apply(CreateReadyChange("b", version: 1));
        Assert.Equal("ac", GetMemberNames(world));
        world.Apply(CreateReadyChange("b", version: 2));
        Assert.Equal(("abc", "10.0.0.9:3300"), (GetMemberNames(world), world.Map.Monitors.FindMember("b")!.Address));
    }

    [Fact]
    public void The_configuration_files_define_the_monitors_until_the_monitor_map_is_initialized()
    {
        World world = new();
        ResultAssert.Is(ErrorCode.UpgradeRequired, world.Command(CreateAddCommand("d")));
        world.Apply(new Change { MonitorMapInit = new MonitorMapInit { Monitors = ThreeMonitors.ToWire() } });
        world.Apply(
            new Change
            {
                MonitorMapInit = new MonitorMapInit { Monitors = MonitorMap.Create([CreateEntry("x")]).ToWire() },
            }
        );
        Assert.Equal("abc", GetMemberNames(world));
    }

    [Fact]
    public void A_membership_change_must_leave_a_reachable_quorum()
    {
        Assert.Null(MembershipPolicy.ValidateRemoval(ThreeMonitors, "c", ["a", "b"]));
        ErrorAssert.Mentions(MembershipPolicy.ValidateRemoval(ThreeMonitors, "b", ["a", "b"])!, "mon.c");
        Assert.NotNull(MembershipPolicy.ValidateRemoval(MonitorMap.Create([CreateEntry("a")]), "a", ["a"]));
        Assert.Null(MembershipPolicy.ValidateJoin(ThreeMonitors, ["a", "b"]));
    }

    private static World CreateWorld(MonitorMap monitors)
    {
        World world = new();
        world.Apply(new Change { MonitorMapInit = new MonitorMapInit { Monitors = monitors.ToWire() } });
        return world;
    }

    private static string GetMemberNames(World world) =>
        string.Concat(world.Map.Monitors.Members.Select(static m => m.Name));

    private static MonitorEntry CreateEntry(string name) => new(name, $"{name}:3300", $"{name}:3301");

    private static Command CreateAddCommand(string name) =>
        new()
        {
            MonAdd = new MonAdd
            {
                Name = name,
                Address = $"{name}:3300",
                RaftAddress = $"{name}:3301",
            },
        };

    private static Command CreateRemoveCommand(string name, uint version) =>
        new()
        {
            MonRemove = new MonRemove { Name = name, Version = version },
        };

    private static Change CreateReadyChange(string name, uint version) =>
        new()
        {
            MonitorReady = new MonitorReady { Name = name, Version = version },
        };
}
