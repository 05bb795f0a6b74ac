using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Liveness;

namespace Cairn.Monitor.State.Tests;

public sealed class OsdMaintenanceTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void An_OSD_with_noout_or_in_maintenance_stays_in_while_another_down_OSD_is_marked_out(bool maintenance)
    {
        World world = World.WithOsds(12);
        Assert.Equal(
            CommandStatus.Ok,
            world.Command(CreateCommand(new OsdMaintenance { Osds = { 1 }, Maintenance = maintenance })).Status
        );
        world.MarkDown(1);
        world.MarkDown(2);
        Assert.Equal([2], GetOsdsToMarkOut(world.State, world));
        Assert.Equal([2], GetOsdsToMarkOut(MonitorStateCodec.Decode(MonitorStateCodec.Encode(world.State)), world));

        // Clearing one of the two flags does not clear the other.
        world.Command(
            CreateCommand(
                new OsdMaintenance
                {
                    Osds = { 1 },
                    Maintenance = !maintenance,
                    Release = true,
                }
            )
        );
        Assert.Equal([2], GetOsdsToMarkOut(world.State, world));
        world.Command(
            CreateCommand(
                new OsdMaintenance
                {
                    Osds = { 1 },
                    Maintenance = maintenance,
                    Release = true,
                }
            )
        );
        Assert.Equal([1, 2], GetOsdsToMarkOut(world.State, world));
    }

    [Fact]
    public void Only_the_first_of_two_independently_checked_hosts_enters_maintenance()
    {
        World world = World.WithOsds(4);
        IReadOnlyList<ChangeResult> results = world.Apply(
            world.Change(CreateCommand(new OsdMaintenance { Osds = { 0 }, Maintenance = true })),
            world.Change(CreateCommand(new OsdMaintenance { Osds = { 1 }, Maintenance = true })),
            world.Change(
                CreateCommand(
                    new OsdMaintenance
                    {
                        Osds = { 2 },
                        Maintenance = true,
                        AlreadyInMaintenance = { 0 },
                    }
                )
            )
        );
        Assert.Equal([CommandStatus.Ok, CommandStatus.Refused, CommandStatus.Ok], results.Select(static r => r.Status));
        Assert.Equal([new OsdId(0), new OsdId(2)], world.State.InMaintenance);
    }

    [Fact]
    public void No_flag_is_set_if_an_OSD_is_unknown()
    {
        World world = World.WithOsds(2);
        Assert.Equal(
            CommandStatus.NotFound,
            world.Command(CreateCommand(new OsdMaintenance { Osds = { 0, 9 } })).Status
        );
        Assert.False(world.State.GetOsdRecord(new OsdId(0)).NoOut);
    }

    [Fact]
    public void Exiting_maintenance_that_was_never_entered_reports_that_nothing_changed()
    {
        World world = World.WithOsds(2);
        OsdMaintenance exit = new()
        {
            Osds = { 0 },
            Maintenance = true,
            Release = true,
            DisplayName = "h0",
        };
        ChangeResult result = world.Command(CreateCommand(exit));
        Assert.Equal(
            (CommandStatus.Ok, "h0 is not in maintenance mode; nothing was changed"),
            (result.Status, result.Message)
        );

        world.Command(CreateCommand(new OsdMaintenance { Osds = { 0 }, Maintenance = true }));
        Assert.Equal("osd.0 exited maintenance mode", world.Command(CreateCommand(exit)).Message);
    }

    private static Command CreateCommand(OsdMaintenance request) => new() { OsdMaintenance = request };

    private static int[] GetOsdsToMarkOut(MonitorState state, World world) =>
        [
            .. AutoOutPolicy
                .Evaluate(state, new LivenessOptions(), world.NowMs + 3_600_000, leaderForMs: 3_600_000)
                .Select(static v => v.Osd),
        ];
}
