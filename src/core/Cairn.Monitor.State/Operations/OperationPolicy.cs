using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Operations;

/// <summary>
/// The leader's decisions about long operations: whether one may start, and when it can take its next step.
/// </summary>
public static class OperationPolicy
{
    /// <summary>Determines what an operation that is in progress does next.</summary>
    /// <param name="isShuttingDown">Whether an OSD that is down may still have its disk open.</param>
    public static OperationPlan Plan(
        MonitorState state,
        OperationRecord operation,
        ClusterObservation seen,
        Func<OsdId, bool> isShuttingDown
    )
    {
        OsdMap map = state.Map!;
        if (operation.Kind == OperationKind.RotateCa)
        {
            int step = map.Revocations.TrustedCas is { Next.IsEmpty: false } ? 1 : 2;
            return new(step / 3.0, $"step {step} of 3 is complete; run 'cairn auth rotate-ca' for the next one");
        }

        OsdId[] osds = OperationTable.GetOsds(map, operation);
        int left = CountPgs(osds, seen);
        double progress = Math.Min(
            0.99,
            operation.Phase == OperationPhase.Stopping
                ? 1
                : 1 - ((double)left / Math.Max(Math.Max(operation.Pgs, left), 1))
        );
        string? CheckDrained() =>
            SafeToDestroyChecker.Check(map, osds, seen.Pgs) is var verdict && verdict.Code == ErrorCode.OsdHasPgs
                ? $"{left} PG(s) still mapped to {string.Join(", ", osds)}"
                : verdict.Reason;
        OperationPlan StepUnless(string? blocker, OperationPhase phase) =>
            blocker is not null
                ? new(progress, blocker)
                : new(progress, "")
                {
                    Step = new Change
                    {
                        OperationStep = new() { Id = operation.Id, Phase = phase },
                        CheckedRevision = state.SafetyRevision,
                    },
                };

        if (
            (OperationHandler.FindHostChange(map, operation) ?? FindMonitor(map, operation.Host, osds, seen)) is
            { } change
        )
        {
            return new(progress, change);
        }

        if (operation.Phase == OperationPhase.Running)
        {
            // An OSD that fails while it is drained for replacement has nothing more to contribute. One in maintenance
            // will be back.
            bool hasFailed =
                operation.Kind == OperationKind.Replace
                && !osds.Any(o =>
                    map.IsUp(o) || state.InMaintenance.Contains(o) || state.GetOsdRecord(o).DownByCommand
                );
            return StepUnless(
                hasFailed ? null : CheckDrained(),
                operation.Kind == OperationKind.Drain ? OperationPhase.Completed : OperationPhase.Stopping
            );
        }

        if (osds.Where(map.IsUp).ToArray() is { Length: > 0 } running)
        {
            // Another OSD may have failed since the approval.
            return SafetyPolicy.CheckOkToStop(state, running, [], seen).Reason is { } unsafeReason
                ? new(progress, $"cannot stop {string.Join(", ", running)} yet: {unsafeReason}")
                : new(progress, $"{string.Join(", ", running)} still running") { OsdsToStop = running };
        }

        return StepUnless(
            osds.Where(isShuttingDown).ToArray() is [var closing, ..] ? $"{closing} is still shutting down"
                : operation.Kind != OperationKind.Replace ? CheckDrained()
                : osds is [var osd] && !map.GetOsd(osd)!.Destroyed ? DrainChecker.CheckDiscard(map, osd, seen.Pgs)
                : null,
            OperationPhase.Completed
        );
    }

