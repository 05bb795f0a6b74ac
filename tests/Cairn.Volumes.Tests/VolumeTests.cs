using Cairn.Client;
using Cairn.Client.Tests.Fakes;
using Cairn.Objects.Operations;

namespace Cairn.Volumes.Tests;

public sealed class VolumeTests
{
    private const int ObjectSize = 64 << 10;

    private static readonly TimeSpan Limit = VolumeTestContext.Limit;

    /// <summary>
    /// Runs many concurrent operations on a few objects. Each byte must have the value from the last call, as if the calls had run
    /// sequentially.
    /// </summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public async Task A_volume_behaves_like_an_array_under_overlapping_operations(int seed)
    {
        const int Size = 10 * ObjectSize;
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(Size);
        Random random = new(seed);
        byte[] model = new byte[Size];
        for (int round = 0; round < 20; round++)
        {
            List<Task> inFlight = [];
            for (int i = 0; i < 20; i++)
            {
                int offset = random.Next(Size);
                int length = random.Next(1, Math.Min(Size - offset, random.Next(4) == 0 ? 4 * ObjectSize : 9000) + 1);
                inFlight.Add(ApplyRandomChange(volume, model, random, offset, length).AsTask());
            }

            await Task.WhenAll(inFlight).WaitAsync(Limit);
            byte[] read = new byte[Size + 1];
            Assert.Equal(Size, await volume.ReadAsync(0, read).AsTask().WaitAsync(Limit));
            Assert.True(
                read.AsSpan(0, Size).SequenceEqual(model),
                $"round {round}: first difference at byte {read.AsSpan(0, Size).CommonPrefixLength(model)}");
            int from = random.Next(Size);
            int count = random.Next(1, Size - from + 1);
            Assert.Equal(count, await volume.ReadAsync(from, read.AsMemory(0, count)).AsTask().WaitAsync(Limit));
            Assert.True(read.AsSpan(0, count).SequenceEqual(model.AsSpan(from, count)));
        }
    }

