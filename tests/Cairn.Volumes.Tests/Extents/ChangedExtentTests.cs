namespace Cairn.Volumes.Tests.Extents;

/// <summary>Incremental backups copy what is reported here, so it must be exact to the block.</summary>
public sealed class ChangedExtentTests
{
    [Fact]
    public void The_hole_between_the_old_end_of_an_object_and_a_new_write_has_not_changed() => Simulate(async world =>
    {
        await using Volume volume = await world.CreateAsync(4 * ObjectSize);
        await volume.WriteAsync(0, Bytes(1, 2 * Block));
        VolumeSnapshot since = await world.Pool.Snapshots.CreateAsync("v");
        await volume.WriteAsync(10 * Block, Bytes(2, Block));
        await volume.WriteAsync((2 * ObjectSize) + (5 * Block), Bytes(2, Block));
        await volume.DiscardAsync(Block, 4 * Block);

        Assert.Equal(
            [new VolumeExtent(Block, Block, false), new(10 * Block, Block, true), new((2 * ObjectSize) + (5 * Block), Block, true)],
            await volume.MapChangesAsync(since.Id, 0, volume.Size).ToListAsync());
    });

    [Fact]
    public void Data_that_a_clone_has_copied_from_its_parent_has_not_changed() => Simulate(async world =>
    {
        await world.CreateCloneAsync();
        VolumeSnapshot since = await world.Pool.Snapshots.CreateAsync("c");
        await using Volume clone = await world.Pool.OpenAsync("c");
        await clone.WriteAsync(ObjectSize + Block, Bytes(2, Block));
        VolumeExtent[] expected = [new(ObjectSize + Block, Block, true)];
        Assert.Equal(expected, await clone.MapChangesAsync(since.Id, 0, clone.Size).ToArrayAsync());

        await world.UntilAsync(() => clone.View.Parent is null);
        Assert.Equal(expected, await clone.MapChangesAsync(since.Id, 0, clone.Size).ToArrayAsync());
    });

    [Fact]
    public void Mapping_and_zeroing_a_volume_of_the_maximum_size_costs_only_as_much_as_its_data() => Simulate(async world =>
    {
        const long Size = 1L << 60;
        await using Volume volume = await world.CreateAsync(Size, objectSize: 4 << 20);
        await volume.WriteAsync(1L << 40, Bytes(1, Block));
        Assert.Equal([new VolumeExtent(1L << 40, Block, true)], await volume.MapChangesAsync(null, 0, Size).ToListAsync());

        await volume.WriteZeroesAsync(0, Size);
        Assert.Equal([new VolumeExtent(0, Size, false)], await volume.MapAsync(0, Size).ToListAsync());
    });
}
