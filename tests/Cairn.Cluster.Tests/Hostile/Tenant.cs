using System.Diagnostics;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>A well-behaved client with its own key and pool, whose rates show the impact of an attack.</summary>
internal sealed class Tenant(PoolContext pool, VolumePool volumes)
{
    public const string Pool = "tenant";
    public const string Entity = "client.tenant";
    public const string Volume = "t";

    private const int Streams = 4;

    /// <summary>This keeps the tenant's commands well within its own limits.</summary>
    private static readonly TimeSpan CommandPause = TimeSpan.FromMilliseconds(20);

    private static readonly byte[] Block = new byte[4096];

    /// <summary>Returns the rates per second of 4 KiB reads and writes, and of commands that the monitors commit.</summary>
    public async Task<(double Io, double Commands)> MeasureAsync(TimeSpan duration)
    {
        Task<double> commands = MeasureAsync(duration, RunCommandAsync);
        IEnumerable<Task<double>> streams = Enumerable
            .Range(0, Streams)
            .Select(stream => MeasureAsync(duration, number => WriteAndReadAsync($"o{stream}.{number % 16}")));
        double[] pairRates = await Task.WhenAll(streams);
        return (2 * pairRates.Sum(), await commands);
    }

    private static async Task<double> MeasureAsync(TimeSpan duration, Func<int, Task> run)
    {
        Stopwatch watch = Stopwatch.StartNew();
        int count = 0;
        while (watch.Elapsed < duration)
        {
            await run(count).WaitAsync(Hang.Limit);
            count++;
        }

        return count / watch.Elapsed.TotalSeconds;
    }

    private async Task WriteAndReadAsync(string name)
    {
        await pool.WriteFullAsync(name, Block);
        await pool.ReadAsync(name);
    }

    private async Task RunCommandAsync(int number)
    {
        // Opening and closing a volume are commands that involve no OSD.
        Volume volume = await volumes.OpenAsync(Volume, readOnly: true);
        await volume.DisposeAsync();
        await Task.Delay(CommandPause);
    }
}
