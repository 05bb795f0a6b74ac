using System.Runtime.CompilerServices;
using Cairn.Buckets.Export;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Backups.Buckets;

/// <summary>An entry of a listing of versions.</summary>
internal readonly record struct ListedVersion(string Key, ObjectRecord Version);

/// <summary>Turns a listing of versions, in which those of each key are newest first, into histories.</summary>
internal static class HistoryGrouper
{
    /// <exception cref="BackupException">The keys are not in order, so two listings cannot be merged.</exception>
    public static async IAsyncEnumerable<KeyHistory> GroupAsync(
        IAsyncEnumerable<ListedVersion> listing,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        string currentKey = "";
        List<ObjectRecord> versions = [];
        await foreach ((string key, ObjectRecord version) in listing.WithCancellation(token))
        {
            if (KeyHistories.CompareKeys(key, currentKey) < 0)
            {
                throw new BackupException(
                    ErrorCode.NotSupported,
                    PrintableText.Sanitize($"the listing is not sorted: '{key}' follows '{currentKey}'")
                );
            }

            if (key != currentKey && versions.Count > 0)
            {
                yield return CreateHistory(currentKey, versions);
                versions = [];
            }

            currentKey = key;
            versions.Add(version);
        }

        if (versions.Count > 0)
        {
            yield return CreateHistory(currentKey, versions);
        }
    }

    /// <summary>A server may repeat the versions of a key if the one with which a page has ended is deleted.</summary>
    private static KeyHistory CreateHistory(string key, List<ObjectRecord> newestFirst) =>
        new(key, [.. Enumerable.Reverse(newestFirst).DistinctBy(static version => version.Id)]);
}
