using System.Runtime.CompilerServices;

namespace Cairn.Buckets.Administration;

/// <summary>Visits all versions or all open uploads of a bucket, with one page of them in memory.</summary>
internal static class BucketWalk
{
    private const int PageSize = 1000;

    /// <summary>The number of keys that are changed at once.</summary>
    private const int Concurrency = 32;

    /// <summary>
    /// Lists the pages, none of which is empty. The caller may remove the items that it has received.
    /// </summary>
    public static async IAsyncEnumerable<IReadOnlyList<ListedItem>> ListPagesAsync(
        Bucket bucket,
        ListingKind kind,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        ListingQuery query = new(kind, PageSize);
        while (true)
        {
            BucketListing page = await bucket.ListAsync(query, token);
            if (page.Items.Count > 0)
            {
                yield return page.Items;
            }

            if (!page.IsTruncated)
            {
                yield break;
            }

            ListedItem last = page.Items[^1];
            query = query with { AfterKey = last.Key, AfterId = last.Object!.Id };
        }
    }

    /// <summary>
    /// Applies a change to each item, and returns the sum of the results. The items of one key are changed in turn,
    /// because their transactions would conflict, and the oldest version is the first.
    /// </summary>
    public static async Task<long> ChangeEachAsync(IEnumerable<ListedItem> items, Func<ListedItem, Task<long>> change)
    {
        long total = 0;
        foreach (IGrouping<string, ListedItem>[] keys in items.GroupBy(static item => item.Key).Chunk(Concurrency))
        {
            long[] results = await Task.WhenAll(keys.Select(ChangeKeyAsync));
            total += results.Sum();
        }

        return total;

        async Task<long> ChangeKeyAsync(IEnumerable<ListedItem> itemsOfKey)
        {
            long sum = 0;
            foreach (ListedItem item in itemsOfKey.Reverse())
            {
                sum += await change(item);
            }

            return sum;
        }
    }
}
