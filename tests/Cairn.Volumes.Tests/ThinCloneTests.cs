using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Objects.Operations;

namespace Cairn.Volumes.Tests;

/// <summary>Tests that clones keep sharing their parent's data, and what reading that data costs.</summary>
public sealed class ThinCloneTests
{
    private const int Objects = 4;

    [Fact]
    public void Clones_that_are_in_use_store_only_the_objects_that_they_have_written() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(7, objects: 16);
            await world.Pool.Snapshots.CreateAsync("v", "s");
            List<Volume> clones = [];
            for (int i = 0; i < 5; i++)
            {
                Volume clone = await world.Pool.OpenAsync(await world.Pool.Clones.CreateAsync("v", "s", $"c{i}"));
                await clone.WriteAsync(i * ObjectSize, Bytes(8, ObjectSize + Block));
                clones.Add(clone);
            }

            await world.DelayAsync(60);
            foreach (Volume clone in clones)
            {
                await ReadAllAsync(clone);
                Assert.Equal(2, await world.CountObjectsAsync(clone.Info));
                await clone.DisposeAsync();
            }
        });

    [Theory]
    [InlineData("owner", 1)]
    [InlineData("owner", 4)]
    [InlineData("unlocked", 1)]
    [InlineData("read-only", 4)]
    [InlineData("snapshot", 2)]
    public void A_read_of_unchanged_data_costs_one_request(string reader, int depth) =>
        Simulate(async world =>
        {
            VolumeInfo last = await CreateChainAsync(world, depth);
            await world.Pool.Snapshots.CreateAsync(last, "read");
            await using Volume clone =
                reader == "snapshot"
                    ? await world.Pool.Snapshots.OpenAsync(last, "read")
                    : await world.Pool.OpenAsync(last, readOnly: reader == "read-only");
            if (reader == "owner")
            {
                await clone.AcquireLockAsync();
            }

            await WarmUpAsync(world, clone);
            int before = world.Cluster.Requests.Count;
            AssertBytes(Bytes(7, Objects * ObjectSize), await ReadAllAsync(clone));
            Assert.Equal(Objects, world.Cluster.Requests.Count - before);
        });

    [Fact]
    public void An_owner_loads_the_object_map_for_a_part_of_a_huge_clone_that_it_only_reads() =>
        Simulate(async world =>
        {
            const long Far = (long)Volumes.Writing.ObjectBitmap.ChunkObjects * ObjectSize;
            await using (Volume parent = await world.CreateAsync(Far + ObjectSize))
            {
                await WriteAsync(parent, Far, 7);
            }

            await world.Pool.Clones.CreateAsync("v", (await world.Pool.Snapshots.CreateAsync("v")).Label, "c");
            await using Volume clone = await world.Pool.OpenAsync("c");
            await clone.AcquireLockAsync();
            await clone.ReadAsync(Far, new byte[1]);
            await world.DelayAsync(1);

            int before = world.Cluster.Requests.Count;
            await clone.ReadAsync(Far, new byte[1]);
            Assert.Equal(1, world.Cluster.Requests.Count - before);
        });

    /// <summary>The writer has also released the lock again, so the cluster map shows no trace of it.</summary>
    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public void A_reader_that_skips_the_clone_sees_the_writes_of_a_later_writer(bool isCutOff, bool isMoved) =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            VolumePool pool = isMoved ? await world.AddPoolAsync("fast") : world.Pool;
            VolumeProcess host = await world.AddHostAsync("reader");
            await using Volume reader = await host.Pool.OpenAsync("c", readOnly: true);
            await WarmUpAsync(world, reader);
            if (isCutOff)
            {
                world.BlockMonitors(host.Process);
            }

            if (isMoved)
            {
                await world.Pool.MoveAsync("c", pool, new VolumeMoveOptions { QuotaDelay = TimeSpan.Zero });
            }

            await using (Volume writer = await pool.OpenAsync("c"))
            {
                await WriteAsync(writer, 0, 8);
            }

            Task<byte[]> reading = ReadAllAsync(reader);
            await world.DelayAsync(1);
            world.UnblockAll();
            Assert.Equal(8, (await reading)[0]);
            await world.DelayAsync(5);
            Assert.Equal(8, (await ReadAllAsync(reader))[0]);
        });

    [Fact]
    public void A_reader_does_not_skip_a_clone_that_another_process_has_locked() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            await using Volume writer = await world.Pool.OpenAsync("c");
            await writer.AcquireLockAsync();
            await using Volume reader = await (await world.AddHostAsync("reader")).Pool.OpenAsync("c", readOnly: true);
            await WarmUpAsync(world, reader);

            await WriteAsync(writer, 0, 8);
            Assert.Equal(8, (await ReadAllAsync(reader))[0]);
        });

    [Fact]
    public void Neither_the_first_writer_nor_a_takeover_waits_for_a_lease_if_the_clone_has_no_reader() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            VolumePool other = (await world.AddHostAsync("other")).Pool;
            long started = world.Process.Time.GetTimestamp();
            await using Volume first = await world.Pool.OpenAsync("c");
            await WriteAsync(first, 0, 8);
            await using Volume second = await other.OpenAsync("c");
            await WriteAsync(second, 0, 9);
            Assert.True(world.Process.Time.GetElapsedTime(started) < Volumes.Catalog.OpenHandle.Lease);
        });

    [Theory]
    [InlineData(FlattenPolicy.MaxThinDepth, FlattenPolicy.MaxThinDepth)]
    [InlineData(FlattenPolicy.MaxThinDepth + 1, 0)]
    public void A_writer_flattens_only_a_clone_that_is_too_deep(int depth, int expectedDepth) =>
        Simulate(async world =>
        {
            VolumeInfo last = await CreateChainAsync(world, depth);
            await using Volume clone = await world.Pool.OpenAsync(last);
            await clone.AcquireLockAsync();
            await world.DelayAsync(30);
            Assert.Equal(expectedDepth, (await world.Pool.GetAsync(last)).CloneDepth);
        });

    [Fact]
    public void Clones_of_clones_that_nobody_writes_to_never_reach_the_limit_of_a_chain() =>
        Simulate(async world =>
        {
            VolumeInfo last = await CreateChainAsync(world, VolumeRecord.MaxAncestors + 5);
            Assert.InRange(last.CloneDepth, 0, FlattenPolicy.MaxInitialDepth);
            AssertBytes(Bytes(7, Objects * ObjectSize), await world.ReadAsync(last.Name));
        });

    /// <summary>An empty reply makes the library fail in a way that it does not expect.</summary>
    [Fact]
    public void The_lock_is_released_although_the_background_flatten_has_failed() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            Volume clone = await world.Pool.OpenAsync("c");
            await clone.AcquireLockAsync();
            world.InterceptReplies(static (step, reply) => step is FindObjectsOp ? reply with { Results = [] } : reply);
            await world.RequestFlattenAsync();
            await world.DelayAsync(10);

            OperationStatus flatten = await world.Pool.Catalog.Operations.GetAsync(1, CancellationToken.None);
            Assert.Equal(OperationPhase.Failed, flatten.Record.Phase);
            await clone.DisposeAsync();
            Assert.Empty(world.Cluster.Monitor.Map.Namespaces);
        });

    /// <summary>Creates a volume that is filled with sevens, and a chain of clones of it.</summary>
    /// <returns>The last clone.</returns>
    private static async Task<VolumeInfo> CreateChainAsync(SimulatedVolumes world, int clones)
    {
        await world.CreateFilledAsync(7, Objects);
        VolumeInfo last = await world.Pool.GetAsync("v");
        for (int i = 0; i < clones; i++)
        {
            await world.Pool.Snapshots.CreateAsync(last, "s");
            last = await world.Pool.Clones.CreateAsync(last, "s", $"c{i}");
        }

        return last;
    }

    /// <summary>Reads a clone, and waits for the object maps that this has started to load.</summary>
    private static async Task WarmUpAsync(SimulatedVolumes world, Volume clone)
    {
        await ReadAllAsync(clone);
        await world.DelayAsync(1);
    }
}
