using Cairn.Client;
using Cairn.Client.Tests.Fakes;
using Cairn.Maps.Commands;
using Cairn.Objects.Operations;
using Cairn.Volumes.Directory;
using static Cairn.Volumes.Tests.SnapshotTests;

namespace Cairn.Volumes.Tests;

/// <summary>Tests operations that race with cloning a volume, restoring it, or removing a snapshot.</summary>
public sealed class ConcurrentOperationTests
{
    private const int ObjectSize = 64 << 10;

    private static readonly TimeSpan Limit = VolumeTestContext.Limit;

    /// <summary>
    /// While an object is missing on a PG's primary, the cluster reports that it exists, even though it may have been removed.
    /// </summary>
    [Fact]
    public async Task An_in_flight_read_from_the_parent_survives_removal_of_the_parent_snapshot()
    {
        await using VolumeTestContext world = new(queriesObjects: true);
        await using (Volume volume = await world.CreateAsync(ObjectSize))
        {
            await volume.WriteAsync(0, Bytes(7, ObjectSize)).AsTask().WaitAsync(Limit);
        }

        await world.Pool.Snapshots.CreateAsync("v", "s").WaitAsync(Limit);
        await world.Pool.Clones.CreateAsync("v", "s", "c").WaitAsync(Limit);
        await using Volume clone = await world.Pool.OpenAsync("c", readOnly: true).WaitAsync(Limit);
        TaskCompletionSource<OsdOp> held = new(TaskCreationOptions.RunContinuationsAsynchronously);
        world.SetOsdBehavior(op => op is { Object.Snapshot: not Objects.ObjectId.Head, Steps: [ReadOp] } && held.TrySetResult(op)
            ? FakeOsdAction.Ignore
            : FakeOsdAction.Reply);
        Task<byte[]> reading = ReadAsync(clone);
        int osd = world.Cluster.Map.MapPg((await held.Task.WaitAsync(Limit)).Pg).ActingPrimary.Value;

        await world.Pool.Clones.FlattenAsync("c").WaitAsync(Limit);
        await world.Pool.Snapshots.RemoveAsync("v", ["s"]).WaitAsync(Limit);
        await world.Cluster.RestartOsdAsync(osd, Messaging.DataPlane.DataPlaneMode.Crc); // This makes the client resend the read.
        Assert.Equal(Bytes(7, ObjectSize), await reading);
    }

