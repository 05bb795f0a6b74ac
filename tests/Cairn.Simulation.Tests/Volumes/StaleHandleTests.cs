using Cairn.Nbd.Serving;
using Cairn.Simulation.Attachments;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Cairn.Volumes;
using ClientProcess = Cairn.Simulation.Clients.ClientProcess;

namespace Cairn.Simulation.Tests.Volumes;

/// <summary>Races that are too narrow for random histories to reach often.</summary>
public sealed class StaleHandleTests
{
    private const int Block = VolumePool.BlockBytes;
    private const int ObjectBytes = 64 << 10;

    private static readonly NbdPeer RemotePeer = new("endpoint", "10.0.0.9") { IsRemote = true };

    private readonly SimCluster _cluster = new(
        seed: 1,
        new ClusterOptions
        {
            LateMapShare = 0,
            ProposeMinUs = 1_000,
            ProposeMaxUs = 2_000,
        },
        new EventTrace(0)
    );

    private readonly ClientProcess _stale;
    private readonly ClientProcess _other;

    public StaleHandleTests()
    {
        _cluster.Events.RunUntil(1_000_000);
        _cluster.Monitor.Submit(SimCommands.CreatePool("sim", pgNum: 2, size: 3, minSize: 2));
        _cluster.Events.RunUntil(15_000_000);
        _stale = _cluster.AddClient();
        _other = _cluster.AddClient();
    }

    [Fact]
    public void Zeroing_up_to_the_former_end_keeps_what_another_host_has_written_beyond_it()
    {
        Volume volume = null!;
        Run(_stale, async pool => volume = await pool.OpenAsync(await pool.CreateAsync("v", Block, ObjectBytes)));
        _stale.Freeze();
        Run(_other, async pool =>
        {
            await using Volume grown = await pool.OpenAsync(await pool.ResizeAsync("v", 2 * Block));
            await grown.WriteAsync(Block, new byte[] { 7 });
        });

        byte[] data = new byte[1];
        _stale.Start(async () =>
        {
            Assert.Equal(Block, volume.Size);
            await volume.WriteZeroesAsync(0, Block);
            Assert.Equal(1, await volume.ReadAsync(Block, data));
        });
        _stale.Thaw();
        Run(_stale, static _ => Task.CompletedTask);

        Assert.Equal([7], data);
    }

    [Fact]
    public void A_snapshot_that_was_created_while_the_clock_was_behind_does_not_hide_an_older_one()
    {
        VolumeSnapshot right = null!;
        Run(_other, async pool =>
            right = await pool.Snapshots.CreateAsync(await pool.CreateAsync("v", Block, ObjectBytes), "right")
        );
        _cluster.Monitor.WallClockOffsetMs = -86_400_000;
        Run(_other, static pool => pool.Snapshots.CreateAsync("v", "behind"));
        Run(_other, async pool => Assert.Equal(right.Id, (await pool.Snapshots.FindAsync("v", right.Created)).Id));
    }

    [Fact]
    public void A_shared_writer_that_zeroes_up_to_the_former_end_keeps_what_another_has_written_beyond_it()
    {
        Volume volume = null!;
        Run(_stale, async pool =>
        {
            volume = await pool.OpenSharedAsync(await pool.CreateAsync("v", Block, ObjectBytes));
            await volume.WriteAsync(0, new byte[] { 1 });
        });
        _stale.Freeze();
        Run(_other, async pool =>
        {
            await using Volume grown = await pool.OpenSharedAsync(await pool.ResizeAsync("v", 2 * Block));
            await grown.WriteAsync(Block, new byte[] { 7 });
        });

        _stale.Start(async () =>
        {
            Assert.Equal(Block, volume.Size);
            await volume.WriteZeroesAsync(0, Block);
        });
        _stale.Thaw();
        Run(_stale, static _ => Task.CompletedTask);

        byte[] data = new byte[Block + 1];
        Run(_other, async pool => await (await pool.OpenAsync("v", readOnly: true)).ReadAsync(0, data));
        Assert.Equal((0, 7), (data[0], data[Block]));
    }

    [Fact]
    public void An_owner_whose_lock_was_broken_does_not_read_zeros_after_a_restore()
    {
        Volume volume = null!;
        Run(_stale, async pool =>
        {
            volume = await pool.OpenAsync(await pool.CreateAsync("v", ObjectBytes, ObjectBytes));
            await volume.WriteAsync(0, new byte[] { 7 });
            await pool.Snapshots.CreateAsync("v", "before");
            await volume.DiscardAsync(0, ObjectBytes);
        });
        _cluster.Network.Block(Address.Monitor, _stale.Address);
        _cluster.Network.Block(_stale.Address, Address.Monitor);
        Run(_other, async pool =>
        {
            await pool.BreakLockAsync("v");
            await pool.Snapshots.RestoreAsync("v", "before", force: true);
        });

        _cluster.Network.UnblockAll();
        Run(_stale, _ => Assert.ThrowsAsync<VolumeException>(async () => await volume.ReadAsync(0, new byte[1])));
    }

