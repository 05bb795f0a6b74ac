using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Pg.Storage;

/// <summary>
/// Reads an object's omap lazily. Values may be so large that a thousand of them would exhaust memory.
/// </summary>
internal static class OmapReader
{
    private const int MaxBatch = 128;

    /// <summary>
    /// The target size of one batch's values. The next values may be larger, so the next batch is at most twice as
    /// long.
    /// </summary>
    private const long BatchBytes = 64 << 10;

    /// <summary>
    /// Lists an object's omap entries in key order. They are fetched in batches as the caller enumerates them.
    /// </summary>
    /// <param name="after">The key to start after; null to start at the first.</param>
    public static IEnumerable<KeyValuePair<string, byte[]>> Read(PgContext pg, ObjectId id, string? after)
    {
        int batchSize = 1;
        while (true)
        {
            IReadOnlyList<KeyValuePair<string, byte[]>> batch = pg.Catalog.GetOmapRange(pg.Id, id, after, batchSize);
            foreach (KeyValuePair<string, byte[]> entry in batch)
            {
                yield return entry;
            }

            bool isLastBatch = batch.Count < batchSize;
            if (isLastBatch)
            {
                yield break;
            }

            after = batch[^1].Key;
            batchSize = GetNextBatchSize(batchSize, batch);
        }
    }

    /// <summary>Doubles the size of a batch while its values are small, and halves it when they are large.</summary>
    private static int GetNextBatchSize(int batchSize, IReadOnlyList<KeyValuePair<string, byte[]>> batch)
    {
        long valueBytes = batch.Sum(static entry => (long)entry.Value.Length);
        return valueBytes < BatchBytes ? Math.Min(2 * batchSize, MaxBatch) : Math.Max(1, batchSize / 2);
    }
}
