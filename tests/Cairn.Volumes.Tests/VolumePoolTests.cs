using Cairn.Maps.Commands;
using Cairn.Simulation.Cluster;

namespace Cairn.Volumes.Tests;

public sealed class VolumePoolTests
{
    [Fact]
    public void Volumes_can_be_created_listed_and_renamed() =>
        Simulate(async world =>
        {
            Assert.Empty(await world.Pool.ListAsync().ToListAsync());
            VolumeInfo created = await world.Pool.CreateAsync("db", 1000);
            Assert.Equal((4096, 4 << 20, "data/db"), (created.Size, created.ObjectSize, created.ToString()));
            await Assert.ThrowsAsync<VolumeExistsException>(() => world.Pool.CreateAsync("db", 5000));

            await world.Pool.CreateAsync("web", 5000);
            await Assert.ThrowsAsync<VolumeExistsException>(() => world.Pool.RenameAsync("db", "web"));
            await world.Pool.RenameAsync("db", "db.old");
            Assert.Equal(
                ["db.old", "web"],
                (await world.Pool.ListAsync().ToListAsync()).Select(static v => v.Name).Order(StringComparer.Ordinal)
            );
            Assert.Equal(created.Id, (await world.Pool.GetAsync("db.old")).Id);
            await Assert.ThrowsAsync<VolumeNotFoundException>(() => world.Pool.OpenAsync("db"));
        });

    [Fact]
    public void Only_one_of_many_concurrent_attempts_to_create_a_volume_succeeds() =>
        Simulate(async world =>
        {
            Exception?[] errors = await Task.WhenAll(
                Enumerable
                    .Range(0, 20)
                    .Select(_ => Record.ExceptionAsync(() => world.Pool.CreateAsync("db", 4096)).ToTask())
            );
            Assert.Equal(19, errors.Count(static e => e is VolumeExistsException));
            Assert.Single(await world.Pool.ListAsync().ToListAsync());
        });

    [Theory]
    [InlineData("")]
    [InlineData("a/b")]
    [InlineData("a@b")]
    [InlineData("-a")]
    [InlineData("ä")]
    public void Names_with_special_characters_are_rejected(string name) =>
        Simulate(async world =>
        {
            await Assert.ThrowsAsync<VolumeException>(() => world.Pool.CreateAsync(name, 4096));
        });

