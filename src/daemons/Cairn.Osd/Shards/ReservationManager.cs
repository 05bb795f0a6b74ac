using Cairn.Maps;
using Cairn.Pg;
using Cairn.Pg.Inputs;
using Cairn.Pg.Reservations;

namespace Cairn.Osd.Shards;

/// <summary>
/// Limits how many of the OSD's PGs may recover, backfill, scrub or remove objects concurrently. All shards share these
/// limits.
/// </summary>
internal sealed class ReservationManager(ShardSet shards, int maxBackfills)
{
    /// <summary>
    /// Source: Ceph, <c>osd_max_scrubs</c> before Reef. One scrub reads a disk as fast as is acceptable alongside
    /// client I/O.
    /// </summary>
    private const int MaxScrubs = 1;

    /// <summary>
    /// Removing volumes is not urgent. A single PG also leaves the disk idle three quarters of the time.
    /// </summary>
    private const int MaxRemovals = 1;

    private readonly Lock _lock = new();
    private readonly Reserver _local = new(maxBackfills);
    private readonly Reserver _remote = new(maxBackfills);
    private readonly Reserver _scrubs = new(MaxScrubs);
    private readonly Reserver _removals = new(MaxRemovals);

    public void Request(PgId pg, ReservationKind kind, int priority)
    {
        lock (_lock)
        {
            IReadOnlyList<ReservationChange> changes = GetReserver(kind).Request(pg, priority);
            NotifyChanges(kind, changes);
        }
    }

    public void Release(PgId pg, ReservationKind kind)
    {
        lock (_lock)
        {
            IReadOnlyList<ReservationChange> changes = GetReserver(kind).Release(pg);
            NotifyChanges(kind, changes);
        }
    }

    /// <summary>Changes how many PGs may recover at a time.</summary>
    public void SetMaxBackfills(int maxBackfills)
    {
        lock (_lock)
        {
            IReadOnlyList<ReservationChange> localChanges = _local.Resize(maxBackfills);
            NotifyChanges(ReservationKind.Local, localChanges);

            IReadOnlyList<ReservationChange> remoteChanges = _remote.Resize(maxBackfills);
            NotifyChanges(ReservationKind.Remote, remoteChanges);
        }
    }

    private Reserver GetReserver(ReservationKind kind) =>
        kind switch
        {
            ReservationKind.Local => _local,
            ReservationKind.Remote => _remote,
            ReservationKind.Scrub => _scrubs,
            ReservationKind.Removal => _removals,
            _ => throw new ArgumentOutOfRangeException(nameof(kind), kind, "unknown reservation kind"),
        };

    /// <summary>Posts each grant or revocation to the shard of its PG. The caller holds the lock.</summary>
    private void NotifyChanges(ReservationKind kind, IReadOnlyList<ReservationChange> changes)
    {
        foreach (ReservationChange change in changes)
        {
            PgInput input = change.Granted ? new ReservationGranted(kind) : new ReservationRevoked(kind);
            shards.GetShard(change.Pg).Post(new PgInputWorkItem(change.Pg, input));
        }
    }
}
