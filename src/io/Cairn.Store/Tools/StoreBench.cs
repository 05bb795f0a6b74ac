using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tools;

/// <summary>The result of a benchmark of durable writes.</summary>
/// <param name="Writers">The number of concurrent transactions.</param>
/// <param name="Median">The median time from submission to commit.</param>
public sealed record StoreBenchResult(
    long Writes,
    long Bytes,
    int Writers,
    TimeSpan Elapsed,
    TimeSpan Median,
    TimeSpan Percentile99
);

/// <summary>
/// Measures the disk's durable write performance through the store, using a temporary PG that is removed afterwards.
/// </summary>
internal static class StoreBench
{
    private const int ObjectBytes = 4 << 20;
    private const int Objects = 16;

    /// <summary>The benchmark's PG. No pool has ID 0, because the monitors number pools from 1.</summary>
    private static readonly PgId Pg = new(0, 0);

    /// <summary>Runs concurrent writers in a temporary PG for the given duration, and then removes that PG.</summary>
    public static async Task<StoreBenchResult> RunAsync(
        ObjectStore store,
        int writeBytes,
        int writers,
        TimeSpan duration,
        TimeProvider clock,
        CancellationToken cancellationToken
    )
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(writers, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(writeBytes, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(writeBytes, ObjectBytes);
        if (store.CollectionExists(Pg))
        {
            throw new ArgumentException(
                $"pg {Pg} already exists in this store; it may be left over from an earlier benchmark"
            );
        }

        var createPg = new StoreTransaction().Add(new CreateCollection());
        await store.SubmitAsync(Pg, createPg, cancellationToken);
        try
        {
            return await MeasureAsync(store, writeBytes, writers, duration, clock, cancellationToken);
        }
        finally
        {
            var removePg = new StoreTransaction().Add(new RemoveCollection());
            await store.SubmitAsync(Pg, removePg, CancellationToken.None);
        }
    }

    /// <summary>Runs the writers concurrently, and summarizes their latencies.</summary>
    private static async Task<StoreBenchResult> MeasureAsync(
        ObjectStore store,
        int writeBytes,
        int writers,
        TimeSpan duration,
        TimeProvider clock,
        CancellationToken cancellationToken
    )
    {
        long started = clock.GetTimestamp();
        Task<TimeSpan[]> StartWriter(int writer) =>
            Task.Run(
                () => WriteAsync(store, writer, writeBytes, started, duration, clock, cancellationToken),
                cancellationToken
            );

        var tasks = new Task<TimeSpan[]>[writers];
        for (int writer = 0; writer < writers; writer++)
        {
            tasks[writer] = StartWriter(writer);
        }

        TimeSpan[][] latenciesByWriter = await Task.WhenAll(tasks);
        TimeSpan elapsed = clock.GetElapsedTime(started);
        return Summarize(latenciesByWriter, writeBytes, elapsed);
    }

    private static StoreBenchResult Summarize(TimeSpan[][] latenciesByWriter, int writeBytes, TimeSpan elapsed)
    {
        TimeSpan[] sorted = [.. latenciesByWriter.SelectMany(static latencies => latencies).Order()];
        return new StoreBenchResult(
            Writes: sorted.Length,
            Bytes: (long)sorted.Length * writeBytes,
            Writers: latenciesByWriter.Length,
            Elapsed: elapsed,
            Median: sorted[sorted.Length / 2],
            Percentile99: sorted[sorted.Length * 99 / 100]
        );
    }

    /// <summary>Writes to random locations, one write at a time, until the duration has passed.</summary>
    /// <returns>The latency of each write. There is at least one.</returns>
    private static async Task<TimeSpan[]> WriteAsync(
        ObjectStore store,
        int writer,
        int writeBytes,
        long started,
        TimeSpan duration,
        TimeProvider clock,
        CancellationToken cancellationToken
    )
    {
        var random = new Random(writer);
        byte[] data = new byte[writeBytes];
        random.NextBytes(data);

        var latencies = new List<TimeSpan>();
        do
        {
            int objectNumber = random.Next(Objects);
            var id = new ObjectId(Pg.Pool, "", $"bench.{objectNumber}");
            int blockNumber = random.Next(ObjectBytes / writeBytes);
            var write = new WriteData(id, (ulong)blockNumber * (ulong)writeBytes, data);

            long submitted = clock.GetTimestamp();
            await store.SubmitAsync(Pg, new StoreTransaction().Add(write), cancellationToken);
            latencies.Add(clock.GetElapsedTime(submitted));
        } while (clock.GetElapsedTime(started) < duration);

        return [.. latencies];
    }
}
