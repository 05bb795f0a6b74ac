using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Volumes;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;

namespace Cairn.Volumes.Tests.Transfer;

public sealed class MoveTests
{
    public static TheoryData<int> Seeds =>
        [
            .. Enumerable.Range(
                1,
                int.TryParse(Environment.GetEnvironmentVariable("CAIRN_MOVE_SEEDS"), out int count) ? count : 24
            ),
        ];

    [Fact]
    public void A_move_that_meets_an_interrupted_flatten_says_how_to_complete_it() =>
        Simulate(async world =>
        {
            VolumePool fast = await world.AddPoolAsync("fast");
            await world.CreateCloneAsync();
            await world.RequestFlattenAsync();

            await FailsAsync(ErrorCode.VolumeIncomplete, world.Pool.MoveAsync("c", fast), "cairn operation wait 1");
        });

    [Fact]
    public void A_move_carries_over_the_snapshots_with_their_sizes_and_times_and_the_settings() =>
        Simulate(async world =>
        {
            VolumePool fast = await world.AddPoolAsync("fast");
            await world.CreateWithSnapshotAsync(objects: 3);
            await world.Pool.ResizeAsync("v", ObjectSize + Block, allowShrink: true);
            await world.Pool.Snapshots.CreateAsync("v", "small");
            await world.Pool.ResizeAsync("v", 2 * ObjectSize);
            await world.Pool.Snapshots.SetRulesAsync("v", [SnapshotRule.Parse("daily=2")]);
            await world.DelayAsync(5);
            VolumeInfo before = await world.Pool.UpdateAsync(
                "v",
                new()
                {
                    HasStrictLock = true,
                    OperationsPerSecond = 9999,
                    Labels = new Dictionary<string, string> { ["a"] = "b" },
                }
            );
            IReadOnlyList<VolumeSnapshot> snapshots = await world.Pool.Snapshots.ListAsync("v");

            VolumeInfo after = await world.Pool.MoveAsync("v", fast, new() { NewName = "w" });

            Assert.Equal(
                (before.Id, before.Limits, before.Created, true, "b", "fast/w"),
                (after.OriginalId, after.Limits, after.Created, after.HasStrictLock, after.Labels["a"], $"{after}")
            );
            Assert.Equal(
                snapshots.Select(static s =>
                    (s.Name, s.Created, s.Volume.Size, s.IsScheduled, s.Name == "" ? 0 : s.Id)
                ),
                (await fast.Snapshots.ListAsync("w")).Select(static s =>
                    (s.Name, s.Created, s.Volume.Size, s.IsScheduled, s.Name == "" ? 0 : s.OriginalId)
                )
            );
            Assert.Equal("daily=2", $"{Assert.Single(await fast.Snapshots.GetRulesAsync("w"))}");
            AssertBytes(Bytes(1, 3 * ObjectSize), await ReadAsync(fast, "w", "s"));
            AssertBytes(Bytes(2, ObjectSize + Block), await ReadAsync(fast, "w", "small"));
            await fast.ResizeAsync("w", 3 * ObjectSize);
            AssertBytes(
                [.. Bytes(2, ObjectSize + Block), .. Bytes(0, (2 * ObjectSize) - Block)],
                await ReadAsync(fast, "w")
            );
            await FailsAsync(ErrorCode.VolumeNotFound, world.Pool.GetAsync("v"), "moved to 'fast/w'");
            await FailsAsync(ErrorCode.Refused, world.Pool.Trash.RestoreAsync("v"), "moved");
            await world.UntilAsync(() => world.Cluster.Monitor.State.Volumes.Pools[before.PoolId].Volumes.IsEmpty);
        });

