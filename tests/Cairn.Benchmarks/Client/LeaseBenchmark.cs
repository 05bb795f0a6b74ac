using System.Diagnostics;
using Cairn.Client;
using Cairn.Testing;

namespace Cairn.Benchmarks.Client;

/// <summary>
/// What locks and notifications cost on a real cluster, as multiples of one small write. The workloads take turns.
/// </summary>
internal static class LeaseBenchmark
{
    private const int Watchers = 100,
        WatchingClients = 10,
        Rounds = 1000;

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
            _ = (await (await clients[i % WatchingClients].OpenPoolAsync("data")).WatchAsync("watched"))
                .CountAsync()
                .AsTask();
        }

        (byte[] data, IObjectLock held) = (new byte[4096], null!);
        (string Title, double? Goal, Func<Task> Run, List<double> Times)[] workloads =
        [
            ("4 KiB write", null, () => pool.WriteFullAsync("plain", data), []),
            ("lock", 1, async () => held = await pool.LockAsync("plain"), []),
            ("release", null, () => held.ReleaseAsync(), []),
            (
                $"notify, {Watchers} watchers in {WatchingClients} clients",
                10,
                async () =>
                    ArgumentOutOfRangeException.ThrowIfNotEqual(
                        (await pool.NotifyAsync("watched", data.AsMemory(0, 64))).Replies.Count,
                        Watchers
                    ),
                []
            ),
        ];
        for (int round = -Rounds; round < Rounds; round++) // The first half lets the JIT compiler finish.
        {
            foreach (var workload in workloads)
            {
                started = Stopwatch.GetTimestamp();
                await workload.Run();
                workload.Times.AddRange(round < 0 ? [] : [Stopwatch.GetElapsedTime(started).TotalMicroseconds]);
            }
        }

        Array.ForEach(clients, static client => client.Dispose());
        double[] medians = [.. workloads.Select(static w => w.Times.Order().ElementAt(Rounds / 2))];
        foreach ((var workload, double median) in workloads.Zip(medians))
        {
            output.WriteLine(
                $"{workload.Title, -40} {median, 7:0} µs {median / medians[0], 6:0.00}x{workload.Goal:' (goal: '0')'}"
            );
        }

        return startSeconds < 3.3 && !workloads.Zip(medians).Any(w => w.Second / medians[0] > 1.1 * w.First.Goal);
    }
}
