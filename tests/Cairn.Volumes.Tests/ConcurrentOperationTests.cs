using Cairn.Client;
using Cairn.Objects.Operations;
using Cairn.Simulation.Network;

namespace Cairn.Volumes.Tests;

/// <summary>Tests operations that race with cloning a volume, restoring it, or removing a snapshot.</summary>
public sealed class ConcurrentOperationTests
{
    [Fact]
    public void Concurrent_increments_add_up() =>
        Simulate(async world =>
        {
            await world.Pool.CreateAsync("v", ObjectSize);
            VolumePool other = (await world.AddHostAsync("other")).Pool;
            await Task.WhenAll(world.Pool.GrowAsync("v", Block), other.GrowAsync("v", Block), other.GrowAsync("v", 1));
            Assert.Equal(ObjectSize + (3 * Block), (await other.GetAsync("v")).Size);
            await FailsAsync(ErrorCode.InvalidArgument, other.GrowAsync("v", long.MaxValue));
        });

    [Fact]
    public void An_in_flight_read_from_the_parent_survives_removal_of_the_parent_snapshot() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync(objects: 1);
            await using Volume clone = await world.Pool.OpenAsync("c", readOnly: true);
            await ReadAllAsync(clone);
            await world.DelayAsync(1);

            // The reader now knows that the clone has no object, so its next request is for the parent's.
            world.BlockOsds(world.Process);
            Task<byte[]> reading = ReadAllAsync(clone);
            await world.DelayAsync(1);

