using System.Diagnostics;
using System.Globalization;
using System.Text.Json;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Bench;

/// <summary>
/// The child process of <see cref="ManyObjectsBenchmark"/>: performs one action on a store, prints its measurements,
/// and waits until its input is closed or it is killed.
/// </summary>
internal static class ManyObjectsChild
{
    public static async Task<int> RunAsync(string[] arguments)
    {
        string action = arguments[0];
        string directory = arguments[1];
        int count = int.Parse(arguments[2], CultureInfo.InvariantCulture);
        var options = new StoreOptions { CapacityBytes = 20L << 30 };
        if (action == "fill")
        {
            ObjectStore.Create(directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), 0), options);
        }

        var watch = Stopwatch.StartNew();
        await using ObjectStore store = await ObjectStore.OpenAsync(directory, options, CancellationToken.None);
        if (action != "open")
        {
            watch.Restart();
            await WriteAsync(store, count);
        }

        TimeSpan elapsed = watch.Elapsed;
        using Process self = Process.GetCurrentProcess();
        Console.WriteLine(
            JsonSerializer.Serialize(
                new ChildMeasurement(
                    elapsed.TotalSeconds,
                    self.TotalProcessorTime.TotalSeconds,
                    self.WorkingSet64 / 1048576.0,
                    self.PeakWorkingSet64 / 1048576.0
                )
            )
        );
        await Console.In.ReadToEndAsync();
        return 0;
    }

    private static async Task WriteAsync(ObjectStore store, int count)
    {
        await store.SubmitAsync(
            BenchStore.Pg,
            new StoreTransaction().Add(new CreateCollection()),
            CancellationToken.None
        );
        byte[] data = new byte[512];
        int next = 0;
        const int Writers = 64;
        await Task.WhenAll(Enumerable.Range(0, Writers).Select(_ => Task.Run(WriteObjectsAsync)));

        async Task WriteObjectsAsync()
        {
            while (true)
            {
                int number = Interlocked.Increment(ref next);
                if (number > count)
                {
                    return;
                }

                WriteData write = new(BenchStore.CreateObjectId(number), 0, data);
                await store.SubmitAsync(BenchStore.Pg, new StoreTransaction().Add(write), CancellationToken.None);
            }
        }
    }
}