    [Fact]
    public void An_idle_writer_that_missed_two_moves_and_the_removal_of_its_pool_continues() =>
        Simulate(async world =>
        {
            VolumePool fast = await world.AddPoolAsync("fast");
            VolumePool slow = await world.AddPoolAsync("slow");
            await world.CreateFilledAsync(1, 2);
            VolumeProcess host = await world.AddHostAsync("host");
            await using Volume volume = await host.Pool.OpenAsync("v");
            await WriteAsync(volume, 0, 1);
            long pool = volume.Info.PoolId;
            string id = volume.Info.Id;
            host.Process.Freeze();
            await world.Pool.MoveAsync("v", fast);
            await fast.MoveAsync("v", slow);
            await world.RunAsync(
                new Command
                {
                    PoolRemove = new()
                    {
                        Name = "data",
                        ConfirmName = "data",
                        Confirm = true,
                    },
                }
            );
            host.Process.Thaw();

            await WriteAsync(volume, 1, 5);
            AssertBytes([1, 5, .. Bytes(1, (2 * ObjectSize) - 2)], await ReadAllAsync(volume));
            Assert.Equal("slow/v", $"{(await VolumePool.FindAsync(world.Process.Client, pool, id)).Volume}");
            await FailsAsync(ErrorCode.VolumeInUse, slow.RemoveAsync("v"), "host");
        });

    [Fact]
    public void A_writer_whose_lock_is_broken_during_the_pause_does_not_get_it_back() =>
        Simulate(async world =>
        {
            VolumePool fast = await world.AddPoolAsync("fast");
            await world.CreateFilledAsync(1, 2);
            VolumeProcess host = await world.AddHostAsync("host");
            await using Volume volume = await host.Pool.OpenAsync("v");
            await WriteAsync(volume, 0, 1);
            VolumeProcess mover = await StartMoveAsync(world, "data", "fast");
            await world.UntilAsync(() => IsPaused(world));
            mover.Process.Freeze();
            await world.Pool.BreakLockAsync("v");
            mover.Process.Thaw();
            await world.UntilAsync(() => mover.Process.UnfinishedTasks == 0);

            await FailsAsync(ErrorCode.VolumeFenced, WriteAsync(volume, 0, 9));
            AssertBytes(Bytes(1, 2 * ObjectSize), await ReadAsync(fast));
        });

    /// <summary>The other writer leaves no trace in the map, so only the monitors can notice it.</summary>
    [Fact]
    public void A_suspended_writer_that_missed_a_takeover_and_a_release_does_not_resume() =>
        Simulate(async world =>
        {
            await world.AddPoolAsync("fast");
            await world.CreateFilledAsync(1, 2);
            VolumeProcess host = await world.AddHostAsync("host");
            Volume volume = await host.Pool.OpenAsync("v");
            await WriteAsync(volume, 0, 1);
            VolumeProcess mover = await StartMoveAsync(world, "data", "fast");
            await world.UntilAsync(() => IsPaused(world));
            mover.Process.Kill();
            await world.DelayAsync(1);
            world.BlockMonitors(host.Process);
            await world.DelayAsync(10);
            await world.FillAsync(2);
            world.UnblockAll();

            await FailsAsync(ErrorCode.VolumeFenced, WriteAsync(volume, 0, 9));
        });

    [Fact]
    public void A_move_that_is_killed_during_the_pause_lets_the_writer_continue_and_can_be_repeated() =>
        Simulate(async world =>
        {
            VolumePool fast = await world.AddPoolAsync("fast");
            await using Volume volume = await world.CreateAsync(ObjectSize);
            await WriteAsync(volume, 0, 1);
            VolumeProcess mover = await StartMoveAsync(world, "data", "fast");
            await world.UntilAsync(() => IsPaused(world));
            mover.Process.Kill();
            await world.DelayAsync(1);

            await WriteAsync(volume, 1, 2);
            Assert.Equal(
                ("data", VolumeOperation.Import),
                (volume.Info.Pool, (await fast.ListAsync().SingleAsync()).Operation)
            );
            await world.Pool.MoveAsync("v", fast);
            await WriteAsync(volume, 2, 3);
            AssertBytes([1, 2, 3, .. Bytes(0, ObjectSize - 3)], await ReadAsync(fast));
            Assert.Equal("v", (await fast.ListAsync().SingleAsync()).Name);
        });

