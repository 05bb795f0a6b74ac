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
    /// <returns>Null if the key is listed itself.</returns>
    internal string? GetCommonPrefix(string key) =>
        Delimiter.Length > 0
        && key.StartsWith(Prefix, StringComparison.Ordinal)
        && key.IndexOf(Delimiter, Prefix.Length, StringComparison.Ordinal) is >= 0 and var index
            ? key[..(index + Delimiter.Length)]
            : null;
}

/// <summary>A version, an upload or a common prefix.</summary>
/// <param name="Object">The version, or the template of the upload. Null for a common prefix.</param>
/// <param name="Initiator">The user who started the upload.</param>
public sealed record ListedItem(string Key, ObjectRecord? Object, bool IsLatest = false, string Initiator = "");

/// <summary>A page of a listing, in the order of the keys' UTF-8 bytes.</summary>
public sealed record BucketListing(IReadOnlyList<ListedItem> Items, bool IsTruncated)
{
    internal static async Task<BucketListing> ReadAsync(BucketIndex index, ListingQuery query, CancellationToken token)
    {
        string id =
            query.AfterId == VersionRules.NullId && query.Kind == ListingKind.Versions
                ? await index.RunAsync(
                    query.AfterKey,
                    VersionRules.GetNames(query.AfterKey),
                    static key => key.GetLatest()?.NullId ?? "",
                    token
                )
                : query.AfterId;
        Space[] spaces = query.Kind switch
        {
            ListingKind.Objects => [Space.Current],
            ListingKind.Versions => [Space.Current, Space.Marker, Space.Noncurrent],
            _ => [Space.Upload],
        };
        IndexCursor cursor = new(
            index.Map,
            spaces,
            query.Prefix,
            query.AfterId.Length > 0 ? $"{query.AfterKey}\0{id}" : IndexNames.After(query.AfterKey),
            query.Max + 2
        );
        List<ListedItem> items = [];
        for (string? last = query.GetCommonPrefix(query.AfterKey); await cursor.NextAsync(token) is { } item; )
        {
            string? common = query.GetCommonPrefix(item.Key);
            if (item.Entry.Upload is { IsFinished: true })
            {
                continue;
            }

            if (common is null || common != last)
            {
                if (items.Count == query.Max)
                {
                    return new(items, query.Max > 0);
                }

                ObjectRecord listed = item.Entry.Object ?? item.Entry.Upload.Template;
                listed.Content = null; // A page would otherwise hold on to megabytes of inline data.
                items.Add(
                    common is null
                        ? new(item.Key, listed, item.IsLatest, item.Entry.Upload?.Initiator ?? "")
                        : new(common, null)
                );
            }

            if (common is not null)
            {
                cursor.Seek((last = common) + IndexNames.Last);
            }
        }

        return new(items, false);
    }
}
