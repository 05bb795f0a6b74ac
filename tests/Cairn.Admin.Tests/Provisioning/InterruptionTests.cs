using Cairn.Provisioning;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;
using Cairn.Provisioning.Monitors;

namespace Cairn.Admin.Tests.Provisioning;

/// <summary>Kills each goal at every step, and requires that the same command then reaches it without harm.</summary>
public sealed class InterruptionTests
{
    private static readonly OsdRequest Osd = new(SimulatedHost.Name);

    /// <summary>These can follow each other on one host, because each uses its own disks.</summary>
    private static readonly string[] Combinable = ["device", "db", "directory", "replace", "wipe", "activate"];

    public static TheoryData<string> Goals =>
        [.. Combinable, "encrypted", "all", "listed", "monitor", "new cluster", "join", "rejoin"];

    [Theory]
    [MemberData(nameof(Goals))]
    public async Task A_goal_that_is_killed_at_any_step_is_reached_by_the_next_run(string name)
    {
        for (int chances = 0; await KillAsync(name, chances) is World world; chances++)
        {
            await world.FinishAsync(name);
            world.CheckNothingIsLeft();
        }
    }

    /// <summary>The second kill also interrupts the undoing of the first attempt.</summary>
    [Theory]
    [InlineData("db")]
    [InlineData("replace")]
    [InlineData("listed")]
    public async Task A_goal_that_is_killed_twice_at_any_steps_is_reached_by_the_third_run(string name)
    {
        for (int first = 0; await KillAsync(name, first) is not null; first++)
        {
            bool wasKilledAgain = true;
            for (int second = 0; wasKilledAgain; second++)
            {
                World world = (await KillAsync(name, first))!;
                wasKilledAgain =
                    !world.IsReached(name) && await world.Host.RunAndKillAsync(world.GetGoal(name), second);
                await world.FinishAsync(name);
                world.CheckNothingIsLeft();
            }
        }
    }

    [Theory]
    [MemberData(nameof(Goals))]
    public async Task A_goal_is_reached_although_the_devices_change_names_after_the_kill(string name)
    {
        for (int chances = 0; await KillAsync(name, chances) is World world; chances++)
        {
            world.Host.RotateDeviceNames(distance: 1);
            await world.FinishAsync(name);
            world.CheckNothingIsLeft();
        }
    }

    [Theory]
    [InlineData("db")]
    [InlineData("replace")]
    [InlineData("wipe")]
    [InlineData("activate")]
    [InlineData("listed")]
    public async Task Repeating_a_command_with_names_that_now_mean_other_disks_harms_none_of_them(string name)
    {
        for (int distance = 1; distance < World.DeviceCount; distance++)
        {
            for (int chances = 0; await KillAsync(name, chances) is World world; chances++)
            {
                Goal withOldNames = world.GetGoal(name);
                world.Host.RotateDeviceNames(distance);
                await world.Host.TryAsync(withOldNames);
                world.CheckBystanders();
            }
        }
    }

    /// <summary>The lock admits one command at a time, so another can come between two runs, or during a drain.</summary>
    [Fact]
    public async Task Any_other_command_can_run_between_the_kill_and_the_repetition()
    {
        foreach ((string name, string other) in Combinable.SelectMany(a => Combinable.Except([a]).Select(b => (a, b))))
        {
            for (int chances = 0; await KillAsync(name, chances) is World world; chances++)
            {
                await world.FinishAsync(other);
                await world.FinishAsync(name);
                Assert.True(world.IsReached(other));
                world.CheckNothingIsLeft();
            }
        }
    }

    [Fact]
    public async Task Of_two_concurrent_replacements_the_slower_does_not_replace_the_new_OSD()
    {
        World world = await World.CreateAsync("replace");
        Goal slower = new PrepareDisk(Osd with { Block = world.New.Path, Id = 0 }) { Replaces = true };
        world.Host.DuringDrain = () => world.FinishAsync("replace");

        Assert.Contains("osd.0 already exists", await world.Host.TryAsync(slower));

        Assert.True(world.IsReached("replace"));
        Assert.Equal(DiskContents.Empty, world.New.Contents);
        world.CheckNothingIsLeft();
    }

