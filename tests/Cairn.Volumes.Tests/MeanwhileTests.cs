using Cairn.Client;
using Cairn.Client.Tests.Fakes;
using Cairn.Maps.Commands;
using Cairn.Objects.Operations;
using Cairn.Volumes.Directory;
using static Cairn.Volumes.Tests.SnapshotTests;

namespace Cairn.Volumes.Tests;

/// <summary>What others do while a volume is cloned or restored, or a snapshot removed.</summary>
public sealed class MeanwhileTests
{
    private const int ObjectSize = 64 << 10;

    private static readonly TimeSpan Limit = VolumeWorld.Limit;

    /// <summary>While a PG's primary lacks an object, the cluster says that it is there, though it may have been removed.</summary>
    [Fact]
    public async Task A_read_that_is_on_its_way_to_the_parent_outlasts_the_parents_snapshot()
    {
        await using VolumeWorld world = new(looksForObjects: true);
        await using (Volume volume = await world.CreateAsync(ObjectSize))
        {
            await volume.WriteAsync(0, Bytes(7, ObjectSize)).AsTask().WaitAsync(Limit);
        }

        await world.Pool.Snapshots.CreateAsync("v", "s").WaitAsync(Limit);
        await world.Pool.Clones.CreateAsync("v", "s", "c").WaitAsync(Limit);
        await using Volume clone = await world.Pool.OpenAsync("c", readOnly: true).WaitAsync(Limit);
        TaskCompletionSource<OsdOp> held = new(TaskCreationOptions.RunContinuationsAsynchronously);
        world.DecideAll(op => op is { Object.Snapshot: not Objects.ObjectId.Head, Steps: [ReadOp] } && held.TrySetResult(op)
            ? Fate.Swallow
            : Fate.Answer);
        Task<byte[]> reading = ReadAsync(clone);
        int osd = world.Cluster.Map.MapPg((await held.Task.WaitAsync(Limit)).Pg).ActingPrimary.Value;

        await world.Pool.Clones.FlattenAsync("c").WaitAsync(Limit);
        await world.Pool.Snapshots.RemoveAsync("v", ["s"]).WaitAsync(Limit);
        await world.Cluster.StartAnewAsync(osd, Messaging.DataPlane.DataPlaneMode.Crc); // So the read is sent again.
        Assert.Equal(Bytes(7, ObjectSize), await reading);
    }

    [Fact]
    public async Task What_the_cluster_only_believes_to_be_there_does_not_hide_the_parent()
    {
        await using VolumeWorld world = new();
        await WriteAsync(world, 7);
        await world.Pool.Snapshots.CreateAsync("v", "s").WaitAsync(Limit);
        await world.Pool.Clones.CreateAsync("v", "s", "c").WaitAsync(Limit);
        world.Writers.Objects.UnionWith([VolumeNames.ObjectName(0), VolumeNames.ObjectName(1)]);
        byte[] expected = Bytes(7, 2 * ObjectSize);
        await using (Volume clone = await world.Pool.OpenAsync("c").WaitAsync(Limit))
        {
            await clone.WriteAsync(5, Bytes(8, 1)).AsTask().WaitAsync(Limit);
            expected[5] = 8;
            Assert.Equal(expected, await ReadAsync(clone));
        }

        await world.Pool.Clones.FlattenAsync("c").WaitAsync(Limit);
        await using Volume independent = await world.Pool.OpenAsync("c").WaitAsync(Limit);
        Assert.Equal(expected, await ReadAsync(independent));
    }