            VolumePool other = (await world.AddHostAsync("other")).Pool;
            await other.Clones.FlattenAsync("c");
            await other.Snapshots.RemoveAsync("v", ["s"]);
            Assert.False(reading.IsCompleted);
            world.UnblockAll();
            Assert.Equal(Bytes(7, ObjectSize), await reading);
        });

    /// <summary>
    /// While an object is missing on a PG's primary, the cluster reports that it exists, even though it may have been
    /// removed.
    /// </summary>
    [Fact]
    public void An_object_wrongly_reported_as_existing_does_not_mask_the_parent() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync(objects: 2);
            world.InterceptReplies(
                static (step, reply) =>
                    step is FindObjectsOp && reply.Results is [var found]
                        ? reply with
                        {
                            Results = [found with { Data = Bytes(0xff, found.Data.Length) }],
                        }
                        : reply
            );
            byte[] expected = Bytes(7, 2 * ObjectSize);
            await using (Volume clone = await world.Pool.OpenAsync("c"))
            {
                await WriteAsync(clone, 5, expected[5] = 8);
                Assert.Equal(expected, await ReadAllAsync(clone));
            }

            await world.Pool.Clones.FlattenAsync("c");
            Assert.Equal(expected, await world.ReadAsync("c"));
        });

    [Fact]
    public void A_client_that_opened_a_volume_before_a_restore_cannot_write_to_it() =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync();
            await using Volume early = await world.Pool.OpenAsync("v");
            await using Volume late = await world.Pool.OpenAsync("v");
            VolumeProcess restorer = await world.AddHostAsync("restorer");
            world.BlockOsds(restorer.Process);
            Task restoring = restorer.Pool.Snapshots.RestoreAsync("v", "s", force: true);
            await world.DelayAsync(0.2);
            await FailsAsync(ErrorCode.VolumeInvalidated, WriteAsync(early, 0, 3));

            world.UnblockAll();
            await restoring;
            await FailsAsync(ErrorCode.VolumeInvalidated, WriteAsync(late, 0, 3));
            await late.Lost;

            await using Volume reopened = await world.Pool.OpenAsync("v");
            Assert.Equal(Bytes(1, 2 * ObjectSize), await ReadAllAsync(reopened));
            await WriteAsync(reopened, 0, 3);
        });

    [Fact]
    public void A_client_that_acquires_the_lock_during_a_restore_cannot_write() =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync();
            VolumeProcess host = await world.AddHostAsync("slow");
            await using Volume slow = await host.Pool.OpenAsync("v");
            world.BlockMonitors(host.Process);
            Task writing = WriteAsync(slow, 0, 3);
            await world.Pool.Snapshots.RestoreAsync("v", "s", force: true);

            world.UnblockAll();
            await FailsAsync(ErrorCode.VolumeInvalidated, writing);
            Assert.Equal(Bytes(1, 2 * ObjectSize), await world.ReadAsync());
        });

    [Fact]
    public void A_restore_fails_if_another_client_starts_writing_before_it_begins() =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync();
            world.BlockMonitors(world.Process);
            Task restoring = world.Pool.Snapshots.RestoreAsync("v", "s");
            await using Volume volume = await (await world.AddHostAsync("host2")).Pool.OpenAsync("v");
            await WriteAsync(volume, 0, 2);

            world.UnblockAll();
            await FailsAsync(ErrorCode.VolumeInUse, restoring, "host2");
            Assert.Equal(Bytes(2, 2 * ObjectSize), await ReadAllAsync(volume));
            Assert.Single(await world.Pool.Snapshots.ListAsync("v"));
        });

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Of_a_clone_and_the_concurrent_removal_of_its_snapshot_only_the_first_succeeds(bool isCloneFirst) =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync();
            VolumeProcess remover = await world.AddHostAsync("remover");
            world.BlockMonitors(isCloneFirst ? remover.Process : world.Process);
            Task cloning = world.Pool.Clones.CreateAsync("v", "s", "c");
            Task removing = remover.Pool.Snapshots.RemoveAsync("v", ["s"]);
            await (isCloneFirst ? cloning : removing);

            world.UnblockAll();
            await (
                isCloneFirst
                    ? FailsAsync(ErrorCode.VolumeHasClones, removing)
                    : FailsAsync(ErrorCode.SnapshotNotFound, cloning)
            );
            Assert.Equal(isCloneFirst ? 2 : 1, await world.Pool.ListAsync().CountAsync());
        });

    [Fact]
    public void A_snapshot_can_be_cloned_after_a_rejected_removal_and_a_removal_whose_reply_is_lost_succeeds() =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync();
            await world.Pool.Snapshots.CreateAsync("v", "other");
            await using Volume open = await world.Pool.Snapshots.OpenAsync("v", "s");
            await FailsAsync(ErrorCode.VolumeInUse, world.Pool.Snapshots.RemoveAsync("v", ["other", "s"]));
            await world.Pool.Clones.CreateAsync("v", "s", "c");

            world.Cluster.Network.Block(Address.Monitor, world.Process.Address);
            Task removing = world.Pool.Snapshots.RemoveAsync("v", ["other"]);
            await world.DelayAsync(3);
            world.UnblockAll();
            await removing;
            Assert.Equal("s", Assert.Single(await world.Pool.Snapshots.ListAsync("v")).Name);
        });

    [Theory]
    [InlineData("restore")]
    [InlineData("shrink")]
    [InlineData("flatten")]
    [InlineData("import")]
    public void An_operation_stays_on_its_volume_when_another_one_takes_the_name(string operation) =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            await world.Pool.Clones.CreateAsync("v", "s", "bystander");
            await world.Pool.Snapshots.CreateAsync("c", "s");
            await world.Pool.Snapshots.CreateAsync("bystander", "s");
            VolumeProcess host = await world.AddHostAsync("worker");
            world.BlockOsds(host.Process);
            Task running = operation switch
            {
                "restore" => host.Pool.Snapshots.RestoreAsync("c", "s"),
                "shrink" => host.Pool.ResizeAsync("c", ObjectSize, allowShrink: true),
                "flatten" => host.Pool.Clones.FlattenAsync("c"),
                _ => host.Pool.Transfer.ImportDiffAsync("c", Transfer.ImportTests.CreateDiff("s", "t", ObjectSize)),
            };
            await world.DelayAsync(1);
            await world.Pool.RenameAsync("c", "renamed");
            VolumeInfo bystander = await world.Pool.RenameAsync("bystander", "c");

            world.UnblockAll();
            await running;
            Assert.True(running is not Task<VolumeSnapshot?> restore || (await restore)!.Volume.Name == "renamed");
            Assert.Equal(VolumeOperation.None, (await world.Pool.GetAsync("renamed")).Operation);
            Assert.Equal(bystander, await world.Pool.GetAsync("c"));
            Assert.Single(await world.Pool.Snapshots.ListAsync("c"));
            Assert.Equal(Bytes(7, 4 * ObjectSize), await world.ReadAsync("c"));
        });

    [Fact]
    public void A_writer_takes_over_from_a_flatten_and_keeps_its_data() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            VolumeProcess host = await world.AddHostAsync("flattener");
            world.BlockOsds(host.Process);
            Task flattening = host.Pool.Clones.FlattenAsync("c");
            await world.DelayAsync(1);
            await using Volume clone = await world.Pool.OpenAsync("c");
            await clone.WriteZeroesAsync(0, ObjectSize);

            world.UnblockAll();
            await flattening;
            await world.UntilAsync(() => clone.Info is { IsClone: false, Operation: VolumeOperation.None });
            AssertBytes([.. new byte[ObjectSize], .. Bytes(7, 3 * ObjectSize)], await world.ReadAsync("c"));
        });
}
