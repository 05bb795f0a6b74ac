namespace Cairn.Volumes.Tests;

public sealed class VolumePoolTests
{
    private const int ObjectSize = 64 << 10;

    private static readonly TimeSpan Limit = VolumeTestContext.Limit;

    [Fact]
    public async Task Volumes_can_be_created_listed_and_renamed()
    {
        await using VolumeTestContext world = new();
        Assert.Empty(await world.Pool.ListAsync().ToListAsync());
        VolumeInfo created = await world.Pool.CreateAsync("db", 1000).WaitAsync(Limit);
        Assert.Equal((4096, 4 << 20, "data/db"), (created.Size, created.ObjectSize, created.ToString()));
        await Assert.ThrowsAsync<VolumeExistsException>(() => world.Pool.CreateAsync("db", 5000).WaitAsync(Limit));

        await world.Pool.CreateAsync("web", 5000).WaitAsync(Limit);
        await Assert.ThrowsAsync<VolumeExistsException>(() => world.Pool.RenameAsync("db", "web").WaitAsync(Limit));
        await world.Pool.RenameAsync("db", "db.old").WaitAsync(Limit);
        Assert.Equal(
            ["db.old", "web"],
            (await world.Pool.ListAsync().ToListAsync()).Select(static v => v.Name).Order(StringComparer.Ordinal));
        Assert.Equal(created.Id, (await world.Pool.GetAsync("db.old").WaitAsync(Limit)).Id);
        await Assert.ThrowsAsync<VolumeNotFoundException>(() => world.Pool.OpenAsync("db").WaitAsync(Limit));
    }

    [Fact]
    public async Task Only_one_of_many_concurrent_attempts_to_create_a_volume_succeeds()
    {
        await using VolumeTestContext world = new();
        Exception?[] errors = await Task.WhenAll(
            Enumerable.Range(0, 20).Select(_ => Record.ExceptionAsync(() => world.Pool.CreateAsync("db", 4096)).AsTask())).WaitAsync(Limit);
        Assert.Equal(19, errors.Count(static e => e is VolumeExistsException));
        Assert.Single(await world.Pool.ListAsync().ToListAsync());
    }

    [Theory]
    [InlineData("")]
    [InlineData("a/b")]
    [InlineData("a@b")]
    [InlineData("-a")]
    [InlineData("ä")]
    public async Task Names_with_special_characters_are_rejected(string name)
    {
        await using VolumeTestContext world = new();
        await Assert.ThrowsAsync<VolumeException>(() => world.Pool.CreateAsync(name, 4096));
    }

    [Fact]
    public async Task Data_removed_by_shrinking_does_not_reappear_when_the_volume_grows()
    {
        await using VolumeTestContext world = new();
        await using (Volume volume = await world.CreateAsync(4 * ObjectSize))
        {
            byte[] ones = new byte[4 * ObjectSize];
            Array.Fill(ones, (byte)1);
            await volume.WriteAsync(0, ones).AsTask().WaitAsync(Limit);
            Enumerable.Range(0, 4).ToList().ForEach(i => world.Writers.Objects.Add($"{i:x16}"));
        }

        await Assert.ThrowsAsync<VolumeException>(() => world.Pool.ResizeAsync("v", ObjectSize).WaitAsync(Limit));
        world.Writers.OtherOwner = "client.host1";
        await Assert.ThrowsAsync<VolumeException>(() => world.Pool.ResizeAsync("v", ObjectSize, allowShrink: true).WaitAsync(Limit));
        world.Writers.OtherOwner = null;

        int left = ObjectSize + 4096;
        await world.Pool.ResizeAsync("v", left, allowShrink: true).WaitAsync(Limit);
        await world.Pool.ResizeAsync("v", 4 * ObjectSize).WaitAsync(Limit);
        await using Volume again = await world.Pool.OpenAsync("v", readOnly: true).WaitAsync(Limit);
        byte[] read = new byte[4 * ObjectSize];
        Assert.Equal(read.Length, await again.ReadAsync(0, read).AsTask().WaitAsync(Limit));
        Assert.Equal(left, read.AsSpan().LastIndexOf((byte)1) + 1);
        Assert.Equal(3, world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task A_removed_volume_can_be_restored_unchanged_or_under_a_new_name()
    {
        await using VolumeTestContext world = new();
        VolumeInfo created = await world.Pool.CreateAsync("db", 1 << 20).WaitAsync(Limit);
        await world.Pool.RemoveAsync("db").WaitAsync(Limit);
        Assert.Empty(await world.Pool.ListAsync().ToListAsync());
        Assert.Equal(created, Assert.Single(world.Pool.Trash.Volumes).Volume);

        await world.Pool.CreateAsync("db", 4096).WaitAsync(Limit);
        await Assert.ThrowsAsync<VolumeExistsException>(() => world.Pool.Trash.RestoreAsync("db").WaitAsync(Limit));
        Assert.Single(world.Pool.Trash.Volumes);
        await world.Pool.Trash.RestoreAsync("db", "db.old").WaitAsync(Limit);
        Assert.Equal(created with { Name = "db.old" }, await world.Pool.GetAsync("db.old").WaitAsync(Limit));
        Assert.Empty(world.Pool.Trash.Volumes);
        await Assert.ThrowsAsync<VolumeNotFoundException>(() => world.Pool.Trash.RestoreAsync("db").WaitAsync(Limit));
    }

    [Fact]
    public async Task A_volume_that_changes_during_removal_is_removed_and_is_restored_with_its_latest_record()
    {
        await using VolumeTestContext world = new();
        await world.Pool.CreateAsync("db", ObjectSize).WaitAsync(Limit);
        world.Volumes.BeforeTrash = async () =>
        {
            world.Volumes.BeforeTrash = static () => Task.CompletedTask;
            await world.Pool.ResizeAsync("db", 2 * ObjectSize);
        };
        await world.Pool.RemoveAsync("db").WaitAsync(Limit);
        Assert.Empty(await world.Pool.ListAsync().ToListAsync());
        Assert.Equal(2 * ObjectSize, (await world.Pool.Trash.RestoreAsync("db").WaitAsync(Limit)).Size);
    }

    [Fact]
    public async Task An_open_volume_picks_up_its_new_size()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(ObjectSize);
        await world.Pool.ResizeAsync("v", 2 * ObjectSize).WaitAsync(Limit);
        Task grown = Task.Run(async () =>
        {
            while (volume.Size != 2 * ObjectSize)
            {
                await Task.Yield();
            }
        });
        world.Time.Advance(TimeSpan.FromSeconds(1));
        await grown.WaitAsync(Limit);
        await volume.WriteAsync(ObjectSize, new byte[] { 1 }).AsTask().WaitAsync(Limit);
    }
}
