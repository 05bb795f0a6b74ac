using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tools;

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

        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), cancellationToken);
        try
        {
            long started = clock.GetTimestamp();
            TimeSpan[][] latencies = await Task.WhenAll(
                Enumerable
                    .Range(0, writers)
                    .Select(writer =>
                        Task.Run(
                            () => WriteAsync(store, writer, writeBytes, started, duration, clock, cancellationToken),
                            cancellationToken
                        )
                    )
            );
            TimeSpan elapsed = clock.GetElapsedTime(started);
            TimeSpan[] all = [.. latencies.SelectMany(static t => t).Order()];
            return new StoreBenchResult(
                all.Length,
                (long)all.Length * writeBytes,
                writers,
                elapsed,
                all[all.Length / 2],
                all[all.Length * 99 / 100]
            );
        }
        finally
        {
            await store.SubmitAsync(Pg, new StoreTransaction().Add(new RemoveCollection()), CancellationToken.None);
        }
    }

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
            var id = new ObjectId(Pg.Pool, "", $"bench.{random.Next(Objects)}");
            var write = new WriteData(id, (ulong)random.Next(ObjectBytes / writeBytes) * (ulong)writeBytes, data);
            long submitted = clock.GetTimestamp();
            await store.SubmitAsync(Pg, new StoreTransaction().Add(write), cancellationToken);
            latencies.Add(clock.GetElapsedTime(submitted));
        } while (clock.GetElapsedTime(started) < duration);
        return [.. latencies];
    }
}