    [Fact]
    public async Task Who_opened_a_volume_before_it_was_restored_can_not_write_it()
    {
        await using VolumeWorld world = new(looksForObjects: true);
        await WriteTwiceAsync(world);
        await using Volume early = await world.Pool.OpenAsync("v").WaitAsync(Limit);
        await using Volume late = await world.Pool.OpenAsync("v").WaitAsync(Limit);

        world.DecideAll(static op => op.Steps is [RestoreOp] ? Fate.RefuseAsTooLarge : Fate.Answer);
        await Assert.ThrowsAsync<CairnException>(() => world.Pool.Snapshots.RestoreAsync("v", "s").WaitAsync(Limit));
        await Assert.ThrowsAsync<VolumeTakenException>(() => early.WriteAsync(0, Bytes(3, 1)).AsTask().WaitAsync(Limit));

        world.DecideAll(static _ => Fate.Answer);
        await world.Pool.Snapshots.RestoreAsync("v", "s").WaitAsync(Limit);
        await Assert.ThrowsAsync<VolumeTakenException>(() => late.WriteAsync(0, Bytes(3, 1)).AsTask().WaitAsync(Limit));
        await late.Lost.WaitAsync(Limit);
        await using Volume anew = await world.Pool.OpenAsync("v").WaitAsync(Limit);
        Assert.Equal(Bytes(1, 2 * ObjectSize), await ReadAsync(anew));
        await anew.WriteAsync(0, Bytes(3, 1)).AsTask().WaitAsync(Limit);
    }

    [Fact]
    public async Task Who_takes_a_volume_while_it_is_restored_does_not_write_it()
    {
        await using VolumeWorld world = new();
        await WriteTwiceAsync(world);
        await using Volume slow = await world.Pool.OpenAsync("v").WaitAsync(Limit);
        world.Writers.Taking = () =>
        {
            world.Writers.Taking = static () => Task.CompletedTask;
            return world.Pool.Snapshots.RestoreAsync("v", "s");
        };
        await Assert.ThrowsAsync<VolumeTakenException>(() => slow.WriteAsync(0, Bytes(3, 1)).AsTask().WaitAsync(Limit));
        Assert.Equal(Bytes(1, 2 * ObjectSize), await ReadAsync(slow));
    }

    [Fact]
    public async Task A_volume_that_somebody_begins_to_write_before_its_restore_has_begun_stays_his()
    {
        await using VolumeWorld world = new();
        await WriteTwiceAsync(world);
        world.Cluster.Treat = (command, carryOut) =>
        {
            world.Writers.OtherWriter = command.SnapshotCreate is null ? world.Writers.OtherWriter : "client.other";
            return Task.FromResult(carryOut());
        };
        VolumeException refusal = await Assert.ThrowsAsync<VolumeException>(
            () => world.Pool.Snapshots.RestoreAsync("v", "s").WaitAsync(Limit));
        Assert.Contains("client.other", refusal.Message, StringComparison.Ordinal);
        await using Volume volume = await world.Pool.OpenAsync("v").WaitAsync(Limit);
        Assert.Equal(Bytes(2, 2 * ObjectSize), await ReadAsync(volume));
    }

    [Fact]
    public async Task No_clone_is_made_of_a_snapshot_that_is_removed_meanwhile()
    {
        await using VolumeWorld world = new(looksForObjects: true);
        await WriteAsync(world, 7);
        await world.Pool.Snapshots.CreateAsync("v", "s").WaitAsync(Limit);
        world.Cluster.Treat = async (command, carryOut) =>
        {
            CommandResult result = carryOut();
            await (command.SnapshotAdopt is null ? Task.CompletedTask : world.Pool.Snapshots.RemoveAsync("v", ["s"]));
            return result;
        };
        await Assert.ThrowsAsync<VolumeException>(() => world.Pool.Clones.CreateAsync("v", "s", "c").WaitAsync(Limit));
        await Assert.ThrowsAsync<VolumeNotFoundException>(() => world.Pool.GetAsync("c").WaitAsync(Limit));
    }