    [Theory]
    [InlineData("device")]
    [InlineData("encrypted")]
    public async Task Wiping_the_disk_abandons_an_interrupted_creation(string name)
    {
        for (int chances = 0; await KillAsync(name, chances) is World world; chances++)
        {
            bool isComplete = world.Host.Intents.Count == 0 && world.New.Contents.Kind == ContentsKind.Store;
            if (isComplete)
            {
                Assert.Contains(
                    "still part of the cluster",
                    await world.Host.TryAsync(new WipeDisk(world.New.Path, IsForced: false))
                );
                continue;
            }

            await world.Host.RunAsync(new WipeDisk(world.New.Path, IsForced: false));

            Assert.Equal(DiskContents.Empty, world.New.Contents);
            Assert.Equal([0, 1], world.Host.Osds);
            world.CheckNothingIsLeft();
        }
    }

    [Fact]
    public async Task A_disk_that_is_unplugged_after_the_kill_does_not_share_its_UUID_with_the_next()
    {
        for (int chances = 0; await KillAsync("device", chances) is World world; chances++)
        {
            SimulatedDisk unplugged = world.New;
            world.Host.Disks[0] = new SimulatedDisk(unplugged.Path, DiskContents.Empty);
            await world.Host.RunAsync(world.GetGoal("device"));

            Assert.NotEqual(unplugged.Contents.Owner, world.New.Contents.Owner);
        }
    }

    [Fact]
    public async Task A_first_monitor_that_loses_its_directory_never_creates_the_cluster_again()
    {
        for (int chances = 0; await KillAsync("new cluster", chances) is World world; chances++)
        {
            // The simulated host fails the test if the monitor has run, and the new directory would create a cluster.
            world.Host.MonitorDirectories.Clear();
            await world.Host.RunAsync(world.GetGoal("new cluster"));
        }
    }

    /// <returns>Null if the command has fewer chances to be killed.</returns>
    private static async Task<World?> KillAsync(string name, int chances)
    {
        World world = await World.CreateAsync(name);
        bool wasKilled = await world.Host.RunAndKillAsync(world.GetGoal(name), chances);
        Assert.True(wasKilled || chances > 0, "the goal has no steps");
        return wasKilled ? world : null;
    }

    /// <summary>A host with a disk for each goal, and with disks that no goal may touch.</summary>
    private sealed class World
    {
        public const int DeviceCount = 9;

        private readonly Dictionary<SimulatedDisk, DiskContents> _bystanders = [];

        private World()
        {
            Host = SimulatedHost.InCluster([.. "abcdefghi".Select(static letter => $"/dev/sd{letter}"), "/srv/disk"]);
        }

        public SimulatedHost Host { get; }

        public SimulatedDisk New => Host.Disks[0];

        private SimulatedDisk FileSystem => Host.Disks[1];

        private SimulatedDisk Running => Host.Disks[2];

        private SimulatedDisk Stopped => Host.Disks[3];

        private SimulatedDisk Retired => Host.Disks[4];

        private SimulatedDisk Foreign => Host.Disks[5];

        private SimulatedDisk Data => Host.Disks[6];

        private SimulatedDisk Db => Host.Disks[7];

        private SimulatedDisk Replacement => Host.Disks[8];

        private SimulatedDisk Directory => Host.Disks[9];

        public static async Task<World> CreateAsync(string goal)
        {
            World world = new();
            SimulatedHost host = world.Host;
            world.FileSystem.Contents = new DiskContents(ContentsKind.Other, "contains a file system");
            world.Foreign.Contents = new(
                ContentsKind.Store,
                "osd.0",
                new DiskOwner(host.CreateUuid(), host.CreateUuid(), 0)
            );
            foreach (SimulatedDisk disk in new[] { world.Running, world.Stopped, world.Retired })
            {
                await host.RunAsync(new PrepareDisk(Osd with { Block = disk.Path, Encrypt = disk == world.Running }));
            }

            host.Stop(1);
            host.Stop(2);
            host.SetOsd(2, null);
            world.AdaptTo(goal);
            foreach (SimulatedDisk disk in new[] { world.FileSystem, world.Running, world.Stopped, world.Foreign })
            {
                world._bystanders[disk] = disk.Contents;
            }

            return world;
        }

