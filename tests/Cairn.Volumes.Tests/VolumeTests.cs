using Cairn.Client;
using Cairn.Client.Tests.Fakes;
using Cairn.Objects.Operations;

namespace Cairn.Volumes.Tests;

public sealed class VolumeTests
{
    private const int ObjectSize = 64 << 10;

    private static readonly TimeSpan Limit = VolumeWorld.Limit;

    /// <summary>
    /// Many operations at once on a few objects: each byte is what the last call made of it, as if they had run one after the other.
    /// </summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public async Task A_volume_is_as_an_array_however_operations_overlap(int seed)
    {
        const int Size = 10 * ObjectSize;
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(Size);
        Random random = new(seed);
        byte[] model = new byte[Size];
        for (int round = 0; round < 20; round++)
        {
            List<Task> underWay = [];
            for (int i = 0; i < 20; i++)
            {
                int offset = random.Next(Size);
                int length = random.Next(1, Math.Min(Size - offset, random.Next(4) == 0 ? 4 * ObjectSize : 9000) + 1);
                underWay.Add(Change(volume, model, random, offset, length).AsTask());
            }

            await Task.WhenAll(underWay).WaitAsync(Limit);
            byte[] read = new byte[Size + 1];
            Assert.Equal(Size, await volume.ReadAsync(0, read).AsTask().WaitAsync(Limit));
            Assert.True(
                read.AsSpan(0, Size).SequenceEqual(model),
                $"round {round}: differs from byte {read.AsSpan(0, Size).CommonPrefixLength(model)} on");
            int from = random.Next(Size);
            int count = random.Next(1, Size - from + 1);
            Assert.Equal(count, await volume.ReadAsync(from, read.AsMemory(0, count)).AsTask().WaitAsync(Limit));
            Assert.True(read.AsSpan(0, count).SequenceEqual(model.AsSpan(from, count)));
        }
    }

    [Fact]
    public async Task What_was_never_written_costs_no_operation()
    {
        await using VolumeWorld world = new();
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

    /// <summary>Who takes a volume over may not have heard that it has grown, and was written behind its old end.</summary>
    [Fact]
    public async Task What_another_wrote_after_the_volume_grew_is_there_for_who_takes_it_over()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        await world.Pool.ResizeAsync("v", 2 * ObjectSize).WaitAsync(Limit);
        await using (Volume other = await world.Pool.OpenAsync("v").WaitAsync(Limit))
        {
            await other.WriteAsync(ObjectSize, new byte[] { 7 }).AsTask().WaitAsync(Limit);
        }

        world.Writers.Objects.Add($"{1:x16}");
        await volume.WriteAsync(0, new byte[] { 1 }).AsTask().WaitAsync(Limit);
        await world.Pool.UpdateAsync().WaitAsync(Limit);
        byte[] read = new byte[1];
        Assert.Equal(1, await volume.ReadAsync(ObjectSize, read).AsTask().WaitAsync(Limit));
        Assert.Equal(7, read[0]);
    }

