using System.Text.Json;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Security;

namespace Cairn.Cluster.Tests;

/// <summary>What counts toward a pool's quota, and what still works when the quota is reached.</summary>
[Soak]
public sealed class PoolQuotaTests
{
    private const int MiB = 1 << 20;

    [Fact]
    public async Task Snapshots_fill_a_quota_until_they_are_removed_and_a_monitor_can_still_write()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2);
        await cluster.CreatePoolAsync("data", size: 2, pgs: 4);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = (await client.OpenPoolAsync("data")).WithNamespace("app");
        List<long> snapshots = [];
        await pool.WriteFullAsync("o", new byte[MiB]);
        for (int i = 0; i < 3; i++)
        {
            snapshots.Add((await pool.CreateSnapshotAsync()).Id);
            await pool.WriteFullAsync("o", new byte[MiB]);
        }

        await cluster.CairnAsync("pool", "set", "data", "quota_max_bytes", "3MiB");
        await client.WaitForAsync("a full pool", _ => IsFull(client));
        await WaitForUsageAsync(cluster, stored: 4 * MiB, snapshots: 3 * MiB);
        await Assert.ThrowsAsync<NoSpaceException>(() => pool.WriteAsync("o", 0, new byte[1]));
        await WriteAndReadAsMonitorAsync(cluster);

        await pool.ZeroAsync("o", 0, 4096);
        await pool.TruncateAsync("o", MiB / 2);
        await WaitForUsageAsync(cluster, stored: 7 * MiB / 2, snapshots: 3 * MiB);
        await pool.RemoveSnapshotsAsync(snapshots[1..]);
        await WaitForUsageAsync(cluster, stored: 3 * MiB / 2, snapshots: MiB);
        await client.WaitForAsync("a pool below its quota", _ => !IsFull(client));
        await pool.WriteAsync("o", 0, new byte[1]);
    }

    [Fact]
    public async Task Omaps_xattrs_and_empty_objects_fill_a_quota_until_they_are_removed()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2);
        await cluster.CreatePoolAsync("data", size: 2, pgs: 4);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");

        // The quota is reached only if all three kinds count.
        await pool.SetOmapAsync("omap", [new("k", new byte[10_000])]);
        await pool.SetXattrAsync("xattr", "x", new byte[10_000]);
        for (int i = 0; i < 80; i++)
        {
            await pool.WriteFullAsync($"empty{i}", ReadOnlyMemory<byte>.Empty);
        }

        await cluster.CairnAsync("pool", "set", "data", "quota_max_bytes", "30000");
        await client.WaitForAsync("a full pool", _ => IsFull(client));
        await Assert.ThrowsAsync<NoSpaceException>(() => pool.SetOmapAsync("omap", [new("more", new byte[1])]));

        await pool.RemoveAsync("omap");
        await client.WaitForAsync("a pool below its quota", _ => !IsFull(client));
    }

    private static async Task WriteAndReadAsMonitorAsync(TestCluster cluster)
    {
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "mon.a");
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        CairnClientOptions options = CairnClientOptions.ForMonitor(config, identity, config.GetAddress("mon_addr"));
        await using (CairnClient writer = new(options))
        {
            PoolContext pool = await writer.OpenPoolAsync("data");
            await pool.SetOmapAsync("volumes", [new("k", new byte[10_000])]).WaitAsync(Hang.Limit);
        }

        await using CairnClient reader = new(options); // The identity outlives a client.
        Assert.Equal(10_000, (await (await reader.OpenPoolAsync("data")).GetOmapAsync("volumes", ["k"]))["k"].Length);
    }

    private static bool IsFull(CairnClient client) => client.Map.FindPool("data")!.Flags.HasFlag(PoolFlags.Full);

    private static Task WaitForUsageAsync(TestCluster cluster, long stored, long snapshots) =>
        Hang.UntilAsync(async () =>
        {
            using JsonDocument df = JsonDocument.Parse(await cluster.CairnAsync("df", "--format", "json"));
            long Get(string name) => df.RootElement.GetProperty("pools")[0].GetProperty(name).GetInt64();
            long total = stored + Get("metadata_bytes");
            return (Get("bytes"), Get("snapshot_bytes"), Get("used_bytes")) == (total, snapshots, 2 * total);
        });
}