        /// <summary>Returns a goal, with the names that its disks have now.</summary>
        public Goal GetGoal(string name) =>
            name switch
            {
                "device" => new PrepareDisk(Osd with { Block = New.Path }),
                "encrypted" => new PrepareDisk(Osd with { Block = New.Path, Encrypt = true }),
                "db" => new PrepareDisk(Osd with { Block = Data.Path, Db = Db.Path }),
                "directory" => new PrepareDisk(Osd with { Directory = Directory.Path }),
                "replace" => new PrepareDisk(Osd with { Block = Replacement.Path, Id = 0 }) { Replaces = true },
                "wipe" => new WipeDisk(Retired.Path, IsForced: false),
                "activate" => new ActivateDisk(Osd with { Block = Stopped.Path }),
                "all" => new PrepareFreeDisks(Osd),
                "listed" => new PrepareListedDisk(
                    Osd with
                    {
                        Block = New.Path,
                    },
                    [Running.Path, Stopped.Path, New.Path]
                ),
                "monitor" => new JoinMonitor("b", Address: null),
                "new cluster" => new StartCluster(new(SimulatedHost.Name) { Devices = [New.Path] }) { Encrypts = true },
                _ => new JoinCluster(
                    new(SimulatedHost.Name) { UsesAllDisks = true },
                    new SecretToken("secret", "hash")
                ),
            };

        public bool IsReached(string name) =>
            name switch
            {
                "device" => Runs(New),
                "encrypted" => Runs(New) && New.Contents.IsEncrypted,
                "db" => Runs(Data) && Db.Contents.Owner == Data.Contents.Owner,
                "directory" => Runs(Directory),
                "replace" => Runs(Replacement) && Replacement.Contents is { Owner.Id: 0, IsEncrypted: true },
                "wipe" => Retired.Contents == DiskContents.Empty,
                "activate" => Runs(Stopped),
                "all" => new[] { New, Data, Db, Replacement }.All(Runs),
                "listed" => New.Contents.Kind == ContentsKind.Store && Host.Intents.Count == 0,
                "monitor" => Host.RunningMonitors.Contains("b") && Host.Map.Monitors.FindMember("b") is not null,
                "new cluster" => Runs(New) && New.Contents.IsEncrypted && Host.Founders.Contains(SimulatedHost.Name),
                _ => IsReached("all")
                    && Runs(Running)
                    && Runs(Stopped)
                    && Host.RunningMonitors.Contains(SimulatedHost.Name),
            };

        /// <summary>Runs a goal again. It may only be refused if an earlier run has done all the work.</summary>
        public async Task FinishAsync(string name)
        {
            bool wasReached = IsReached(name);
            string? error = await Host.TryAsync(GetGoal(name));
            Assert.True(error is null || (wasReached && name is "replace" or "all"), error);
            Assert.True(IsReached(name), Host.Output);
            if (name == "listed")
            {
                Host.Boot(New.Contents.Owner!.Id, New.Path, address: "");
            }
        }

        public void CheckBystanders() =>
            Assert.All(_bystanders, static disk => Assert.Equal(disk.Value, disk.Key.Contents));

        public void CheckNothingIsLeft()
        {
            CheckBystanders();
            Assert.Empty(Host.Intents);
            Assert.Empty(Host.DaemonsWithRevokedKeys);
            Assert.Null(Host.ClusterIntent);
            Assert.DoesNotContain(Host.Osds, id => Host.Map.Osds[id]!.New);
            Assert.DoesNotContain(Host.Disks, static disk => disk.Contents.Kind == ContentsKind.Incomplete);
        }

        private void AdaptTo(string goal)
        {
            if (goal is "join" or "new cluster")
            {
                Host.Reinstall();
            }

            // To rejoin is to redeem a token on a host that still runs a daemon whose key the token revokes.
            Host.TokenDaemons = [$"mon.{SimulatedHost.Name}", "osd.0", "osd.1"];
        }

        private bool Runs(SimulatedDisk disk)
        {
            DiskOwner? owner = disk.Contents.Owner;
            return owner is not null
                && Host.RunningOsds.Contains(owner.Id)
                && Host.Map.Osds[owner.Id]!.Uuid == owner.Uuid;
        }
    }
}
