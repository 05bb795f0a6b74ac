using Cairn.Client;
using Cairn.Common;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Tests.Writing;

public sealed class ExclusiveLockTests
{
    [Fact]
    public void An_object_cannot_be_changed_without_the_lock() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize);
            ObjectOperation remove = new ObjectOperation().Remove();

            await Assert.ThrowsAsync<InvariantException>(async () => await volume.ModifyObjectAsync(0, remove));
        });

    /// <summary>
    /// The objects of a large volume are queried in chunks, and the lock may be lost between two chunks.
    /// </summary>
    [Fact]
    public void Loading_another_chunk_does_not_reacquire_a_lost_lock() =>
        Simulate(async world =>
        {
            const long SecondChunk = (long)ObjectBitmap.ChunkObjects * ObjectSize;
            await using Volume volume = await world.CreateAsync(SecondChunk + ObjectSize);
            await WriteAsync(volume, 0, 1);
            world.BlockOsds(world.Process);
            Task writing = WriteAsync(volume, SecondChunk, 1);
            await using Volume other = await (await world.AddHostAsync("other")).Pool.OpenAsync("v");
            await other.AcquireLockAsync();

            world.UnblockAll();
            await FailsAsync(ErrorCode.VolumeFenced, writing);
            await FailsAsync(ErrorCode.VolumeFenced, WriteAsync(volume, SecondChunk, 1));
            Assert.Equal("other", Assert.Single(world.Pool.GetLockOwners(volume.Info)).Host);
        });

    /// <summary>
    /// Other clients can read a write before it is acknowledged, so the owner must no longer report a hole there.
    /// </summary>
    [Fact]
    public void An_object_of_a_clone_counts_as_existing_while_its_first_write_is_in_flight() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            await using Volume volume = await world.Pool.OpenAsync("c");
            await volume.AcquireLockAsync();
            world.BlockOsds(world.Process);
            Task writing = WriteAsync(volume, 0, Bytes(1, ObjectSize));
            await world.DelayAsync(1);
            bool written = volume.ExclusiveLock.IsObjectAbsent(0);
            bool other = volume.ExclusiveLock.IsObjectAbsent(1);

            world.UnblockAll();
            await writing;
            Assert.Equal((false, true), (written, other));
        });

    /// <summary>Other clients leave a flatten to the owner of the lock.</summary>
    [Fact]
    public void A_clone_is_flattened_by_an_owner_that_does_not_write() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            await using Volume clone = await world.Pool.OpenAsync("c");
            await clone.AcquireLockAsync();
            await (await world.AddHostAsync("other")).Pool.Clones.FlattenAsync("c");
            await world.UntilAsync(() => !clone.Info.IsClone);
            await world.Pool.RemoveAsync("v", TimeSpan.Zero);
            AssertBytes(Bytes(7, 4 * ObjectSize), await ReadAllAsync(clone));
        });

    /// <summary>The copy-ups that were abandoned must not undo what the next owner does.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void A_clone_can_be_closed_while_its_flattening_waits_for_the_OSDs(int replies) =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            await world.RequestFlattenAsync();
            Volume clone = await world.Pool.OpenAsync("c");
            await WriteAsync(clone, 0, 7);
            world.InterceptReplies(
                (_, reply) =>
                {
                    if (replies-- == 0)
                    {
                        world.BlockOsds(world.Process);
                    }

                    return reply;
                }
            );
            await world.DelayAsync(5);

            Task closing = clone.DisposeAsync().ToTask();
            await world.UntilAsync(() => closing.IsCompletedSuccessfully);

            VolumePool other = (await world.AddHostAsync("other")).Pool;
            await other.Clones.FlattenAsync("c");
            await using Volume next = await other.OpenAsync("c");
            await next.WriteZeroesAsync(ObjectSize, 3 * ObjectSize);
            world.UnblockAll();
            await world.DelayAsync(60);
            AssertBytes([.. Bytes(7, ObjectSize), .. Bytes(0, 3 * ObjectSize)], await world.ReadAsync("c"));
        });

    /// <summary>Both the interruption of the lock and the close stop the flattening.</summary>
    [Fact]
    public void A_clone_can_be_closed_after_its_lock_was_broken_before_the_first_write() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            await world.RequestFlattenAsync();
            Volume volume = await world.Pool.OpenAsync("c");
            await volume.AcquireLockAsync();
            await (await world.AddHostAsync("other")).Pool.BreakLockAsync("c");
            await world.UntilAsync(() => volume.Lost.IsCompleted);

            Task closing = volume.DisposeAsync().ToTask();
            await world.UntilAsync(() => closing.IsCompletedSuccessfully);
        });

    /// <summary>
    /// No caller is waiting for it any more, and it would lock out all other clients for the life of the process.
    /// </summary>
    [Fact]
    public void A_lock_that_is_being_acquired_when_the_volume_is_closed_is_released() =>
        Simulate(async world =>
        {
            Volume volume = await world.CreateAsync(ObjectSize);
            world.Cluster.Network.Block(Address.Monitor, world.Process.Address);
            _ = volume.AcquireLockAsync();
            await world.UntilAsync(() => !world.Cluster.Monitor.Map.Namespaces.IsEmpty);
            Task closing = volume.DisposeAsync().ToTask();
            await world.DelayAsync(1);

            world.UnblockAll();
            await closing;
            Assert.Empty(world.Cluster.Monitor.Map.Namespaces);
        });

    [Fact]
    public void A_lock_that_was_granted_although_a_PG_did_not_respond_is_released() =>
        Simulate(async world =>
        {
            Volume volume = await world.CreateAsync(ObjectSize);
            world.BlockOsds(world.Process);
            Task acquiring = volume.AcquireLockAsync();
            await world.DelayAsync(1);
            Assert.Single(world.Pool.GetLockOwners(volume.Info));

            await volume.DisposeAsync();
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => acquiring);
            Assert.Empty(world.Cluster.Monitor.Map.Namespaces);
        });

    [Fact]
    public void A_strict_lock_refuses_a_second_writer_until_its_owner_has_died_or_the_lock_is_broken() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 1);
            await world.Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = true });
            VolumeProcess first = await world.AddHostAsync("host1");
            Volume owner = await first.Pool.OpenAsync("v");
            await WriteAsync(owner, 0, 2);
            await using Volume second = await (await world.AddHostAsync("host2")).Pool.OpenAsync("v");
            await world.DelayAsync(60);
            await FailsAsync(ErrorCode.VolumeInUse, WriteAsync(second, 0, 3), "host1", "break-lock");
            await WriteAsync(owner, 0, 4);

            first.Process.Kill();
            await world.DelayAsync(45);
            await WriteAsync(second, 0, 5);

            await using Volume third = await world.Pool.OpenAsync("v");
            await FailsAsync(ErrorCode.VolumeInUse, WriteAsync(third, 0, 6), "host2");
            await world.Pool.BreakLockAsync("v");
            await WriteAsync(third, 0, 7);
            await FailsAsync(ErrorCode.VolumeFenced, WriteAsync(second, 0, 8));
        });

    /// <summary>The owner does not learn of the break, so only the OSDs can stop it when they return.</summary>
    [Fact]
    public void A_lock_can_be_broken_while_the_PGs_are_down() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 1);
            VolumeProcess host = await world.AddHostAsync("host1");
            Volume stale = await host.Pool.OpenAsync("v");
            await WriteAsync(stale, 0, 1);
            world.BlockMonitors(host.Process);
            foreach (SimOsd osd in world.Cluster.Osds)
            {
                osd.Pause();
            }

            Task staleWrite = WriteAsync(stale, 0, 2);
            await world.Pool.BreakLockAsync("v");
            Assert.Empty(world.Pool.GetLockOwners(stale.Info));

            foreach (SimOsd osd in world.Cluster.Osds)
            {
                osd.Resume();
            }

            await world.FillAsync(3);
            Task lateWrite = WriteAsync(stale, 1, 2);
            await world.DelayAsync(1);
            world.UnblockAll();

            // The first write may have been applied before its PG had the new epoch, but not after the next owner's.
            await world.UntilAsync(() => staleWrite.IsCompleted);
            await FailsAsync(ErrorCode.VolumeFenced, lateWrite);
            AssertBytes(Bytes(3, ObjectSize), await world.ReadAsync());
        });

    /// <summary>The writer's object map says that the objects which the flatten has created do not exist.</summary>
    [Fact]
    public void A_stalled_writer_continues_after_another_process_has_flattened_its_clone() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            VolumeProcess host = await world.AddHostAsync("host1");
            await using Volume clone = await host.Pool.OpenAsync("c");
            await WriteAsync(clone, 0, 1);
            host.Process.Freeze();
            await world.Pool.Clones.FlattenAsync("c");
            await world.Pool.RemoveAsync("v", TimeSpan.Zero);
            await world.DelayAsync(30);

            Task writing = WriteAsync(clone, ObjectSize, 2);
            Task zeroing = clone.WriteZeroesAsync((3 * ObjectSize) - Block, ObjectSize + Block).ToTask();
            host.Process.Thaw();
            await writing;
            await zeroing;

            byte[] expected = [.. Bytes(7, (3 * ObjectSize) - Block), .. Bytes(0, ObjectSize + Block)];
            expected[0] = 1;
            expected[ObjectSize] = 2;
            AssertBytes(expected, await ReadAllAsync(clone));
            AssertBytes(expected, await world.ReadAsync("c"));
        });

    /// <summary>Its object map says that the second object does not exist.</summary>
    [Fact]
    public void An_owner_that_missed_a_takeover_neither_reads_a_stale_hole_nor_acknowledges_zeroing_it() =>
        Simulate(async world =>
        {
            await world.Pool.CreateAsync("v", 2 * ObjectSize, ObjectSize);
            VolumeProcess host = await world.AddHostAsync("host1");
            Volume stale = await host.Pool.OpenAsync("v");
            await WriteAsync(stale, 0, 1);
            world.BlockMonitors(host.Process);
            await world.FillAsync(2);
            await world.DelayAsync(6);

            Task<byte[]> reading = ReadAllAsync(stale);
            Task zeroing = stale.WriteZeroesAsync(ObjectSize, ObjectSize).ToTask();
            await world.DelayAsync(2);
            world.UnblockAll();
            Assert.Equal(Bytes(2, 2 * ObjectSize), await reading);
            await FailsAsync(ErrorCode.VolumeFenced, zeroing);
        });
}
