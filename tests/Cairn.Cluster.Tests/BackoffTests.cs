using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

[Soak]
public sealed class BackoffTests
{
    /// <summary>
    /// Otherwise the requests that are waiting for a PG would use up the OSD's entire request budget.
    /// </summary>
    [Fact]
    public async Task A_pool_that_cannot_serve_does_not_block_another()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2, "osd_client_message_cap=32");
        await cluster.CreatePoolAsync("stuck", size: 2, pgs: 8);
        await cluster.CreatePoolAsync("fine", size: 2, pgs: 8);
        await cluster.CairnAsync("pool", "set", "stuck", "min_size", "2");
        await cluster.CairnAsync("pool", "set", "fine", "min_size", "1");
        await cluster.DevAsync("kill", "osd.1");
        await cluster.WaitForAsync("osd.1 down", static s => s.OsdsUp == 1);

        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext stuck = await client.OpenPoolAsync("stuck");
        Task[] waiting =
        [
            .. Enumerable.Range(0, 400).Select(i => stuck.AppendAsync($"o{i % 40}", new byte[] { (byte)(i / 40) })),
        ];
        await using CairnClient other = await cluster.ConnectAsync();
        PoolContext fine = await other.OpenPoolAsync("fine");
        await Task.WhenAll(Enumerable.Range(0, 100).Select(i => fine.WriteFullAsync($"o{i}", new byte[] { 1 })))
            .WaitAsync(Hang.Limit);
        Assert.All(waiting, static w => Assert.False(w.IsCompleted));

        await cluster.DevAsync("start", "osd.1");
        await Task.WhenAll(waiting).WaitAsync(Hang.Limit);
        for (int i = 0; i < 40; i++)
        {
            Assert.Equal(Enumerable.Range(0, 10).Select(static n => (byte)n), await stuck.ReadAsync($"o{i}"));
        }
    }

    /// <summary>The request budget is exhausted before the pool stops serving.</summary>
    [Fact]
    public async Task Requests_in_flight_when_a_pool_stops_serving_do_not_block_another_pool()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2, "osd_client_message_cap=32");
        await cluster.CreatePoolAsync("stuck", size: 2, pgs: 8);
        await cluster.CreatePoolAsync("fine", size: 2, pgs: 8);
        await cluster.CairnAsync("pool", "set", "stuck", "min_size", "2");
        await cluster.CairnAsync("pool", "set", "fine", "min_size", "1");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext stuck = await client.OpenPoolAsync("stuck");
        await using CairnClient other = await cluster.ConnectAsync();
        PoolContext fine = await other.OpenPoolAsync("fine");

        await cluster.DevAsync("freeze", "osd.1"); // Writes at osd.0 now wait for their replica.
        Task[] waiting =
        [
            .. Enumerable.Range(0, 2000).Select(i => stuck.AppendAsync($"o{i % 40}", new byte[] { (byte)(i / 40) })),
        ];
        await Hang.UntilAsync(
            () => cluster.CairnAsync("osd", "ops", "0"),
            static ops => ops.AsSpan().Count("append") >= 16
        );
        await cluster.DevAsync("kill", "osd.1");
        await cluster.WaitForAsync("osd.1 down", static s => s.OsdsUp == 1);
        await Task.WhenAll(Enumerable.Range(0, 100).Select(i => fine.WriteFullAsync($"o{i}", new byte[] { 1 })))
            .WaitAsync(Hang.Limit);

        await cluster.DevAsync("start", "osd.1");
        await Task.WhenAll(waiting).WaitAsync(Hang.Limit);
        for (int i = 0; i < 40; i++)
        {
            Assert.Equal(Enumerable.Range(0, 50).Select(static n => (byte)n), await stuck.ReadAsync($"o{i}"));
        }
    }

    [Fact]
    public async Task An_unfound_object_does_not_block_the_rest_of_its_PG()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2, "osd_client_message_cap=32");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await LoseNewestCopyAsync(cluster, client);

        Task[] waiting = [.. Enumerable.Range(2, 200).Select(i => pool.AppendAsync("unfound", new byte[] { (byte)i }))];
        await using CairnClient other = await cluster.ConnectAsync();
        foreach (PoolContext served in new[] { pool, await other.OpenPoolAsync("p") })
        {
            await Task.WhenAll(Enumerable.Range(0, 100).Select(i => served.WriteFullAsync($"o{i}", new byte[] { 1 })))
                .WaitAsync(Hang.Limit);
        }

        Assert.All(waiting, static w => Assert.False(w.IsCompleted));
        await cluster.CairnAsync("osd", "unset", "norecover");
        await cluster.DevAsync("start", "osd.0");
        await Task.WhenAll(waiting).WaitAsync(Hang.Limit);
        Assert.Equal(Enumerable.Range(0, 202).Select(static n => (byte)n), await pool.ReadAsync("unfound"));
    }

    [Fact]
    public async Task Marking_an_unfound_object_as_lost_unblocks_its_requests()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await LoseNewestCopyAsync(cluster, client);
        Task<byte[]> waiting = pool.ReadAsync("unfound");
        string query = await cluster.CairnAsync("pg", "query", "1.0", "--format", "json");
        Assert.Contains("\"unfound\":[\"1:unfound\"]", query, StringComparison.Ordinal);

        string[] revert = ["pg", "mark-unfound-lost", "1.0", "revert"];
        Assert.Contains(
            "such as 1:unfound; pass --yes-i",
            (await cluster.TryCairnAsync(revert)).Error,
            StringComparison.Ordinal
        );
        Assert.Contains(
            "marked 1 unfound",
            await cluster.CairnAsync([.. revert, "--yes-i-really-mean-it"]),
            StringComparison.Ordinal
        );
        Assert.Equal([0], await waiting.WaitAsync(Hang.Limit));
        Assert.Contains("no unfound objects", await cluster.CairnAsync(revert), StringComparison.Ordinal);
    }

    /// <summary>Sets up the object "unfound" with [0, 1] on osd.0, which is down, and [0] on osd.1.</summary>
    private static async Task<PoolContext> LoseNewestCopyAsync(TestCluster cluster, CairnClient client)
    {
        await cluster.CreatePoolAsync("p", size: 2, pgs: 1);
        await cluster.CairnAsync("pool", "set", "p", "min_size", "1");
        PoolContext pool = await client.OpenPoolAsync("p");
        await pool.AppendAsync("unfound", new byte[] { 0 });
        await cluster.CairnAsync("osd", "set", "norecover");
        await cluster.DevAsync("kill", "osd.1");
        await cluster.WaitForAsync("osd.1 down", static s => s.OsdsUp == 1);
        await pool.AppendAsync("unfound", new byte[] { 1 });
        await cluster.DevAsync("start", "osd.1");
        await cluster.WaitForAsync("osd.1 missing the object", static s =>
            s.OsdsUp == 2 && s.PgStates.All(static p => p.State.StartsWith("active+degraded", StringComparison.Ordinal))
        );
        await cluster.DevAsync("kill", "osd.0");
        await cluster.WaitForAsync("the object to be unfound", static s =>
            s.OsdsUp == 1 && s.PgStates.All(static p => p.State.Contains("unfound", StringComparison.Ordinal))
        );
        return pool;
    }
}
