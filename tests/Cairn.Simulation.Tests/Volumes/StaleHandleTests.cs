using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;
using Cairn.Simulation.Network;
using Cairn.Volumes;

namespace Cairn.Simulation.Tests.Volumes;

/// <summary>Races that are too narrow for random histories to reach often.</summary>
public sealed class StaleHandleTests
{
    private const int Block = VolumePool.BlockBytes;
    private const int ObjectBytes = 64 << 10;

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