    [Theory]
    [InlineData(Block)]
    [InlineData(ObjectBytes)]
    public void A_diff_from_the_middle_of_a_shrink_has_the_data_that_a_restore_has_made_visible_again(int end)
    {
        Run(_other, async pool =>
        {
            await using Volume volume = await pool.OpenAsync(await pool.CreateAsync("v", 2 * ObjectBytes, ObjectBytes));
            await volume.WriteAsync(end, new byte[] { 7 });
            await pool.Snapshots.CreateAsync("v", "large");
        });
        _cluster.Monitor.Committed += (change, _, _) =>
            (change.Command?.Volume?.BeginJob is null ? null : _stale)?.Kill();
        Run(_stale, pool => pool.ResizeAsync("v", end, allowShrink: true));

        Run(_other, async pool =>
        {
            VolumeSnapshot? small = await pool.Snapshots.RestoreAsync("v", "large", force: true);
            await using Volume volume = await pool.OpenAsync("v", readOnly: true);
            List<long> offsets = [];
            await foreach (VolumeExtent extent in volume.MapChangesAsync(small!.Id, 0, volume.Size))
            {
                offsets.Add(extent.Offset);
            }

            Assert.Equal([end], offsets);
        });
    }

    [Fact]
    public void A_late_write_on_a_lost_connection_does_not_displace_the_next_connection()
    {
        ExportManager exports = StartServer(_other);
        Run(_other, async pool =>
        {
            await pool.CreateAsync("v", ObjectBytes, ObjectBytes);
            Export lost = await ConnectAsync(exports);
            Export current = await ConnectAsync(exports);
            await current.AdmitWriterAsync();

            await Assert.ThrowsAsync<VolumeLockException>(lost.AdmitWriterAsync);
            await current.Volume.WriteAsync(0, new byte[] { 7 });
        });
    }

    [Fact]
    public void The_newest_connection_can_write_while_one_is_half_open_and_an_older_one_is_awaited()
    {
        ExportManager exports = StartServer(_other);
        Run(_other, async pool =>
        {
            await pool.CreateAsync("v", ObjectBytes, ObjectBytes);
            Export awaited = await ConnectAsync(exports);
            Export halfOpen = await ConnectAsync(exports);
            await halfOpen.AdmitWriterAsync();
            await exports.Guests.InterruptAsync(awaited);

            Export newest = await ConnectAsync(exports);
            await newest.Volume.WriteAsync(0, new byte[] { 7 });
        });
    }

    [Fact]
    public void A_late_open_by_a_killed_server_does_not_take_the_guest_from_its_successor()
    {
        ExportManager killed = StartServer(_stale);
        Run(_stale, pool => pool.CreateAsync("v", ObjectBytes, ObjectBytes));
        _stale.HoldResult = command =>
        {
            if (command.Volume?.Describe is not null)
            {
                _cluster.Network.Delay(_stale.Address, Address.Monitor, extraUs: 2_000_000);
                _cluster.Events.Schedule(1_000, _stale.Kill);
            }

            return Task.CompletedTask;
        };
        Run(_stale, _ => ConnectAsync(killed));

        ExportManager successor = StartServer(_other);
        Run(_other, async _ =>
        {
            Export export = await ConnectAsync(successor);
            await export.Volume.WriteAsync(0, new byte[] { 7 });
            await _other.DelayAsync(5_000_000);
            await export.Volume.WriteAsync(0, new byte[] { 8 });
        });
    }

    [Fact]
    public void A_volume_that_was_moved_before_a_monitor_recovery_does_not_appear_removed()
    {
        _cluster.Monitor.Submit(SimCommands.CreatePool("second", pgNum: 1, size: 3, minSize: 2));
        Volume volume = null!;
        Run(_stale, async pool => volume = await pool.OpenAsync(await pool.CreateAsync("v", Block, ObjectBytes)));
        _stale.Freeze();
        Run(_other, async pool => await pool.MoveAsync("v", await VolumePool.OpenAsync(_other.Client, "second")));

        // With this seed, the old pool is loaded several seconds before the new one.
        _cluster.Monitor.Recover(new SeededRandom(7), loadMaxUs: 20_000_000);
        Run(_other, pool => Assert.ThrowsAsync<VolumeNotFoundException>(() => pool.GetAsync("other")));
        Assert.False(_cluster.Monitor.State.Volumes.IsLoaded(volume.Info.PoolId + 1));

        _stale.Thaw();
        Run(_stale, async _ => await volume.ReadAsync(0, new byte[1]));
    }

    private static ExportManager StartServer(ClientProcess process) =>
        new SimNbdServer(process, isRunning: static _ => true).Exports;

    private static Task<Export> ConnectAsync(ExportManager exports) =>
        exports.OpenAsync("sim/v", RemotePeer, CancellationToken.None);

    /// <summary>Runs the cluster only until the process has finished all its work.</summary>
    private void Run(ClientProcess process, Func<VolumePool, Task> work)
    {
        process.Start(async () => await work(await VolumePool.OpenAsync(process.Client, "sim")));
        for (long untilUs = _cluster.Events.NowUs + 60_000_000; process.UnfinishedTasks > 0; )
        {
            Assert.True(_cluster.Events.RunNext(untilUs), "the process did not finish");
        }
    }
}
