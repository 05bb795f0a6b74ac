using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Volumes.Tests;

/// <summary>One of the two PGs of the pool is given up, so that about half of a volume reads as zeros.</summary>
public sealed class LostDataTests
{
    private const int Objects = 8;

    [Theory]
    [InlineData("export")]
    [InlineData("copy")]
    [InlineData("move")]
    [InlineData("flatten")]
    [InlineData("mirror")]
    public void A_volume_that_has_lost_data_is_copied_only_after_the_loss_is_acknowledged(string operation) =>
        Simulate(async world =>
        {
            VolumePool other = await world.AddPoolAsync("other");
            await world.CreateCloneAsync(Objects);
            await LosePgAsync(world);

            await FailsAsync(ErrorCode.DataCorrupt, StartAsync(), "data/c", "cairn loss ack");
            await AcknowledgeAsync(world);
            await StartAsync();

            Task StartAsync() =>
                operation switch
                {
                    "export" => world.Pool.Transfer.ExportAsync("c", Stream.Null),
                    "copy" => CopyAsync(world, "c"),
                    "move" => world.Pool.MoveAsync("c", other),
                    "flatten" => world.Pool.Clones.FlattenAsync("c"),
                    _ => world.Pool.Mirrors.SynchronizeAsync("c", other, "dr"),
                };
        });

