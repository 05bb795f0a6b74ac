using Cairn.Objects;

namespace Cairn.Pg.Missing;

/// <summary>Holds a <see cref="DamageRecord"/> for each object in which the primary has found bad blocks.</summary>
/// <remarks>This is not stored. After a restart, the next read, scrub or rebuild finds the damage again.</remarks>
internal sealed class DamageTable
{
    private readonly SortedDictionary<ObjectId, DamageRecord> _records = [];

    public IReadOnlyCollection<DamageRecord> Records => _records.Values;

    public int RepairCount => _records.Count == 0 ? 0 : Records.Sum(static record => record.ShardsToRepair.Count);

    public IEnumerable<(ObjectId Object, PeerId Copy)> Repairs =>
        Records.SelectMany(static record => record.ShardsToRepair, static (record, copy) => (record.Object, copy));

    public bool NeedsRepair(PeerId copy) => Records.Any(record => record.ShardsToRepair.Contains(copy));

    public bool HasFailedRepair(ObjectId id) => _records.GetValueOrDefault(id)?.FailedShards.Count > 0;

    /// <summary>Returns the record of this version of an object, or null if it has none.</summary>
    public DamageRecord? Find(ObjectId id, Eversion version)
    {
        DamageRecord? record = _records.GetValueOrDefault(id);
        return record?.Version == version ? record : null;
    }

    /// <summary>
    /// Returns the record of an object's current version. It replaces that of an earlier version, and takes over only
    /// its unfinished repairs, because a write may have missed the bad blocks.
    /// </summary>
    public DamageRecord GetOrAdd(ObjectId id, Eversion version)
    {
        DamageRecord? existing = _records.GetValueOrDefault(id);
        if (existing is not null && existing.Version == version)
        {
            return existing;
        }

        DamageRecord record = new(id, version)
        {
            ShardsToRepair = existing?.ShardsToRepair ?? [],
            FailedShards = existing?.FailedShards ?? [],
        };
        _records[id] = record;
        return record;
    }

    /// <summary>
    /// Ends a repair, and queues those of the object again that have failed. A repaired shard can make a lost stripe
    /// decodable, if it shares that block with a clone in which the stripe is intact.
    /// </summary>
    public void OnRepaired(ObjectId id, PeerId copy)
    {
        if (_records.TryGetValue(id, out DamageRecord? record))
        {
            record.ShardsToRepair.UnionWith(record.FailedShards);
            record.FailedShards.Clear();
        }

        EndRepair(id, copy);
    }

    public void OnRepairFailed(ObjectId id, PeerId copy)
    {
        _records.GetValueOrDefault(id)?.FailedShards.Add(copy);
        EndRepair(id, copy);
    }

    public void EndRepair(ObjectId id, PeerId copy)
    {
        if (_records.TryGetValue(id, out DamageRecord? record))
        {
            record.ShardsToRepair.Remove(copy);
            RemoveIfEmpty(record);
        }
    }

    /// <summary>Lets the rebuilds of an object continue at once, without the blocks that cannot be decoded.</summary>
    public void MarkBlocksLost(ObjectId id, Eversion version)
    {
        DamageRecord record = GetOrAdd(id, version);
        record.IsMarkedLost = true;
        record.Delay = new RebuildDelay(Awaited: [], FailedAttempts: 0, RetryAtMs: 0);
    }

    public void EndDelay(ObjectId id)
    {
        if (_records.TryGetValue(id, out DamageRecord? record))
        {
            record.Delay = null;
            RemoveIfEmpty(record);
        }
    }

    public void ClearFailures(Func<DamageRecord, bool> isResolved)
    {
        foreach (DamageRecord record in Records.Where(isResolved).ToArray())
        {
            record.Failure = null;
            RemoveIfEmpty(record);
        }
    }

    /// <summary>Discards the work of the interval. Failures remain, like the scrub findings that they qualify.</summary>
    public void EndInterval()
    {
        foreach (DamageRecord record in Records.ToArray())
        {
            record.ShardsToRepair.Clear();
            record.FailedShards.Clear();
            record.OmittedBlocks.Clear();
            record.IsMarkedLost = false;
            record.Delay = null;
            RemoveIfEmpty(record);
        }
    }

    private void RemoveIfEmpty(DamageRecord record)
    {
        if (record.IsEmpty)
        {
            _records.Remove(record.Object);
        }
    }
}