    [Fact]
    public void A_commit_that_arrives_after_its_pause_has_expired_loses_no_write() =>
        Simulate(async world =>
        {
            VolumePool fast = await world.AddPoolAsync("fast");
            await using Volume volume = await world.CreateAsync(ObjectSize);
            await WriteAsync(volume, 0, 1);
            VolumeProcess mover = await StartMoveAsync(world, "data", "fast");

            // The last round ends by closing the snapshot of the previous one, and the next command is the commit.
            mover.Process.HoldResult = command =>
            {
                if (IsPaused(world) && command.Volume?.Close is not null)
                {
                    mover.Process.HoldResult = null;
                    world.Cluster.Network.Block(mover.Process.Address, Address.Monitor);
                }

                return Task.CompletedTask;
            };
            await world.UntilAsync(() => mover.Process.HoldResult is null);
            await WriteAsync(volume, 1, 2);
            world.UnblockAll();
            await world.UntilAsync(() => mover.Process.UnfinishedTasks == 0);

            AssertBytes([1, 2, .. Bytes(0, ObjectSize - 2)], await ReadAsync(fast));
        });

    [Fact]
    public void A_move_is_refused_while_it_would_strand_a_clone_or_a_client() =>
        Simulate(async world =>
        {
            VolumePool fast = await world.AddPoolAsync("fast");
            await world.CreateCloneAsync();
            await FailsAsync(ErrorCode.VolumeHasClones, world.Pool.MoveAsync("v", fast));
            Capabilities caps = new() { Mon = "profile volumes pool=data", Osd = "profile volumes pool=data" };
            await world.RunAsync(
                new Command
                {
                    AuthAdd = new() { Entity = "client.host", Caps = caps },
                }
            );
            await FailsAsync(ErrorCode.VolumeInUse, world.Pool.MoveAsync("c", fast), "client.host", "--force");
            await using (await (await world.AddHostAsync("host", "client.host")).Pool.OpenAsync("c"))
            {
                await FailsAsync(
                    ErrorCode.VolumeInUse,
                    world.Pool.MoveAsync("c", fast, new() { Force = true }),
                    "client.host"
                );
            }

            Assert.Empty(await fast.ListAsync().ToListAsync());
            Assert.False((await world.Pool.MoveAsync("c", fast, new() { Force = true })).IsClone);
            AssertBytes(Bytes(7, 4 * ObjectSize), await ReadAsync(fast, "c"));
        });

    [Fact]
    public void A_move_does_not_complete_within_the_time_that_a_quota_takes_to_be_enforced() =>
        Simulate(async world =>
        {
            VolumePool fast = await world.AddPoolAsync("fast");
            await world.CreateFilledAsync(1, 2);
            Task moving = world.Pool.MoveAsync("v", fast, new() { QuotaDelay = TimeSpan.FromSeconds(12) });
            await world.DelayAsync(11);
            Assert.False(moving.IsCompleted);
            await moving;
        });

    /// <summary>
    /// Odd seeds have two hosts that share the volume, and check each other's writes. Even seeds start with a clone.
    /// </summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void Guests_read_what_they_wrote_while_the_volume_moves_back_and_forth_under_faults(int seed) =>
        Simulate(world => MoveUnderFaultsAsync(world, seed), seed);

    private static async Task MoveUnderFaultsAsync(SimulatedVolumes world, int seed)
    {
        Random random = new(seed);
        bool isShared = seed % 2 == 1;
        string name = isShared ? "v" : "c";
        VolumePool[] pools = [world.Pool, await world.AddPoolAsync("fast")];
        await (isShared ? world.CreateFilledAsync(7, 8) : world.CreateCloneAsync(8));
        VolumeProcess[] hosts = [await world.AddHostAsync("a"), await world.AddHostAsync("b")];
        await using Volume first = await (
            isShared ? hosts[0].Pool.OpenSharedAsync(name) : hosts[0].Pool.OpenAsync(name)
        );
        await using Volume second = await (
            isShared ? hosts[1].Pool.OpenSharedAsync(name) : hosts[1].Pool.OpenAsync(name, true)
        );
        Guests guests = new(world, random, first, second, isShared);
        Task running = Task.WhenAll(Enumerable.Range(0, 3).Select(guests.RunAsync));
        int moves = 0;
        for (int attempt = 0; attempt < 6 || moves < 2; attempt++)
        {
            VolumeProcess mover = await StartMoveAsync(world, pools[moves % 2].Name, pools[(moves + 1) % 2].Name, name);
            if (random.Next(2) == 0)
            {
                await world.DelayAsync(random.NextDouble() * 0.3);
            }
            else
            {
                await world.UntilAsync(() => IsPaused(world) || mover.Process.UnfinishedTasks == 0);
            }

            await InjectFaultAsync(world, random, mover, hosts);
            await world.UntilAsync(() => mover.Process.UnfinishedTasks == 0);
            await world.DelayAsync(mover.Process.IsRunning ? random.NextDouble() : 45);
            moves += await pools[moves % 2].ListAsync().AnyAsync(v => v.Name == name) ? 0 : 1;
            Assert.True(attempt < 30, "the moves do not complete");
        }

        guests.Stop();
        await running;
        AssertBytes(guests.Expected, await ReadAsync(pools[moves % 2], name));
    }

