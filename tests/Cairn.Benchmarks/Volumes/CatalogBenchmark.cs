using System.Diagnostics;
using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Volumes;

namespace Cairn.Benchmarks.Volumes;

/// <summary>
/// Measures volume commands in the pool "bench" of a running cluster, before and after filling its catalog.
/// </summary>
internal static class CatalogBenchmark
{
    private const int InFlight = 256;
    private const int Samples = 51;
    private const long VolumeBytes = 1L << 30;
    private const double TargetMs = 50;

    /// <returns>Whether the commands met their target with the full catalog.</returns>
    public static async Task<bool> RunAsync(string conf, int count, int monitorPid, TextWriter output)
    {
        await using CairnClient client = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(conf, "client.admin")
        );
        VolumePool pool = await VolumePool.OpenAsync(client, "bench");
        output.WriteLine(
            $"{"volumes", 9} {"create ms", 10} {"snapshot ms", 12} {"clone ms", 9} {"map bytes", 10} {"monitor MiB", 12}"
        );
        await ReportAsync(0);

        long started = Stopwatch.GetTimestamp();
        await Parallel.ForAsync(
            0,
            count,
            new ParallelOptions { MaxDegreeOfParallelism = InFlight },
            async (i, cancellationToken) =>
                await pool.CreateAsync($"fill-{i}", VolumeBytes, cancellationToken: cancellationToken)
        );
        double seconds = Stopwatch.GetElapsedTime(started).TotalSeconds;
        double slowest = await ReportAsync(count);
        output.WriteLine(
            $"created {count:N0} volumes in {seconds:N1} s with {InFlight} in flight; target: {TargetMs} ms per command"
        );
        return slowest < TargetMs;

        async Task<double> ReportAsync(int volumes)
        {
            int mapBytes = GetMap(client).Encode().Length;
            double create = await GetMedianMsAsync(i => pool.CreateAsync($"v-{volumes}-{i}", VolumeBytes));
            double snapshot = await GetMedianMsAsync(i => pool.Snapshots.CreateAsync($"v-{volumes}-{i}", "s"));
            double clone = await GetMedianMsAsync(i =>
                pool.Clones.CreateAsync($"v-{volumes}-{i}", "s", $"clone-{volumes}-{i}")
            );
            using Process monitor = Process.GetProcessById(monitorPid);
            long memory = monitor.WorkingSet64 >> 20;
            output.WriteLine(
                $"{volumes, 9:N0} {create, 10:N1} {snapshot, 12:N1} {clone, 9:N1} {mapBytes, 10:N0} {memory, 12}"
            );
            return Math.Max(create, Math.Max(snapshot, clone));
        }
    }

    private static async Task<double> GetMedianMsAsync(Func<int, Task> command)
    {
        double[] times = new double[Samples];
        for (int i = 0; i < Samples; i++)
        {
            long started = Stopwatch.GetTimestamp();
            await command(i);
            times[i] = Stopwatch.GetElapsedTime(started).TotalMilliseconds;
        }

        return times.Order().ElementAt(Samples / 2);
    }

    /// <summary>The map is not part of the client's public API.</summary>
    [UnsafeAccessor(UnsafeAccessorKind.Method, Name = "get_Map")]
    private static extern OsdMap GetMap(CairnClient client);
}
