using System.Runtime.CompilerServices;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Losses;

/// <summary>A shard of an index, or the gap that one or more consecutive missing shards have left.</summary>
/// <param name="Id">The ID of the shard, or of the first missing one.</param>
/// <param name="Next">The ID of the following shard, or an empty string if there is none.</param>
/// <param name="IsRefused">Whether requests for the range fail until the index has been repaired.</param>
internal sealed record IndexSegment(string Id, KeyRange Range, string Next, bool IsGap, bool IsRefused);

/// <summary>Walks an index in key order without changing it, and continues after any shards that are missing.</summary>
/// <param name="isReadable">Whether a read of an index object would be answered. If not, it counts as missing.</param>
/// <param name="listIds">Lists shards that may exist. It is called only if the links are not enough.</param>
internal sealed class IndexSurvey(
    ShardMap map,
    Func<string, bool> isReadable,
    Func<CancellationToken, Task<IEnumerable<string>>> listIds
)
{
    private List<IndexShard>? _survivors;

    /// <summary>Yields every segment. A concurrent merge makes the walk start again, and so repeat segments.</summary>
    public async IAsyncEnumerable<IndexSegment> WalkAsync([EnumeratorCancellation] CancellationToken token)
    {
        IndexSegment? previous = null;
        while (previous is not { Next: "" })
        {
            string id = previous?.Next ?? ShardMap.RootId;
            IndexShard? shard = await TryReadAsync(id, token);
            if (shard is not null)
            {
                yield return ToSegment(shard);

                // A split or a repair may have changed the shard's range while the caller was working on it.
                previous = ToSegment(await TryReadAsync(id, token) ?? shard);
                continue;
            }

            if (await HasLinkChangedAsync(previous, token))
            {
                previous = null;
                _survivors = null;
                continue;
            }

            previous = await MeasureGapAsync(id, previous?.Range.Before ?? "", token);
            yield return previous;
        }
    }

    /// <summary>Lists every segment, followed by the shards to which a rollback may have removed the link.</summary>
    public async Task<List<IndexSegment>> ListAllAsync(CancellationToken token)
    {
        List<IndexSegment> linked = await WalkAsync(token).ToListAsync(token);
        if (!map.MayNeedRepair)
        {
            return linked;
        }

        _survivors ??= await ReadSurvivorsAsync(token);
        IEnumerable<string> linkedIds = linked.Select(static segment => segment.Id);
        return [.. linked, .. _survivors.ExceptBy(linkedIds, static shard => shard.Id).Select(ToSegment)];
    }

    private IndexSegment ToSegment(IndexShard shard) =>
        new(shard.Id, shard.Range, shard.Header.Next, IsGap: false, IsRefused: map.NeedsRepair(shard));

    /// <summary>A merge removes a shard only after the link to it has changed. Otherwise it was lost.</summary>
    private async Task<bool> HasLinkChangedAsync(IndexSegment? previous, CancellationToken token)
    {
        if (previous is null)
        {
            return false;
        }

        // The link of a gap is the survivor that was found for it, which has been merged since.
        IndexShard? current = previous.IsGap ? null : await TryReadAsync(previous.Id, token);
        return current?.Header.Next != previous.Next;
    }

    /// <summary>Returns the gap that begins at a key, and ends at the next shard that still exists.</summary>
    private async Task<IndexSegment> MeasureGapAsync(string id, string from, CancellationToken token)
    {
        _survivors ??= await ReadSurvivorsAsync(token);
        IndexShard? next = _survivors.Find(shard => IndexNames.Compare(shard.Header.Low, from) > 0);
        KeyRange range = new(from, next?.Header.Low ?? "");

        // Requests for a shard that is only unavailable wait instead of failing.
        return new IndexSegment(id, range, next?.Id ?? "", IsGap: true, IsRefused: isReadable(map.GetName(id)));
    }

    /// <summary>Reads the headers of the shards that own keys, and sorts them by their first keys.</summary>
    private async Task<List<IndexShard>> ReadSurvivorsAsync(CancellationToken token)
    {
        List<IndexShard> survivors = [];
        foreach (string id in await listIds(token))
        {
            IndexShard? shard = await TryReadAsync(id, token);
            if (shard is not null)
            {
                survivors.Add(shard);
            }
        }

        survivors.Sort(static (a, b) => IndexNames.Compare(a.Header.Low, b.Header.Low));
        return survivors;
    }

    private async Task<IndexShard?> TryReadAsync(string id, CancellationToken token)
    {
        if (!isReadable(map.GetName(id)))
        {
            return null;
        }

        return await map.TryInspectAsync(id, addSteps: null, token);
    }
}
