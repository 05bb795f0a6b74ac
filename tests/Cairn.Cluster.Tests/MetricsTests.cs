using System.Net;
using System.Net.Sockets;
using System.Text.Json;
using System.Text.RegularExpressions;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>Tests the metrics that daemons export to Prometheus.</summary>
public sealed partial class MetricsTests
{
    private static readonly string Promtool = (Environment.GetEnvironmentVariable("PATH") ?? "")
        .Split(':')
        .Select(static directory => Path.Combine(directory, "promtool"))
        .FirstOrDefault(File.Exists)
        ?? "promtool";

    [Fact]
    public async Task Each_daemon_exports_metrics_and_each_monitor_lists_all_scrape_targets()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 3);
        await cluster.CreatePoolAsync("data");
        string file = Path.Combine(cluster.DataDirectory, "file");
        await File.WriteAllBytesAsync(file, new byte[20_000]);
        await cluster.CairnAsync("put", "-p", "data", file, "one");
        await cluster.CairnAsync("get", "-p", "data", "one", file);

        using HttpClient http = new();
        string[] daemons = ["mon.a", "mon.b", "mon.c", "osd.0", "osd.1", "osd.2"];
        string[] all = await Task.WhenAll(daemons.Select(d => GetMetricsAddressAsync(cluster, d)));
        foreach (string monitor in all.Take(3))
        {
            // A monitor guesses the address of another that responds too slowly.
            await WaitForAsync(http, $"http://{monitor}/sd", t =>
                ParseTargets(t).SequenceEqual(all.Order(StringComparer.Ordinal))
            );
        }

        // Summing over all daemons must count everything exactly once.
        Dictionary<string, string> pages = await Hang.UntilAsync(
            () => ScrapeAsync(http, all),
            static p => Sum(p, "ceph_osd_op_r_out_bytes") > 0 && Sum(p, "ceph_osd_op_w_in_bytes") > 0
        );
        Assert.InRange(Sum(pages, "ceph_osd_op_r_out_bytes"), 20_000, 25_000);
        Assert.InRange(Sum(pages, "ceph_osd_op_w_in_bytes"), 20_000, 25_000);

        // There can be an election at any time, and a new leader counts only the writes that follow it.
        string leader = "";
        pages = await Hang.UntilAsync(
            async () =>
            {
                await cluster.CairnAsync("put", "-p", "data", file, "one");
                leader = await GetMetricsAddressAsync(cluster, await cluster.GetLeaderAsync());
                return await ScrapeAsync(http, all);
            },
            p =>
                all.All(target => (FindSample(p[target], "ceph_health_status") is not null) == (target == leader))
                && FindSample(p[leader], "ceph_pool_objects") == 1
                && FindSample(p[leader], "ceph_pool_wr") > 0
        );
        foreach (string page in pages.Values)
        {
            await CheckAsync(cluster, page);
        }

        Assert.Equal(3, Regex.Count(pages[leader], @"^ceph_osd_up\{.* 1$", RegexOptions.Multiline));
        Assert.Equal(HttpStatusCode.NotFound, (await http.GetAsync($"http://{leader}/")).StatusCode);
        Assert.Equal(
            HttpStatusCode.MethodNotAllowed,
            (await http.PostAsync($"http://{leader}/metrics", null)).StatusCode
        );
    }

    [Fact]
    [Soak]
    public async Task An_OSD_whose_metrics_port_is_in_use_serves_data_and_listens_once_the_port_is_free()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("data");
        using TcpListener other = new(IPAddress.Parse(cluster.Address), 9283);
        other.Start();
        string address = $"{other.LocalEndpoint}";
        await cluster.CairnAsync("config", "set", "osd.1", "metrics_addr", address);
        await WaitForHealthAsync(cluster, static h =>
            h.Contains("DAEMON_METRICS_UNAVAILABLE", StringComparison.Ordinal)
        );
        Assert.Contains(
            $"osd.1: cannot listen on {address}",
            await cluster.CairnAsync("health", "detail"),
            StringComparison.Ordinal
        );
        await cluster.CairnAsync("put", "-p", "data", cluster.ConfPath, "one");
        await cluster.WaitForCleanAsync();

        other.Stop();
        using HttpClient http = new();
        string page = await WaitForAsync(http, $"http://{address}/metrics", static _ => true);
        Assert.Contains("cairn_daemon_info{ceph_daemon=\"osd.1\"", page, StringComparison.Ordinal);
        await WaitForHealthAsync(cluster, static h =>
            !h.Contains("DAEMON_METRICS_UNAVAILABLE", StringComparison.Ordinal)
        );

        await cluster.CairnAsync("config", "set", "osd", "metrics", "false");
        await Hang.UntilAsync(() => TryGetAsync(http, $"http://{address}/metrics"), static body => body is null);
    }

    [Fact]
    public async Task The_alert_rules_are_valid_and_fire_when_they_should()
    {
        string root = AppContext.BaseDirectory;
        while (!File.Exists(Path.Combine(root, "Cluster.sln")))
        {
            root = Path.GetDirectoryName(root)!;
        }

        (
            await CairnExecutable.RunAsync(
                Promtool,
                ["check", "rules", Path.Combine(root, "docs/prometheus/alerts.yml")]
            )
        ).EnsureSuccess();
        (
            await CairnExecutable.RunAsync(
                Promtool,
                ["test", "rules", Path.Combine(root, "tests/Cairn.Cluster.Tests/Prometheus/alerts-test.yml")]
            )
        ).EnsureSuccess();
    }

    /// <summary>Names taken from Ceph are exempt. All others must follow the Prometheus conventions.</summary>
    private static async Task CheckAsync(TestCluster cluster, string page)
    {
        string file = Path.Combine(cluster.DataDirectory, "metrics");
        await File.WriteAllTextAsync(file, page);
        ProcessResult run = await CairnExecutable.RunAsync(
            "/bin/sh",
            ["-c", "exec \"$0\" check metrics <\"$1\"", Promtool, file]
        );

        // Exit code 3 means a lint warning about a name.
        Assert.True(run.ExitCode is 0 or 3, $"{run.Error}{run.Output}");
        Assert.All($"{run.Error}{run.Output}".Split('\n', StringSplitOptions.RemoveEmptyEntries), static line =>
            Assert.StartsWith("ceph_", line, StringComparison.Ordinal)
        );
    }

    private static async Task<string> GetMetricsAddressAsync(TestCluster cluster, string daemon)
    {
        string log = Path.Combine(cluster.DataDirectory, "log", $"{daemon}.log");
        await ClusterWaits.WaitForLogAsync(log, "/metrics");
        return ListenAddressRegex().Matches(await File.ReadAllTextAsync(log))[^1].Groups[1].Value;
    }

    private static async Task<Dictionary<string, string>> ScrapeAsync(HttpClient http, string[] targets) =>
        targets.Zip(await Task.WhenAll(targets.Select(t => http.GetStringAsync($"http://{t}/metrics")))).ToDictionary();

    private static double Sum(Dictionary<string, string> pages, string name) =>
        pages.Values.Sum(p => FindSample(p, name) ?? 0);

    private static async Task<string> WaitForAsync(HttpClient http, string url, Func<string, bool> condition) =>
        (await Hang.UntilAsync(() => TryGetAsync(http, url), body => body is not null && condition(body), url))!;

    private static Task<string> WaitForHealthAsync(TestCluster cluster, Func<string, bool> condition) =>
        Hang.UntilAsync(() => cluster.CairnAsync("health", "detail"), condition);

    private static async Task<string?> TryGetAsync(HttpClient http, string url)
    {
        try
        {
            return await http.GetStringAsync(url);
        }
        catch (HttpRequestException)
        {
            return null;
        }
    }

    private static string[] ParseTargets(string list)
    {
        using JsonDocument json = JsonDocument.Parse(list);
        return
        [
            .. json
                .RootElement.EnumerateArray()
                .SelectMany(static g => g.GetProperty("targets").EnumerateArray())
                .Select(static t => t.GetString()!)
                .Order(StringComparer.Ordinal),
        ];
    }

    /// <summary>Returns the value of the first sample with this name, or null if there is none.</summary>
    private static double? FindSample(string page, string name) =>
        Regex.Match(page, $@"^{name}(?:\{{.*\}})? (\S+)$", RegexOptions.Multiline) is { Success: true } sample
            ? double.Parse(sample.Groups[1].Value, System.Globalization.CultureInfo.InvariantCulture)
            : null;

    [GeneratedRegex(@"http://([^/]+)/metrics")]
    private static partial Regex ListenAddressRegex();
}