    [Fact]
    public void A_copy_fails_if_the_data_that_it_waits_for_is_given_up() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, Objects);
            await world.Pool.Snapshots.CreateAsync("v", "s");
            VolumeProcess exporter = await world.AddHostAsync("exporter");
            world.BlockOsds(exporter.Process);
            Task export = exporter.Pool.Transfer.ExportAsync("v", Stream.Null, snapshot: "s");
            await world.DelayAsync(2);

            await LosePgAsync(world);
            world.UnblockAll();

            await FailsAsync(ErrorCode.DataCorrupt, export);
        });

    [Fact]
    public void The_first_synchronization_after_a_loss_makes_the_standby_equal_and_the_next_is_incremental() =>
        Simulate(async world =>
        {
            VolumePool remote = await world.AddPoolAsync("remote");
            await world.CreateFilledAsync(1, Objects);
            await world.Pool.Mirrors.SynchronizeAsync("v", remote, "dr");
            await LosePgAsync(world);
            await AcknowledgeAsync(world);

            await world.Pool.Mirrors.SynchronizeAsync("v", remote, "dr");

            byte[] damaged = await world.ReadAsync();
            AssertBytes([0, 1], [.. damaged.Distinct().Order()]);
            AssertBytes(damaged, await ReadAsync(remote));
            Assert.Equal(0, (await world.Pool.Mirrors.SynchronizeAsync("v", remote, "dr")).Bytes);
        });

    [Fact]
    public void The_changes_of_an_open_volume_follow_a_loss_and_the_removal_of_their_snapshot() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, Objects);
            VolumeSnapshot snapshot = await world.Pool.Snapshots.CreateAsync("v", "s");
            await using Volume volume = await world.Pool.OpenAsync("v");
            Assert.False(await HasChangesAsync());

            await LosePgAsync(world);
            Assert.True(await HasChangesAsync());

            await world.Pool.Snapshots.RemoveAsync("v", ["s"]);
            await world.DelayAsync(2);
            await Assert.ThrowsAsync<SnapshotNotFoundException>(HasChangesAsync);

            Task<bool> HasChangesAsync() => volume.MapChangesAsync(snapshot.Id, 0, volume.Size).AnyAsync().AsTask();
        });

    [Theory]
    [InlineData("move")]
    [InlineData("copy")]
    [InlineData("import")]
    public void A_copy_whose_destination_loses_data_is_refused_and_can_be_started_again(string operation) =>
        Simulate(async world =>
        {
            VolumePool other = await world.AddPoolAsync("other");
            await world.CreateFilledAsync(1, Objects);
            byte[] content = await world.ReadAsync();
            await using Volume? source =
                operation == "copy" ? await world.Pool.Snapshots.OpenTemporaryAsync("v") : null;
            world.BlockOsds(world.Process);
            Task first = StartAsync();
            await world.DelayAsync(2);

            await LosePgAsync(world, "other");
            await AcknowledgeAsync(world);
            world.UnblockAll();

            await FailsAsync(ErrorCode.DataCorrupt, first, "pool 'other'", "start it again");
            AssertBytes(content, await world.ReadAsync());
            await StartAsync();
            AssertBytes(content, await ReadAsync(other));

            async Task StartAsync()
            {
                if (operation == "move")
                {
                    await world.Pool.MoveAsync("v", other);
                }
                else if (operation == "import")
                {
                    await other.Transfer.ImportAsync("v", new MemoryStream(content));
                }
                else
                {
                    await other.Transfer.CopyAsync("v", source!);
                }
            }
        });

    [Theory]
    [InlineData("data")]
    [InlineData("other")]
    public void An_interrupted_move_is_not_resumed_after_an_acknowledged_loss_in_either_pool(string pool) =>
        Simulate(async world =>
        {
            VolumePool other = await world.AddPoolAsync("other");
            await world.CreateFilledAsync(1, Objects);
            VolumeProcess mover = await world.AddHostAsync("mover");
            VolumePool into = VolumePool.Open(mover.Pool.Catalog.Client, other.Context.PoolId);
            _ = mover.Pool.MoveAsync("v", into, new() { Progress = world.KillOnProgress(mover.Process) });
            await world.DelayAsync(2);
            ulong move = world.Cluster.Monitor.State.Operations.Active.Single().Id;

            await LosePgAsync(world, pool);
            await AcknowledgeAsync(world);

            Task resumed = other.Operations.SeeThroughAsync(move, progress: null, CancellationToken.None);
            await FailsAsync(ErrorCode.DataCorrupt, resumed, $"pool '{pool}'", $"cairn operation cancel {move}");
            HealthCheck failed = new()
            {
                Code = "OPERATION_FAILED",
                Subjects = { new HealthSubject { Name = $"{move}" } },
            };
            Remedy remedy = Assert.Single(world.Cluster.Monitor.CreateRemedyCatalog().For(failed));
            Assert.StartsWith("Cancel", remedy.Title, StringComparison.Ordinal);

            await world.RunAsync(new Command { OperationCancel = new() { Id = move } });
            byte[] content = await world.ReadAsync();
            await world.Pool.MoveAsync("v", other);
            AssertBytes(content, await ReadAsync(other));
        });

    /// <summary>The volume's only remaining object is in at most one of the two PGs.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void A_move_is_refused_if_a_loss_affects_only_a_snapshot_that_is_larger_than_the_volume(uint pg) =>
        Simulate(async world =>
        {
            VolumePool other = await world.AddPoolAsync("other");
            await world.CreateFilledAsync(1, Objects);
            await world.Pool.Snapshots.CreateAsync("v", "s");
            await world.Pool.ResizeAsync("v", ObjectSize, allowShrink: true);
            world.BlockOsds(world.Process);
            Task move = world.Pool.MoveAsync("v", other);
            await world.DelayAsync(2);

            await LosePgAsync(world, "data", pg);
            await AcknowledgeAsync(world);
            world.UnblockAll();

            await FailsAsync(ErrorCode.DataCorrupt, move, "pool 'data'");
        });

    [Fact]
    public void A_synchronization_fails_if_its_source_loses_data_although_that_is_acknowledged_in_time() =>
        Simulate(async world =>
        {
            VolumePool remote = await world.AddPoolAsync("remote");
            await world.CreateFilledAsync(1, Objects);
            world.BlockOsds(world.Process);
            Task synchronization = world.Pool.Mirrors.SynchronizeAsync("v", remote, "dr");
            await world.DelayAsync(2);

            await LosePgAsync(world);
            await AcknowledgeAsync(world);
            world.UnblockAll();

            await FailsAsync(ErrorCode.DataCorrupt, synchronization, "start it again");
            await world.Pool.Mirrors.SynchronizeAsync("v", remote, "dr");
        });

    [Fact]
    public void A_standby_that_has_lost_data_receives_the_whole_volume_once() =>
        Simulate(async world =>
        {
            VolumePool remote = await world.AddPoolAsync("remote");
            await world.CreateFilledAsync(1, Objects);
            await SynchronizeAsync();
            await using (Volume volume = await world.Pool.OpenAsync("v"))
            {
                await volume.WriteZeroesAsync(0, volume.Size / 2, allocate: false);
            }

            await LosePgAsync(world, "remote");
            await FailsAsync(ErrorCode.DataCorrupt, SynchronizeAsync(), "remote/v in the other cluster");
            await AcknowledgeAsync(world);
            await SynchronizeAsync();

            AssertBytes(await world.ReadAsync(), await ReadAsync(remote));
            Assert.Equal(0, (await SynchronizeAsync()).Bytes);

            Task<MirrorResult> SynchronizeAsync() => world.Pool.Mirrors.SynchronizeAsync("v", remote, "dr");
        });

    /// <summary>The restore stands for a loss that changes the standby, but not its last snapshot.</summary>
    [Fact]
    public void A_standby_that_differs_from_its_snapshot_after_a_loss_is_not_taken_for_a_split_brain() =>
        Simulate(async world =>
        {
            VolumePool remote = await world.AddPoolAsync("remote");
            await world.CreateFilledAsync(1, Objects);
            MirrorResult first = await SynchronizeAsync();
            await world.FillAsync(2);
            await SynchronizeAsync();
            await remote.Snapshots.RestoreAsync("v", first.Snapshot);
            await FailsAsync(ErrorCode.VolumeSplitBrain, SynchronizeAsync());
            await LosePgAsync(world, "remote");
            await AcknowledgeAsync(world);

            await SynchronizeAsync();

            AssertBytes(await world.ReadAsync(), await ReadAsync(remote));

            Task<MirrorResult> SynchronizeAsync() =>
                world.Pool.Mirrors.SynchronizeAsync("v", remote, "dr", new() { Retention = [] });
        });

    [Fact]
    public void A_ready_copy_that_has_lost_data_is_not_promoted_and_does_not_overwrite_the_intact_one() =>
        Simulate(async world =>
        {
            VolumePool remote = await world.AddPoolAsync("remote");
            await world.CreateFilledAsync(1, Objects);
            await SynchronizeAsync();
            await world.Pool.Mirrors.DemoteAsync("v");
            await SynchronizeAsync();
            await LosePgAsync(world, "remote");
            await AcknowledgeAsync(world);

            await FailsAsync(ErrorCode.DataCorrupt, remote.Mirrors.PromoteAsync("v"), "--force");
            await FailsAsync(ErrorCode.DataCorrupt, SynchronizeAsync(), "--force");
            await world.Pool.Mirrors.PromoteAsync("v", force: true);
            await SynchronizeAsync();

            AssertBytes(Bytes(1, Objects * ObjectSize), await ReadAsync(remote));

            Task SynchronizeAsync() => world.Pool.Mirrors.SynchronizeAsync("v", remote, "dr");
        });

    [Fact]
    public void The_writer_of_a_clone_copies_up_again_what_it_has_lost() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(7, Objects);
            await world.Pool.Snapshots.CreateAsync("v", "s");
            VolumePool other = await world.AddPoolAsync("other");
            await world.Pool.Clones.CreateAsync("v", "s", "c", other);
            await using Volume clone = await other.OpenAsync("c");
            await WriteToEachObjectAsync(clone, offset: 0);
            await LosePgAsync(world, "other");

            await WriteToEachObjectAsync(clone, offset: Block);

            Assert.DoesNotContain((byte)0, await ReadAsync(other, "c"));
        });

    [Theory]
    [InlineData("move")]
    [InlineData("flatten")]
    public void The_changes_since_a_snapshot_still_show_a_loss_after_the_volume_has_left_its_pool(string operation) =>
        Simulate(async world =>
        {
            VolumePool other = await world.AddPoolAsync("other");
            VolumePool third = await world.AddPoolAsync("third");
            await world.CreateFilledAsync(7, Objects);
            await world.Pool.Snapshots.CreateAsync("v", "s");
            await world.Pool.Clones.CreateAsync("v", "s", "c", other);
            await other.Snapshots.CreateAsync("c", "before");
            await LosePgAsync(world);
            await AcknowledgeAsync(world);
            await other.Snapshots.CreateAsync("c", "after");

            if (operation == "move")
            {
                await other.MoveAsync("c", third);
                Assert.Equal(0, await CountChangedBytesAsync(third, "after"));
                Assert.Equal(Objects * ObjectSize, await CountChangedBytesAsync(third, "before"));
                return;
            }

            await other.Clones.FlattenAsync("c");
            Assert.Equal(Objects * ObjectSize, await CountChangedBytesAsync(other, "before"));

            static async Task<long> CountChangedBytesAsync(VolumePool pool, string since)
            {
                VolumeSnapshot snapshot = await pool.Snapshots.GetAsync("c", since);
                await using Volume volume = await pool.OpenAsync("c", readOnly: true);
                return await volume.MapChangesAsync(snapshot.Id, 0, volume.Size).Select(e => e.Length).SumAsync();
            }
        });

    [Fact]
    public void A_diff_is_not_applied_to_a_base_that_has_lost_data() =>
        Simulate(async world =>
        {
            VolumePool other = await world.AddPoolAsync("other");
            await world.CreateFilledAsync(1, Objects);
            await world.Pool.Snapshots.CreateAsync("v", "first");
            await world.Pool.Snapshots.CreateAsync("v", "second");
            await SendAsync(from: null, to: "first");
            await LosePgAsync(world, "other", pg: 0);
            await LosePgAsync(world, "other", pg: 1);
            await AcknowledgeAsync(world);

            await FailsAsync(ErrorCode.DataCorrupt, SendAsync(from: "first", to: "second"), "other/v@first");

            async Task SendAsync(string? from, string to)
            {
                using MemoryStream diff = new();
                await world.Pool.Transfer.ExportDiffAsync("v", diff, from, to);
                diff.Position = 0;
                await other.Transfer.ImportDiffAsync("v", diff);
            }
        });

    [Fact]
    public void An_export_fails_if_its_source_loses_data_although_that_is_acknowledged_in_time() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, Objects);
            await world.Pool.Snapshots.CreateAsync("v", "s");
            world.BlockOsds(world.Process);
            Task export = world.Pool.Transfer.ExportAsync("v", Stream.Null, snapshot: "s");
            await world.DelayAsync(2);

            await LosePgAsync(world);
            await AcknowledgeAsync(world);
            world.UnblockAll();

            await FailsAsync(ErrorCode.DataCorrupt, export, "start it again");
        });

    [Fact]
    public void An_interrupted_restore_is_not_resumed_after_a_loss_but_can_be_canceled() =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync(Objects);
            VolumeProcess restorer = await world.AddHostAsync("restorer");
            _ = restorer.Pool.Snapshots.RestoreAsync("v", "s", progress: world.KillOnProgress(restorer.Process));
            await world.DelayAsync(2);
            ulong restore = world.Cluster.Monitor.State.Operations.Active.Single().Id;
            await LosePgAsync(world);

            await FailsAsync(ErrorCode.DataCorrupt, SeeThroughAsync(), "cairn volume restore data/v@s");
            await world.RunAsync(new Command { OperationCancel = new() { Id = restore } });
            await SeeThroughAsync();

            AssertBytes([0, 2], [.. (await world.ReadAsync()).Distinct().Order()]);

            Task SeeThroughAsync() =>
                world.Pool.Operations.SeeThroughAsync(restore, progress: null, CancellationToken.None);
        });

    [Fact]
    public void A_standby_whose_shrink_may_have_been_undone_is_still_synchronized() =>
        Simulate(async world =>
        {
            VolumePool remote = await world.AddPoolAsync("remote");
            await world.CreateFilledAsync(1, Objects);
            await SynchronizeAsync();
            await world.Pool.ResizeAsync("v", ObjectSize, allowShrink: true);
            await SynchronizeAsync();
            LossRecordUnfound unfound = new() { Pg = $"{new PgId(remote.Context.PoolId, 0)}", Count = 1 };
            await world.RunAsync(new Command { LossRecordUnfound = unfound });
            await AcknowledgeAsync(world);
            await world.Pool.ResizeAsync("v", Objects * ObjectSize);

            await SynchronizeAsync();

            AssertBytes(await world.ReadAsync(), await ReadAsync(remote));

            Task SynchronizeAsync() => world.Pool.Mirrors.SynchronizeAsync("v", remote, "dr");
        });

    private static async Task WriteToEachObjectAsync(Volume volume, int offset)
    {
        for (int i = 0; i < Objects; i++)
        {
            await volume.WriteAsync((i * ObjectSize) + offset, Bytes(1, Block));
        }
    }

    private static async Task CopyAsync(SimulatedVolumes world, string name)
    {
        await using Volume source = await world.Pool.Snapshots.OpenTemporaryAsync(name);
        await world.Pool.Transfer.CopyAsync("copy", source);
    }

    private static Task LosePgAsync(SimulatedVolumes world, string pool = "data", uint pg = 0)
    {
        OsdMap map = world.Cluster.Monitor.Map;
        LossAccept accept = new()
        {
            Pgs = { $"{new PgId(map.FindPool(pool)!.Id, pg)}" },
            Kinds = { LossKind.AllObjects },
            ReportedEpoch = map.Epoch.Value,
            Confirm = true,
        };
        world.Cluster.Monitor.Submit(new Command { LossAccept = accept });
        return world.DelayAsync(2);
    }

    private static Task AcknowledgeAsync(SimulatedVolumes world)
    {
        LossAcknowledge acknowledge = new() { ThroughEpoch = world.Cluster.Monitor.Map.Epoch.Value };
        return world.RunAsync(new Command { LossAcknowledge = acknowledge });
    }
}
