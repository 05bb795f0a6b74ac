using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Losses;

/// <summary>
/// Finds the buckets and objects that losses have affected. It changes nothing, and never reads an unavailable object.
/// </summary>
/// <remarks>It reads the whole index of each bucket that has its index or its data in an affected pool.</remarks>
public sealed class BucketLossScanner(BucketStore store, LossOracle losses)
{
    private static readonly Space[] VersionSpaces = [Space.Current, Space.Noncurrent];

    private readonly IndexDirectory _directory = new(store.Pool);

    /// <summary>Lists the affected buckets by name. There are none if the catalog is unavailable or missing.</summary>
    public async Task<List<BucketLoss>> ScanAsync(CancellationToken token)
    {
        List<BucketLoss> affected = [];
        foreach (BucketRecord record in await ListBucketsAsync(token))
        {
            if (!losses.HasLossIn(store.Pool.PoolId) && !losses.HasLossIn(record.DataPool))
            {
                continue;
            }

            BucketLoss loss = await ScanBucketAsync(store.Open(record), token);
            if (loss.KeyRanges.Count > 0 || loss.Objects.Count > 0)
            {
                affected.Add(loss);
            }
        }

        return affected;
    }

    /// <summary>Finds a bucket with keys that cannot be used until <see cref="IndexRepairer"/> has run.</summary>
    /// <returns>Its name, or null if there is none.</returns>
    public async Task<string?> FindUnrepairedAsync(CancellationToken token)
    {
        foreach (BucketRecord record in await ListBucketsAsync(token))
        {
            List<IndexSegment> segments = await ListSegmentsAsync(store.Open(record).Index.Map, token);
            if (segments.Exists(static segment => segment.IsRefused))
            {
                return record.Name;
            }
        }

        return null;
    }

    private Task<List<IndexSegment>> ListSegmentsAsync(ShardMap map, CancellationToken token) =>
        new IndexSurvey(map, IsReadable, token => ListShardIdsAsync(map, token)).ListAllAsync(token);

    private async Task<List<BucketRecord>> ListBucketsAsync(CancellationToken token)
    {
        if (!IsReadable(S3Catalog.ObjectName))
        {
            return [];
        }

        try
        {
            return await store.Catalog.ListBucketsAsync(token).ToListAsync(token);
        }
        catch (ObjectNotFoundException)
        {
            // Either S3 has not been set up, or the catalog itself is reported as lost.
            return [];
        }
    }

    private async Task<BucketLoss> ScanBucketAsync(Bucket bucket, CancellationToken token)
    {
        ShardMap map = bucket.Index.Map;
        List<KeyRange> ranges = [];
        List<DamagedVersion> objects = [];

        foreach (IndexSegment segment in await ListSegmentsAsync(map, token))
        {
            // A shard that was given up but exists is an older version, or an empty replacement.
            bool isGivenUp = GetIndexFate(map.GetName(segment.Id)) == ObjectFate.GivenUp;
            if (segment.IsGap || segment.IsRefused || isGivenUp)
            {
                ranges.Add(segment.Range);
            }

            if (!segment.IsGap && (isGivenUp || losses.HasLossIn(bucket.Record.DataPool)))
            {
                // An older shard can list versions that have been deleted since, and whose data has been collected.
                DataCheck check = new(bucket, MayBeCollected: isGivenUp);
                objects.AddRange(await ScanShardAsync(check, segment.Id, token));
            }
        }

        return new BucketLoss(bucket.Record.Name, [.. ranges.Distinct()], [.. objects.Distinct()]);
    }

    /// <summary>While the pool cannot be listed, only the hints in the root lead to the shards after a gap.</summary>
    private async Task<IEnumerable<string>> ListShardIdsAsync(ShardMap map, CancellationToken token)
    {
        if (losses.IsAvailable(store.Pool.PoolId))
        {
            return await _directory.ListIdsAsync(map, token);
        }

        if (!IsReadable(map.GetName(ShardMap.RootId)))
        {
            return [];
        }

        List<(string Low, string Id)> hints = await map.ListHintsAsync(token);
        return hints.Select(static hint => hint.Id);
    }

    private async Task<List<DamagedVersion>> ScanShardAsync(DataCheck check, string shardId, CancellationToken token)
    {
        List<DamagedVersion> damaged = [];
        foreach (Space space in VersionSpaces)
        {
            foreach (var stored in await check.Bucket.Index.Map.ListEntriesAsync(shardId, $"{(char)space}", token))
            {
                IndexItem item = new(stored);
                ObjectRecord version = item.Entry.Object;
                if (version.Content is not null && await IsDamagedAsync(check, version.Content, token))
                {
                    damaged.Add(new DamagedVersion(item.Key, version.IsNull ? "null" : version.Id));
                }
            }
        }

        return damaged;
    }

    private async Task<bool> IsDamagedAsync(DataCheck check, Content content, CancellationToken token)
    {
        // Without its manifest, nothing shows where the rest of the object is stored.
        if (content.Manifest is not null && !await IsReadableAsync(check, content.Manifest, token))
        {
            return true;
        }

        IReadOnlyList<Blob> blobs;
        try
        {
            blobs = await check.Bucket.GetBlobsAsync(content, token);
        }
        catch (CairnException e) when (e.Status is CairnStatus.NotFound or CairnStatus.IoError)
        {
            // The manifest was lost earlier, and that loss has been acknowledged.
            return true;
        }

        foreach (Blob blob in blobs)
        {
            if (await IsDamagedAsync(check, blob, token))
            {
                return true;
            }
        }

        return false;
    }

    private async Task<bool> IsDamagedAsync(DataCheck check, Blob blob, CancellationToken token)
    {
        BucketRecord record = check.Bucket.Record;
        foreach ((string name, long bytes) in check.Bucket.Blobs.ListPieces(blob))
        {
            ObjectFate fate = losses.GetFate(record.DataPool, BucketStore.Name, name);
            if (fate == ObjectFate.Unavailable)
            {
                return true;
            }

            bool mayBeMissing = fate == ObjectFate.GivenUp || (fate == ObjectFate.Unaffected && check.MayBeCollected);
            if (mayBeMissing && !await check.Bucket.Blobs.HasPieceAsync(blob, name, bytes, token))
            {
                return true;
            }
        }

        return false;
    }

    private async Task<bool> IsReadableAsync(DataCheck check, Blob blob, CancellationToken token)
    {
        foreach ((string name, _) in check.Bucket.Blobs.ListPieces(blob))
        {
            if (losses.GetFate(check.Bucket.Record.DataPool, BucketStore.Name, name) == ObjectFate.Blocked)
            {
                return false;
            }
        }

        return !await IsDamagedAsync(check, blob, token);
    }

    private bool IsReadable(string name) => GetIndexFate(name) is not (ObjectFate.Blocked or ObjectFate.Unavailable);

    private ObjectFate GetIndexFate(string name) => losses.GetFate(store.Pool.PoolId, "", name);

    /// <summary>The check of the data that one shard refers to.</summary>
    /// <param name="MayBeCollected">Whether pieces can be missing even if no loss has affected them.</param>
    private readonly record struct DataCheck(Bucket Bucket, bool MayBeCollected);
}
