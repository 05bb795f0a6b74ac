using System.Diagnostics;
using System.Formats.Tar;
using System.IO.Compression;
using System.Text.Json;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>
/// Tests what an administrator can observe in a running cluster. The parts share one cluster, because starting it takes
/// the most time.
/// </summary>
[Soak]
public sealed class ObservationTests
{
    [Fact]
    public async Task A_running_cluster_autoscales_its_pool_and_reports_load_traces_and_slow_operations_without_leaking_keys()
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
            $"osd_trace_endpoint={collector.Url}"
        );
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.CreatePoolAsync("data");
        byte[] data = new byte[10 << 20];
        Random.Shared.NextBytes(data);
        await pool.WriteFullAsync("large", data);

        await AssertPoolGrowsAsync(cluster);
        await AssertWriteIsTracedAsync(pool, collector);
        await AssertBundleHasNoSecretsAsync(cluster);
        await AssertTopListsClientAsync(cluster, pool);
    }

    private static async Task AssertPoolGrowsAsync(TestCluster cluster)
    {
        await cluster.WaitForAsync("8 clean PGs", static s =>
            s.Pgs == 8 && s.PgStates.All(static p => p.State == "active+clean")
        );
        string log = await cluster.CairnAsync("log", "autoscaler");
        Assert.Contains("pool set data pg_num 6 (autoscaler: target is 8", log, StringComparison.Ordinal);
        Assert.Matches(
            "data +on +10 MiB +8 +8 +the pool stores too little data",
            await cluster.CairnAsync("pool", "autoscale-status")
        );
    }

    private static async Task AssertWriteIsTracedAsync(PoolContext pool, SpanCollector collector)
    {
        using Activity application = new Activity("application").Start();
        Activity? write = null;
        using (ActivityListener listener = new())
        {
            // Other tests also have clients in this process.
            listener.ShouldListenTo = static source => source.Name == "Cairn.Client";
            listener.Sample = (ref ActivityCreationOptions<ActivityContext> span) =>
                span.Parent.TraceId == application.TraceId
                    ? ActivitySamplingResult.AllDataAndRecorded
                    : ActivitySamplingResult.None;
            listener.ActivityStopped = span => write = span;
            ActivitySource.AddActivityListener(listener);
            await pool.WriteFullAsync("traced", new byte[100]);
        }

        Assert.Same(application, Activity.Current);
        Assert.Equal(("write", application.SpanId), (write!.OperationName, write.ParentSpanId));
        using CancellationTokenSource limit = new(Hang.Limit);
        List<CollectedSpan> spans = [];
        while (!HasReplicaWritesAndParent(spans))
        {
            spans.Add(await collector.Spans.ReadAsync(limit.Token));
        }

        // Earlier writes have no spans. This write may have been sent twice, because the new PGs are still moving.
        Assert.All(spans, span => Assert.Equal(application.TraceId.ToHexString(), span.TraceId));
        CollectedSpan[] primaries = [.. spans.Where(static s => s.Name == "primary write")];
        Assert.NotEmpty(primaries);
        Assert.All(primaries, span => Assert.Equal(write.SpanId.ToHexString(), span.ParentId));
    }

    /// <summary>Whether two replica writes have arrived, and also the parent of the first one.</summary>
    private static bool HasReplicaWritesAndParent(List<CollectedSpan> spans)
    {
        List<CollectedSpan> replicaWrites = spans.FindAll(static s => s.Name == "replica write");
        return replicaWrites.Count >= 2 && spans.Exists(s => s.SpanId == replicaWrites[0].ParentId);
    }

    private static async Task AssertTopListsClientAsync(TestCluster cluster, PoolContext pool)
    {
        await using WriteRecorder recorder = new(pool);
        recorder.Start();
        using CancellationTokenSource limit = new(Hang.Limit);
        while (true)
        {
            limit.Token.ThrowIfCancellationRequested();
            using JsonDocument top = JsonDocument.Parse(await cluster.CairnAsync("top", "--format", "json"));
            if (
                top.RootElement.GetProperty("clients").EnumerateArray().ToArray() is [var busiest, ..]
                && GetWriteRate(busiest) > 0
            )
            {
                Assert.Equal(
                    ["client.admin", cluster.Address, "data"],
                    ((string[])["client", "host", "pool"]).Select(name => busiest.GetProperty(name).GetString())
                );
                Assert.Equal(GetWriteRate(busiest), GetWriteRate(top.RootElement.GetProperty("pools")[0]), 3);
                Assert.Equal(
                    GetWriteRate(busiest),
                    top.RootElement.GetProperty("osds").EnumerateArray().Sum(GetWriteRate),
                    3
                );
                break;
            }
        }

        await recorder.StopAsync();

        static double GetWriteRate(JsonElement row) =>
            row.GetProperty("writes").GetProperty("ops_per_second").GetDouble();
    }

    private static async Task AssertBundleHasNoSecretsAsync(TestCluster cluster)
    {
        string[] keys =
        [
            .. Directory
                .EnumerateFiles(cluster.DataDirectory, "*.key", SearchOption.AllDirectories)
                .Select(File.ReadAllText),
        ];
        Assert.NotEmpty(keys);
        await File.AppendAllLinesAsync(cluster.ConfPath, keys[0].Split('\n').Select(static line => $"# {line}"));
        await cluster.CairnAsync("pool", "set", "data", "backup_password", "swordfish");
        string path = Path.Combine(cluster.DataDirectory, "bundle.tar.gz");
        await cluster.CairnAsync("support-bundle", path);

        Dictionary<string, string> files = [];
        await using TarReader tar = new(new GZipStream(File.OpenRead(path), CompressionMode.Decompress));
        while (await tar.GetNextEntryAsync() is { } entry)
        {
            files[entry.Name["cairn-support/".Length..]] = await new StreamReader(
                entry.DataStream ?? Stream.Null
            ).ReadToEndAsync();
        }

        Assert.Equal("", files["missing.txt"]);
        Assert.Contains("pool set data backup_password", files["log.txt"], StringComparison.Ordinal);
        Assert.Contains("mon_host", files["host/cairn.conf"], StringComparison.Ordinal);
        Assert.Contains("host/osd.1.log", files.Keys);
        Assert.Contains(files, static f =>
            f.Key.StartsWith("osds/", StringComparison.Ordinal) && f.Value.Contains("large")
        );
        string[] secrets =
        [
            .. keys.SelectMany(static key => key.Split('\n')).Where(static line => line.Length > 20),
            "swordfish",
        ];
        Assert.All(files, file =>
            Assert.DoesNotContain(secrets, secret => file.Value.Contains(secret, StringComparison.Ordinal))
        );
    }
}
