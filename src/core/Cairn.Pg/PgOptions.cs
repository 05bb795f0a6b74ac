using Cairn.Pg.Ops;
using Cairn.Pg.Scrub;

namespace Cairn.Pg;

/// <summary>
/// Numbers that a PG goes by. <see cref="Limits"/> and <see cref="RecoveryMaxActive"/> are an operator's to set; the others have Ceph's
/// names, and mostly its defaults.
/// </summary>
public sealed record PgOptions
{
    /// <summary><c>osd_min_pg_log_entries</c>: log entries kept when clean. More lets an OSD be away longer without a backfill.</summary>
    public int LogEntriesMin { get; init; } = 500;

    /// <summary>
    /// <c>osd_max_pg_log_entries</c>: kept at most while some copy is behind, if <see cref="LogBytesMax"/> lets it, and one message takes
    /// them.
    /// </summary>
    public int LogEntriesMax { get; init; } = 500_000;

    /// <summary>
    /// Memory for the logs of all PGs of an OSD while some copy is behind: one that returns before the log has forgotten where it stood
    /// needs no backfill. 128 MiB last for two minutes of 10,000 writes a second.
    /// </summary>
    public long LogBytesMax { get; init; } = 128L << 20;

    /// <summary><c>osd_pg_log_trim_min</c>: the log is trimmed in batches, so that one range removal serves many writes.</summary>
    public int LogTrimBatch { get; init; } = 100;

    /// <summary><c>osd_pg_log_dups_tracked</c>: how many request ids are remembered, including those in the log.</summary>
    public int DupsTracked { get; init; } = 3000;

    /// <summary>
    /// Short, since a killed primary's lease is what clients wait for, for a second at most with all else; renewed only while reads come.
    /// </summary>
    public long ReadLeaseMs { get; init; } = 600;

    /// <summary>Unanswered messages to peers are sent again after this long: a broken connection may have lost them.</summary>
    public long ResendMs { get; init; } = 1000;

    /// <summary>
    /// <c>osd_force_auth_primary_missing_objects</c>: a copy that is to be the primary, and lacks more changes, lets another lead until it
    /// has them.
    /// </summary>
    public int PrimaryBehindMax { get; init; } = 100;

    /// <summary>
    /// Objects of the PG recovered at a time, and backfilled to each copy: its part of what <c>osd_recovery_max_active</c> allows the OSD.
    /// </summary>
    public int RecoveryMaxActive { get; init; } = 3;

    /// <summary><c>osd_recovery_max_chunk</c>, bytes of a large object sent at a time.</summary>
    public int RecoveryChunkBytes { get; init; } = 4 << 20;

    /// <summary><c>osd_backfill_scan_max</c>: objects in one digest of a backfill target.</summary>
    public int BackfillScanMax { get; init; } = 512;

    /// <summary>
    /// How many objects are backfilled before the target stores <c>last_backfill</c> again. This bounds the work that a restart repeats.
    /// </summary>
    public int BackfillNoteEvery { get; init; } = 128;

    /// <summary><c>osd_backfill_retry_interval</c> after a target refused (too full), ms.</summary>
    public long BackfillRetryMs { get; init; } = 10_000;

    /// <summary>The most client operations that may wait in one PG. The shell's budgets normally keep the number lower.</summary>
    public int WaitingOpsMax { get; init; } = 100_000;

    /// <summary>When scheduled scrubs start.</summary>
    public ScrubTimes ScrubTimes { get; init; } = new();

    /// <summary>The limits on client operations.</summary>
    public OpLimits Limits { get; init; } = OpLimits.Default;
}
