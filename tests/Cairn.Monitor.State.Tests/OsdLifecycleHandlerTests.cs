using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class OsdLifecycleHandlerTests
{
    [Fact]
    public void A_created_OSD_is_down_and_out_until_it_boots()
    {
        World world = new();
        ChangeResult result = world.Command(
            new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(World.GetUuid(0)) } }
        );
        Assert.Equal(0, result.Osd);
        Assert.True(world.Osd(0) is { Up: false, In: false, New: true });

        world.Apply(new Change { OsdBooted = World.CreateBoot(0) });

        Assert.True(world.Osd(0) is { Up: true, In: true, New: false });
        Assert.Equal(world.Map.Epoch, world.Osd(0).UpFrom);
        Assert.Equal(["host=host0", "root=default"], world.Map.Crush.Tree.GetLocation(0).Select(l => l.ToString()));
    }

    [Fact]
    public void The_same_UUID_gets_the_same_ID()
    {
        World world = World.WithOsds(2);
        ChangeResult again = world.Command(
            new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(World.GetUuid(1)) } }
        );
        Assert.Equal((CommandStatus.Ok, 1), (again.Status, again.Osd));
    }

    [Fact]
    public void A_boot_with_a_different_UUID_is_refused()
    {
        World world = World.WithOsds(1);
        world.MarkDown(0);
        OsdBooted boot = World.CreateBoot(0, 2);
        boot.Uuid = WireGuid.Write(World.GetUuid(7));
        Assert.Equal(CommandStatus.Refused, world.Apply(new Change { OsdBooted = boot })[0].Status);
        Assert.False(world.Osd(0).Up);
    }

    [Fact]
    public void Booting_over_a_process_that_is_still_marked_up_first_marks_it_down_in_a_separate_epoch()
    {
        World world = World.WithOsds(1);
        Epoch before = world.Map.Epoch;

        Assert.True(world.Reboot(0).Retry);
        Assert.False(world.Osd(0).Up);
        Assert.Equal(before.Next, world.Osd(0).DownAt);

        Assert.Equal(CommandStatus.Ok, world.Reboot(0).Status);
        Assert.True(world.Osd(0).Up);
        Assert.Equal(before.Next.Next, world.Osd(0).UpFrom);
    }

    [Fact]
    public void A_boot_in_the_same_entry_as_the_mark_down_waits_for_the_next_epoch()
    {
        World world = World.WithOsds(1);
        IReadOnlyList<ChangeResult> results = world.Apply(
            new Change
            {
                OsdMarkDown = new OsdMarkDown { Osd = 0, UpFrom = world.Osd(0).UpFrom.Value },
            },
            new Change { OsdBooted = World.CreateBoot(0, 2) }
        );
        Assert.True(results[1].Retry);
        Assert.False(world.Osd(0).Up);
    }

    [Fact]
    public void A_duplicate_boot_changes_nothing()
    {
        World world = World.WithOsds(1);
        Epoch before = world.Map.Epoch;
        ChangeResult again = world.Apply(new Change { OsdBooted = World.CreateBoot(0) })[0];
        Assert.Equal((CommandStatus.Ok, world.Osd(0).UpFrom.Value), (again.Status, again.Epoch));
        Assert.Equal(before, world.Map.Epoch);
    }

    [Fact]
    public void A_failure_report_about_an_earlier_incarnation_does_not_affect_the_new_one()
    {
        World world = World.WithOsds(1);
        uint earlier = world.Osd(0).UpFrom.Value;
        world.MarkDown(0);
        world.Reboot(0);
        world.Apply(
            new Change
            {
                OsdMarkDown = new OsdMarkDown { Osd = 0, UpFrom = earlier },
            }
        );
        Assert.True(world.Osd(0).Up);
    }

    [Fact]
    public void An_automatically_marked_out_OSD_regains_its_previous_weight_when_it_boots()
    {
        World world = World.WithOsds(4);
        world.Command(
            new Command
            {
                OsdReweight = new OsdReweight { Osd = 2, Weight = 0.5 },
            }
        );
        world.MarkDown(2);
        world.Apply(
            new Change
            {
                OsdMarkOut = new OsdMarkOut { Osd = 2, DownAt = world.Osd(2).DownAt.Value },
            }
        );
        Assert.False(world.Osd(2).In);

        world.Reboot(2);

        Assert.Equal(0x8000u, world.Osd(2).Weight);
    }

    [Fact]
    public void An_OSD_that_an_administrator_marked_out_stays_out_when_it_boots()
    {
        World world = World.WithOsds(4);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 2 } } });
        world.MarkDown(2);
        world.Reboot(2);
        Assert.False(world.Osd(2).In);
    }

    [Fact]
    public void The_boot_of_a_flapping_OSD_is_delayed_longer_each_time()
    {
        World world = World.WithOsds(3);
        ulong incarnation = 2;
        for (int i = 0; i < 2; i++)
        {
            world.MarkDown(0, DownCause.Unresponsive);
            Assert.Equal(CommandStatus.Ok, world.Reboot(0, incarnation++).Status);
        }

        world.MarkDown(0, DownCause.Unresponsive);
        ChangeResult delayed = world.Reboot(0, incarnation++);
        Assert.Equal((true, 10_000L), (delayed.Retry, delayed.RetryAfterMs));

        world.NowMs += 10_000;
        Assert.Equal(CommandStatus.Ok, world.Reboot(0, incarnation++).Status);
        world.MarkDown(0, DownCause.Unresponsive);
        Assert.Equal(20_000L, world.Reboot(0, incarnation).RetryAfterMs);
    }

    [Fact]
    public void Crashes_and_restarts_do_not_count_as_flapping()
    {
        World world = World.WithOsds(3);
        for (ulong i = 2; i < 12; i++)
        {
            world.MarkDown(0);
            Assert.Equal(CommandStatus.Ok, world.Reboot(0, i).Status);
        }
    }

    [Fact]
    public void The_noup_and_noin_flags_are_honored_at_boot()
    {
        World world = World.WithOsds(3);
        world.MarkDown(0);
        world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "noup" } } });
        Assert.True(world.Reboot(0).Retry);

        world.Command(new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(World.GetUuid(3)) } });
        world.Command(
            new Command
            {
                ChangeFlags = new ChangeFlags { Set = { "noin" }, Unset = { "noup" } },
            }
        );
        world.Apply(new Change { OsdBooted = World.CreateBoot(3) });
        Assert.True(world.Osd(3) is { Up: true, In: false });
    }

    /// <summary>Its weight may have been lowered because it was nearly full.</summary>
    [Fact]
    public void An_OSD_that_is_marked_out_and_in_again_regains_its_previous_weight()
    {
        World world = World.WithOsds(3);
        Command into = new() { OsdIn = new OsdIn { Osds = { 0, 1 } } };
        world.Command(
            new Command
            {
                OsdReweight = new OsdReweight { Osd = 1, Weight = 0.5 },
            }
        );
        world.Command(into);
        Assert.Equal(OsdState.FullWeight / 2, world.Osd(1).Weight);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 1 } } });
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 1 } } });
        world.MarkDown(1);
        world.Reboot(1);
        Assert.False(world.Osd(1).In);
        world.Command(into);
        Assert.Equal(OsdState.FullWeight / 2, world.Osd(1).Weight);
    }

    [Fact]
    public void One_unknown_OSD_in_a_command_leaves_all_others_unchanged()
    {
        World world = World.WithOsds(2);
        Assert.Equal(
            CommandStatus.NotFound,
            world.Command(new Command { OsdOut = new OsdOut { Osds = { 0, 9 } } }).Status
        );
        Assert.True(world.Osd(0).In);
    }

    [Fact]
    public void Only_a_down_OSD_can_be_removed_and_it_is_removed_from_CRUSH_too()
    {
        World world = World.WithOsds(3);
        Command remove = new() { OsdRemove = new OsdRemove { Osd = 1 } };
        Assert.Equal(CommandStatus.Refused, world.Command(remove).Status);
        world.MarkDown(1);
        Assert.Equal(CommandStatus.Refused, world.Command(remove).Status);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 1 } } });
        Assert.Equal(CommandStatus.Ok, world.Command(remove).Status);
        Assert.Null(world.Map.GetOsd(new OsdId(1)));
        Assert.Null(world.Map.Crush.Tree.FindItem("osd.1"));
    }

    [Fact]
    public void A_destroyed_OSD_cannot_be_marked_in_by_reweighting_it()
    {
        World world = World.WithOsds(3);
        world.MarkDown(1);
        world.Command(
            new Command
            {
                OsdDestroy = new() { Osd = 1, Confirm = true },
            }
        );

        Assert.Null(
            world
                .Command(
                    new Command
                    {
                        OsdReweight = new() { Osd = 1, Weight = 0 },
                    }
                )
                .Code
        );
        ChangeResult result = world.Command(
            new Command
            {
                OsdReweight = new() { Osd = 1, Weight = 0.5 },
            }
        );

        ResultAssert.Is(ErrorCode.Refused, result, "destroyed");
    }

    [Fact]
    public void A_destroyed_ID_can_be_reused_by_a_new_disk()
    {
        World world = World.WithOsds(3);
        world.MarkDown(1);
        world.Command(
            new Command
            {
                OsdDestroy = new OsdDestroy { Osd = 1, Confirm = true },
            }
        );
        Assert.Equal(CommandStatus.Refused, world.Reboot(1).Status);
        ChangeResult taken = world.Command(
            new Command
            {
                OsdCreate = new OsdCreate { Uuid = WireGuid.Write(World.GetUuid(8)), Id = 1 },
            }
        );
        Assert.Equal((CommandStatus.Ok, 1), (taken.Status, taken.Osd));
        OsdBooted boot = World.CreateBoot(1, 5);
        boot.Uuid = WireGuid.Write(World.GetUuid(8));
        boot.Generation = world.Map.GetNextCertGeneration("osd.1");
        Assert.Equal(CommandStatus.Ok, world.Apply(new Change { OsdBooted = boot })[0].Status);
    }

    [Fact]
    public void A_boot_with_a_revoked_key_does_not_mark_the_running_process_down()
    {
        World world = World.WithOsds(2);
        AuthRevoke revoke = new() { Entity = "osd.1", Confirm = true };
        world.Command(new Command { AuthRevoke = revoke });
        OsdBooted withNewKey = World.CreateBoot(1, 5);
        withNewKey.Generation = world.Map.GetNextCertGeneration("osd.1");
        world.Apply(new Change { OsdBooted = withNewKey });

        ChangeResult result = world.Apply(new Change { OsdBooted = World.CreateBoot(1, 6) })[0];

        Assert.Equal(ErrorCode.CertificateRejected, result.Code);
        Assert.True(world.Osd(1).Up);
    }

    [Fact]
    public void Up_thru_advances_only_for_the_current_incarnation_and_never_beyond_the_current_epoch()
    {
        World world = World.WithOsds(2);
        uint epoch = world.Map.Epoch.Value;
        uint upFrom = world.Osd(0).UpFrom.Value;
        Assert.Equal(CommandStatus.Invalid, SendAlive(epoch + 5, upFrom));
        Assert.Equal(CommandStatus.Refused, SendAlive(epoch, upFrom + 1));
        Assert.Equal(CommandStatus.Ok, SendAlive(epoch, upFrom));
        Assert.Equal(epoch, world.Osd(0).UpThru.Value);

        CommandStatus SendAlive(uint upThru, uint from) =>
            world
                .Apply(
                    new Change
                    {
                        OsdAlive = new OsdAlive
                        {
                            Osd = 0,
                            UpFrom = from,
                            UpThru = upThru,
                        },
                    }
                )[0]
                .Status;
    }
}
