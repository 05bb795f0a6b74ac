using System.Diagnostics;
using System.Globalization;
using System.Text.Json;

namespace Cairn.Store.Bench;

/// <summary>
/// Measures startup time and memory with many small objects, each in a separate process: after kill -9 during writes,
/// and after a clean stop.
/// </summary>
internal static class ManyObjectsBenchmark
{
    private const int DefaultObjects = 1_000_000;

    public static async Task RunAsync(BenchOptions options, Report report)
    {
        int objects = options.Objects ?? DefaultObjects;
        string name = $"{objects:#,0} objects";
        string directory = Path.Combine(options.Directory, $"store-bench-{Guid.NewGuid():n}");
        try
        {
            ChildMeasurement filled = await RunChildAsync("fill", directory, objects, kill: true);
            report.Add($"{name}: written", [objects / filled.Seconds], "1/s");
            report.Add($"{name}: memory while writing, at most", [filled.PeakMiB], "MiB");
            var crashed = new List<ChildMeasurement>();
            var clean = new List<ChildMeasurement>();
            for (int round = 0; round < options.Rounds; round++)
            {
                // Overwrite a third of the objects before each kill, so that there is a WAL to replay.
                if (round > 0)
                {
                    await RunChildAsync("overwrite", directory, objects / 3, kill: true);
                }

                crashed.Add(await RunChildAsync("open", directory, objects, kill: false));
                clean.Add(await RunChildAsync("open", directory, objects, kill: false));
            }

            report.Add($"{name}: start after kill -9", crashed.Select(static f => f.Seconds), "s", 10, atMost: true);
            report.Add($"{name}: CPU of that start", crashed.Select(static f => f.CpuSeconds), "s");
            report.Add($"{name}: memory after that start", crashed.Select(static f => f.MiB), "MiB", 400, atMost: true);
            report.Add($"{name}: start after a clean stop", clean.Select(static f => f.Seconds), "s", 2, atMost: true);
            report.Add($"{name}: CPU of that start", clean.Select(static f => f.CpuSeconds), "s");
            report.Add($"{name}: memory after that start", clean.Select(static f => f.MiB), "MiB", 400, atMost: true);
        }
        finally
        {
            Directory.Delete(directory, recursive: true);
        }
    }

    private static async Task<ChildMeasurement> RunChildAsync(string action, string directory, int count, bool kill)
    {
        string assemblyPath = typeof(ManyObjectsBenchmark).Assembly.Location;
        using Process child = Process.Start(
            new ProcessStartInfo(
                "dotnet",
                [assemblyPath, "child", action, directory, count.ToString(CultureInfo.InvariantCulture)]
            )
            {
                RedirectStandardOutput = true,
                RedirectStandardInput = true,
            }
        )!;
        string? line = await child.StandardOutput.ReadLineAsync();
        if (kill)
        {
            child.Kill();
        }
        else
        {
            child.StandardInput.Close();
        }

        await child.WaitForExitAsync();
        return JsonSerializer.Deserialize<ChildMeasurement>(
            line ?? throw new InvalidOperationException($"the child process for '{action}' exited early")
        )!;
    }
}

/// <summary>What a <see cref="ManyObjectsChild"/> reports about itself.</summary>
/// <param name="Seconds">The duration of the requested action.</param>
/// <param name="MiB">The resident memory afterwards.</param>
internal sealed record ChildMeasurement(double Seconds, double CpuSeconds, double MiB, double PeakMiB);