    [Fact]
    public async Task Ranges_that_were_never_written_need_no_OSD_operations()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1L << 40, objectSize: 4 << 20);
        await volume.WriteAsync(0, new byte[] { 1 }).AsTask().WaitAsync(Limit);

        int before = world.Requests;
        await volume.DiscardAsync(4 << 20, volume.Size - (4 << 20)).AsTask().WaitAsync(Limit);
        await volume.WriteZeroesAsync(4 << 20, 1L << 32).AsTask().WaitAsync(Limit);
        byte[] read = [1];
        Assert.Equal(1, await volume.ReadAsync(1L << 39, read).AsTask().WaitAsync(Limit));
        Assert.Equal(0, read[0]);
        Assert.Equal(before, world.Requests);
    }

    /// <summary>The new lock owner may not know yet that the volume has grown and was written beyond its old end.</summary>
    [Fact]
    public async Task Data_written_by_another_client_after_a_resize_is_visible_after_a_takeover()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        await world.Pool.ResizeAsync("v", 2 * ObjectSize).WaitAsync(Limit);
        await using (Volume other = await world.Pool.OpenAsync("v").WaitAsync(Limit))
        {
            await other.WriteAsync(ObjectSize, new byte[] { 7 }).AsTask().WaitAsync(Limit);
        }

        world.Writers.Objects.Add($"{1:x16}");
        await volume.WriteAsync(0, new byte[] { 1 }).AsTask().WaitAsync(Limit);
        await world.Pool.RefreshOpenVolumesAsync().WaitAsync(Limit);
        byte[] read = new byte[1];
        Assert.Equal(1, await volume.ReadAsync(ObjectSize, read).AsTask().WaitAsync(Limit));
        Assert.Equal(7, read[0]);
    }

    [Fact]
    public async Task Discard_removes_objects()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(8 * ObjectSize);
        await volume.WriteAsync(0, new byte[8 * ObjectSize]).AsTask().WaitAsync(Limit);
        Assert.Equal(9, world.Cluster.Objects.Count); // Including the directory object.
        await volume.DiscardAsync(ObjectSize / 2, 7 * ObjectSize).AsTask().WaitAsync(Limit);
        Assert.Equal(3, world.Cluster.Objects.Count);
        Assert.Equal(
            [new VolumeExtent(0, ObjectSize, true), new(ObjectSize, 6 * ObjectSize, false), new(7 * ObjectSize, ObjectSize, true)],
            await volume.MapAsync(0, volume.Size).ToListAsync());
    }

    /// <summary>Clearing to the end of the volume removes the entire last object, which may extend further by then.</summary>
    [Fact]
    public async Task A_write_beyond_the_old_end_survives_a_pending_clear_up_to_that_end()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize / 2);
        await volume.WriteAsync(0, new byte[] { 1 }).AsTask().WaitAsync(Limit);
        world.SetOsdBehavior(static op => op.Steps[0] is RemoveOp ? FakeOsdAction.RejectAsFull : FakeOsdAction.Reply);
        Task snapshotTrimmer = volume.WriteZeroesAsync(0, volume.Size).AsTask();
        while (volume.WaitReason is null)
        {
            await Task.Yield();
        }

        await world.Pool.ResizeAsync("v", ObjectSize).WaitAsync(Limit);
        await world.Pool.RefreshOpenVolumesAsync().WaitAsync(Limit);
        Task writing = volume.WriteAsync(ObjectSize / 2, new byte[] { 2 }).AsTask();
        world.SetOsdBehavior(static _ => FakeOsdAction.Reply);
        await world.AdvanceUntilAsync(Task.WhenAll(snapshotTrimmer, writing));
        byte[] read = new byte[ObjectSize];
        await volume.ReadAsync(0, read).AsTask().WaitAsync(Limit);
        Assert.Equal((0, 2), (read[0], read[ObjectSize / 2]));
    }

    /// <summary>
    /// When files are deleted on a disk that has filled its pool, the discards must reach the objects whose removal frees space.
    /// </summary>
    [Fact]
    public async Task In_a_full_pool_discard_removes_entire_objects_without_waiting()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(3 * ObjectSize);
        await volume.WriteAsync(0, new byte[3 * ObjectSize]).AsTask().WaitAsync(Limit);
        world.SetOsdBehavior(static op => op.IsWrite && op.Steps[0] is not RemoveOp ? FakeOsdAction.RejectAsFull : FakeOsdAction.Reply);
        await volume.DiscardAsync(ObjectSize / 2, 2 * ObjectSize).AsTask().WaitAsync(Limit);
        Assert.Equal(3, world.Cluster.Objects.Count); // Including the directory object.
    }

    /// <summary>The first write fails for lack of space and is retried after the second was issued. The second must win.</summary>
    [Fact]
    public async Task In_a_full_pool_writes_wait_and_resume_in_order()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        world.SetOsdBehavior(static op => op.IsWrite ? FakeOsdAction.RejectAsFull : FakeOsdAction.Reply);
        Task first = volume.WriteAsync(0, new byte[] { 1, 1 }).AsTask();
        while (volume.WaitReason is null)
        {
            await Task.Yield();
        }

        Assert.Contains("no space", volume.WaitReason, StringComparison.Ordinal);
        world.SetOsdBehavior(static _ => FakeOsdAction.Reply);
        Task second = volume.WriteAsync(1, new byte[] { 2, 2 }).AsTask();
        await world.AdvanceUntilAsync(Task.WhenAll(first, second));

        byte[] read = new byte[3];
        await volume.ReadAsync(0, read).AsTask().WaitAsync(Limit);
        Assert.Equal([1, 2, 2], read);
        Assert.Null(volume.WaitReason);
    }

    /// <summary>Without a quorum, the lock cannot be granted.</summary>
    [Fact]
    public async Task The_first_write_waits_for_unavailable_monitors()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        world.Writers.Outage = new CairnException(CairnStatus.Unreachable, "no monitor is reachable");
        Task writing = volume.WriteAsync(0, new byte[] { 7 }).AsTask();
        await Task.Run(async () =>
        {
            while (volume.WaitReason is null)
            {
                await Task.Yield();
            }
        }).WaitAsync(Limit);
        Assert.Equal("no monitor is reachable", volume.WaitReason);
        world.Writers.Outage = null;
        await world.AdvanceUntilAsync(writing);
        byte[] read = new byte[1];
        await volume.ReadAsync(0, read).AsTask().WaitAsync(Limit);
        Assert.Equal(7, read[0]);
    }

    [Fact]
    public async Task A_write_with_an_unknown_outcome_is_retried()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        int forgotten = 0;
        world.SetOsdBehavior(op => op.Steps[0] is WriteOp && Interlocked.Increment(ref forgotten) == 1
            ? FakeOsdAction.ApplyWithUnknownOutcome
            : FakeOsdAction.Reply);
        await volume.WriteAsync(0, new byte[] { 7 }).AsTask().WaitAsync(Limit);
        Assert.Equal(2, forgotten);
    }

    [Fact]
    public async Task Limits_can_be_applied_and_removed_while_the_volume_is_in_use()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        await world.Pool.SetLimitsAsync("v", new VolumeLimits(1, 0)).WaitAsync(Limit);
        await world.Pool.RefreshOpenVolumesAsync().WaitAsync(Limit);
        await volume.WriteAsync(0, new byte[] { 1 }).AsTask().WaitAsync(Limit);
        Task second = volume.WriteAsync(0, new byte[] { 2 }).AsTask();
        await world.Time.Delays.ReadAsync().AsTask().WaitAsync(Limit); // The write is throttled.
        Assert.False(second.IsCompleted);
        await world.Pool.SetLimitsAsync("v", VolumeLimits.None).WaitAsync(Limit);
        await world.Pool.RefreshOpenVolumesAsync().WaitAsync(Limit);
        await second.WaitAsync(Limit); // It completes although the clock has not advanced.
    }

    /// <summary>Other clients can create objects at any time without this client being notified.</summary>
    [Fact]
    public async Task A_shared_writer_sees_and_can_clear_data_written_by_others()
    {
        await using VolumeTestContext world = new();
        await world.Pool.CreateAsync("v", 3 * ObjectSize, ObjectSize).WaitAsync(Limit);
        await using Volume one = await world.Pool.OpenSharedAsync("v").WaitAsync(Limit);
        await using Volume two = await world.Pool.OpenSharedAsync("v").WaitAsync(Limit);
        await one.WriteAsync(0, new byte[] { 1 }).AsTask().WaitAsync(Limit);
        await two.WriteAsync(ObjectSize, new byte[] { 2 }).AsTask().WaitAsync(Limit);
        world.Writers.Objects.UnionWith([$"{0:x16}", $"{1:x16}"]);
        byte[] read = new byte[1];
        await one.ReadAsync(ObjectSize, read).AsTask().WaitAsync(Limit);
        Assert.Equal(2, read[0]);
        await one.WriteZeroesAsync(0, one.Size).AsTask().WaitAsync(Limit);
        await two.ReadAsync(ObjectSize, read).AsTask().WaitAsync(Limit);
        Assert.Equal((0, 1), (read[0], world.Cluster.Objects.Count)); // Only the directory object is left.
    }

    [Fact]
    public async Task Writes_fail_after_the_lock_is_lost()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        await volume.WriteAsync(0, new byte[] { 7 }).AsTask().WaitAsync(Limit);
        Assert.Equal(1, world.Writers.AcquireCount);
        world.Writers.SimulateTakeover();
        await volume.Lost.WaitAsync(Limit);
        await Assert.ThrowsAsync<VolumeLockException>(() => volume.WriteAsync(0, new byte[] { 8 }).AsTask().WaitAsync(Limit));
        Assert.Equal(1, world.Writers.AcquireCount);
    }

    /// <summary>
    /// Otherwise it would be resent once this process reacquired the lock, and overwrite what the other process wrote in between.
    /// </summary>
    [Fact]
    public async Task An_unacknowledged_write_is_canceled_when_the_lock_is_lost()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        await volume.WriteAsync(0, new byte[] { 7 }).AsTask().WaitAsync(Limit);
        world.SetOsdBehavior(static _ => FakeOsdAction.Ignore);
        Task writing = volume.WriteAsync(0, new byte[] { 8 }).AsTask();
        Assert.Equal(1, world.Cluster.Objecter.InFlightCount);
        world.Writers.SimulateTakeover();
        await Assert.ThrowsAsync<VolumeLockException>(() => writing.WaitAsync(Limit));
        Assert.Equal(0, world.Cluster.Objecter.InFlightCount);
    }

    [Fact]
    public async Task Reads_beyond_the_end_return_nothing_and_writes_fail()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(4096);
        Assert.Equal(0, await volume.ReadAsync(4096, new byte[1]));
        Assert.Equal(1, await volume.ReadAsync(4095, new byte[2]).AsTask().WaitAsync(Limit));
        Assert.Throws<ArgumentOutOfRangeException>(() => { _ = volume.WriteAsync(4095, new byte[2]); });
        Assert.Throws<ArgumentOutOfRangeException>(() => { _ = volume.DiscardAsync(1, long.MaxValue); });
    }

    [Fact]
    public async Task A_stream_reads_and_writes_at_its_position()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(2 * ObjectSize);
        await using Stream stream = volume.OpenStream();
        stream.Seek(-10, SeekOrigin.End);
        await stream.WriteAsync("0123456789"u8.ToArray()).AsTask().WaitAsync(Limit);
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => stream.WriteAsync(new byte[1]).AsTask());
        stream.Position -= 3;
        using StreamReader reader = new(stream);
        Assert.Equal("789", await reader.ReadToEndAsync().WaitAsync(Limit));
    }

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
