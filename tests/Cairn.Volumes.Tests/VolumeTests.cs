using Cairn.Maps.Commands;
using Cairn.Objects.Operations;
using Cairn.Simulation.Cluster;

namespace Cairn.Volumes.Tests;

public sealed class VolumeTests
{
    /// <summary>
    /// Runs many concurrent operations on a few objects. Each byte must have the value from the last call, as if the
    /// calls had run sequentially.
    /// </summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void A_volume_behaves_like_an_array_under_overlapping_operations(int seed) =>
        Simulate(async world =>
        {
            const int Size = 10 * ObjectSize;
            await using Volume volume = await world.CreateAsync(Size);
            Random random = new(seed);
            byte[] model = new byte[Size];
            for (int round = 0; round < 20; round++)
            {
                List<Task> inFlight = [];
                for (int i = 0; i < 20; i++)
                {
                    int offset = random.Next(Size);
                    int length = random.Next(
                        1,
                        Math.Min(Size - offset, random.Next(4) == 0 ? 4 * ObjectSize : 9000) + 1
                    );
                    inFlight.Add(ApplyRandomChange(volume, model, random, offset, length).ToTask());
                }

                await Task.WhenAll(inFlight);
                byte[] read = new byte[Size + 1];
                Assert.Equal(Size, await volume.ReadAsync(0, read));
                Assert.True(
                    read.AsSpan(0, Size).SequenceEqual(model),
                    $"round {round}: first difference at byte {read.AsSpan(0, Size).CommonPrefixLength(model)}"
                );
                int from = random.Next(Size);
                int count = random.Next(1, Size - from + 1);
                Assert.Equal(count, await volume.ReadAsync(from, read.AsMemory(0, count)));
                Assert.True(read.AsSpan(0, count).SequenceEqual(model.AsSpan(from, count)));
            }
        });

    [Fact]
    public void A_write_is_applied_after_all_chunks_of_an_earlier_write_of_zeros() =>
        Simulate(async world =>
        {
            const int ChunkBoundary = 1 << 20;
            await using Volume volume = await world.CreateAsync(ChunkBoundary + Block);

            Task zeroing = volume.WriteZeroesAsync(ChunkBoundary - Block, 2 * Block, allocate: true).ToTask();
            Task writing = WriteAsync(volume, ChunkBoundary, 7);
            await Task.WhenAll(zeroing, writing);

            byte[] content = await ReadAllAsync(volume);
            Assert.Equal(7, content[ChunkBoundary]);
        });

    [Fact]
    public void Added_space_is_usable_at_once_in_the_same_client_and_after_a_refresh_in_another() =>
        Simulate(async world =>
        {
            await using Volume own = await world.CreateAsync(ObjectSize);
            await using Volume other = await (await world.AddHostAsync("other")).Pool.OpenAsync("v", readOnly: true);
            await world.Pool.ResizeAsync("v", 2 * ObjectSize);
            await WriteAsync(own, ObjectSize, 1);
            await other.RefreshAsync();
            Assert.Equal(1, (await ReadAllAsync(other))[ObjectSize]);
        });

