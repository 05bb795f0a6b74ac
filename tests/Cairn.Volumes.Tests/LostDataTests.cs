using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Commands;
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

    private static async Task CopyAsync(SimulatedVolumes world, string name)
    {
        await using Volume source = await world.Pool.Snapshots.OpenTemporaryAsync(name);
        await world.Pool.Transfer.CopyAsync("copy", source);
    }

    private static Task LosePgAsync(SimulatedVolumes world)
    {
        OsdMap map = world.Cluster.Monitor.Map;
        LossAccept accept = new()
        {
            Pgs = { $"{new PgId(map.FindPool("data")!.Id, 0)}" },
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
