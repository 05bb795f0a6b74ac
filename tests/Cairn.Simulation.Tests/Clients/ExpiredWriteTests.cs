using Cairn.Client;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;

namespace Cairn.Simulation.Tests.Clients;

/// <summary>The client library writes to a PG that keeps no floors, so that a new client's writes expire.</summary>
public sealed class ExpiredWriteTests
{
    private const long SecondUs = 1_000_000;
    private const int Appends = 30;

    private static readonly ClusterOptions Options = new()
    {
        OsdCount = 3,
        LateMapShare = 0,
        LateCopyShare = 0,
        Pg = new PgOptions
        {
            MinLogEntries = 4,
            MaxLogEntries = 8,
            LogTrimBatch = 1,
            DupsTracked = 10,
            ClientsTracked = 0,
        },
    };

    [Theory]
    [InlineData(1, 0)]
    [InlineData(2, 1_000)]
    [InlineData(3, 4_000)]
    [InlineData(4, 20_000)]
    public void Pipelined_operations_succeed_in_order_although_writes_expire(ulong seed, long gapUs)
    {
        SimCluster cluster = new(seed, Options, new EventTrace(0));
        cluster.Events.RunUntil(2 * SecondUs);
        cluster.Monitor.Submit(SimCommands.CreatePool("data", pgNum: 1, size: 2, minSize: 1));
        cluster.Events.RunUntil(6 * SecondUs);
        RunToCompletion(cluster, cluster.AddClient(), FlushLogAsync);

        ClientProcess quiet = cluster.AddClient();
        int expired = 0;
        quiet.InterceptReply = reply =>
        {
            expired += reply.Status == OpStatus.Expired ? 1 : 0;
            return reply;
        };
        RunToCompletion(cluster, quiet, pool => AppendAndReadAsync(quiet, pool, gapUs));
        Assert.InRange(expired, 1, 2 * Appends);
    }

    private static async Task FlushLogAsync(PoolContext pool)
    {
        for (int i = 0; i < 20; i++)
        {
            await pool.WriteFullAsync("other", new byte[] { 1 });
        }
    }

    /// <summary>Pipelines appends and reads. Each read must see exactly the earlier appends.</summary>
    private static async Task AppendAndReadAsync(ClientProcess process, PoolContext pool, long gapUs)
    {
        byte[] data = [.. Enumerable.Range(0, Appends).Select(static i => (byte)i)];
        List<Task> appends = [];
        List<Task<byte[]>> reads = [];
        for (int i = 0; i < Appends; i++)
        {
            appends.Add(pool.AppendAsync("log", data.AsMemory(i, 1)));
            reads.Add(pool.ReadAsync("log"));
            await process.DelayAsync(gapUs);
        }

        for (int i = 0; i < Appends; i++)
        {
            await appends[i];
            byte[] read = await reads[i];
            Assert.Equal(data[..(i + 1)], read);
        }
    }

    private static void RunToCompletion(SimCluster cluster, ClientProcess process, Func<PoolContext, Task> work)
    {
        process.Start(async () => await work(await process.Client.OpenPoolAsync("data")));
        while (process.UnfinishedTasks > 0)
        {
            Assert.True(cluster.Events.RunNext(1000 * SecondUs), "the test did not finish in simulated time");
        }
    }
}