    [Fact]
    public void A_range_that_extends_to_the_largest_length_ends_with_the_volume() =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync(objects: 1);
            await using Volume volume = await world.Pool.OpenAsync("v");
            long since = (await world.Pool.Snapshots.GetAsync("v", "s")).Id;
            VolumeExtent expected = new(Block, ObjectSize - Block, IsData: true);
            Assert.Equal(expected, Assert.Single(await volume.MapAsync(Block, long.MaxValue).ToListAsync()));
            Assert.Equal(
                expected,
                Assert.Single(await volume.MapChangesAsync(since, Block, long.MaxValue).ToListAsync())
            );
        });

    [Fact]
    public void Ranges_that_were_never_written_need_no_OSD_operations() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(1L << 40, objectSize: 4 << 20);
            await volume.WriteAsync(0, new byte[] { 1 });

            int before = world.Cluster.Requests.Count;
            await volume.DiscardAsync(4 << 20, volume.Size - (4 << 20));
            byte[] read = [1];
            Assert.Equal(1, await volume.ReadAsync(1L << 39, read));
            Assert.Equal(0, read[0]);
            Assert.Empty(world.Cluster.Requests.Skip(before).Select(static r => r.Op.Steps[0]));

            // Unlike a discard, this is a promise, so one operation confirms that the process still owns the lock.
            await volume.WriteZeroesAsync(4 << 20, 1L << 32);
            Assert.Equal(before + 1, world.Cluster.Requests.Count);
        });

    /// <summary>
    /// The new lock owner may not know yet that the volume has grown and was written beyond its old end.
    /// </summary>
    [Fact]
    public void Data_written_by_another_client_after_a_resize_is_visible_after_a_takeover() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize);
            VolumeProcess host = await world.AddHostAsync("other");
            await host.Pool.ResizeAsync("v", 2 * ObjectSize);
            await using (Volume other = await host.Pool.OpenAsync("v"))
            {
                await WriteAsync(other, ObjectSize, 7);
            }

            Assert.Equal(ObjectSize, volume.Size);
            await WriteAsync(volume, 0, 1);
            Assert.Equal(7, (await ReadAllAsync(volume))[ObjectSize]);
        });

    [Fact]
    public void Discard_removes_objects() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(8 * ObjectSize);
            await volume.WriteAsync(0, Bytes(1, 8 * ObjectSize));
            Assert.Equal(8, await world.CountObjectsAsync(volume.Info));
            await volume.DiscardAsync(ObjectSize / 2, 7 * ObjectSize);
            Assert.Equal(2, await world.CountObjectsAsync(volume.Info));
            Assert.Equal(
                [
                    new VolumeExtent(0, ObjectSize / 2, true),
                    new(ObjectSize / 2, 7 * ObjectSize, false),
                    new(15 * ObjectSize / 2, ObjectSize / 2, true),
                ],
                await volume.MapAsync(0, volume.Size).ToListAsync()
            );
        });

    /// <summary>
    /// Clearing to the end of the volume removes the entire last object, which may extend further by then.
    /// </summary>
    [Fact]
    public void A_write_beyond_the_old_end_survives_a_pending_clear_up_to_that_end() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize / 2);
            await WriteAsync(volume, 0, 1);
            world.InterceptReplies(
                static (step, reply) =>
                    step is RemoveOp ? new OsdOpReply(reply.Id, OpStatus.NoSpace, default, []) : reply
            );
            Task clearing = volume.WriteZeroesAsync(0, volume.Size).ToTask();
            await world.UntilAsync(() => volume.WaitReason is not null);

            await world.Pool.ResizeAsync("v", ObjectSize);
            await volume.RefreshAsync();
            Task writing = WriteAsync(volume, ObjectSize / 2, 2);
            await world.DelayAsync(2);
            world.Process.InterceptReply = null;
            await Task.WhenAll(clearing, writing);

            byte[] read = await ReadAllAsync(volume);
            Assert.Equal((0, 2), (read[0], read[ObjectSize / 2]));
        });

    /// <summary>
    /// When files are deleted on a disk that has filled its pool, the discards must reach the objects whose removal
    /// frees space.
    /// </summary>
    [Fact]
    public void In_a_full_pool_discard_removes_entire_objects_without_waiting() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(3 * ObjectSize);
            await volume.WriteAsync(0, new byte[3 * ObjectSize]);
            await world.RunAsync(SimCommands.SetFlag("full"));
            await volume.DiscardAsync(ObjectSize / 2, 2 * ObjectSize);
            Assert.Equal(2, await world.CountObjectsAsync(volume.Info));
        });

    /// <summary>
    /// The first write fails for lack of space and is retried after the second was issued. The second must win.
    /// </summary>
    [Fact]
    public void In_a_full_pool_writes_wait_and_resume_in_order() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize);
            await world.RunAsync(SimCommands.SetFlag("full"));
            Task first = WriteAsync(volume, 0, 1, 1);
            await world.DelayAsync(5);
            Assert.Contains("full", volume.WaitReason, StringComparison.Ordinal);
            Assert.Equal(volume.WaitReason, (await world.Pool.GetAsync("v")).WaitReason);

            Task second = WriteAsync(volume, 1, 2, 2);
            await world.RunAsync(SimCommands.UnsetFlags("full"));
            await Task.WhenAll(first, second);
            AssertBytes([1, 2, 2], (await ReadAllAsync(volume))[..3]);
            Assert.Null(volume.WaitReason);
        });

    /// <summary>Even zeroing needs space in a clone, because the rest of the object is copied up.</summary>
    [Fact]
    public void In_a_full_pool_a_copy_up_waits_and_the_monitors_report_why() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync(objects: 2);
            await using Volume clone = await world.Pool.OpenAsync("c");
            await world.RunAsync(SimCommands.SetFlag("full"));
            Task[] blocked = [WriteAsync(clone, 0, 1), clone.WriteZeroesAsync(ObjectSize, Block).ToTask()];
            await world.DelayAsync(5);
            Assert.DoesNotContain(blocked, static t => t.IsCompleted);
            ErrorAssert.Mentions((await world.Pool.GetAsync("c")).WaitReason, "full");
            Assert.Equal(Bytes(7, 2 * ObjectSize), await ReadAllAsync(clone));

            await world.RunAsync(SimCommands.UnsetFlags("full"));
            await Task.WhenAll(blocked);
            AssertBytes(
                [1, .. Bytes(7, ObjectSize - 1), .. new byte[Block], .. Bytes(7, ObjectSize - Block)],
                await ReadAllAsync(clone)
            );
        });

    /// <summary>Without a quorum, the lock cannot be granted.</summary>
    [Fact]
    public void The_first_write_waits_for_unavailable_monitors() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize);
            world.Cluster.Monitor.HasQuorum = false;
            Task writing = WriteAsync(volume, 0, 7);
            await world.UntilAsync(() => volume.WaitReason is not null);
            Assert.Contains("no monitor", volume.WaitReason, StringComparison.Ordinal);

            world.Cluster.Monitor.HasQuorum = true;
            await writing;
            Assert.Equal(7, (await ReadAllAsync(volume))[0]);
        });

    [Fact]
    public void A_write_with_an_unknown_outcome_is_retried() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize);
            int replies = 0;
            world.InterceptReplies(
                (step, reply) =>
                    step is WriteOp && ++replies == 1
                        ? new OsdOpReply(reply.Id, OpStatus.OutcomeUnknown, default, [])
                        : reply
            );
            await WriteAsync(volume, 0, 7);
            Assert.Equal(2, replies);
        });

    [Fact]
    public void Limits_can_be_applied_and_removed_while_the_volume_is_in_use() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize);
            await world.Pool.UpdateAsync("v", new VolumeSettings { BytesPerSecond = 1 });
            await world.UntilAsync(() => volume.Info.Limits == new VolumeLimits(0, 1));
            await volume.WriteAsync(0, new byte[Block]);
            Task second = WriteAsync(volume, 0, 2);
            await world.DelayAsync(10);
            Assert.False(second.IsCompleted);

            await world.Pool.UpdateAsync("v", new VolumeSettings { BytesPerSecond = 0 });
            await second; // Under the limit, it would wait longer than a test may run.
        });

    /// <summary>Other clients can create objects at any time without this client being notified.</summary>
    [Fact]
    public void A_shared_writer_sees_and_can_clear_data_written_by_others() =>
        Simulate(async world =>
        {
            await world.Pool.CreateAsync("v", 3 * ObjectSize, ObjectSize);
            await using Volume one = await world.Pool.OpenSharedAsync("v");
            await using Volume two = await (await world.AddHostAsync("other")).Pool.OpenSharedAsync("v");
            await one.WriteAsync(0, new byte[] { 1 });
            await two.WriteAsync(ObjectSize, new byte[] { 2 });
            byte[] read = new byte[1];
            await one.ReadAsync(ObjectSize, read);
            Assert.Equal(2, read[0]);
            await one.WriteZeroesAsync(0, one.Size);
            await two.ReadAsync(ObjectSize, read);
            Assert.Equal((0, 0), (read[0], await world.CountObjectsAsync(one.Info)));
        });

    [Fact]
    public void Writes_fail_after_the_lock_is_lost() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize);
            await WriteAsync(volume, 0, 7);
            await using (Volume other = await (await world.AddHostAsync("other")).Pool.OpenAsync("v"))
            {
                await WriteAsync(other, 0, 9);
            }

            await volume.Lost;
            await Assert.ThrowsAsync<VolumeLockException>(() => WriteAsync(volume, 0, 8));
            Assert.Empty(world.Pool.GetLockOwners(await world.Pool.GetAsync("v")));
            Assert.Equal(9, (await world.ReadAsync())[0]);
        });

    /// <summary>
    /// Otherwise it would be resent once this process reacquired the lock, and overwrite what the other process wrote
    /// in between.
    /// </summary>
    [Fact]
    public void An_unacknowledged_write_is_canceled_when_the_lock_is_lost() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize);
            await WriteAsync(volume, 0, 7);
            world.BlockOsds(world.Process);
            Task writing = WriteAsync(volume, 0, 8);
            await using Volume other = await (await world.AddHostAsync("other")).Pool.OpenAsync("v");
            await WriteAsync(other, 0, 9);
            await Assert.ThrowsAsync<VolumeLockException>(() => writing);

            world.UnblockAll();
            await using Volume again = await world.Pool.OpenAsync("v");
            await WriteAsync(again, 1, 1);
            await world.DelayAsync(5);
            AssertBytes([9, 1], (await ReadAllAsync(again))[..2]);
        });

    [Fact]
    public void Reads_beyond_the_end_return_nothing_and_writes_fail() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(4096);
            Assert.Equal(0, await volume.ReadAsync(4096, new byte[1]));
            Assert.Equal(1, await volume.ReadAsync(4095, new byte[2]));
            Assert.Throws<ArgumentOutOfRangeException>(() =>
            {
                _ = volume.WriteAsync(4095, new byte[2]);
            });
            Assert.Throws<ArgumentOutOfRangeException>(() =>
            {
                _ = volume.DiscardAsync(1, long.MaxValue);
            });
        });

    /// <summary>
    /// <see cref="Stream.CopyToAsync(Stream)"/> returns its buffer to the shared pool when it is canceled.
    /// </summary>
    [Fact]
    public void A_stream_does_not_use_the_buffer_of_a_canceled_write() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(Block);
            await using Stream stream = volume.OpenStream();
            using var cancellation = new CancellationTokenSource();
            byte[] buffer = Bytes(1, Block);

            Task write = stream.WriteAsync(buffer.AsMemory(), cancellation.Token).ToTask();
            cancellation.Cancel();
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => write);
            Array.Fill(buffer, (byte)2);
            await world.DelayAsync(5);

            AssertBytes(Bytes(1, Block), await ReadAllAsync(volume));
        });

    [Fact]
    public void A_stream_does_not_fill_the_buffer_of_a_canceled_read() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(Block);
            await volume.WriteAsync(0, Bytes(1, Block));
            await using Stream stream = volume.OpenStream();
            using var cancellation = new CancellationTokenSource();
            byte[] buffer = Bytes(2, Block);
            async Task<int> ReadBlockAsync() => await stream.ReadAsync(buffer.AsMemory(), cancellation.Token);

            Assert.Equal(Block, await ReadBlockAsync());
            AssertBytes(Bytes(1, Block), buffer);

            stream.Position = 0;
            Task read = ReadBlockAsync();
            cancellation.Cancel();
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => read);
            Array.Fill(buffer, (byte)2);
            await world.DelayAsync(5);

            AssertBytes(Bytes(2, Block), buffer);
        });

    [Fact]
    public void A_stream_reads_and_writes_at_its_position() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(2 * ObjectSize);
            await using Stream stream = volume.OpenStream();
            stream.Seek(-10, SeekOrigin.End);
            await stream.WriteAsync("0123456789"u8.ToArray());
            await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => stream.WriteAsync(new byte[1]).ToTask());
            stream.Position -= 3;
            byte[] read = new byte[10];
            Assert.Equal("789"u8.ToArray(), read[..await stream.ReadAsync(read)]);
            Assert.Equal(0, await stream.ReadAsync(read));
        });

    [Fact]
    public void IO_waits_while_the_client_has_lost_its_access_and_the_monitors_report_why() =>
        Simulate(async world =>
        {
            const string Entity = "client.host1";
            Capabilities caps = new() { Mon = "profile volumes pool=data", Osd = "profile volumes pool=data" };
            await world.RunAsync(
                new Command
                {
                    AuthAdd = new AuthAdd { Entity = Entity, Caps = caps },
                }
            );
            await world.CreateFilledAsync(1, objects: 2);
            Volume volume = await (await world.AddHostAsync("host1", Entity)).Pool.OpenAsync("v");
            await WriteAsync(volume, 0, 2);

            await world.RunAsync(
                new Command
                {
                    AuthCaps = new()
                    {
                        Entity = Entity,
                        Caps = new() { Mon = caps.Mon },
                        Confirm = true,
                    },
                }
            );
            Task waiting = Task.WhenAll(WriteAsync(volume, 0, 3), ReadAllAsync(volume));
            await world.DelayAsync(60);
            Assert.False(waiting.IsCompleted);
            await world.RunAsync(
                new Command
                {
                    AuthCaps = new AuthCaps { Entity = Entity, Caps = caps },
                }
            );
            await waiting;

            await world.RunAsync(
                new Command
                {
                    AuthRevoke = new AuthRevoke { Entity = Entity, Confirm = true },
                }
            );
            Task[] blocked = [WriteAsync(volume, 0, 4), ReadAllAsync(volume)];
            await world.DelayAsync(60);
            Assert.DoesNotContain(blocked, static t => t.IsCompleted);
            ErrorAssert.Mentions((await world.Pool.GetAsync("v")).WaitReason, Entity, "revoked");
        });

    private static ValueTask ApplyRandomChange(Volume volume, byte[] model, Random random, int offset, int length)
    {
        Span<byte> range = model.AsSpan(offset, length);
        switch (random.Next(8))
        {
            case 0:
                range.Clear();
                return volume.WriteZeroesAsync(offset, length);
            case 1:
                range.Clear();
                return volume.WriteZeroesAsync(offset, length, allocate: true);
            case 2:
                int start = (offset + 4095) & -4096;
                int end = (offset + length) & -4096;
                model.AsSpan(start, Math.Max(0, end - start)).Clear();
                return volume.DiscardAsync(offset, length);
            default:
                random.NextBytes(range);
                return volume.WriteAsync(offset, range.ToArray());
        }
    }
}
