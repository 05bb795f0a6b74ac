using Cairn.Buckets.Index;

namespace Cairn.Buckets;

/// <summary>What a listing returns.</summary>
public enum ListingKind
{
    Objects,
    Versions,
    Uploads,
}

/// <summary>Selects a page of a listing.</summary>
/// <param name="Delimiter">Keys that contain it after the prefix are rolled up into common prefixes.</param>
/// <param name="AfterKey">The key or common prefix to continue after.</param>
/// <param name="AfterId">The version or upload of that key to continue after, or empty to skip the entire key.</param>
public sealed record ListingQuery(
    ListingKind Kind,
    int Max,
    string Prefix = "",
    string Delimiter = "",
    string AfterKey = "",
    string AfterId = ""
)
{
    /// <summary>Is called before each read of a shard, with one of that shard's keys.</summary>
    public Action<string>? OnShardRead { get; init; }

    /// <summary>Returns the common prefix that a key is rolled up into, or null if the key itself is listed.</summary>
    internal string? GetCommonPrefix(string key)
    {
        if (Delimiter.Length == 0 || !key.StartsWith(Prefix, StringComparison.Ordinal))
        {
            return null;
        }

        int index = key.IndexOf(Delimiter, Prefix.Length, StringComparison.Ordinal);
        return index < 0 ? null : key[..(index + Delimiter.Length)];
    }
}

/// <summary>A version, an upload or a common prefix.</summary>
/// <param name="Object">The version, or the template of the upload. Null for a common prefix.</param>
/// <param name="Initiator">The user who started the upload.</param>
public sealed record ListedItem(string Key, ObjectRecord? Object, bool IsLatest = false, string Initiator = "");

/// <summary>A page of a listing, in the order of the keys' UTF-8 bytes.</summary>
public sealed record BucketListing(IReadOnlyList<ListedItem> Items, bool IsTruncated)
{
    /// <summary>The number of entries that are read beyond a page, to find out whether it is truncated.</summary>
    private const int SpareEntries = 2;

    /// <summary>
    /// Reads one page of a listing. All keys that share a common prefix become one item, like a directory.
    /// </summary>
    /// <remarks>
    /// A common prefix is a key up to the first delimiter after the prefix of the query, such as "photos/".
    /// </remarks>
    internal static async Task<BucketListing> ReadAsync(BucketIndex index, ListingQuery query, CancellationToken token)
    {
        string after = await GetStartPositionAsync(index, query, token);

        // The cursor reads the kinds of entry (spaces) that this listing shows, and a few extra to detect truncation.
        IndexCursor cursor = new(index.Map, GetSpaces(query.Kind), query.Prefix, after, query.Max + SpareEntries)
        {
            OnShardRead = query.OnShardRead,
        };

        List<ListedItem> items = [];

        // If the previous page ended with a common prefix, this page must not repeat it.
        string? lastCommonPrefix = query.GetCommonPrefix(query.AfterKey);
        while (true)
        {
            IndexItem? item = await cursor.NextAsync(token);
            if (item is null)
            {
                return new BucketListing(items, IsTruncated: false);
            }

            // The entry of a completed or aborted upload remains only until its parts have been cleaned up.
            if (item.Entry.Upload is { IsFinished: true })
            {
                continue;
            }

            string? commonPrefix = query.GetCommonPrefix(item.Key);
            bool isAlreadyListed = commonPrefix is not null && commonPrefix == lastCommonPrefix;
            if (!isAlreadyListed)
            {
                if (items.Count == query.Max)
                {
                    // The page is full and another item follows. A request for no items is never reported as truncated.
                    return new BucketListing(items, IsTruncated: query.Max > 0);
                }

                items.Add(ToListedItem(item, commonPrefix));
            }

            if (commonPrefix is not null)
            {
                // One item represents all keys with this prefix. Last is the greatest character, so the seek skips
                // them.
                lastCommonPrefix = commonPrefix;
                cursor.Seek(commonPrefix + IndexNames.Last);
            }
        }
    }

    /// <summary>Returns the position in the index after which the page starts.</summary>
    private static async ValueTask<string> GetStartPositionAsync(
        BucketIndex index,
        ListingQuery query,
        CancellationToken token
    )
    {
        string key = query.AfterKey;
        string id = query.AfterId;

        // Without a version or an upload to continue after, the entire key is skipped.
        if (id.Length == 0)
        {
            return IndexNames.After(key);
        }

        if (id == VersionRules.NullId && query.Kind == ListingKind.Versions)
        {
            // Clients call a version that was written without versioning "null". It is stored under an ordinary ID,
            // which is read here from the latest version. Without one, the empty ID restarts the listing at this key.
            string[] names = VersionRules.GetNames(key);
            id = await index.RunAsync(key, names, static entries => entries.GetLatest()?.NullId ?? "", token);
        }

        return IndexNames.FormatPosition(key, id);
    }

    private static Space[] GetSpaces(ListingKind kind) =>
        kind switch
        {
            ListingKind.Objects => [Space.Current],
            ListingKind.Versions => [Space.Current, Space.Marker, Space.Noncurrent],
            _ => [Space.Upload],
        };

    private static ListedItem ToListedItem(IndexItem item, string? commonPrefix)
    {
        if (commonPrefix is not null)
        {
            return new ListedItem(commonPrefix, Object: null);
        }

        ObjectRecord listed = item.Entry.Object ?? item.Entry.Upload.Template;
        listed.Content = null; // A page would otherwise hold on to megabytes of inline data.

        string initiator = item.Entry.Upload?.Initiator ?? "";
        return new ListedItem(item.Key, listed, item.IsLatest, initiator);
    }
}