    [Fact]
    public async Task Discarding_gives_the_objects_back()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(8 * ObjectSize);
        await volume.WriteAsync(0, new byte[8 * ObjectSize]).AsTask().WaitAsync(Limit);
        Assert.Equal(9, world.Cluster.Objects.Count); // With the directory.
        await volume.DiscardAsync(ObjectSize / 2, 7 * ObjectSize).AsTask().WaitAsync(Limit);
        Assert.Equal(3, world.Cluster.Objects.Count);
        Assert.Equal(
            [new VolumeExtent(0, ObjectSize, true), new(ObjectSize, 6 * ObjectSize, false), new(7 * ObjectSize, ObjectSize, true)],
            await volume.MapAsync(0, volume.Size).ToListAsync());
    }

    /// <summary>With the volume's end goes the whole last object, which by then may reach further.</summary>
    [Fact]
    public async Task What_is_written_behind_the_old_end_of_a_volume_outlives_what_clears_it_up_to_there()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize / 2);
        await volume.WriteAsync(0, new byte[] { 1 }).AsTask().WaitAsync(Limit);
        world.DecideAll(static op => op.Steps[0] is RemoveOp ? Fate.RefuseAsFull : Fate.Answer);
        Task clearing = volume.WriteZeroesAsync(0, volume.Size).AsTask();
        while (volume.WaitsFor is null)
        {
            await Task.Yield();
        }

        await world.Pool.ResizeAsync("v", ObjectSize).WaitAsync(Limit);
        await world.Pool.UpdateAsync().WaitAsync(Limit);
        Task writing = volume.WriteAsync(ObjectSize / 2, new byte[] { 2 }).AsTask();
        world.DecideAll(static _ => Fate.Answer);
        await world.AdvanceUntilAsync(Task.WhenAll(clearing, writing));
        byte[] read = new byte[ObjectSize];
        await volume.ReadAsync(0, read).AsTask().WaitAsync(Limit);
        Assert.Equal((0, 2), (read[0], read[ObjectSize / 2]));
    }

    /// <summary>As who deletes files on a disk that has filled its pool: he must get through to what makes room.</summary>
    [Fact]
    public async Task In_a_full_pool_discarding_gives_back_whole_objects_and_waits_for_nothing()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(3 * ObjectSize);
        await volume.WriteAsync(0, new byte[3 * ObjectSize]).AsTask().WaitAsync(Limit);
        world.DecideAll(static op => op.IsWrite && op.Steps[0] is not RemoveOp ? Fate.RefuseAsFull : Fate.Answer);
        await volume.DiscardAsync(ObjectSize / 2, 2 * ObjectSize).AsTask().WaitAsync(Limit);
        Assert.Equal(3, world.Cluster.Objects.Count); // With the directory.
    }

    /// <summary>The first write finds no space and is tried again after the second one was asked for: the second is what stays.</summary>
    [Fact]
    public async Task Without_space_writes_wait_and_go_on_in_their_order()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        world.DecideAll(static op => op.IsWrite ? Fate.RefuseAsFull : Fate.Answer);
        Task first = volume.WriteAsync(0, new byte[] { 1, 1 }).AsTask();
        while (volume.WaitsFor is null)
        {
            await Task.Yield();
        }

        Assert.Contains("no space", volume.WaitsFor, StringComparison.Ordinal);
        world.DecideAll(static _ => Fate.Answer);
        Task second = volume.WriteAsync(1, new byte[] { 2, 2 }).AsTask();
        await world.AdvanceUntilAsync(Task.WhenAll(first, second));

        byte[] read = new byte[3];
        await volume.ReadAsync(0, read).AsTask().WaitAsync(Limit);
        Assert.Equal([1, 2, 2], read);
        Assert.Null(volume.WaitsFor);
    }

    /// <summary>Without a quorum nobody can say who may write.</summary>
    [Fact]
    public async Task Without_monitors_the_first_write_waits_for_them()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        world.Writers.Outage = new CairnException(CairnStatus.Unreachable, "no monitor answers");
        Task writing = volume.WriteAsync(0, new byte[] { 7 }).AsTask();
        await Task.Run(async () =>
        {
            while (volume.WaitsFor is null)
            {
                await Task.Yield();
            }
        }).WaitAsync(Limit);
        Assert.Equal("no monitor answers", volume.WaitsFor);
        world.Writers.Outage = null;
        await world.AdvanceUntilAsync(writing);
        byte[] read = new byte[1];
        await volume.ReadAsync(0, read).AsTask().WaitAsync(Limit);
        Assert.Equal(7, read[0]);
    }

    [Fact]
    public async Task A_write_whose_fate_its_PG_has_forgotten_is_made_again()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        int forgotten = 0;
        world.DecideAll(op => op.Steps[0] is WriteOp && Interlocked.Increment(ref forgotten) == 1 ? Fate.ApplyAndForget : Fate.Answer);
        await volume.WriteAsync(0, new byte[] { 7 }).AsTask().WaitAsync(Limit);
        Assert.Equal(2, forgotten);
    }

    [Fact]
    public async Task Limits_hold_and_end_while_the_volume_is_in_use()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        await world.Pool.SetLimitsAsync("v", new VolumeLimits(1, 0)).WaitAsync(Limit);
        await world.Pool.UpdateAsync().WaitAsync(Limit);
        await volume.WriteAsync(0, new byte[] { 1 }).AsTask().WaitAsync(Limit);
        Task second = volume.WriteAsync(0, new byte[] { 2 }).AsTask();
        await world.Time.Delays.ReadAsync().AsTask().WaitAsync(Limit); // The write is throttled.
        Assert.False(second.IsCompleted);
        await world.Pool.SetLimitsAsync("v", VolumeLimits.None).WaitAsync(Limit);
        await world.Pool.UpdateAsync().WaitAsync(Limit);
        await second.WaitAsync(Limit); // And the clock stands still.
    }

    /// <summary>Others make objects at any time, which nobody here hears of.</summary>
    [Fact]
    public async Task Who_shares_a_volume_sees_what_others_write_and_clears_it_too()
    {
        await using VolumeWorld world = new();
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
        Assert.Equal((0, 1), (read[0], world.Cluster.Objects.Count)); // The directory is left.
    }

    [Fact]
    public async Task Who_lost_the_volume_writes_no_more()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        await volume.WriteAsync(0, new byte[] { 7 }).AsTask().WaitAsync(Limit);
        Assert.Equal(1, world.Writers.Taken);
        world.Writers.Lose();
        await volume.Lost.WaitAsync(Limit);
        await Assert.ThrowsAsync<VolumeTakenException>(() => volume.WriteAsync(0, new byte[] { 8 }).AsTask().WaitAsync(Limit));
        Assert.Equal(1, world.Writers.Taken);
    }

    /// <summary>It would be sent again once this process has the volume anew, and be applied over what the other wrote between.</summary>
    [Fact]
    public async Task A_write_without_an_answer_is_given_up_when_the_volume_is_lost()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        await volume.WriteAsync(0, new byte[] { 7 }).AsTask().WaitAsync(Limit);
        world.DecideAll(static _ => Fate.Swallow);
        Task writing = volume.WriteAsync(0, new byte[] { 8 }).AsTask();
        Assert.Equal(1, world.Cluster.Objecter.InFlight);
        world.Writers.Lose();
        await Assert.ThrowsAsync<VolumeTakenException>(() => writing.WaitAsync(Limit));
        Assert.Equal(0, world.Cluster.Objecter.InFlight);
    }

    [Fact]
    public async Task Past_the_end_nothing_is_read_and_nothing_written()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(4096);
        Assert.Equal(0, await volume.ReadAsync(4096, new byte[1]));
        Assert.Equal(1, await volume.ReadAsync(4095, new byte[2]).AsTask().WaitAsync(Limit));
        Assert.Throws<ArgumentOutOfRangeException>(() => { _ = volume.WriteAsync(4095, new byte[2]); });
        Assert.Throws<ArgumentOutOfRangeException>(() => { _ = volume.DiscardAsync(1, long.MaxValue); });
    }

    [Fact]
    public async Task A_stream_reads_and_writes_where_it_stands()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(2 * ObjectSize);
        await using Stream stream = volume.OpenStream();
        stream.Seek(-10, SeekOrigin.End);
        await stream.WriteAsync("0123456789"u8.ToArray()).AsTask().WaitAsync(Limit);
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => stream.WriteAsync(new byte[1]).AsTask());
        stream.Position -= 3;
        using StreamReader reader = new(stream);
        Assert.Equal("789", await reader.ReadToEndAsync().WaitAsync(Limit));
    }

    private static ValueTask Change(Volume volume, byte[] model, Random random, int offset, int length)
    {
        Span<byte> there = model.AsSpan(offset, length);
        switch (random.Next(8))
        {
            case 0:
                there.Clear();
                return volume.WriteZeroesAsync(offset, length);
            case 1:
                there.Clear();
                return volume.WriteZeroesAsync(offset, length, allocate: true);
            case 2:
                int start = (offset + 4095) & -4096;
                int end = (offset + length) & -4096;
                model.AsSpan(start, Math.Max(0, end - start)).Clear();
                return volume.DiscardAsync(offset, length);
            default:
                random.NextBytes(there);
                return volume.WriteAsync(offset, there.ToArray());
        }
    }
}
