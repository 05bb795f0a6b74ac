using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Liveness;

namespace Cairn.Monitor.State.Tests;

public sealed class OsdHoldTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void An_OSD_that_is_held_stays_in_while_another_that_is_down_goes_out(bool maintenance)
    {
        World world = World.WithOsds(12);
        Assert.Equal(CommandStatus.Ok, world.Command(Hold(new OsdHold { Osds = { 1 }, Maintenance = maintenance })).Status);
        world.MarkDown(1);
        world.MarkDown(2);
        Assert.Equal([2], DueOut(world.State, world));
        Assert.Equal([2], DueOut(SnapshotCodec.Decode(SnapshotCodec.Encode(world.State)), world));

        // Whoever ends the one does not end the other.
        world.Command(Hold(new OsdHold { Osds = { 1 }, Maintenance = !maintenance, Release = true }));
        Assert.Equal([2], DueOut(world.State, world));
        world.Command(Hold(new OsdHold { Osds = { 1 }, Maintenance = maintenance, Release = true }));
        Assert.Equal([1, 2], DueOut(world.State, world));
    }

    [Fact]
    public void Of_two_hosts_that_were_each_judged_without_the_other_only_the_first_goes_into_maintenance()
    {
        World world = World.WithOsds(4);
        IReadOnlyList<ChangeResult> results = world.Apply(
            world.Change(Hold(new OsdHold { Osds = { 0 }, Maintenance = true })),
            world.Change(Hold(new OsdHold { Osds = { 1 }, Maintenance = true })),
            world.Change(Hold(new OsdHold { Osds = { 2 }, Maintenance = true, Counted = { 0 } })));
        Assert.Equal([CommandStatus.Ok, CommandStatus.Refused, CommandStatus.Ok], results.Select(static r => r.Status));
        Assert.Equal([new OsdId(0), new OsdId(2)], world.State.InMaintenance);
    }

    [Fact]
    public void Nothing_is_held_if_an_OSD_is_unknown_or_a_monitor_is_older()
    {
        World world = World.WithOsds(2);
        Assert.Equal(CommandStatus.NotFound, world.Command(Hold(new OsdHold { Osds = { 0, 9 } })).Status);
        Assert.False(world.State.OsdRecordOf(new OsdId(0)).NoOut);

        World older = World.WithOsds(2, logRules: Rules.Operations - 1);
        Assert.Equal(CommandStatus.Refused, older.Command(Hold(new OsdHold { Osds = { 0 } })).Status);
        Assert.False(older.State.OsdRecordOf(new OsdId(0)).NoOut);
    }

    [Fact]
    public void Who_ends_a_maintenance_that_never_began_is_told_so()
    {
        World world = World.WithOsds(2);
        OsdHold exit = new() { Osds = { 0 }, Maintenance = true, Release = true, Named = "h0" };
        ChangeResult result = world.Command(Hold(exit));
        Assert.Equal((CommandStatus.Ok, "h0 was not in maintenance: nothing has changed"), (result.Status, result.Message));

        world.Command(Hold(new OsdHold { Osds = { 0 }, Maintenance = true }));
        Assert.Equal("back from maintenance: osd.0", world.Command(Hold(exit)).Message);
    }

    private static Command Hold(OsdHold hold) => new() { OsdHold = hold };

    private static int[] DueOut(MonitorState state, World world) =>
        [.. OutJudge.Judge(state, new LivenessOptions(), world.NowMs + 3_600_000, leadingForMs: 3_600_000).Select(static v => v.Osd)];
}