    [Fact]
    public async Task An_object_wrongly_reported_as_existing_does_not_mask_the_parent()
    {
        await using VolumeTestContext world = new();
        await WriteAsync(world, 7);
        await world.Pool.Snapshots.CreateAsync("v", "s").WaitAsync(Limit);
        await world.Pool.Clones.CreateAsync("v", "s", "c").WaitAsync(Limit);
        world.Writers.Objects.UnionWith([VolumeNames.GetObjectName(0), VolumeNames.GetObjectName(1)]);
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
    public async Task A_client_that_opened_a_volume_before_a_restore_cannot_write_to_it()
    {
        await using VolumeTestContext world = new(queriesObjects: true);
        await WriteTwiceAsync(world);
        await using Volume early = await world.Pool.OpenAsync("v").WaitAsync(Limit);
        await using Volume late = await world.Pool.OpenAsync("v").WaitAsync(Limit);

        world.SetOsdBehavior(static op => op.Steps is [RollbackOp] ? FakeOsdAction.RejectAsTooLarge : FakeOsdAction.Reply);
        await Assert.ThrowsAsync<CairnException>(() => world.Pool.Snapshots.RestoreAsync("v", "s").WaitAsync(Limit));
        await Assert.ThrowsAsync<VolumeLockException>(() => early.WriteAsync(0, Bytes(3, 1)).AsTask().WaitAsync(Limit));

        world.SetOsdBehavior(static _ => FakeOsdAction.Reply);
        await world.Pool.Snapshots.RestoreAsync("v", "s").WaitAsync(Limit);
        await Assert.ThrowsAsync<VolumeLockException>(() => late.WriteAsync(0, Bytes(3, 1)).AsTask().WaitAsync(Limit));
        await late.Lost.WaitAsync(Limit);
        await using Volume reopened = await world.Pool.OpenAsync("v").WaitAsync(Limit);
        Assert.Equal(Bytes(1, 2 * ObjectSize), await ReadAsync(reopened));
        await reopened.WriteAsync(0, Bytes(3, 1)).AsTask().WaitAsync(Limit);
    }

    [Fact]
    public async Task A_client_that_acquires_the_lock_during_a_restore_cannot_write()
    {
        await using VolumeTestContext world = new();
        await WriteTwiceAsync(world);
        await using Volume slow = await world.Pool.OpenAsync("v").WaitAsync(Limit);
        world.Writers.OnAcquire = () =>
        {
            world.Writers.OnAcquire = static () => Task.CompletedTask;
            return world.Pool.Snapshots.RestoreAsync("v", "s");
        };
        await Assert.ThrowsAsync<VolumeLockException>(() => slow.WriteAsync(0, Bytes(3, 1)).AsTask().WaitAsync(Limit));
        Assert.Equal(Bytes(1, 2 * ObjectSize), await ReadAsync(slow));
    }

    [Fact]
    public async Task A_restore_fails_if_another_client_starts_writing_before_it_begins()
    {
        await using VolumeTestContext world = new();
        await WriteTwiceAsync(world);
        world.Cluster.InterceptCommand = (command, execute) =>
        {
            world.Writers.OtherOwner = command.SnapshotCreate is null ? world.Writers.OtherOwner : "client.other";
            return Task.FromResult(execute());
        };
        VolumeException error = await Assert.ThrowsAsync<VolumeException>(
            () => world.Pool.Snapshots.RestoreAsync("v", "s").WaitAsync(Limit));
        Assert.Contains("client.other", error.Message, StringComparison.Ordinal);
        await using Volume volume = await world.Pool.OpenAsync("v").WaitAsync(Limit);
        Assert.Equal(Bytes(2, 2 * ObjectSize), await ReadAsync(volume));
    }

    [Fact]
    public async Task Cloning_fails_if_the_snapshot_is_removed_concurrently()
    {
        await using VolumeTestContext world = new(queriesObjects: true);
        await WriteAsync(world, 7);
        await world.Pool.Snapshots.CreateAsync("v", "s").WaitAsync(Limit);
        world.Cluster.InterceptCommand = async (command, execute) =>
        {
            CommandResult result = execute();
            await (command.SnapshotDetach is null ? Task.CompletedTask : world.Pool.Snapshots.RemoveAsync("v", ["s"]));
            return result;
        };
        await Assert.ThrowsAsync<VolumeException>(() => world.Pool.Clones.CreateAsync("v", "s", "c").WaitAsync(Limit));
        await Assert.ThrowsAsync<VolumeNotFoundException>(() => world.Pool.GetAsync("c").WaitAsync(Limit));
    }

    /// <summary>A removal may check for clones before one exists and commit its result after one was created.</summary>
    [Fact]
    public async Task Snapshot_removal_rechecks_for_clones_if_one_was_created_concurrently()
    {
        await using VolumeTestContext world = new(queriesObjects: true);
        await WriteAsync(world, 7);
        VolumeSnapshot snapshot = await world.Pool.Snapshots.CreateAsync("v", "s").WaitAsync(Limit);
        TaskCompletionSource isAdopted = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TaskCompletionSource hasChecked = new(TaskCreationOptions.RunContinuationsAsynchronously);
        world.Cluster.InterceptCommand = async (command, execute) =>
        {
            CommandResult result = execute();
            isAdopted.TrySetResult();
            await hasChecked.Task;
            return result;
        };
        Task<VolumeInfo> cloning = world.Pool.Clones.CreateAsync("v", "s", "c");
        await isAdopted.Task.WaitAsync(Limit);
        int checks = 0;
        await new SnapshotDirectory(new VolumeDirectory(world.Cluster.Pool)).UpdateAsync(
            snapshot.Volume.Id,
            (ulong)snapshot.Id,
            async record =>
            {
                checks++;
                hasChecked.TrySetResult();
                await cloning;
                record.Removing = true;
            },
            CancellationToken.None).WaitAsync(Limit);
        Assert.Equal(2, checks);
    }

    [Fact]
    public async Task A_snapshot_can_be_cloned_after_a_rejected_removal_and_an_interrupted_removal_can_be_retried()
    {
        await using VolumeTestContext world = new(queriesObjects: true);
        await WriteAsync(world, 7);
        await world.Pool.Snapshots.CreateAsync("v", "refused").WaitAsync(Limit);
        await world.Pool.Snapshots.CreateAsync("v", "unknown").WaitAsync(Limit);
        CairnException answer = new CommandRefusedException(new CommandResult { Status = CommandStatus.Refused, Message = "not now" });
        world.Cluster.InterceptCommand = (command, execute) => command.SnapshotRemove is null ? Task.FromResult(execute()) : throw answer;
        await Assert.ThrowsAsync<CommandRefusedException>(() => world.Pool.Snapshots.RemoveAsync("v", ["refused"]).WaitAsync(Limit));
        await world.Pool.Clones.CreateAsync("v", "refused", "c").WaitAsync(Limit);

        answer = new CairnException(CairnStatus.Unreachable, "no answer");
        await Assert.ThrowsAsync<CairnException>(() => world.Pool.Snapshots.RemoveAsync("v", ["unknown"]).WaitAsync(Limit));
        VolumeException error = await Assert.ThrowsAsync<VolumeException>(
            () => world.Pool.Clones.CreateAsync("v", "unknown", "d").WaitAsync(Limit));
        ErrorAssert.Is(ErrorCode.SnapshotRemoving, error, "cairn volume snapshot rm");

        world.Cluster.InterceptCommand = static (_, execute) => Task.FromResult(execute());
        await world.Pool.Snapshots.RemoveAsync("v", ["unknown"]).WaitAsync(Limit);
        Assert.Equal("refused", Assert.Single(await world.Pool.Snapshots.ListAsync("v").WaitAsync(Limit)).Name);
    }

    private static async Task WriteAsync(VolumeTestContext world, byte value)
    {
        await using Volume volume = await world.CreateAsync(2 * ObjectSize);
        await volume.WriteAsync(0, Bytes(value, 2 * ObjectSize)).AsTask().WaitAsync(Limit);
    }

    /// <summary>Fills the volume with ones, creates snapshot "s", and then fills it with twos.</summary>
    private static async Task WriteTwiceAsync(VolumeTestContext world)
    {
        await using Volume volume = await world.CreateAsync(2 * ObjectSize);
        await volume.WriteAsync(0, Bytes(1, 2 * ObjectSize)).AsTask().WaitAsync(Limit);
        await world.Pool.Snapshots.CreateAsync("v", "s").WaitAsync(Limit);
        await volume.WriteAsync(0, Bytes(2, 2 * ObjectSize)).AsTask().WaitAsync(Limit);
    }
}
