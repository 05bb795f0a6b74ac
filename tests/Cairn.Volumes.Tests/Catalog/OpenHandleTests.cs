using Cairn.Client;
using Cairn.Maps.Commands;

namespace Cairn.Volumes.Tests.Catalog;

public sealed class OpenHandleTests
{
    private static readonly string[] Changes = ["restore", "shrink", "import", "remove", "purge"];

    public static TheoryData<string> DestructiveChanges => [.. Changes];

    public static MatrixTheoryData<string, bool, bool> FrozenCases => new(Changes, [false, true], [false, true]);

    [Theory]
    [MemberData(nameof(DestructiveChanges))]
    public void A_reader_prevents_a_destructive_change_until_it_closes_the_volume(string change) =>
        Simulate(async world =>
        {
            await CreateAsync(world);
            Volume reader = await (await world.AddHostAsync("host1")).Pool.OpenAsync("v", readOnly: true);
            await world.DelayAsync(100);
            Assert.Equal(
                ("host1", false),
                Assert.Single((await world.Pool.GetAsync("v")).Users.Select(static u => (u.Host, u.OwnsLock)))
            );

            await FailsAsync(ErrorCode.VolumeInUse, ChangeAsync(world.Pool, change, force: false), "host1", "--force");
            Assert.Equal(2, (await ReadAllAsync(reader))[0]);
            await reader.DisposeAsync();
            await ChangeAsync(world.Pool, change, force: false);
        });

    /// <summary>The process cannot reach the monitors when it resumes, so only the OSDs can stop it.</summary>
    [Theory]
    [MemberData(nameof(FrozenCases))]
    public void A_process_frozen_during_a_change_gets_only_errors(string change, bool force, bool ownsLock) =>
        Simulate(async world =>
        {
            await CreateAsync(world);
            VolumeProcess host = await world.AddHostAsync("host1");
            Volume stale = await host.Pool.OpenAsync("v");
            await (ownsLock ? WriteAsync(stale, 0, 2) : ReadAllAsync(stale));
            host.Process.Freeze();
            world.BlockMonitors(host.Process);
            await world.DelayAsync(force ? 0 : 45);
            await ChangeAsync(world.Pool, change, force);
            await world.DelayAsync(change == "purge" ? 30 : 0);

            host.Process.Thaw();
            Task[] operations =
            [
                stale.ReadAsync(0, new byte[1]).ToTask(),
                stale.ReadAsync(3 * ObjectSize, new byte[1]).ToTask(),
                WriteAsync(stale, ObjectSize, 3),
                stale.WriteZeroesAsync(3 * ObjectSize, ObjectSize).ToTask(),
                stale.MapAsync(2 * ObjectSize, ObjectSize).ToListAsync().ToTask(),
            ];
            await world.DelayAsync(5);
            world.UnblockAll();
            foreach (Task operation in operations)
            {
                await FailsAsync(ErrorCode.VolumeInvalidated, operation);
            }

            Assert.Throws<VolumeException>(() =>
            {
                _ = stale.FlushAsync();
            });
            Assert.True(change != "purge" || await world.CountObjectsAsync(stale.Info) == 0);
        });

    /// <summary>
    /// A client that may not force a change can still break a lock. The owner cannot reach the monitors to object.
    /// </summary>
    [Theory]
    [InlineData("restore")]
    [InlineData("shrink")]
    [InlineData("import")]
    [InlineData("remove")]
    public void An_owner_whose_lock_was_broken_gets_only_errors_after_a_change_without_force(string change) =>
        Simulate(async world =>
        {
            await CreateAsync(world);
            Capabilities caps = new() { Mon = "profile volumes pool=data", Osd = "profile volumes pool=data" };
            await world.RunAsync(
                new Command
                {
                    AuthAdd = new AuthAdd { Entity = "client.host2", Caps = caps },
                }
            );
            VolumePool other = (await world.AddHostAsync("host2", "client.host2")).Pool;
            VolumeProcess host = await world.AddHostAsync("host1");
            Volume stale = await host.Pool.OpenAsync("v");
            await WriteAsync(stale, 0, 2);
            world.BlockMonitors(host.Process);
            await FailsAsync(ErrorCode.PermissionDenied, ChangeAsync(other, change, force: true));
            await other.BreakLockAsync("v");
            await ChangeAsync(other, change, force: false);

            Task[] operations =
            [
                stale.ReadAsync(0, new byte[1]).ToTask(),
                stale.ReadAsync(3 * ObjectSize, new byte[1]).ToTask(),
                WriteAsync(stale, 0, 3),
            ];
            await world.DelayAsync(1);
            world.UnblockAll();
            await Task.WhenAll(operations.Select(static t => FailsAsync(ErrorCode.VolumeInvalidated, t)));
        });

