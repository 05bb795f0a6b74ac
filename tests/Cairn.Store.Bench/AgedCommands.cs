using System.Diagnostics;
using System.Text.Json;
using Cairn.Client;

namespace Cairn.Store.Bench;

/// <summary>The tools of <c>scripts/bench aged</c>. Each prints one line of JSON.</summary>
internal static class AgedCommands
{
    public static async Task<int> RunAsync(string[] args)
    {
        object result = args switch
        {
            ["store", string directory, ..] => RunStoreCommand(directory, args),
            ["load", var conf, var work, var items, var bytes, var inFlight, var seconds] => await LoadAsync(
                conf,
                work,
                long.Parse(items),
                int.Parse(bytes),
                int.Parse(inFlight),
                double.Parse(seconds)
            ),
            _ => throw CreateUnknownCommandError(args),
        };
        Console.WriteLine(JsonSerializer.Serialize(result));
        return 0;
    }

    private static object RunStoreCommand(string directory, string[] args)
    {
        using AgedStoreBuilder builder = new(directory);
        return args[2..] switch
        {
            ["describe"] => builder.Describe(),
            ["volumes", string fullness] => builder.AddVolumes(double.Parse(fullness)),
            ["objects", string count] => builder.AddObjects(long.Parse(count)),
            ["omap", string count] => builder.AddOmap(long.Parse(count)),
            _ => throw CreateUnknownCommandError(args),
        };
    }

    private static ArgumentException CreateUnknownCommandError(string[] args) =>
        new($"unknown command '{string.Join(' ', args)}'");

    /// <summary>A small store that is nearly full rejects a burst of writes for a moment.</summary>
    private static async Task<bool> TryWriteAsync(PoolContext pool, string name, long offset, byte[] data)
    {
        try
        {
            await pool.WriteAsync(name, offset, data);
            return true;
        }
        catch (NoSpaceException)
        {
            return false;
        }
    }

    /// <summary>Removes an object and writes it again, as the expiry and the upload of a backup would.</summary>
    private static async Task ReplaceAsync(PoolContext pool, string name, byte[] data)
    {
        try
        {
            await pool.RemoveAsync(name);
        }
        catch (ObjectNotFoundException)
        {
            // Another worker is replacing the same object.
        }

        await pool.WriteFullAsync(name, data);
    }

    /// <summary>
    /// Runs one kind of operation on random objects or omap keys of the pool "bench". A fill writes each object once.
    /// </summary>
    private static async Task<object> LoadAsync(
        string conf,
        string work,
        long items,
        int bytes,
        int inFlight,
        double seconds
    )
    {
        await using CairnClient client = new(CairnClientOptions.FromFile(conf, "client.admin"));
        PoolContext pool = await client.OpenPoolAsync("bench");
        Stopwatch clock = Stopwatch.StartNew();
        long filled = -1;
        List<Timing>[] byWorker = await Task.WhenAll(Enumerable.Range(0, inFlight).Select(_ => WorkAsync()));
        Timing[] done = [.. byWorker.SelectMany(static t => t).OrderBy(static t => t.End).ThenBy(static t => t.Ms)];
        return Summarize(done);

        async Task<List<Timing>> WorkAsync()
        {
            List<Timing> times = [];
            byte[] data = new byte[bytes];
            Random.Shared.NextBytes(data);
            while (true)
            {
                long item = work == "fill" ? Interlocked.Increment(ref filled) : Random.Shared.NextInt64(items);
                double start = clock.Elapsed.TotalSeconds;
                if (item >= items || start >= seconds)
                {
                    return times;
                }

                await OperateAsync(pool, work, item, data, HasTimeLeft);
                times.Add(new Timing(clock.Elapsed.TotalSeconds, (clock.Elapsed.TotalSeconds - start) * 1e3));
            }
        }

        bool HasTimeLeft() => clock.Elapsed.TotalSeconds < seconds;
    }

    private static async Task OperateAsync(PoolContext pool, string work, long item, byte[] data, Func<bool> mayRetry)
    {
        long offset = (long)Random.Shared.Next(AgedStoreBuilder.ObjectBytes / data.Length) * data.Length;
        switch (work)
        {
            case "fill" or "write":
                while (!await TryWriteAsync(pool, $"o.{item}", offset, data) && mayRetry())
                {
                    await Task.Delay(100);
                }

                break;
            case "replace":
                await ReplaceAsync(pool, $"o.{item}", data);
                break;
            case "read":
                int read = await pool.ReadAsync($"o.{item}", offset, data.AsMemory());
                if (read != data.Length)
                {
                    throw new IOException($"o.{item} is too short");
                }

                break;
            case "stat":
                await pool.StatAsync($"o.{item}");
                break;
            case "omap":
                await pool.SetOmapAsync("o.0", [new(AgedStoreBuilder.GetOmapKey(item), data)]);
                break;
        }
    }

    private static object Summarize(Timing[] done)
    {
        // The first operations include connecting and just-in-time compilation.
        Timing[] warm = done[Math.Min(done.Length / 10, 1000)..];
        double[] ms = [.. warm.Select(static d => d.Ms).Order()];
        return new
        {
            ops = done.Length,
            per_s = (warm.Length - 1) / (warm[^1].End - warm[0].End),
            p99_ms = ms[ms.Length * 99 / 100],
            max_ms = ms[^1],
            stall_ms = warm.Zip(warm.Skip(1), static (a, b) => b.End - a.End).Max() * 1e3,
            by_second = done.CountBy(static d => (int)d.End).Select(static s => s.Value),
        };
    }

    /// <param name="End">When an operation completed, in seconds since the start of the load.</param>
    /// <param name="Ms">Its latency.</param>
    private readonly record struct Timing(double End, double Ms);
}
