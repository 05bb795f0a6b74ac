namespace Cairn.Osd.Shards;

/// <summary>What a shard reports of itself once a second.</summary>
internal sealed record ShardCounts
{
    public int Pgs { get; init; }

    /// <summary>The PGs whose pool is not in the map, and is not marked there as removed either.</summary>
    public int Orphans { get; init; }

    /// <summary>Client operations older than <c>osd_op_complaint_time</c>.</summary>
    public int SlowOps { get; init; }

    public long OldestOpMs { get; init; }

    /// <summary>Clients' operations that have no answer yet.</summary>
    public int OpsInFlight { get; init; }

    /// <summary>How many of the operations in flight wait for the store to accept more work.</summary>
    public int OpsQueued { get; init; }

    /// <summary>How often, since the start, data for a client or another copy could not be read, or did not match its checksum.</summary>
    public long ReadErrors { get; init; }
}
