using System.Diagnostics;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Volumes;
using Microsoft.Playwright;

namespace Cairn.Benchmarks.Web;

/// <summary>
/// Measures the console of a dev cluster with four OSDs, to which it adds 1,000 simulated ones and 10,000 volumes.
/// </summary>
internal sealed class ConsoleBenchmark(string executable, string conf, TextWriter output)
{
    private const int Tabs = 20;
    private const double Tolerance = 1.1;

    /// <summary>The console's own sampling repeats every minute.</summary>
    private static readonly TimeSpan Window = TimeSpan.FromSeconds(60);

    private static readonly string[] Pages =
    [
        "",
        "hosts",
        "hosts/rack1",
        "pools",
        "volumes",
        "volumes/vms%2Fv1",
        "backups",
        "s3",
        "pgs",
        "operations",
        "clients",
        "options",
        "log",
    ];

    public async Task<bool> RunAsync()
    {
        using IPlaywright playwright = await Playwright.CreateAsync();
        await using IBrowser browser = await playwright.Chromium.LaunchAsync(
            new() { ExecutablePath = "/usr/bin/chromium" }
        );
        IPage page = await (await browser.NewContextAsync()).NewPageAsync();
        string link = (await CairnAsync("web login")).Trim();
        string url = link.Split('#')[0];
        await page.GotoAsync(link);
        bool passed = await MeasureFailureAsync(page);
        await page.GotoAsync("about:blank");
        await using (
            CairnClient client = await CairnClient.ConnectAsync(CairnClientOptions.FromFile(conf, "client.admin"))
        )
        {
            VolumePool pool = await VolumePool.OpenAsync(client, "vms");
            await Parallel.ForAsync(0, 10_000, new ParallelOptions { MaxDegreeOfParallelism = 128 }, async (i, _) =>
                await pool.CreateAsync($"v{i}", 1L << 30)
            );
        }

        // The real OSDs would report the simulated ones, which answer no heartbeats.
        await CairnAsync("osd set nodown");
        SimulatedOsds osds = new(CairnConfig.Load(conf, "client.admin"), first: 4, count: 1000);
        await osds.BootAsync();
        await CairnAsync("osd crush rule create-replicated simulated simulated host");
        await CairnAsync("pool create large --rule simulated --pg-num 16384");
        using CancellationTokenSource stop = new();
        Task reporting = osds.ReportAsync("large", stop.Token);
        await CairnAsync("wait clean");

        passed &= await MeasurePagesAsync(page, url);
        passed &= await MeasureTabsAsync(page, url);
        await stop.CancelAsync();
        await reporting;
        return passed;
    }

    private static async Task<string> RunAsync(string program, params string[] arguments)
    {
        using Process process = Process.Start(
            new ProcessStartInfo(program, arguments) { RedirectStandardOutput = true }
        )!;
        string text = await process.StandardOutput.ReadToEndAsync();
        await process.WaitForExitAsync();
        return process.ExitCode == 0
            ? text
            : throw new InvalidOperationException($"{string.Join(' ', arguments)} failed");
    }

    private Task<string> CairnAsync(string command) => RunAsync(executable, [.. command.Split(' '), "--conf", conf]);

    private async Task<bool> MeasureFailureAsync(IPage page)
    {
        await page.Locator(".crush").WaitForAsync();
        long started = Stopwatch.GetTimestamp();
        await CairnAsync("dev kill osd.3");
        await page.GetByText("Start osd.3").First.WaitForAsync();
        double seconds = Stopwatch.GetElapsedTime(started).TotalSeconds;
        output.WriteLine($"a killed OSD appears on the overview after {seconds:0.0} s (goal: 10)");
        await CairnAsync("dev start osd.3");
        return seconds < 10;
    }

    /// <summary>Each page is loaded from its address, after the console's cached answers have expired.</summary>
    private async Task<bool> MeasurePagesAsync(IPage page, string url)
    {
        double slowest = 0;
        foreach (string path in Pages)
        {
            List<double> times = [];
            for (int run = 0; run < 3; run++)
            {
                await page.GotoAsync("about:blank");
                await Task.Delay(TimeSpan.FromSeconds(2));
                await page.GotoAsync($"{url}#/{path}", new() { WaitUntil = WaitUntilState.Commit });
                times.Add(
                    await page.EvaluateAsync<double>(
                        $$"""
                        new Promise(function check(done) {
                          const isReady = document.querySelector('{{(path == "" ? ".crush" : "main h1")}}')
                              && !document.querySelector('[aria-busy]')
                          requestAnimationFrame(() => isReady ? setTimeout(() => done(performance.now())) : check(done))
                        })
                        """
                    )
                );
            }

            times.Sort();
            slowest = Math.Max(slowest, times[1]);
            output.WriteLine($"/{path, -20} ready in {times[1], 5:0} ms (median of 3; slowest {times[2]:0} ms)");
            string? directory = Environment.GetEnvironmentVariable("CAIRN_SCREENSHOTS");
            if (directory is not null)
            {
                string file = $"{directory}/large-{path.Replace('/', '-')}.png";
                await page.ScreenshotAsync(new() { Path = file, FullPage = true });
            }
        }

        output.WriteLine($"slowest page: {slowest:0} ms (goal: 1000)");
        return slowest < 1000 * Tolerance;
    }

    /// <summary>
    /// The monitor's CPU time includes the OSDs' reports, so the bytes that it sends to the console are the measure.
    /// </summary>
    private async Task<bool> MeasureTabsAsync(IPage page, string url)
    {
        Dictionary<string, int> pids = JsonNode.Parse(await CairnAsync("dev status -fjson"))!["daemons"]!
            .AsArray()
            .ToDictionary(static d => (string)d!["name"]!, static d => (int)d!["pid"]!);
        async Task<(long Bytes, TimeSpan Cpu)> ReadAsync()
        {
            string connections = await RunAsync("ss", "-tinpOH", "dport = :23300");
            MatchCollection ofConsole = Regex.Matches(connections, $@"pid={pids["web"]},.*bytes_received:(\d+)");
            long bytesReceived = ofConsole.Sum(static match => long.Parse(match.Groups[1].Value));
            return (bytesReceived, Process.GetProcessById(pids["mon.a"]).TotalProcessorTime);
        }

        async Task<double> MeasureAsync(int tabs)
        {
            await Task.Delay(Window / 12);
            (long bytes, TimeSpan cpu) = await ReadAsync();
            await Task.Delay(Window);
            (long bytesAfter, TimeSpan cpuAfter) = await ReadAsync();
            double rate = (bytesAfter - bytes) / Window.TotalSeconds;
            output.WriteLine(
                $"{tabs, 2} tab(s): the monitor sends {rate / 1024:0} KiB/s, and uses {(cpuAfter - cpu) / Window:P0} of a core"
            );
            return rate;
        }

        await page.GotoAsync($"{url}#/");
        double one = await MeasureAsync(1);
        List<IPage> others = [];
        while (others.Count < Tabs - 1)
        {
            others.Add(await page.Context.NewPageAsync());
            await others[^1].GotoAsync(url);
        }

        double ratio = await MeasureAsync(Tabs) / one;
        output.WriteLine($"{Tabs} tabs cost {ratio:0.00} times as much as one (goal: 1)");
        output.WriteLine(
            $"cairn-web has used at most {Process.GetProcessById(pids["web"]).PeakWorkingSet64 >> 20} MiB"
        );
        await Task.WhenAll(others.Select(static other => other.CloseAsync()));
        return ratio < Tolerance;
    }
}
