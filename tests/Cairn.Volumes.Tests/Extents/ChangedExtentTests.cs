using Cairn.Maps.Commands;

namespace Cairn.Volumes.Tests.Extents;

/// <summary>Incremental backups copy what is reported here, so it must be exact to the block.</summary>
public sealed class ChangedExtentTests
{
    [Fact]
    public void The_hole_between_the_old_end_of_an_object_and_a_new_write_has_not_changed() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(4 * ObjectSize);
            await volume.WriteAsync(0, Bytes(1, 2 * Block));
            VolumeSnapshot since = await world.Pool.Snapshots.CreateAsync("v");
            await volume.WriteAsync(10 * Block, Bytes(2, Block));
            await volume.WriteAsync((2 * ObjectSize) + (5 * Block), Bytes(2, Block));
            await volume.DiscardAsync(Block, 4 * Block);

            Assert.Equal(
                [
                    new VolumeExtent(Block, Block, false),
                    new(10 * Block, Block, true),
                    new((2 * ObjectSize) + (5 * Block), Block, true),
                ],
                await volume.MapChangesAsync(since.Id, 0, volume.Size).ToListAsync()
            );
        });

    [Fact]
    public void A_block_that_is_partly_written_or_zeroed_is_data_throughout() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize);
            await volume.WriteAsync(4 * Block, Bytes(1, 4 * Block));
            VolumeSnapshot since = await world.Pool.Snapshots.CreateAsync("v");
            await volume.WriteAsync(100, Bytes(2, 300));
            await volume.WriteZeroesAsync((4 * Block) + 100, 2 * Block);

            Assert.Equal(
                [new VolumeExtent(0, Block, true), new(Block, 3 * Block, false)],
                await volume.MapAsync(0, 4 * Block).ToListAsync()
            );
            Assert.Equal([new VolumeExtent(10, 20, true)], await volume.MapAsync(10, 20).ToListAsync());
            Assert.Equal(
                [new VolumeExtent(512, 512, true)],
                await volume.MapChangesAsync(since.Id, 512, 512).ToListAsync()
            );
            Assert.Equal(
                [
                    new VolumeExtent(0, Block, true),
                    new(4 * Block, Block, true),
                    new(5 * Block, Block, false),
                    new(6 * Block, Block, true),
                ],
                await volume.MapChangesAsync(since.Id, 0, volume.Size).ToListAsync()
            );
        });

    [Theory]
    [InlineData("7fffffffffffffff")]
    [InlineData("ffffffffffffffff")]
    [InlineData("0001000000000001")] // Its offset overflows to that of the second object.
    [InlineData("00000fffffffffff")] // The last object of the largest volume.
    [InlineData("1")]
    public void A_stray_object_affects_neither_a_diff_nor_a_restore(string name) =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 2);
            VolumeSnapshot since = await world.Pool.Snapshots.CreateAsync("v", "s");
            await using (Volume volume = await world.Pool.OpenAsync("v"))
            {
                await volume.WriteAsync(0, Bytes(2, Block));
                await ObjectNames.GetContext(world.Pool.Context, volume.Info.Id).WriteFullAsync(name, Bytes(5, Block));
                Assert.Equal(
                    [new VolumeExtent(0, Block, true)],
                    await volume.MapChangesAsync(since.Id, 0, volume.Size).ToListAsync()
                );
            }

            await world.Pool.Snapshots.RestoreAsync("v", "s");
            AssertBytes(Bytes(1, 2 * ObjectSize), await world.ReadAsync());
        });

    [Fact]
    public void Data_that_a_clone_has_copied_from_its_parent_has_not_changed() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            VolumeSnapshot since = await world.Pool.Snapshots.CreateAsync("c");
            await using Volume clone = await world.Pool.OpenAsync("c");
            await clone.WriteAsync(ObjectSize + Block, Bytes(2, Block));
            VolumeExtent[] expected = [new(ObjectSize + Block, Block, true)];
            Assert.Equal(expected, await clone.MapChangesAsync(since.Id, 0, clone.Size).ToArrayAsync());

            await world.RequestFlattenAsync();
            await world.UntilAsync(() => clone.View.Parent is null);
            Assert.Equal(expected, await clone.MapChangesAsync(since.Id, 0, clone.Size).ToArrayAsync());
        });

    [Fact]
    public void Mapping_and_zeroing_a_volume_of_the_maximum_size_costs_only_as_much_as_its_data() =>
        Simulate(async world =>
        {
            const long Size = 1L << 60;
            await using Volume volume = await world.CreateAsync(Size, objectSize: 4 << 20);
            await volume.WriteAsync(1L << 40, Bytes(1, Block));
            Assert.Equal(
                [new VolumeExtent(1L << 40, Block, true)],
                await volume.MapChangesAsync(null, 0, Size).ToListAsync()
            );

            await volume.WriteZeroesAsync(0, Size);
            Assert.Equal([new VolumeExtent(0, Size, false)], await volume.MapAsync(0, Size).ToListAsync());
        });

    [Fact]
    public void Mapping_and_flattening_a_huge_clone_of_a_clone_costs_no_more_than_its_data() =>
        Simulate(async world =>
        {
            const long Huge = 1L << 44;
            await using (Volume volume = await world.CreateAsync(Huge))
            {
                await volume.WriteAsync(Huge / 2, Bytes(1, Block));
            }

            await world.Pool.Clones.CreateAsync("v", (await world.Pool.Snapshots.CreateAsync("v")).Label, "c");
            await world.Pool.Clones.CreateAsync("c", (await world.Pool.Snapshots.CreateAsync("c")).Label, "d");
            int requests = world.Cluster.Requests.Count;
            await using Volume clone = await world.Pool.OpenAsync("d", readOnly: true);
            VolumeExtent[] expected = [new(Huge / 2, Block, true)];
            Assert.Equal(expected, await clone.MapChangesAsync(null, 0, Huge).ToArrayAsync());
            await world.Pool.Clones.FlattenAsync("d");
            Assert.Equal(expected, await clone.MapChangesAsync(null, 0, Huge).ToArrayAsync());
            Assert.InRange(world.Cluster.Requests.Count - requests, 1, 2000);
        });

    [Fact]
    public void A_diff_fails_instead_of_waiting_if_its_base_needs_a_parent_that_the_client_cannot_read() =>
        Simulate(async world =>
        {
            const string Profile = "profile volumes pool=data volume=c";
            await world.CreateCloneAsync();
            VolumeSnapshot since = await world.Pool.Snapshots.CreateAsync("c");
            await world.Pool.Clones.FlattenAsync("c");
            await world.RunAsync(
                new Command
                {
                    AuthAdd = new()
                    {
                        Entity = "client.host1",
                        Caps = new() { Mon = Profile, Osd = Profile },
                    },
                }
            );
            await using Volume clone = await (await world.AddHostAsync("host1", "client.host1")).Pool.OpenAsync(
                "c",
                readOnly: true
            );
            await FailsAsync(ErrorCode.PermissionDenied, ListAsync());

            async Task ListAsync() => await clone.MapChangesAsync(since.Id, 0, clone.Size).ToArrayAsync();
        });
}