    [Fact]
    public void Data_removed_by_shrinking_does_not_reappear_when_the_volume_grows() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 4);
            await FailsAsync(ErrorCode.ConfirmationRequired, world.Pool.ResizeAsync("v", ObjectSize), "--allow-shrink");

            const int Left = ObjectSize + Block;
            await world.Pool.ResizeAsync("v", Left, allowShrink: true);
            VolumeInfo grown = await world.Pool.ResizeAsync("v", 4 * ObjectSize);
            AssertBytes([.. Bytes(1, Left), .. new byte[(4 * ObjectSize) - Left]], await world.ReadAsync());
            Assert.Equal(2, await world.CountObjectsAsync(grown));
        });

    [Fact]
    public void A_removed_volume_can_be_restored_unchanged_or_under_a_new_name() =>
        Simulate(async world =>
        {
            VolumeInfo created = await world.Pool.CreateAsync("db", 1 << 20);
            await world.Pool.RemoveAsync("db");
            Assert.Empty(await world.Pool.ListAsync().ToListAsync());
            Assert.Equal(created, Assert.Single(await world.Pool.Trash.ListAsync()).Volume);

            await world.Pool.CreateAsync("db", 4096);
            await Assert.ThrowsAsync<VolumeExistsException>(() => world.Pool.Trash.RestoreAsync("db"));
            Assert.Single(await world.Pool.Trash.ListAsync());
            await world.Pool.Trash.RestoreAsync("db", "db.old");
            Assert.Equal(created with { Name = "db.old" }, await world.Pool.GetAsync("db.old"));
            Assert.Empty(await world.Pool.Trash.ListAsync());
            await Assert.ThrowsAsync<VolumeNotFoundException>(() => world.Pool.Trash.RestoreAsync("db"));
        });

    [Fact]
    public void A_volume_that_changes_during_removal_is_removed_and_is_restored_with_its_latest_record() =>
        Simulate(async world =>
        {
            VolumeInfo created = await world.Pool.CreateAsync("db", ObjectSize);
            VolumeProcess slow = await world.AddHostAsync("slow");
            world.BlockMonitors(slow.Process);
            Task removing = slow.Pool.RemoveAsync(created);
            await world.Pool.ResizeAsync("db", 2 * ObjectSize);
            world.UnblockAll();
            await removing;
            Assert.Empty(await world.Pool.ListAsync().ToListAsync());
            Assert.Equal(2 * ObjectSize, (await world.Pool.Trash.RestoreAsync("db")).Size);
        });

    [Fact]
    public void An_open_volume_picks_up_its_new_size() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize);
            await (await world.AddHostAsync("other")).Pool.ResizeAsync("v", 2 * ObjectSize);
            await world.UntilAsync(() => volume.Size == 2 * ObjectSize);
            await volume.WriteAsync(ObjectSize, new byte[] { 1 });
        });

    [Fact]
    public void A_shrink_that_was_killed_is_completed_before_the_volume_grows() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 4);
            VolumeProcess killed = await world.AddHostAsync("killed");
            world.BlockOsds(killed.Process);
            _ = killed.Pool.ResizeAsync("v", ObjectSize, allowShrink: true);
            await world.DelayAsync(1);
            killed.Process.Kill();
            Assert.Equal(VolumeOperation.Shrink, (await world.Pool.GetAsync("v")).Operation);

            await world.Pool.ResizeAsync("v", 4 * ObjectSize);
            AssertBytes([.. Bytes(1, ObjectSize), .. new byte[3 * ObjectSize]], await world.ReadAsync());
        });

    [Fact]
    public void A_volume_that_is_removed_without_retention_is_purged_with_its_snapshots() =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync();
            VolumeInfo removed = await world.Pool.GetAsync("v");
            await world.Pool.RemoveAsync("v", TimeSpan.Zero);
            await world.DelayAsync(30);
            Assert.Empty(await world.Pool.Trash.ListAsync());
            Assert.Equal(0, await world.CountObjectsAsync(removed));
            Assert.Equal(
                (0, 0),
                (world.Cluster.Monitor.Map.Namespaces.Count, world.Cluster.Monitor.Map.Snapshots.Count)
            );
        });

    [Fact]
    public void In_a_full_pool_volumes_can_still_be_snapshotted_shrunk_and_restored_from_the_trash() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 4);
            await world.RunAsync(SimCommands.SetFlag("full"));
            await world.Pool.ResizeAsync("v", ObjectSize, allowShrink: true);
            await world.Pool.Snapshots.CreateAsync("v", "s");
            await world.Pool.RemoveAsync("v");
            await world.Pool.Trash.RestoreAsync("v");
            Assert.Equal("s", Assert.Single(await world.Pool.Snapshots.ListAsync("v")).Name);
        });

    /// <summary>Monitors that are rebuilt trust it.</summary>
    [Fact]
    public void In_a_pool_without_volumes_the_name_of_the_directory_is_available_only_for_ordinary_objects() =>
        Simulate(async world =>
        {
            const string Profile = "profile volumes pool=data";
            await world.RunAsync(
                new()
                {
                    AuthAdd = new()
                    {
                        Entity = "client.host1",
                        Caps = new() { Mon = Profile, Osd = Profile },
                    },
                }
            );
            VolumePool host = (await world.AddHostAsync("host1", "client.host1")).Pool;
            await FailsAsync(
                ErrorCode.PermissionDenied,
                host.Context.SetOmapAsync("volumes", [new("key", new byte[1])]),
                "monitors"
            );
            await FailsAsync(
                ErrorCode.PermissionDenied,
                world.Pool.Context.SetOmapAsync("volumes", [new("volume/1", new byte[1])])
            );
            await world.Pool.Context.SetOmapAsync("volumes", [new("key", new byte[1])]);
        });

    [Fact]
    public void No_client_can_write_the_volume_directory_once_the_pool_has_a_volume() =>
        Simulate(async world =>
        {
            await world.Pool.CreateAsync("v", Block);
            await FailsAsync(
                ErrorCode.PermissionDenied,
                world.Pool.Context.SetOmapAsync("volumes", [new("name/v", new byte[1])]),
                "monitors"
            );
        });

    [Fact]
    public void A_tenant_cannot_read_the_volume_directory_which_names_the_guests_of_other_pools() =>
        Simulate(async world =>
        {
            Capabilities caps = new() { Mon = "profile volumes pool=data", Osd = "allow rw pool=data" };
            await world.RunAsync(
                new()
                {
                    AuthAdd = new() { Entity = "client.host1", Caps = caps },
                }
            );
            await world.Pool.CreateAsync("v", Block);

            VolumeProcess tenant = await world.AddHostAsync("host1", "client.host1");
            await FailsAsync(ErrorCode.PermissionDenied, tenant.Pool.Context.GetOmapRangeAsync("volumes", null, 10));
        });
}
