using System.Diagnostics;
using System.Runtime.CompilerServices;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;

namespace Cairn.Store.Bench;

/// <summary>A store in its own directory, with helpers to run workers against it.</summary>
internal sealed class BenchStore : IAsyncDisposable
{
    public static readonly PgId Pg = new(1, 0);
    private readonly string _directory;
    private readonly ObjectId[] _ids = [.. Enumerable.Range(0, 4096).Select(CreateObjectId)];

    private BenchStore(string directory, ObjectStore store)
    {
        _directory = directory;
        Store = store;
    }

    public ObjectStore Store { get; }

    public static async Task<BenchStore> CreateAsync(string parent, StoreOptions options)
    {
        string directory = Path.Combine(parent, $"store-bench-{Guid.NewGuid():n}");
        ObjectStore.Create(directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), 0), options);
        var bench = new BenchStore(directory, await ObjectStore.OpenAsync(directory, options, CancellationToken.None));
        await bench.Store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        return bench;
    }

    public static ObjectId CreateObjectId(int number) => new(1, "", $"rbd_data.1.{number:x16}");

    /// <summary>
    /// Returns one of the first few thousand object IDs. They are precomputed, as they would be in a client.
    /// </summary>
    public ObjectId GetObjectId(int number) => _ids[number];

    public Task WriteAsync(int number, ulong offset, ReadOnlyMemory<byte> data) =>
        Store
            .SubmitAsync(
                Pg,
                new StoreTransaction().Add(new WriteData(_ids[number], offset, data)),
                CancellationToken.None
            )
            .AsTask();

    /// <summary>
    /// Creates block-aligned random data, like the large payloads that an OSD receives, which the store writes without
    /// copying.
    /// </summary>
    public static unsafe ReadOnlyMemory<byte> CreateAlignedData(int bytes)
    {
        byte[] array = GC.AllocateUninitializedArray<byte>(bytes + IBlockFile.BlockSize, pinned: true);
        Random.Shared.NextBytes(array);
        int from = (int)(-(nint)Unsafe.AsPointer(ref array[0]) & (IBlockFile.BlockSize - 1));
        return array.AsMemory(from, bytes);
    }

    public Task ReadAsync(int number, long offset, int bytes)
    {
        ValueTask<StoreBuffer?> read = Store.ReadAsync(Pg, _ids[number], (ulong)offset, bytes, CancellationToken.None);
        if (!read.IsCompletedSuccessfully)
        {
            return Finish(read);
        }

        read.Result!.Dispose();
        return Task.CompletedTask;

        static async Task Finish(ValueTask<StoreBuffer?> read) => (await read)!.Dispose();
    }

    /// <summary>
    /// Waits until this process stops writing, because a store's idle work would distort the raw disk measurement.
    /// </summary>
    public static async Task WaitUntilIdleAsync()
    {
        string before;
        do
        {
            before = ReadBytesWritten();
            await Task.Delay(new StoreOptions().IdleTimeout * 3 / 2);
        } while (before != ReadBytesWritten());

        static string ReadBytesWritten() =>
            File.ReadLines("/proc/self/io").Single(static l => l.StartsWith("write_bytes", StringComparison.Ordinal));
    }

    /// <summary>Runs workers that repeat the work for the given time.</summary>
    public static Task<BenchmarkResult> RunAsync(int workers, TimeSpan time, Func<Task> work)
    {
        var watch = Stopwatch.StartNew();
        return RunAsync(workers, () => watch.Elapsed < time, work);
    }

    /// <summary>Runs workers until the work has been done the given number of times.</summary>
    public static Task<BenchmarkResult> RunAsync(int workers, long count, Func<Task> work) =>
        RunAsync(workers, () => Interlocked.Decrement(ref count) >= 0, work);

    public async ValueTask DisposeAsync()
    {
        await Store.DisposeAsync();
        Directory.Delete(_directory, recursive: true);
    }

    /// <summary>Repeats the work, and returns the latency of each repetition in microseconds.</summary>
    private static async Task<List<float>> RunWorkerAsync(Func<bool> shouldContinue, Func<Task> work)
    {
        List<float> latencies = new(1 << 16);
        long start = Stopwatch.GetTimestamp();
        while (shouldContinue())
        {
            await work();
            long end = Stopwatch.GetTimestamp();
            latencies.Add((float)Stopwatch.GetElapsedTime(start, end).TotalMicroseconds);
            start = end;
        }

        return latencies;
    }

    private static async Task<BenchmarkResult> RunAsync(int workers, Func<bool> shouldContinue, Func<Task> work)
    {
        using Process self = Process.GetCurrentProcess();
        TimeSpan cpu = self.TotalProcessorTime;
        var watch = Stopwatch.StartNew();
        var running = new Task<List<float>>[workers];
        for (int i = 0; i < workers; i++)
        {
            running[i] = Task.Run(() => RunWorkerAsync(shouldContinue, work));
        }

        List<float>[] latencies = await Task.WhenAll(running);
        double seconds = watch.Elapsed.TotalSeconds;
        self.Refresh();
        cpu = self.TotalProcessorTime - cpu;
        float[] all = [.. latencies.SelectMany(static l => l).Order()];
        return new BenchmarkResult(
            all.Length,
            all.Length / seconds,
            all[all.Length / 2],
            all[(int)(all.Length * 0.99)],
            cpu.TotalMicroseconds / all.Length
        );
    }
}

/// <summary>The rate, latency and cost of the operations of one round.</summary>
/// <param name="P50">The median latency in microseconds.</param>
/// <param name="Cpu">The CPU time per operation in microseconds, across all threads of the process.</param>
internal sealed record BenchmarkResult(long Count, double PerSecond, double P50, double P99, double Cpu);
