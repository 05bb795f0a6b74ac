using System.Diagnostics;
using Cairn.Client;
using Cairn.Testing;

namespace Cairn.Benchmarks.Client;

/// <summary>
/// Measures locks and notifications on a real cluster, as multiples of one small write. The workloads take turns.
/// </summary>
internal static class LeaseBenchmark
{
    private const int Watchers = 100;
    private const int WatchingClients = 10;
    private const int Rounds = 1000;

    /// <returns>Whether the goals were met, within 10 %.</returns>
    public static async Task<bool> RunAsync(string executable, TextWriter output)
    {
        long started = Stopwatch.GetTimestamp();
        double startSeconds;
        await using (EmbeddedCluster first = await EmbeddedCluster.StartAsync(new() { Executable = executable }))
        {
            await (await first.Client.OpenPoolAsync("data")).CreateAsync("o", exclusive: true);
            startSeconds = Stopwatch.GetElapsedTime(started).TotalSeconds;
        }

        output.WriteLine($"{"embedded cluster, to the first write", -40} {startSeconds, 7:0.00} s    (goal: 3)");
        await using EmbeddedCluster cluster = await EmbeddedCluster.StartAsync(
            new() { Executable = executable, Osds = 3 }
        );
        PoolContext pool = await cluster.Client.OpenPoolAsync("data");
        await pool.CreateAsync("watched", exclusive: true);
        CairnClient[] clients =
        [
            .. Enumerable.Range(0, WatchingClients).Select(_ => new CairnClient(cluster.ClientOptions)),
        ];
        for (int i = 0; i < Watchers; i++)
        {
            PoolContext watcherPool = await clients[i % WatchingClients].OpenPoolAsync("data");
            var watch = await watcherPool.WatchAsync("watched");

            // Counting consumes the notifications in the background.
            _ = watch.CountAsync().AsTask();
        }

        byte[] data = new byte[4096];
        IObjectLock held = null!;
        Workload[] workloads =
        [
            new("4 KiB write", Goal: null, () => pool.WriteFullAsync("plain", data)),
            new("lock", Goal: 1, async () => held = await pool.LockAsync("plain")),
            new("release", Goal: null, () => held.ReleaseAsync()),
            new($"notify, {Watchers} watchers in {WatchingClients} clients", Goal: 10, () => NotifyAsync(pool, data)),
        ];
        await MeasureAsync(workloads);

        foreach (CairnClient client in clients)
        {
            client.Dispose();
        }

        bool areGoalsMet = startSeconds < 3.3;
        foreach (Workload workload in workloads)
        {
            double ratio = workload.Median / workloads[0].Median;
            output.WriteLine(
                $"{workload.Title, -40} {workload.Median, 7:0} µs {ratio, 6:0.00}x{workload.Goal:' (goal: '0')'}"
            );
            if (ratio > 1.1 * workload.Goal)
            {
                areGoalsMet = false;
            }
        }

        return areGoalsMet;
    }

    private static async Task NotifyAsync(PoolContext pool, byte[] data)
    {
        NotifyResult result = await pool.NotifyAsync("watched", data.AsMemory(0, 64));
        ArgumentOutOfRangeException.ThrowIfNotEqual(result.Replies.Count, Watchers);
    }

    private static async Task MeasureAsync(Workload[] workloads)
    {
        // The rounds with negative numbers are not recorded. They let the JIT compiler finish.
        for (int round = -Rounds; round < Rounds; round++)
        {
            foreach (Workload workload in workloads)
            {
                long started = Stopwatch.GetTimestamp();
                await workload.Run();
                if (round >= 0)
                {
                    workload.Microseconds.Add(Stopwatch.GetElapsedTime(started).TotalMicroseconds);
                }
            }
        }
    }

    /// <summary>An operation to time. Its goal, if it has one, is a multiple of the time of a small write.</summary>
    private sealed record Workload(string Title, double? Goal, Func<Task> Run)
    {
        public List<double> Microseconds { get; } = [];

        public double Median => Microseconds.Order().ElementAt(Rounds / 2);
    }
}
