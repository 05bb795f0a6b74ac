using Cairn.Buckets.Events;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Losses;

/// <summary>Makes the shards of one index usable again after a loss may have rolled them back.</summary>
/// <remarks>
/// <para>
/// Such a shard can be from before a split, and claim the keys of another shard. It can also be one that has been
/// merged and removed since. Gateways do not use it, so only the repair changes it. All other shards are current, and
/// stay in use.
/// </para>
/// <para>
/// The repair follows the links, and ends the range of each rolled-back shard where the next shard begins that is known
/// to be newer. It then removes the rolled-back shards that no link has led to. Each step can be repeated after an
/// interruption.
/// </para>
/// </remarks>
internal sealed class RollbackRepairer(ShardMap map, IndexDirectory directory)
{
    /// <param name="mayDiscardEntries">
    /// Whether to remove unlinked shards that have entries. Nothing shows whether those are older or newer than the
    /// entries of the shard that owns their keys.
    /// </param>
    /// <returns>The ranges of the unlinked shards that have been kept.</returns>
    public async Task<List<KeyRange>> RunAsync(bool mayDiscardEntries, CancellationToken token)
    {
        if (!map.MayNeedRepair)
        {
            return [];
        }

        List<IndexShard> shards = await InspectAllAsync(token);
        shards.Sort(static (a, b) => IndexNames.Compare(a.Header.Low, b.Header.Low));
        List<IndexShard> rolledBack = shards.FindAll(map.NeedsRepair);
        if (rolledBack.Count == 0)
        {
            return [];
        }

        HashSet<string> linked = [];
        IndexSurvey survey = new(map, isReadable: static _ => true, token => directory.ListIdsAsync(map, token));
        await foreach (IndexSegment segment in survey.WalkAsync(token))
        {
            linked.Add(segment.Id);
            await RepairAsync(segment.Id, shards, token);
        }

        List<KeyRange> kept = [];
        foreach (IndexShard unlinked in rolledBack.Where(shard => !linked.Contains(shard.Id)))
        {
            if (mayDiscardEntries || ShardMap.GetUsage(unlinked).Weight == 0)
            {
                // The removal is conditional on the header, in case another repair has linked the shard meanwhile.
                await map.TryAsync(unlinked.Id, unlinked.Guard().Remove(), token);
            }
            else
            {
                kept.Add(unlinked.Range);
            }
        }

        return kept;
    }

    /// <summary>
    /// Returns the IDs of the shards that have been split from a shard since it had its present header. The first of those
    /// splits has activated the header's spare, and each later one has put its target on the links that lead to the spare.
    /// </summary>
    /// <param name="shards">All shards, in key order.</param>
    private static HashSet<string> FindLaterSplits(IndexShard shard, List<IndexShard> shards)
    {
        HashSet<string> later = [shard.Header.Spare];
        foreach (IndexShard other in Enumerable.Reverse(shards))
        {
            if (later.Contains(other.Header.Next))
            {
                later.Add(other.Id);
            }
        }

        return later;
    }

    /// <summary>Returns the first newer shard that begins within a rolled-back shard's range, or at its end.</summary>
    /// <param name="shards">All shards, in key order.</param>
    private IndexShard? FindSuccessor(IndexShard shard, List<IndexShard> shards)
    {
        HashSet<string> laterSplits = FindLaterSplits(shard, shards);
        IndexShard? next = shards
            .Where(other => IndexNames.Compare(other.Header.Low, shard.Header.Low) > 0)
            .FirstOrDefault(other => !map.NeedsRepair(other) || laterSplits.Contains(other.Id));
        if (next is null)
        {
            return null;
        }

        bool isReached = shard.EndsAfter(next.Header.Low) || shard.Header.High == next.Header.Low;
        return isReached ? next : null;
    }

    private async Task<List<IndexShard>> InspectAllAsync(CancellationToken token)
    {
        List<IndexShard> shards = [];
        IEnumerable<string> ids = await directory.ListIdsAsync(map, token);
        foreach (string id in ids.Prepend(ShardMap.RootId))
        {
            IndexShard? shard = await map.TryInspectAsync(id, ShardMap.ReadUsage, token);
            if (shard is not null)
            {
                shards.Add(shard);
            }
        }

        return shards;
    }

    /// <summary>Gives a shard that needs a repair a new header, and removes and recounts its entries to match.</summary>
    /// <param name="shards">All shards as they were before the repair, in key order.</param>
    private async Task RepairAsync(string id, List<IndexShard> shards, CancellationToken token)
    {
        while (true)
        {
            uint lastLoss = map.LastLoss;
            IndexShard? shard = await map.TryInspectAsync(id, ShardMap.ReadUsage, token);
            if (shard is null || !map.NeedsRepair(shard))
            {
                return;
            }

            ShardHeader header = CreateHeader(shard, FindSuccessor(shard, shards), lastLoss);
            if (header.High.Length > 0)
            {
                await map.Editor.RemoveEntriesFromAsync(shard, header.High, token);
            }

            // The entries are counted only once there is nothing left to remove.
            IndexShard? trimmed = await map.TryInspectAsync(id, addSteps: null, token);
            if (trimmed?.Version != shard.Version)
            {
                continue;
            }

            // If a late commit arrives meanwhile, the write fails, and the loop repeats.
            BucketUsage correction = await CountAsync(id, token) - ShardMap.GetUsage(shard);
            ObjectOperation write = new ObjectOperation()
                .AssertVersion(shard.Version)
                .SetXattr(IndexShard.HeaderName, header.ToByteArray());
            await map.TryAsync(id, correction.AddTo(write), token);
        }
    }

    /// <summary>Returns a header without a split or a merge in progress. Its spare may have been used, so it is new.</summary>
    private ShardHeader CreateHeader(IndexShard shard, IndexShard? successor, uint lastLoss) =>
        new()
        {
            Generation = shard.Header.Generation + 1,

            // A retired shard must not accept entries again, because its predecessor may be about to remove it.
            State = shard.IsRetired ? ShardState.Retired : ShardState.Active,
            Low = shard.Header.Low,
            High = successor?.Header.Low ?? shard.Header.High,
            Next = successor?.Id ?? shard.Header.Next,
            Spare = map.Options.NewId(),
            IsSealed = shard.Header.IsSealed,
            LastLoss = lastLoss,
            EventEra = EventBatch.GetEraAfterLoss(shard.Header.EventEra, lastLoss),
        };

    private async Task<BucketUsage> CountAsync(string id, CancellationToken token)
    {
        BucketUsage total = default;
        foreach (Space space in IndexNames.AllSpaces)
        {
            foreach (var entry in await map.ListEntriesAsync(id, $"{(char)space}", token))
            {
                total += new IndexItem(entry).Usage;
            }
        }

        return total;
    }
}