    internal static ChangeResult? CheckStart(MonitorState state, Command command, ClusterObservation seen)
    {
        (OsdMap map, OperationStart start) = (state.Map!, command.OperationStart);
        OsdId[] osds = OperationHandler.SelectOsds(map, start);
        (start.Pgs, start.ZeroWeight) = ((uint)CountPgs(osds, seen), false);
        if (
            SafetyPolicy.TryApply(state, command) is not { } draft
            || ReferenceEquals(draft.Operations, state.Operations)
        )
        {
            return null;
        }

        if (FindMonitor(map, start.Host, osds, seen) is { } monitor)
        {
            return ChangeResult.Refused(
                ErrorCode.InUse,
                $"{monitor}, or remove only the OSDs with 'cairn osd retire {start.Host}'. Nothing was changed"
            );
        }

        if (start is { Kind: OperationKind.Replace, SkipDrain: false } && state.GetOsdRecord(osds[0]).DownByCommand)
        {
            return ChangeResult.Refused(
                ErrorCode.OsdDown,
                $"{osds[0]} was marked down by a command, and its disk may be healthy. Nothing was changed; let it rejoin so that it can "
                    + "be drained (see 'cairn health detail'), or use --now to replace it without draining"
            );
        }

        if (
            start is { Kind: OperationKind.Replace, SkipDrain: false }
            && !map.IsUp(osds[0])
            && state.InMaintenance.Contains(osds[0])
        )
        {
            return ChangeResult.Refused(
                ErrorCode.OsdDown,
                $"{osds[0]} is down for maintenance, and its disk may be healthy. Nothing was changed; start it so that it can be drained, "
                    + "or use --now to replace it without draining"
            );
        }

        if (start.Kind == OperationKind.Replace && (start.SkipDrain || !map.IsUp(osds[0])))
        {
            return
                map.IsUp(osds[0])
                && (
                    DrainChecker.CheckDiscard(map, osds[0], seen.Pgs)
                    ?? SafetyPolicy.CheckOkToStop(state, osds, [], seen).Reason
                )
                    is { } needed
                ? ChangeResult.Refused(
                    ErrorCode.UnsafeToStop,
                    $"cannot replace {osds[0]}: {needed}. Nothing was changed"
                )
                : null;
        }

        // CRUSH gives up on a PG after too many attempts hit an OSD that is out, which happens if that OSD has much of
        // the weight.
        if (
            start.Kind == OperationKind.Replace
            && DrainChecker.CheckPlacement(map, draft.Map, mustBecomeClean: true) is not null
        )
        {
            start.ZeroWeight = true;
            draft = SafetyPolicy.TryApply(state, command) ?? draft;
        }

        string? reason =
            (start.Kind == OperationKind.Drain && start.Force) || osds.Length == 0
                ? null
                : DrainChecker.CheckPlacement(map, draft.Map, start.Kind != OperationKind.Drain)
                    ?? DrainChecker.CheckCapacity(draft.Map, seen)
                    ?? SafetyPolicy.CheckTargets(state, draft.Map);
        string hint = start.Kind switch
        {
            OperationKind.Drain => "use --force to drain anyway",
            OperationKind.Replace => "use --now to skip draining and backfill the new disk from the other replicas",
            _ => "add more OSDs first",
        };
        return reason is null
            ? null
            : ChangeResult.Refused(ErrorCode.InsufficientCapacity, $"{reason}. Nothing was changed; {hint}");
    }

    /// <param name="host">The host that is to be removed, or an empty string.</param>
    private static string? FindMonitor(OsdMap map, string host, OsdId[] osds, ClusterObservation seen) =>
        host.Length > 0
        && seen.GetColocatedMonitors(map, osds).Concat(seen.GetMonitorsOnHost(host)).FirstOrDefault() is { } monitor
            ? $"cannot remove {host}: it hosts mon.{monitor}. Add a monitor on another host and run 'cairn mon rm {monitor}' first"
            : null;

    private static int CountPgs(OsdId[] osds, ClusterObservation seen) =>
        seen.Pgs.Count(v => v.Mapping.Acting.Any(osds.Contains) || v.Mapping.Up.Any(osds.Contains));
}

/// <summary>The status of an operation, and what the leader should do for it now.</summary>
/// <param name="Blocker">What the operation is waiting for, or empty.</param>
public sealed record OperationPlan(double Progress, string Blocker)
{
    public Change? Step { get; init; }

    public IReadOnlyList<OsdId> OsdsToStop { get; init; } = [];
}
