using Cairn.Buckets.Index;

namespace Cairn.Buckets.Losses;

/// <summary>
/// Replaces lost index shards with empty ones. Until then, every request for a key in their ranges fails, because an
/// error is better than the false answer that an object does not exist.
/// </summary>
/// <remarks>Each gap is closed by creating one object, so an interrupted repair can be repeated.</remarks>
public sealed class IndexRepairer(BucketStore store)
{
    private readonly IndexDirectory _directory = new(store.Pool);

    /// <summary>Lists the key ranges that <see cref="RepairAsync"/> would replace.</summary>
    public async Task<List<KeyRange>> FindGapsAsync(BucketRecord record, CancellationToken token)
    {
        List<IndexSegment> segments = await SurveyAsync(store.Open(record).Index.Map, token);
        return [.. segments.Where(static segment => segment.IsGap).Select(static gap => gap.Range)];
    }

    /// <returns>The key ranges that are now empty.</returns>
    public async Task<List<KeyRange>> RepairAsync(BucketRecord record, CancellationToken token)
    {
        Bucket bucket = store.Open(record);
        ShardMap map = bucket.Index.Map;
        List<IndexSegment> gaps = (await SurveyAsync(map, token)).FindAll(static segment => segment.IsGap);
        foreach (IndexSegment gap in gaps)
        {
            ShardHeader header = new()
            {
                Low = gap.Range.From,
                High = gap.Range.Before,
                Next = gap.Next,
            };
            await map.Editor.CreateEmptyAsync(gap.Id, header, token);
        }

        // The hints make up the bucket's total usage. Those of lost shards are too high, and a lost root had them all.
        foreach ((string low, string id) in await map.ListHintsAsync(token))
        {
            if (await map.TryReadAsync(id, addSteps: null, token) is null)
            {
                await map.RemoveHintAsync(low, id, token);
            }
        }

        await bucket.GetUsageAsync(publish: true, token);
        return [.. gaps.Select(static gap => gap.Range)];
    }

    private async Task<List<IndexSegment>> SurveyAsync(ShardMap map, CancellationToken token)
    {
        IndexSurvey survey = new(map, isReadable: static _ => true, token => _directory.ListIdsAsync(map, token));
        return await survey.WalkAsync(token).Distinct().ToListAsync(token);
    }
}