    [Theory]
    [Soak]
    [MemberData(nameof(Seeds))]
    public void Guests_read_what_they_wrote_in_many_histories_of_moves(int seed) =>
        Guests_read_what_they_wrote_while_the_volume_moves_back_and_forth_under_faults(seed);

    private static bool IsPaused(SimulatedVolumes world) =>
        world
            .Cluster.Monitor.State.Volumes.Pools.Values.SelectMany(static p => p.Volumes.Values)
            .Any(static (CatalogVolume v) => v.Pace is { Paused: true });

    private static async Task<VolumeProcess> StartMoveAsync(
        SimulatedVolumes world,
        string from,
        string to,
        string name = "v"
    )
    {
        VolumeProcess mover = await world.AddHostAsync("mover");
        CairnClient client = mover.Process.Client;
        mover.Process.Start(async () =>
            await (await VolumePool.OpenAsync(client, from)).MoveAsync(name, await VolumePool.OpenAsync(client, to))
        );
        return mover;
    }

    private static async Task InjectFaultAsync(
        SimulatedVolumes world,
        Random random,
        VolumeProcess mover,
        VolumeProcess[] hosts
    )
    {
        VolumeProcess host = hosts[random.Next(2)];
        SimOsd osd = world.Cluster.Osds[random.Next(3)];
        (Action Start, Action End)[] faults =
        [
            (mover.Process.Kill, static () => { }),
            (mover.Process.Freeze, mover.Process.Thaw),
            (host.Process.Freeze, host.Process.Thaw),
            (() => world.BlockMonitors(host.Process), world.UnblockAll),
            (() => world.BlockOsds(host.Process), world.UnblockAll),
            (() => world.BlockOsds(mover.Process), world.UnblockAll),
            (osd.Kill, osd.Start),
        ];
        (Action start, Action end) = faults[random.Next(faults.Length)];
        await world.DelayAsync(random.NextDouble() * 0.05);
        start();
        await world.DelayAsync(random.NextDouble() * 12);
        end();
    }

    /// <summary>
    /// Each guest writes to its own part of the volume, and reads that part back through either handle.
    /// </summary>
    private sealed class Guests(SimulatedVolumes world, Random random, Volume first, Volume second, bool isShared)
    {
        private const int PartLength = 2 * ObjectSize;

        private bool _isStopped;

        public byte[] Expected { get; } = Bytes(7, 8 * ObjectSize);

        public void Stop() => _isStopped = true;

        public async Task RunAsync(int part)
        {
            int partOffset = part * PartLength;
            while (!_isStopped)
            {
                int start = random.Next(4) == 0 ? 0 : random.Next(PartLength);
                int offset = partOffset + start;
                int count = start == 0 ? PartLength : random.Next(1, PartLength - start + 1);
                byte[] data = Bytes((byte)(random.Next(3) == 0 ? 0 : random.Next(256)), count);
                Volume writer = isShared && random.Next(2) == 0 ? second : first;
                await (data[0] == 0 ? writer.WriteZeroesAsync(offset, count) : writer.WriteAsync(offset, data));
                data.CopyTo(Expected, offset);

                Volume reader = random.Next(2) == 0 ? first : second;
                byte[] read = new byte[PartLength];
                await reader.ReadAsync(partOffset, read);
                AssertBytes(Expected[partOffset..(partOffset + PartLength)], read);

                await world.DelayAsync(random.NextDouble() * 0.1);
            }
        }
    }
}