    [Fact]
    public void A_handle_that_expired_while_its_process_was_frozen_keeps_working_and_is_registered_again() =>
        Simulate(async world =>
        {
            await CreateAsync(world);
            VolumeProcess host = await world.AddHostAsync("host1");
            await using Volume volume = await host.Pool.OpenAsync("v");
            await WriteAsync(volume, 0, 3);
            host.Process.Freeze();
            await world.DelayAsync(45);
            Assert.Empty((await world.Pool.GetAsync("v")).Users);

            host.Process.Thaw();
            await WriteAsync(volume, 1, 4);
            await world.DelayAsync(5);
            Assert.True(Assert.Single((await world.Pool.GetAsync("v")).Users).OwnsLock);
            await FailsAsync(ErrorCode.VolumeInUse, world.Pool.RemoveAsync("v"), "host1");
        });

    [Fact]
    public void A_writer_that_was_killed_stops_counting_without_an_administrator() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            VolumeProcess host = await world.AddHostAsync("host1");
            await (await host.Pool.OpenAsync("c")).AcquireLockAsync();
            host.Process.Kill();
            Task flattening = world.Pool.Clones.FlattenAsync("c");
            await FailsAsync(ErrorCode.VolumeInUse, world.Pool.RemoveAsync("c"), "host1");
            await world.DelayAsync(30);
            Assert.False(flattening.IsCompleted);

