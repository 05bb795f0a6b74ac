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
/// The repair follows the links, and ends the range of each rolled-back shard where the next current one begins. It then
/// removes the rolled-back shards that no link has led to. Each step can be repeated after an interruption.
/// </para>
/// </remarks>
internal sealed class RollbackRepairer(ShardMap map, IndexDirectory directory)
{
    public async Task RunAsync(CancellationToken token)
    {
        List<IndexShard> shards = await InspectAllAsync(token);
        List<IndexShard> rolledBack = shards.FindAll(map.NeedsRepair);
        List<IndexShard> current = [.. shards.Except(rolledBack)];
        current.Sort(static (a, b) => IndexNames.Compare(a.Header.Low, b.Header.Low));
        if (rolledBack.Count == 0)
        {
            return;
        }

        IndexSurvey survey = new(map, isReadable: static _ => true, token => directory.ListIdsAsync(map, token));
        await foreach (IndexSegment segment in survey.WalkAsync(token))
        {
            await RepairAsync(segment.Id, current, token);
        }

        // The guard spares the shards that have just been repaired.
        foreach (IndexShard shard in rolledBack)
        {
            await map.TryAsync(shard.Id, shard.Guard().Remove(), token);
        }
    }

    /// <summary>Returns the first current shard that begins within a shard's range, or at its end.</summary>
    private static IndexShard? FindSuccessor(IndexShard shard, List<IndexShard> current)
    {
        IndexShard? next = current.Find(other => IndexNames.Compare(other.Header.Low, shard.Header.Low) > 0);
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
            IndexShard? shard = await map.TryInspectAsync(id, addSteps: null, token);
            if (shard is not null)
            {
                shards.Add(shard);
            }
        }

        return shards;
    }

    /// <summary>Gives a shard that needs a repair a new header, and removes and recounts its entries to match.</summary>
    /// <param name="current">The shards that need no repair, in key order.</param>
    private async Task RepairAsync(string id, List<IndexShard> current, CancellationToken token)
    {
        while (true)
        {
            uint lastLoss = map.LastLoss;
            IndexShard? shard = await map.TryInspectAsync(id, ShardMap.ReadUsage, token);
            if (shard is null || !map.NeedsRepair(shard))
            {
                return;
            }

            ShardHeader header = CreateHeader(shard, FindSuccessor(shard, current), lastLoss);
            if (header.High.Length > 0)
            {
                await map.Editor.RemoveEntriesFromAsync(shard, header.High, token);
            }

            // The write fails if entries have been removed above, or a late commit has arrived, and the loop repeats.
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