    /// <summary>Who removes a snapshot may look for its clones before there is one, and say so after it was made.</summary>
    [Fact]
    public async Task Who_removes_a_snapshot_looks_again_when_a_clone_was_made_meanwhile()
    {
        await using VolumeWorld world = new(looksForObjects: true);
        await WriteAsync(world, 7);
        VolumeSnapshot snapshot = await world.Pool.Snapshots.CreateAsync("v", "s").WaitAsync(Limit);
        TaskCompletionSource isAdopted = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TaskCompletionSource hasLooked = new(TaskCreationOptions.RunContinuationsAsynchronously);
        world.Cluster.Treat = async (command, carryOut) =>
        {
            CommandResult result = carryOut();
            isAdopted.TrySetResult();
            await hasLooked.Task;
            return result;
        };
        Task<VolumeInfo> cloning = world.Pool.Clones.CreateAsync("v", "s", "c");
        await isAdopted.Task.WaitAsync(Limit);
        int looks = 0;
        await new SnapshotDirectory(new VolumeDirectory(world.Cluster.Pool)).ChangeAsync(
            snapshot.Volume.Id,
            (ulong)snapshot.Id,
            async record =>
            {
                looks++;
                hasLooked.TrySetResult();
                await cloning;
                record.Removing = true;
            },
            CancellationToken.None).WaitAsync(Limit);
        Assert.Equal(2, looks);
    }

    [Fact]
    public async Task A_snapshot_whose_removal_was_refused_can_be_cloned_and_one_whose_removal_was_cut_off_removed_again()
    {
        await using VolumeWorld world = new(looksForObjects: true);
        await WriteAsync(world, 7);
        await world.Pool.Snapshots.CreateAsync("v", "refused").WaitAsync(Limit);
        await world.Pool.Snapshots.CreateAsync("v", "unknown").WaitAsync(Limit);
        CairnException answer = new CommandRefusedException(new CommandResult { Status = CommandStatus.Refused, Message = "not now" });
        world.Cluster.Treat = (command, carryOut) => command.SnapshotRemove is null ? Task.FromResult(carryOut()) : throw answer;
        await Assert.ThrowsAsync<CommandRefusedException>(() => world.Pool.Snapshots.RemoveAsync("v", ["refused"]).WaitAsync(Limit));
        await world.Pool.Clones.CreateAsync("v", "refused", "c").WaitAsync(Limit);

        answer = new CairnException(CairnStatus.Unreachable, "no answer");
        await Assert.ThrowsAsync<CairnException>(() => world.Pool.Snapshots.RemoveAsync("v", ["unknown"]).WaitAsync(Limit));
        VolumeException refusal = await Assert.ThrowsAsync<VolumeException>(
            () => world.Pool.Clones.CreateAsync("v", "unknown", "d").WaitAsync(Limit));
        ErrorAssert.Is(ErrorCode.SnapshotRemoving, refusal, "cairn volume snapshot rm");

        world.Cluster.Treat = static (_, carryOut) => Task.FromResult(carryOut());
        await world.Pool.Snapshots.RemoveAsync("v", ["unknown"]).WaitAsync(Limit);
        Assert.Equal("refused", Assert.Single(await world.Pool.Snapshots.ListAsync("v").WaitAsync(Limit)).Name);
    }

    private static async Task WriteAsync(VolumeWorld world, byte value)
    {
        await using Volume volume = await world.CreateAsync(2 * ObjectSize);
        await volume.WriteAsync(0, Bytes(value, 2 * ObjectSize)).AsTask().WaitAsync(Limit);
    }

    /// <summary>The volume was all ones at the snapshot "s", and is all twos.</summary>
    private static async Task WriteTwiceAsync(VolumeWorld world)
    {
        await using Volume volume = await world.CreateAsync(2 * ObjectSize);
        await volume.WriteAsync(0, Bytes(1, 2 * ObjectSize)).AsTask().WaitAsync(Limit);
        await world.Pool.Snapshots.CreateAsync("v", "s").WaitAsync(Limit);
        await volume.WriteAsync(0, Bytes(2, 2 * ObjectSize)).AsTask().WaitAsync(Limit);
    }
}
