using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Objects.Operations;

namespace Cairn.Volumes.Tests;

public sealed class VolumeSpaceTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    [Fact]
    public void A_snapshot_is_charged_for_the_data_that_nothing_newer_shares() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(4 * ObjectSize);
            await volume.WriteAsync(0, Bytes(1, 10 * Block));
            VolumeSnapshot a = await world.Pool.Snapshots.CreateAsync("v", "a");
            await volume.WriteAsync(0, Bytes(2, 3 * Block));
            VolumeSnapshot b = await world.Pool.Snapshots.CreateAsync("v", "b");
            await volume.WriteAsync(2 * Block, Bytes(3, 4 * Block));
            await volume.WriteAsync((2 * ObjectSize) - Block, Bytes(3, Block));

            NamespaceUsage usage = await GetAsync(world, volume.Info);
            Assert.Equal((11 * Block, 18 * Block), (usage.CurrentBytes, usage.TotalBytes));
            Assert.Equal((3 * Block, 4 * Block), (usage.BytesBySnapshot[a.Id], usage.BytesBySnapshot[b.Id]));

            // Only "b" has one of its four blocks. It shares the others with "a".
            await world.Pool.Snapshots.RemoveAsync("v", ["b"]);
            await world.DelayAsync(30);
            usage = await GetAsync(world, volume.Info);
            Assert.Equal((17 * Block, 6 * Block), (usage.TotalBytes, usage.BytesBySnapshot[a.Id]));
        });

    [Fact]
    public void A_clone_that_is_older_than_the_newest_snapshot_is_charged_to_the_one_that_it_serves() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 1);
            VolumeSnapshot served = await world.Pool.Snapshots.CreateAsync("v", "served");
            await world.Pool.Snapshots.CreateAsync("v", "removed");
            await world.FillAsync(2);
            await world.Pool.Snapshots.CreateAsync("v", "newer");
            await world.Pool.Snapshots.RemoveAsync("v", ["removed"]);
            await world.DelayAsync(30);

            NamespaceUsage usage = await GetAsync(world, await world.Pool.GetAsync("v"));
            Assert.Equal(new KeyValuePair<long, long>(served.Id, ObjectSize), Assert.Single(usage.BytesBySnapshot));
        });

    [Fact]
    public void A_listing_asks_each_PG_once_and_charges_shared_data_to_the_parent() =>
        Simulate(async world =>
        {
            const int Pgs = 2;
            await world.CreateCloneAsync(objects: 4);
            await world.Pool.CreateAsync("empty", 1L << 40);
            await using Volume clone = await world.Pool.OpenAsync("c");
            await WriteAsync(clone, 0, 8);
            VolumeInfo[] volumes = [await world.Pool.GetAsync("v"), clone.Info, await world.Pool.GetAsync("empty")];

            int before = world.Cluster.Requests.Count;
            IReadOnlyList<long>? totals = await world.Pool.Space.GetTotalsAsync(volumes, Timeout);
            Assert.Equal([4L * ObjectSize, ObjectSize, 0], totals);
            Assert.Equal(Pgs, world.Cluster.Requests.Count - before);
        });

    [Fact]
    public void The_totals_of_more_namespaces_than_fit_in_a_page_are_complete() =>
        Simulate(async world =>
        {
            string[] suffixes = [.. Enumerable.Range(0, 3 * ListUsageOp.MaxEntries).Select(static i => $"{i}")];
            PoolContext pool = world.Pool.Context;
            foreach (string suffix in suffixes)
            {
                await pool.WithNamespace("n" + suffix).WriteAsync("o", 0, Bytes(1, suffix.Length));
            }

            IReadOnlyList<long>? totals = await pool.GetNamespaceTotalsAsync("n", suffixes, Timeout);
            Assert.Equal(suffixes.Select(static suffix => (long)suffix.Length), totals);
        });

    [Fact]
    public void The_usage_is_unknown_if_a_PG_does_not_know_it_or_does_not_reply() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 4);
            VolumeInfo volume = await world.Pool.GetAsync("v");
            int replies = 0;
            world.InterceptReplies(
                (_, reply) => replies++ == 0 ? reply with { Results = [ListUsageOp.CreateResult(null)] } : reply
            );
            Assert.Null(await world.Pool.Space.GetAsync(volume, Timeout));
            Assert.NotNull(await world.Pool.Space.GetAsync(volume, Timeout));

            world.BlockOsds(world.Process);
            Assert.Null(await world.Pool.Space.GetTotalsAsync([volume], Timeout));
        });

    [Fact]
    public void A_client_with_access_to_one_volume_learns_only_the_usage_of_that_one() =>
        Simulate(async world =>
        {
            const string Profile = "profile volumes pool=data volume=mine";
            await world.CreateFilledAsync(1, objects: 1, "mine");
            await world.CreateFilledAsync(1, objects: 2, "other");
            AuthAdd add = new()
            {
                Entity = "client.host1",
                Caps = new() { Mon = Profile, Osd = Profile },
            };
            await world.RunAsync(new Command { AuthAdd = add });
            VolumePool pool = (await world.AddHostAsync("host1", "client.host1")).Pool;

            IReadOnlyList<long>? totals = await pool.Space.GetTotalsAsync([await pool.GetAsync("mine")], Timeout);
            Assert.Equal(ObjectSize, Assert.Single(totals!));
            VolumeInfo other = await world.Pool.GetAsync("other");
            await FailsAsync(ErrorCode.PermissionDenied, pool.Space.GetTotalsAsync([other], Timeout));
        });

    private static async Task<NamespaceUsage> GetAsync(SimulatedVolumes world, VolumeInfo volume) =>
        Assert.IsType<NamespaceUsage>(await world.Pool.Space.GetAsync(volume, Timeout));
}
