using Cairn.Objects.Operations;
using Cairn.Pg.Scrub;

namespace Cairn.Pg;

/// <summary>
/// The tuning parameters of a PG. Operators can set <see cref="Limits"/> and <see cref="RecoveryMaxActive"/>; the
/// others correspond to Ceph options and mostly have the same defaults.
/// </summary>
public sealed record PgOptions
{
    /// <summary>
    /// <c>osd_min_pg_log_entries</c>: the number of log entries kept while the PG is clean. A higher value lets an OSD
    /// be down for longer without a backfill.
    /// </summary>
    public int MinLogEntries { get; init; } = 500;

    /// <summary>
    /// <c>osd_max_pg_log_entries</c>: the maximum number of log entries kept while a replica is behind, subject to
    /// <see cref="MaxLogBytes"/> and the size of one message.
    /// </summary>
    public int MaxLogEntries { get; init; } = 500_000;

    /// <summary>
    /// The memory budget for the logs of all PGs of an OSD while a replica is behind. A replica that returns before the
    /// log is trimmed past its last update needs no backfill. 128 MiB lasts for two minutes at 10,000 writes per
    /// second.
    /// </summary>
    public long MaxLogBytes { get; init; } = 128L << 20;

    /// <summary>
    /// <c>osd_pg_log_trim_min</c>: the log is trimmed in batches, so that one range removal serves many writes.
    /// </summary>
    public int LogTrimBatch { get; init; } = 100;

    /// <summary>
    /// <c>osd_pg_log_dups_tracked</c>: the number of request ids that are tracked, including those in the log.
    /// </summary>
    public int DupsTracked { get; init; } = 3000;

    /// <summary>
    /// The number of clients for which the log remembers the highest sequence number that it no longer tracks.
    /// </summary>
    public int ClientsTracked { get; init; } = 1000;

    /// <summary>
    /// The duration of a read lease. It is short because clients wait for a failed primary's lease to expire, and
    /// failover should take at most a second in total. The lease is renewed only while reads arrive.
    /// </summary>
    public long ReadLeaseMs { get; init; } = 600;

    /// <summary>
    /// The time after which unanswered messages to peers are resent, in case a broken connection lost them.
    /// </summary>
    public long ResendMs { get; init; } = 1000;

    /// <summary>
    /// <c>osd_force_auth_primary_missing_objects</c>: if the intended primary is behind by more changes than this,
    /// another replica acts as the primary until it has caught up.
    /// </summary>
    public int MaxPrimaryBehind { get; init; } = 100;

    /// <summary>
    /// The number of objects that the PG recovers concurrently, and backfills concurrently to each target. This is its
    /// share of the OSD's <c>osd_recovery_max_active</c>.
    /// </summary>
    public int RecoveryMaxActive { get; init; } = 3;

    /// <summary>The number of bytes of a large object that are pushed at a time.</summary>
    public int RecoveryChunkBytes { get; init; } = 4 << 20;

    /// <summary>
    /// The number of omap entries in one push. The default is the total of the doubling batches that they are read in.
    /// </summary>
    public int RecoveryOmapEntries { get; init; } = 511;

    /// <summary><c>osd_backfill_scan_max</c>: the number of objects in one digest from a backfill target.</summary>
    public int MaxBackfillScan { get; init; } = 512;

    /// <summary>
    /// How many objects are backfilled before the target stores <c>last_backfill</c> again. This bounds the work that a
    /// restart repeats.
    /// </summary>
    public int BackfillCheckpointObjects { get; init; } = 128;

    /// <summary>
    /// <c>osd_backfill_retry_interval</c>: the delay in milliseconds after a target rejects a reservation because it is
    /// too full.
    /// </summary>
    public long BackfillRetryMs { get; init; } = 10_000;

    /// <summary>
    /// The maximum number of client operations that may wait in one PG. The shell's budgets normally keep the number
    /// lower.
    /// </summary>
    public int MaxWaitingOps { get; init; } = 100_000;

    /// <summary>When scheduled scrubs start.</summary>
    public ScrubTimeOptions ScrubTimeOptions { get; init; } = new();

    /// <summary>The limits on client operations.</summary>
    public OpLimits Limits { get; init; } = OpLimits.Default;

    /// <summary>
    /// The size from which a shard keeps the data of a pending write in an object. Smaller data passes through the
    /// store's WAL anyway, where a second copy costs less.
    /// </summary>
    public int MinPendingObjectBytes { get; init; } = 64 << 10;

    /// <summary>
    /// The unit in which the store detects damage, and so the smallest part of a shard that is decoded by itself. Only
    /// tests change it.
    /// </summary>
    public int DamageBlockBytes { get; init; } = 4096;

    /// <summary>
    /// How long the rebuild of a shard is retried before it omits a block that cannot be decoded, if the shard has no
    /// other copy. Reads can fail for minutes while a controller is reset or a path fails over. Only tests change it.
    /// </summary>
    public long ReadErrorGraceMs { get; init; } = 300_000;

    /// <summary>The newest protocol version that this OSD supports. Only tests change it.</summary>
    public uint ProtocolVersion { get; init; } = Messages.PgProtocol.Newest;
}
