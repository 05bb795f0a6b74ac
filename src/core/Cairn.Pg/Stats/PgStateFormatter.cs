using System.Text;
using Cairn.Maps;
using Cairn.Pg.Intervals;
using Cairn.Pg.Leases;
using Cairn.Pg.Peering;
using Cairn.Pg.RecoveryControl;
using Cairn.Pg.Scrub;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Stats;

/// <summary>
/// Formats a PG's state with Ceph's names and in Ceph's order: <c>active+recovering+undersized+degraded</c>.
/// </summary>
internal static class PgStateFormatter
{
    /// <summary>
    /// Formats a PG's state for status output, such as "active+clean". The names are Ceph's, and appear in the order of
    /// the checks.
    /// </summary>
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
        bool isActive = pg.State is Active;
        bool wasEverActivated = pg.History.LastEpochStarted != Epoch.None;
        bool hasLostData = pg.State is Incomplete incomplete && incomplete.Loss != LossKind.None;
        var text = new StringBuilder();

        AppendIf(text, !isActive && !wasEverActivated && !hasLostData, "creating");
        AppendIf(text, isActive && pg.HasMinSize, "active");
        AppendIf(text, pg.State is Activating, "activating");
        AppendIf(text, isActive && pg.IsClean, "clean");
        if (isActive && coordinator.Work == RecoveryPhase.Recovery)
        {
            AppendRecoveryStates(text, coordinator);
        }

        AppendIf(text, pg.State is Down, "down");
        AppendIf(text, isActive && coordinator.IsWaitingForUnfound, "recovery_unfound");
        AppendIf(text, isUndersized, "undersized");
        AppendIf(text, isDegraded, "degraded");
        AppendIf(text, IsRemapped(pg.Interval), "remapped");
        AppendIf(text, scrub.IsScrubbing, "scrubbing");
        AppendIf(text, scrub.IsDeep, "deep");
        AppendIf(text, scrubErrors > 0, "inconsistent");
        AppendIf(text, IsPeering(pg.State), "peering");
        AppendIf(text, scrub.IsRepairing, "repair");
        if (isActive && coordinator.Work == RecoveryPhase.Backfill)
        {
            AppendBackfillStates(text, coordinator);
        }

        AppendIf(text, pg.State is Incomplete, "incomplete");
        if (isActive)
        {
            // "peered" replaces "active" if the PG has too few copies to serve I/O.
            AppendIf(text, !pg.HasMinSize, "peered");
            AppendIf(text, !lease.CanServe, "wait");
            AppendIf(text, lease.IsLaggy, "laggy");
        }

        return text.ToString();
    }

    private static void AppendRecoveryStates(StringBuilder text, RecoveryCoordinator coordinator)
    {
        AppendIf(text, !coordinator.IsReserved && !coordinator.IsTooFull, "recovery_wait");
        AppendIf(text, coordinator.IsReserved, "recovering");
        AppendIf(text, coordinator.IsTooFull, "recovery_toofull");
        AppendIf(text, coordinator.IsForced, "forced_recovery");
    }

    private static void AppendBackfillStates(StringBuilder text, RecoveryCoordinator coordinator)
    {
        AppendIf(text, !coordinator.IsReserved && !coordinator.IsTooFull, "backfill_wait");
        AppendIf(text, coordinator.IsReserved, "backfilling");
        AppendIf(text, coordinator.IsTooFull, "backfill_toofull");
    }

    private static bool IsRemapped(Interval interval) =>
        interval.Primary.IsValid && !interval.Up.AsSpan().SequenceEqual(interval.Acting.AsSpan());

    private static bool IsPeering(PeeringState state) =>
        state is GetInfo or VerifyLostCopies or GetLog or GetMissing or WaitUpThru or WaitActingChange or Reset;

    private static void AppendIf(StringBuilder text, bool condition, string word)
    {
        if (!condition)
        {
            return;
        }

        if (text.Length > 0)
        {
            text.Append('+');
        }

        text.Append(word);
    }
}
