using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Buckets;

/// <summary>
/// Increments counters in the catalog, and checks that every later read has each value that has been acknowledged. That
/// includes a value that a transaction has only found, because the gateway that wrote it may have been killed.
/// </summary>
internal sealed class CatalogOperations(SimCluster cluster, SeededRandom random, KeyOperations checks)
{
    private const string Prefix = "counter/";
    private const string Rule = "an acknowledged change to the catalog is seen by every later read";

    private readonly long[] _acknowledged = new long[2];

    /// <summary>Changes or confirms a counter. Sometimes it first does to the mirrors what a full cluster does.</summary>
    public async Task WriteAsync(BucketStore store)
    {
        if (random.NextBool(0.05))
        {
            await RemoveMirrorAsync(store, CatalogMirrors.Names[random.NextBelow(CatalogMirrors.Names.Length)]);
        }

        if (random.NextBool(0.05))
        {
            await store.Pool.RemoveOmapRangeAsync(S3Catalog.ObjectName, CatalogLog.Start, CatalogLog.End);
        }

        int counter = random.NextBelow(_acknowledged.Length);
        bool onlyReads = random.NextBool(0.3);
        long value = await store.Catalog.UpdateAsync(ApplyAsync, default);
        _acknowledged[counter] = Math.Max(_acknowledged[counter], value);

        async Task<long> ApplyAsync(CatalogTransaction transaction)
        {
            ConfigSizeRecord record = await transaction.GetAsync<ConfigSizeRecord>($"{Prefix}{counter}") ?? new();
            if (!onlyReads)
            {
                record.Bytes++;
                transaction.Set($"{Prefix}{counter}", record);
            }

            return record.Bytes;
        }
    }

    /// <summary>Reads a counter as a request does, and from the mirrors as a request would during an outage.</summary>
    public async Task ReadAsync(ClientProcess process, BucketStore store)
    {
        int counter = random.NextBelow(_acknowledged.Length);
        long expected = _acknowledged[counter];
        S3CatalogView view = await store.Catalog.GetViewAsync();
        ConfigSizeRecord? viewed = await view.FindAsync<ConfigSizeRecord>(Prefix, $"{counter}", default);
        long value = viewed?.Bytes ?? 0;
        checks.Expect(value >= expected, Rule, $"a view has {value} for counter {counter}, not {expected}");

        expected = _acknowledged[counter];
        ObjectOperation read = CatalogLog.CreateHeadRead().GetOmapKeys([$"{Prefix}{counter}"]);
        CatalogReading? mirrored = await new CatalogMirrors(process.Client, store.Pool).TryReadAsync(read, default);
        if (mirrored is not null)
        {
            cluster.Coverage.Count("path", "the S3 catalog is read from its mirrors");
            value = mirrored.Output.Entries is [var entry]
                ? ConfigSizeRecord.Parser.ParseFrom(entry.Value.Span).Bytes
                : 0;
            checks.Expect(value >= expected, Rule, $"the mirrors have {value} for counter {counter}, not {expected}");
        }
    }

    private static async Task RemoveMirrorAsync(BucketStore store, string name)
    {
        try
        {
            await store.Pool.RemoveAsync(name);
        }
        catch (ObjectNotFoundException)
        {
            // Another gateway has just done the same.
        }
    }
}