            await world.DelayAsync(15);
            Assert.True(flattening.IsCompletedSuccessfully);
            Assert.False((await world.Pool.GetAsync("c")).IsClone);
            await world.Pool.RemoveAsync("c");
        });

    [Fact]
    public void A_handle_from_before_a_removal_stays_invalid_when_the_volume_returns_from_the_trash() =>
        Simulate(async world =>
        {
            await CreateAsync(world);
            VolumeProcess host = await world.AddHostAsync("host1");
            Volume stale = await host.Pool.OpenAsync("v");
            host.Process.Freeze();
            await world.Pool.RemoveAsync("v", force: true);
            await world.Pool.Trash.RestoreAsync("v");

            host.Process.Thaw();
            await FailsAsync(ErrorCode.VolumeInvalidated, WriteAsync(stale, 0, 3));
        });

    [Fact]
    public void Fencing_a_host_stops_its_reads_and_writes_and_leaves_other_hosts_alone() =>
        Simulate(async world =>
        {
            await CreateAsync(world);
            VolumeProcess host = await world.AddHostAsync("host1");
            await using Volume fenced = await host.Pool.OpenSharedAsync("v");
            await using Volume other = await (await world.AddHostAsync("host2")).Pool.OpenSharedAsync("v");
            await WriteAsync(fenced, 0, 3);
            await WriteAsync(other, 1, 4);
            host.Process.Freeze();
            Assert.Equal(1, await world.Pool.FenceAsync("v", "host1"));

            Task[] stale = [WriteAsync(fenced, 0, 5), ReadAllAsync(fenced)];
            host.Process.Thaw();
            await Task.WhenAll(stale.Select(static t => FailsAsync(ErrorCode.VolumeInvalidated, t, "host1")));
            await WriteAsync(other, 2, 6);
            AssertBytes([3, 4, 6], (await ReadAllAsync(other))[..3]);

            await using Volume reopened = await host.Pool.OpenSharedAsync("v");
            await WriteAsync(reopened, 0, 7);
        });

    [Fact]
    public void A_reader_that_missed_a_flatten_does_not_see_the_parent_where_another_host_has_written_zeros() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            VolumeProcess host = await world.AddHostAsync("host1");
            await using Volume reader = await host.Pool.OpenAsync("c", readOnly: true);
            host.Process.Freeze();
            await world.Pool.Clones.FlattenAsync("c");
            await using Volume writer = await world.Pool.OpenAsync("c");
            await writer.WriteZeroesAsync(0, writer.Size);

            Task<byte[]> reading = ReadAllAsync(reader);
            host.Process.Thaw();
            Assert.Equal(new byte[4 * ObjectSize], await reading);
        });

    [Theory]
    [InlineData("snapshot")]
    [InlineData("volume")]
    [InlineData("pool")]
    public void Reads_of_a_snapshot_fail_after_a_forced_removal(string removed) =>
        Simulate(async world =>
        {
            await CreateAsync(world);
            VolumeProcess host = await world.AddHostAsync("host1");
            Volume snapshot = await host.Pool.Snapshots.OpenAsync("v", "s");
            host.Process.Freeze();
            switch (removed)
            {
                case "snapshot":
                    await world.Pool.Snapshots.RemoveAsync("v", ["s"], force: true);
                    break;
                case "volume":
                    await world.Pool.RemoveAsync("v", TimeSpan.Zero, force: true);
                    break;
                default:
                    PoolRemove removal = new()
                    {
                        Name = "data",
                        ConfirmName = "data",
                        Force = true,
                    };
                    await world.RunAsync(new Command { PoolRemove = removal });
                    break;
            }

            await world.DelayAsync(30);

            Task reading = ReadAllAsync(snapshot);
            host.Process.Thaw();
            await Assert.ThrowsAnyAsync<CairnException>(() => reading);
        });

    [Fact]
    public void IO_continues_without_monitors_and_handles_survive_the_outage() =>
        Simulate(async world =>
        {
            await CreateAsync(world);
            await using Volume volume = await (await world.AddHostAsync("host1")).Pool.OpenAsync("v");
            await WriteAsync(volume, 0, 3);
            world.Cluster.Monitor.HasQuorum = false;
            await world.DelayAsync(100);
            await WriteAsync(volume, 1, 4);
            await volume.WriteZeroesAsync(3 * ObjectSize, ObjectSize);
            AssertBytes([3, 4], (await ReadAllAsync(volume))[..2]);

            world.Cluster.Monitor.HasQuorum = true;
            await FailsAsync(ErrorCode.VolumeInUse, world.Pool.RemoveAsync("v"), "host1");
        });

    /// <summary>
    /// Committing a snapshot closes its handle, so a heartbeat that overtakes the result finds the handle unregistered.
    /// </summary>
    [Fact]
    public void A_snapshot_is_not_left_open_by_a_heartbeat_during_its_creation() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, 1);
            world.Process.HoldResult = command => world.DelayAsync(command.Volume?.SnapshotCommit is null ? 0 : 3);
            await world.Pool.Snapshots.CreateAsync("v", "s");
            await world.Pool.Snapshots.RemoveAsync("v", ["s"]);
        });

    /// <summary>
    /// Creates "v" with two objects of twos and a hole of two objects. Its snapshot "s" has ones, and "now" has the
    /// twos.
    /// </summary>
    private static async Task CreateAsync(SimulatedVolumes world)
    {
        await world.CreateWithSnapshotAsync();
        await world.Pool.ResizeAsync("v", 4 * ObjectSize);
        await world.Pool.Snapshots.CreateAsync("v", "now");
    }

    private static Task ChangeAsync(VolumePool pool, string change, bool force) =>
        change switch
        {
            "restore" => pool.Snapshots.RestoreAsync("v", "s", force),
            "shrink" => pool.ResizeAsync("v", Block, allowShrink: true, force),
            "import" => pool.Transfer.ImportDiffAsync(
                "v",
                Transfer.ImportTests.CreateDiff("now", "next", 4 * ObjectSize),
                force
            ),
            _ => pool.RemoveAsync("v", change == "purge" ? TimeSpan.Zero : null, force),
        };
}
