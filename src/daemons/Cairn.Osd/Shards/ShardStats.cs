namespace Cairn.Osd.Shards;

/// <summary>The statistics that a shard publishes once per second.</summary>
internal sealed record ShardStats
{
    public int Pgs { get; init; }

    /// <summary>The number of PGs whose pool is neither in the map nor marked as removed in it.</summary>
    public int Orphans { get; init; }

    /// <summary>The number of client operations older than <c>osd_op_complaint_time</c>.</summary>
    public int SlowOps { get; init; }

    public long OldestOpMs { get; init; }

    /// <summary>The number of client operations in flight.</summary>
    public int OpsInFlight { get; init; }

    /// <summary>The number of in-flight operations that are waiting for the store to accept more work.</summary>
    public int OpsQueued { get; init; }

    /// <summary>
    /// The number of reads for a client or another replica that have failed with an I/O or checksum error since
    /// startup.
    /// </summary>
    public long ReadErrors { get; init; }
}
