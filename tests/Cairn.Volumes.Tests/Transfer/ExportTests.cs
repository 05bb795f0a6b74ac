using Cairn.Client;

namespace Cairn.Volumes.Tests.Transfer;

public sealed class ExportTests
{
    private const int Size = 4 * ObjectSize;

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void The_export_of_a_volume_in_use_is_of_one_instant_and_leaves_no_snapshot(bool isDiff) =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 4);
            VolumeProcess host = await world.AddHostAsync("backup");
            world.BlockOsds(host.Process);
            using MemoryStream output = new();
            Task exporting = isDiff
                ? host.Pool.Transfer.ExportDiffAsync("v", output)
                : host.Pool.Transfer.ExportAsync("v", output);
            await world.DelayAsync(10);
            await world.FillAsync(2);
            await FailsAsync(ErrorCode.VolumeInUse, world.Pool.RemoveAsync("v"), "backup");

            world.UnblockAll();
            await exporting;
            output.Position = 0;
            await (
                isDiff
                    ? world.Pool.Transfer.ImportDiffAsync("copy", output)
                    : (Task)world.Pool.Transfer.ImportAsync("copy", output)
            );
            Assert.Equal(Bytes(1, Size), await world.ReadAsync("copy"));
            Assert.Empty(world.Cluster.Monitor.Map.Snapshots);
        });

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void The_export_of_a_volume_that_is_removed_meanwhile_fails(bool force) =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 4);
            VolumeProcess host = await world.AddHostAsync("backup");
            world.BlockOsds(host.Process);
            Task exporting = host.Pool.Transfer.ExportAsync("v", Stream.Null);
            await world.DelayAsync(10);
            host.Process.Freeze();
            await world.DelayAsync(force ? 0 : 45);
            await world.Pool.RemoveAsync("v", TimeSpan.Zero, force);
            await world.DelayAsync(30);

            world.UnblockAll();
            host.Process.Thaw();
            await Assert.ThrowsAnyAsync<CairnException>(() => exporting);
        });

    [Fact]
    public void A_chain_of_diffs_reproduces_a_clone_that_is_written_shrunk_and_grown() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            Func<Task>[] changes =
            [
                () => Task.CompletedTask,
                () => world.Pool.ResizeAsync("c", ObjectSize + Block, allowShrink: true),
                () => world.Pool.ResizeAsync("c", 2 * Size),
                () => world.FillAsync(3, "c"),
                () => world.Pool.Snapshots.RestoreAsync("c", "s0"),
            ];
            for (int i = 0; i < changes.Length; i++)
            {
                await changes[i]();
                await world.Pool.Snapshots.CreateAsync("c", $"s{i}");
                using MemoryStream diff = new();
                await world.Pool.Transfer.ExportDiffAsync("c", diff, i == 0 ? null : $"s{i - 1}", $"s{i}");
                diff.Position = 0;
                await world.Pool.Transfer.ImportDiffAsync("copy", diff);
                Assert.Equal(await world.ReadAsync("c"), await world.ReadAsync("copy", $"s{i}"));
            }

            Assert.Equal(
                ["s0", "s1", "s2", "s3", "s4"],
                (await world.Pool.Snapshots.ListAsync("copy")).Select(static s => s.Name)
            );
        });

    [Fact]
    public void The_schedule_keeps_the_base_of_the_next_incremental_export() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 1);
            await world.Pool.Snapshots.SetRulesAsync("v", [SnapshotRule.Parse("10s=2")]);
            string? from = null;
            for (int i = 0; i < 3; i++)
            {
                await world.DelayAsync(60);
                string to = (await world.Pool.Snapshots.ListAsync("v"))[^1].Label;
                await world.Pool.Transfer.ExportDiffAsync("v", Stream.Null, from, to);
                from = to;
            }

            await world.DelayAsync(60);
            Assert.Equal(3, (await world.Pool.Snapshots.ListAsync("v")).Count);
        });
}
