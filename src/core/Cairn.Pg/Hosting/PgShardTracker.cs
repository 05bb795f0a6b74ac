using Cairn.Maps;

namespace Cairn.Pg.Hosting;

/// <summary>
/// Assigns an OSD's PGs to shards and tracks each shard's progress. The children of a split may belong to other shards,
/// and must not be reported as nonexistent before those shards have adopted them.
/// </summary>
/// <remarks>
/// Each counter is written only by its own shard and may be read by any thread, so no lock is needed.
/// </remarks>
public sealed class PgShardTracker(int count)
{
    /// <summary>The number of shards by which the assignment is shifted from one pool to the next.</summary>
    private const uint PoolStride = 7;

    private readonly Progress[] _shards = [.. Enumerable.Range(0, count).Select(static _ => new Progress())];

    public int Count => _shards.Length;

    /// <summary>Returns the shard that hosts the PG. Adjacent seeds of a pool map to different shards.</summary>
    public int GetShard(PgId pg)
    {
        uint position = unchecked(pg.Seed + ((uint)pg.Pool * PoolStride));
        return (int)(position % (uint)_shards.Length);
    }

    /// <summary>
    /// Whether every shard (a partition of this OSD's placement groups) has brought all its PGs to this map epoch, and
    /// every child PG that a split has transferred to another shard has been adopted there.
    /// </summary>
    public bool HaveAllShardsReached(Epoch epoch)
    {
        foreach (Progress shard in _shards)
        {
            if (shard.DeliveredEpoch < epoch.Value)
            {
                return false;
            }
        }

        // Both counters only grow, and a child is transferred before it is adopted. Adopted is read first, so equal
        // totals prove without a lock that no child was in transit at some moment between the two loops.
        int adopted = 0;
        foreach (Progress shard in _shards)
        {
            adopted += shard.Adopted;
        }

        int transferred = 0;
        foreach (Progress shard in _shards)
        {
            transferred += shard.Transferred;
        }

        return adopted == transferred;
    }

    /// <summary>Counts a child that is transferred to another shard. Call it before sending the child.</summary>
    internal void RecordTransfer(int shard) => _shards[shard].Transferred++;

    /// <summary>Records that this epoch has been delivered to all PGs of the shard.</summary>
    /// <param name="adopted">How many children the shard has adopted from other shards since its last report.</param>
    internal void RecordProgress(int shard, Epoch deliveredEpoch, int adopted)
    {
        _shards[shard].Adopted += adopted;
        _shards[shard].DeliveredEpoch = deliveredEpoch.Value;
    }

    private sealed class Progress
    {
        public volatile uint DeliveredEpoch;
        public volatile int Adopted;
        public volatile int Transferred;
    }
}
