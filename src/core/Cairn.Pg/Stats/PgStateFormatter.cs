using System.Text;
using Cairn.Maps;
using Cairn.Pg.Leases;
using Cairn.Pg.Peering;
using Cairn.Pg.RecoveryControl;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Stats;

/// <summary>
/// Formats a PG's state with Ceph's names and in Ceph's order: <c>active+recovering+undersized+degraded</c>.
/// </summary>
internal static class PgStateFormatter
{
    public static string Format(
        PgContext pg,
        ReadLease lease,
        RecoveryCoordinator coordinator,
        Scrubber scrub,
        bool isDegraded,
        bool isUndersized,
        int scrubErrors
    )
    {
        var text = new StringBuilder();
        void Add(bool condition, string word)
        {
            if (condition)
            {
                text.Append(text.Length == 0 ? "" : "+").Append(word);
            }
        }

        bool isActive = pg.State is Active;
        Add(pg.State is not Active && pg.History.LastEpochStarted == Epoch.None, "creating");
        Add(pg.State is Active && pg.HasMinSize, "active");
        Add(pg.State is Activating, "activating");
        Add(isActive && pg.IsClean, "clean");
        Add(
            isActive && coordinator.Work == RecoveryPhase.Recovery && !coordinator.IsReserved && !coordinator.IsTooFull,
            "recovery_wait"
        );
        Add(isActive && coordinator.Work == RecoveryPhase.Recovery && coordinator.IsReserved, "recovering");
        Add(isActive && coordinator.Work == RecoveryPhase.Recovery && coordinator.IsTooFull, "recovery_toofull");
        Add(isActive && coordinator.IsForced && coordinator.Work == RecoveryPhase.Recovery, "forced_recovery");
        Add(pg.State is Down, "down");
        Add(isActive && coordinator.IsWaitingForUnfound, "recovery_unfound");
        Add(isUndersized, "undersized");
        Add(isDegraded, "degraded");
        Add(
            pg.Interval.Primary.IsValid && !pg.Interval.Up.AsSpan().SequenceEqual(pg.Interval.Acting.AsSpan()),
            "remapped"
        );
        Add(scrub.IsScrubbing, "scrubbing");
        Add(scrub.IsDeep, "deep");
        Add(scrubErrors > 0, "inconsistent");
        Add(pg.State is GetInfo or GetLog or GetMissing or WaitUpThru or WaitActingChange or Reset, "peering");
        Add(scrub.IsRepairing, "repair");
        Add(
            isActive && coordinator.Work == RecoveryPhase.Backfill && !coordinator.IsReserved && !coordinator.IsTooFull,
            "backfill_wait"
        );
        Add(isActive && coordinator.Work == RecoveryPhase.Backfill && coordinator.IsReserved, "backfilling");
        Add(isActive && coordinator.Work == RecoveryPhase.Backfill && coordinator.IsTooFull, "backfill_toofull");
        Add(pg.State is Incomplete, "incomplete");
        Add(isActive && !pg.HasMinSize, "peered");
        Add(isActive && !lease.CanServe, "wait");
        Add(isActive && lease.IsLaggy, "laggy");
        return text.ToString();
    }
}
