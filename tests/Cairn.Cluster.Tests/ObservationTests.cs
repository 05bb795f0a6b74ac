using System.Diagnostics;
using System.Formats.Tar;
using System.IO.Compression;
using System.Text.Json;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>What an administrator can see of a cluster at work. The parts share one cluster, since starting it takes longest.</summary>
public sealed class ObservationTests
{
    [Fact]
    public async Task A_cluster_at_work_grows_its_pool_and_tells_of_load_traces_and_slow_operations_without_its_keys()
    {
        using SpanCollector collector = new();
        await using TestCluster cluster = await TestCluster.StartAsync(
            mons: 1,
            osds: 3,
            "osd_op_history_slow_op_threshold=1ms",
            "osd_pool_default_pg_num=4",
            "mon_pg_autoscale_min_pg_size=1MiB",
            "mon_pg_autoscale_interval=200ms",
            "target_max_misplaced_ratio=0.25",
            $"osd_trace_endpoint={collector.Url}");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.CreatePoolAsync("data");
        byte[] data = new byte[10 << 20];
        Random.Shared.NextBytes(data);
        await pool.WriteFullAsync("large", data);

        await ThePoolGrowsAsync(cluster);
        await AWriteIsTracedToItsReplicasAsync(pool, collector);
        await TheBundleHasNoSecretAsync(cluster);
        await TopNamesTheClientAsync(cluster, pool);
    }

    private static async Task ThePoolGrowsAsync(TestCluster cluster)
    {
        await cluster.WaitForAsync("8 clean PGs", static s => s.Pgs == 8 && s.PgStates.All(static p => p.State == "active+clean"));
        string log = await cluster.CairnAsync("log", "autoscaler");
        Assert.Contains("pool set data pg_num 6 (autoscaler: the goal is 8", log, StringComparison.Ordinal);
        Assert.Matches("data +on +10 MiB +8 +8 +its data is too little", await cluster.CairnAsync("pool", "autoscale-status"));
    }

    private static async Task AWriteIsTracedToItsReplicasAsync(PoolContext pool, SpanCollector collector)
    {
        using Activity application = new Activity("application").Start();
        Activity? write = null;
        using (ActivityListener listener = new())
        {
            // Other tests have clients in this process, too.
            listener.ShouldListenTo = static source => source.Name == "Cairn.Client";
            listener.Sample = (ref ActivityCreationOptions<ActivityContext> span) =>
                span.Parent.TraceId == application.TraceId ? ActivitySamplingResult.AllDataAndRecorded : ActivitySamplingResult.None;
            listener.ActivityStopped = span => write = span;
            ActivitySource.AddActivityListener(listener);
            await pool.WriteFullAsync("traced", new byte[100]);
        }

        Assert.Same(application, Activity.Current);
        Assert.Equal(("write", application.SpanId), (write!.OperationName, write.ParentSpanId));
        using CancellationTokenSource limit = new(Hang.Limit);
        List<CollectedSpan> spans = [];
        while (spans.Count(static s => s.Name == "replica write") < 2
            || spans.Find(static s => s.Name == "replica write")!.ParentId is var parent && !spans.Exists(s => s.SpanId == parent))
        {
            spans.Add(await collector.Spans.ReadAsync(limit.Token));
        }

        // Nothing that was written before has a span. The write may have been sent twice, since the new PGs still move.
        Assert.All(spans, span => Assert.Equal(application.TraceId.ToHexString(), span.TraceId));
        CollectedSpan[] primaries = [.. spans.Where(static s => s.Name == "primary write")];
        Assert.NotEmpty(primaries);
        Assert.All(primaries, span => Assert.Equal(write.SpanId.ToHexString(), span.ParentId));
    }

    private static async Task TopNamesTheClientAsync(TestCluster cluster, PoolContext pool)
    {
        await using WriteRecorder recorder = new(pool);
        recorder.Start();
        using CancellationTokenSource limit = new(Hang.Limit);
        while (true)
        {
            limit.Token.ThrowIfCancellationRequested();
            using JsonDocument top = JsonDocument.Parse(await cluster.CairnAsync("top", "--format", "json"));
            if (top.RootElement.GetProperty("clients").EnumerateArray().ToArray() is [var busiest, ..] && Writes(busiest) > 0)
            {
                Assert.Equal(
                    ["client.admin", cluster.Address, "data"],
                    ((string[])["client", "host", "pool"]).Select(name => busiest.GetProperty(name).GetString()));
                Assert.Equal(Writes(busiest), Writes(top.RootElement.GetProperty("pools")[0]), 3);
                Assert.Equal(Writes(busiest), top.RootElement.GetProperty("osds").EnumerateArray().Sum(Writes), 3);
                break;
            }
        }

        await recorder.StopAsync();

        static double Writes(JsonElement row) => row.GetProperty("writes").GetProperty("ops_per_second").GetDouble();
    }

    private static async Task TheBundleHasNoSecretAsync(TestCluster cluster)
    {
        string[] keys = [.. Directory.EnumerateFiles(cluster.Folder, "*.key", SearchOption.AllDirectories).Select(File.ReadAllText)];
        Assert.NotEmpty(keys);
        await File.AppendAllLinesAsync(cluster.ConfPath, keys[0].Split('\n').Select(static line => $"# {line}"));
        await cluster.CairnAsync("pool", "set", "data", "backup_password", "swordfish");
        string path = Path.Combine(cluster.Folder, "bundle.tar.gz");
        await cluster.CairnAsync("support-bundle", path);

        Dictionary<string, string> files = [];
        await using TarReader tar = new(new GZipStream(File.OpenRead(path), CompressionMode.Decompress));
        while (await tar.GetNextEntryAsync() is { } entry)
        {
            files[entry.Name["cairn-support/".Length..]] = await new StreamReader(entry.DataStream ?? Stream.Null).ReadToEndAsync();
        }

        Assert.Equal("", files["missing.txt"]);
        Assert.Contains("pool set data backup_password", files["log.txt"], StringComparison.Ordinal);
        Assert.Contains("mon_host", files["host/cairn.conf"], StringComparison.Ordinal);
        Assert.Contains("host/osd.1.log", files.Keys);
        Assert.Contains(files, static f => f.Key.StartsWith("osds/", StringComparison.Ordinal) && f.Value.Contains("large"));
        string[] secrets = [.. keys.SelectMany(static key => key.Split('\n')).Where(static line => line.Length > 20), "swordfish"];
        Assert.All(files, file => Assert.DoesNotContain(secrets, secret => file.Value.Contains(secret, StringComparison.Ordinal)));
    }
}
