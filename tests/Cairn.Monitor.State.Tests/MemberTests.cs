using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Membership;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class MemberTests
{
    private static readonly MonitorMap Three = MonitorMap.Of([Entry("a"), Entry("b"), Entry("c")]);

    [Fact]
    public void A_monitor_counts_only_once_it_is_ready()
    {
        World world = With(Three);
        Assert.Equal(CommandStatus.Ok, world.Command(Add("d")).Status);
        Assert.Equal((1u, 3), (world.Map.Monitors.Version, world.Map.Monitors.Members.Length));
        world.Apply(Ready("d", version: 1));
        Assert.Equal((2u, "abcd", true), (world.Map.Monitors.Version, Names(world), world.Map.Monitors.Joining.IsEmpty));
        OsdMap read = OsdMap.Decode(world.Map.Encode());
        Assert.Equal(world.Map.Monitors.Members, read.Monitors.Members);
    }

    /// <summary>
    /// The quorums of the list before and of that after always have a monitor in common; of two changes at once they may not.
    /// </summary>
    [Fact]
    public void Of_two_changes_that_were_decided_by_the_same_members_only_the_first_counts()
    {
        World world = With(Three);
        world.Command(Add("d"));
        IReadOnlyList<ChangeResult> results = world.Apply(Ready("d", version: 1), world.Change(Remove("a", version: 1)));
        Assert.Equal([CommandStatus.Ok, CommandStatus.Refused], results.Select(static r => r.Status));
        Assert.Equal("abcd", Names(world));
    }

    [Fact]
    public void One_that_moves_leaves_before_it_joins_at_its_new_address()
    {
        World world = With(Three);
        Command move = Add("b");
        move.MonAdd.Address = "10.0.0.9:3300";
        Assert.Equal(CommandStatus.Exists, world.Command(move).Status);
        move.MonAdd.Moves = true;
        Assert.Equal(CommandStatus.Ok, world.Command(move).Status);
        world.Apply(Ready("b", version: 1));
        Assert.Equal("ac", Names(world));
        world.Apply(Ready("b", version: 2));
        Assert.Equal(("abc", "10.0.0.9:3300"), (Names(world), world.Map.Monitors.Member("b")!.Address));
    }

    [Fact]
    public void As_long_as_not_all_monitors_know_better_the_files_count()
    {
        World world = new();
        ResultAssert.Is(ErrorCode.UpgradeRequired, world.Command(Add("d")));
        world.Apply(new Change { MonitorsFound = new MonitorsFound { Monitors = Three.ToWire() } });
        world.Apply(new Change { MonitorsFound = new MonitorsFound { Monitors = MonitorMap.Of([Entry("x")]).ToWire() } });
        Assert.Equal("abc", Names(world));
    }

    [Fact]
    public void No_change_leaves_less_than_a_quorum_in_reach()
    {
        Assert.Null(MemberJudge.ObjectionToRemoval(Three, "c", ["a", "b"]));
        ErrorAssert.Mentions(MemberJudge.ObjectionToRemoval(Three, "b", ["a", "b"])!, "mon.c");
        Assert.NotNull(MemberJudge.ObjectionToRemoval(MonitorMap.Of([Entry("a")]), "a", ["a"]));
        Assert.Null(MemberJudge.ObjectionToJoining(Three, ["a", "b"]));
    }

    private static World With(MonitorMap monitors)
    {
        World world = new();
        world.Apply(new Change { MonitorsFound = new MonitorsFound { Monitors = monitors.ToWire() } });
        return world;
    }

    private static string Names(World world) => string.Concat(world.Map.Monitors.Members.Select(static m => m.Name));

    private static MonitorEntry Entry(string name) => new(name, $"{name}:3300", $"{name}:3301");

    private static Command Add(string name) =>
        new() { MonAdd = new MonAdd { Name = name, Address = $"{name}:3300", RaftAddress = $"{name}:3301" } };

    private static Command Remove(string name, uint version) => new() { MonRemove = new MonRemove { Name = name, Version = version } };

    private static Change Ready(string name, uint version) => new() { MonitorReady = new MonitorReady { Name = name, Version = version } };
}
