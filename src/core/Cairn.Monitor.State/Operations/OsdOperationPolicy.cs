using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Operations;

/// <summary>
/// The leader's decisions about long operations: whether one may start, and when it can take its next step.
/// </summary>
public static class OsdOperationPolicy
{
    /// <summary>The highest progress that is shown for an operation that has not completed.</summary>
    private const double MaxProgress = 0.99;

    /// <summary>
    /// Determines what an operation that is in progress does next: it waits, stops its OSDs, or enters its next phase.
    /// </summary>
    /// <param name="isShuttingDown">Whether an OSD that is down may still have its disk open.</param>
    public static OperationPlan Plan(
        MonitorState state,
        OperationRecord operation,
        ClusterObservation seen,
        Func<OsdId, bool> isShuttingDown
    )
    {
        OsdMap map = state.RequireMap();
        if (operation.Kind == OperationKind.RotateCa)
        {
            return PlanCaRotation(map);
        }

        OsdId[] osds = OperationTable.GetOsds(map, operation);
        int pgsLeft = CountPgs(osds, seen);
        if (operation.IsHalted)
        {
            return new OperationPlan(GetProgress(operation, pgsLeft), operation.Outcome);
        }

        string? hostBlocker = FindHostRemovalBlocker(map, operation, osds, seen);
        if (hostBlocker is not null)
        {
            return new OperationPlan(GetProgress(operation, pgsLeft), hostBlocker);
        }

        // In the Running phase, data moves off the OSDs. A drain ends there, and all other kinds then stop the OSDs.
        bool isDraining = operation.Phase == OperationPhase.Running;
        if (isDraining)
        {
            return PlanDrainPhase(state, operation, osds, pgsLeft, seen);
        }

        return PlanStoppingPhase(state, operation, osds, pgsLeft, seen, isShuttingDown);
    }

    /// <summary>
    /// Returns the reason why a host cannot be removed now: its set of OSDs has changed, or a monitor runs on it.
    /// Returns null if there is none, or if the operation does not remove a host.
    /// </summary>
    private static string? FindHostRemovalBlocker(
        OsdMap map,
        OperationRecord operation,
        OsdId[] osds,
        ClusterObservation seen
    ) => OsdOperationHandler.FindHostChange(map, operation) ?? CheckNoMonitorOnHost(map, operation.Host, osds, seen);

    /// <summary>Waits until the operation's OSDs are drained, and then moves it to its next phase.</summary>
    private static OperationPlan PlanDrainPhase(
        MonitorState state,
        OperationRecord operation,
        OsdId[] osds,
        int pgsLeft,
        ClusterObservation seen
    )
    {
        double progress = GetProgress(operation, pgsLeft);

        // A disk that fails while it is drained for replacement has nothing more to contribute, so the wait ends.
        bool skipsWait = HasReplacedOsdFailed(state, operation, osds);
        string? drainBlocker = skipsWait ? null : CheckDrained(state.RequireMap(), osds, pgsLeft, seen);
        if (drainBlocker is not null)
        {
            return new OperationPlan(progress, drainBlocker);
        }

        bool isOnlyDrain = operation.Kind == OperationKind.Drain;
        OperationPhase next = isOnlyDrain ? OperationPhase.Completed : OperationPhase.Stopping;
        return PlanStep(state, operation, next, progress);
    }

    /// <summary>Stops the operation's OSDs, and completes it once they can safely be destroyed or removed.</summary>
    private static OperationPlan PlanStoppingPhase(
        MonitorState state,
        OperationRecord operation,
        OsdId[] osds,
        int pgsLeft,
        ClusterObservation seen,
        Func<OsdId, bool> isShuttingDown
    )
    {
        OsdMap map = state.RequireMap();
        double progress = GetProgress(operation, pgsLeft);

        OsdId[] running = [.. osds.Where(map.IsUp)];
        if (running.Length > 0)
        {
            return PlanStop(state, operation, running, seen, progress);
        }

        // An OSD that is marked down may still have its disk open.
        OsdId[] shuttingDown = [.. osds.Where(isShuttingDown)];
        if (shuttingDown.Length > 0)
        {
            return new OperationPlan(progress, $"{shuttingDown[0]} is still shutting down");
        }

        // Completing the operation destroys or removes the OSDs, so their data must no longer be needed.
        string? dataBlocker =
            operation.Kind == OperationKind.Replace
                ? CheckReplaceable(map, osds, seen)
                : CheckDrained(map, osds, pgsLeft, seen);
        if (dataBlocker is not null)
        {
            return new OperationPlan(progress, dataBlocker);
        }

        Draft draft = new(state, map, new Limits(), state.ActiveFeatureLevel);
        ChangeResult? keyInUse = OsdOperationHandler.CheckHostKeyIsUnused(draft, operation.Kind, operation.Host);
        if (keyInUse is not null)
        {
            return new OperationPlan(progress, keyInUse.Message);
        }

        return PlanStep(state, operation, OperationPhase.Completed, progress);
    }

    /// <summary>
    /// Checks whether an operation can start, and fills in the fields of the command that the leader decides: the
    /// number of PGs on its OSDs, and whether a replacement also needs a CRUSH weight of zero.
    /// </summary>
    /// <returns>The refusal, or null if the command can be proposed.</returns>
    internal static ChangeResult? CheckStart(MonitorState state, Command command, ClusterObservation seen)
    {
        OsdMap map = state.RequireMap();
        OperationStart start = command.OperationStart;
        OsdId[] osds = OsdOperationHandler.SelectOsds(map, start);
        start.Pgs = (uint)CountPgs(osds, seen);
        start.ZeroWeight = false;

        // A failed trial run means that the state machine will refuse the command by itself, so it can be proposed.
        Draft? trial = SafetyPolicy.TryApply(state, command);
        if (trial is null)
        {
            return null;
        }

        // Repeating the request for an operation that is in progress leaves the table of operations untouched.
        bool isAlreadyInProgress = ReferenceEquals(trial.Operations, state.Operations);
        if (isAlreadyInProgress)
        {
            return null;
        }

        // For a replacement, this may also set ZeroWeight.
        return PrepareNewOperation(state, command, osds, trial.Map, seen);
    }

    /// <summary>
    /// Checks that an operation removes no host that runs a monitor, and that the data of its OSDs can be drained or
    /// discarded. For a replacement, it may also set <c>ZeroWeight</c> in the command.
    /// </summary>
    /// <param name="trialMap">The map after a trial run of the command.</param>
    /// <returns>The refusal, or null if the operation can start.</returns>
    private static ChangeResult? PrepareNewOperation(
        MonitorState state,
        Command command,
        OsdId[] osds,
        OsdMap trialMap,
        ClusterObservation seen
    )
    {
        OsdMap map = state.RequireMap();
        OperationStart start = command.OperationStart;
        string? monitorBlocker = CheckNoMonitorOnHost(map, start.Host, osds, seen);
        if (monitorBlocker is not null)
        {
            return ChangeResult.Refused(
                ErrorCode.InUse,
                $"{monitorBlocker}, or remove only the OSDs with 'cairn osd retire {start.Host}'. Nothing was changed"
            );
        }

        if (start.Kind == OperationKind.Replace)
        {
            // A replacement has exactly one OSD.
            return PrepareReplacement(state, command, osds[0], trialMap, seen);
        }

        // A forced drain skips the check that the other OSDs can take the data. A host without OSDs has no data.
        bool isForcedDrain = start.Kind == OperationKind.Drain && start.Force;
        if (isForcedDrain || osds.Length == 0)
        {
            return null;
        }

        return CheckRemainingOsds(state, trialMap, start.Kind, seen);
    }

    /// <summary>
    /// Checks that an OSD can be replaced, with or without first draining its data to other OSDs. For a drain, it also
    /// sets <c>ZeroWeight</c> in the command if marking the OSD out is not enough.
    /// </summary>
    /// <param name="trialMap">The map after a trial run of the command.</param>
    /// <returns>The refusal, or null if the replacement can start.</returns>
    private static ChangeResult? PrepareReplacement(
        MonitorState state,
        Command command,
        OsdId osd,
        OsdMap trialMap,
        ClusterObservation seen
    )
    {
        OperationStart start = command.OperationStart;

        // Unless the caller has asked to skip the drain, an OSD that was stopped on purpose is refused.
        if (!start.SkipDrain)
        {
            ChangeResult? refusal = CheckNotDownOnPurpose(state, osd);
            if (refusal is not null)
            {
                return refusal;
            }
        }

        // The drain is skipped on request, and also whenever the OSD is down.
        if (OsdOperationHandler.SkipsDrain(state.RequireMap(), start, [osd]))
        {
            return CheckReplaceWithoutDrain(state, osd, seen);
        }

        OsdMap drainingMap = SetZeroWeightIfNeeded(state, command, trialMap);
        return CheckRemainingOsds(state, drainingMap, start.Kind, seen);
    }

    /// <summary>
    /// Sets <c>ZeroWeight</c> in a replacement if marking its OSD out is not enough. CRUSH still picks an OSD that is
    /// out and then retries, and gives up on a PG if that happens too often. With a weight of zero, it is not picked.
    /// </summary>
    /// <returns>The map after a trial run of the final command.</returns>
    private static OsdMap SetZeroWeightIfNeeded(MonitorState state, Command command, OsdMap trialMap)
    {
        string? placementProblem = DrainChecker.CheckPlacement(state.RequireMap(), trialMap, mustBecomeClean: true);
        if (placementProblem is null)
        {
            return trialMap;
        }

        command.OperationStart.ZeroWeight = true;

        // If the changed command cannot be applied, the first map stays, and the caller's check reports its problem.
        Draft? secondTrial = SafetyPolicy.TryApply(state, command);
        return secondTrial?.Map ?? trialMap;
    }

    private static OperationPlan PlanCaRotation(OsdMap map)
    {
        bool hasNextCa = map.Revocations.TrustedCas is { Next.IsEmpty: false };
        int step = hasNextCa ? 1 : 2;
        return new OperationPlan(
            Progress: step / 3.0,
            Blocker: $"step {step} of 3 is complete; run 'cairn auth rotate-ca' for the next one"
        );
    }

    /// <summary>Returns the plan that moves an operation to its next phase.</summary>
    private static OperationPlan PlanStep(
        MonitorState state,
        OperationRecord operation,
        OperationPhase next,
        double progress
    )
    {
        Change step = new()
        {
            OperationStep = new OperationStep { Id = operation.Id, Phase = next },
            CheckedRevision = state.SafetyRevision,
        };
        return new OperationPlan(progress, Blocker: "") { Step = step };
    }

    /// <summary>
    /// Returns the plan that stops the OSDs if that is still safe. Another OSD may have failed since the operation was
    /// approved, and the administrator may have started these again because a PG needs them.
    /// </summary>
    private static OperationPlan PlanStop(
        MonitorState state,
        OperationRecord operation,
        OsdId[] running,
        ClusterObservation seen,
        double progress
    )
    {
        string names = string.Join(", ", running);
        string? reason = SafetyPolicy.CheckOkToStop(state, running, monitors: [], seen).Reason;
        reason ??=
            operation.Kind == OperationKind.Replace
                ? DrainChecker.CheckDiscard(state.RequireMap(), running[0], seen.Pgs)
                : SafeToDestroyChecker.Check(state.RequireMap(), running, seen.Pgs).Reason;
        if (reason is not null)
        {
            return new OperationPlan(progress, $"cannot stop {names} yet: {reason}");
        }

        return new OperationPlan(progress, $"{names} still running") { OsdsToStop = running };
    }

    /// <summary>Returns the fraction of the PGs that have left the operation's OSDs.</summary>
    private static double GetProgress(OperationRecord operation, int pgsLeft)
    {
        if (operation.Phase == OperationPhase.Stopping)
        {
            return MaxProgress;
        }

        long totalPgs = Math.Max(operation.Pgs, pgsLeft);
        double fractionLeft = (double)pgsLeft / Math.Max(totalPgs, 1);
        return Math.Min(MaxProgress, 1 - fractionLeft);
    }

    /// <summary>
    /// Whether an OSD has failed while it was drained for replacement, and therefore has nothing more to contribute. An
    /// OSD that is in maintenance, was marked down by a command or is held has not failed, and can come back.
    /// </summary>
    private static bool HasReplacedOsdFailed(MonitorState state, OperationRecord operation, OsdId[] osds)
    {
        bool MayBeHealthy(OsdId osd) =>
            state.RequireMap().GetOsd(osd) is { Up: true } or { IsHeld: true }
            || state.InMaintenance.Contains(osd)
            || state.GetOsdRecord(osd).DownByCommand;

        return operation.Kind == OperationKind.Replace && !osds.Any(MayBeHealthy);
    }

    /// <summary>Returns the reason why the data of the OSDs may still be needed, or null if they are drained.</summary>
    private static string? CheckDrained(OsdMap map, OsdId[] osds, int pgsLeft, ClusterObservation seen)
    {
        SafetyVerdict verdict = SafeToDestroyChecker.Check(map, osds, seen.Pgs);
        if (verdict.Code == ErrorCode.OsdHasPgs)
        {
            return $"{pgsLeft} PG(s) still mapped to {string.Join(", ", osds)}";
        }

        return verdict.Reason;
    }

    /// <summary>Returns the reason why the stopped OSD of a replacement cannot be destroyed yet, or null.</summary>
    private static string? CheckReplaceable(OsdMap map, OsdId[] osds, ClusterObservation seen)
    {
        // The OSD may have been removed or destroyed in the meantime.
        if (osds.Length != 1 || map.GetOsd(osds[0])!.Destroyed)
        {
            return null;
        }

        // The administrator has given up this disk's data. Its PGs may be unable to become active without a new disk.
        OsdId osd = osds[0];
        if (map.GetOsd(osd)!.IsMarkedLost)
        {
            return null;
        }

        string? dependency = DrainChecker.CheckDiscard(map, osd, seen.Pgs);
        if (dependency is null)
        {
            return null;
        }

        return $"{dependency}; if this persists, start {osd} or the other OSDs that are down, or, if its disk is "
            + $"permanently lost, give up its data with 'cairn osd lost {osd.Value} --yes-i-really-mean-it'";
    }

    /// <summary>
    /// Refuses to replace an OSD that is down on purpose. It would be replaced without a drain, although its disk may
    /// be healthy.
    /// </summary>
    private static ChangeResult? CheckNotDownOnPurpose(MonitorState state, OsdId osd)
    {
        if (state.GetOsdRecord(osd).DownByCommand)
        {
            return ChangeResult.Refused(
                ErrorCode.OsdDown,
                $"{osd} was marked down by a command, and its disk may be healthy. Nothing was changed; "
                    + "let it rejoin so that it can be drained (see 'cairn health detail'), "
                    + "or use --now to replace it without draining"
            );
        }

        if (state.RequireMap().GetOsd(osd) is { IsKeptDown: true })
        {
            return ChangeResult.Refused(
                ErrorCode.OsdDown,
                $"{osd} is kept down because it cannot reach other OSDs, and its disk may be healthy. Nothing was "
                    + "changed; repair the network so that it can be drained, or use --now to replace it without draining"
            );
        }

        if (state.RequireMap().GetOsd(osd) is { SlowDisk: SlowDiskState.Held })
        {
            return ChangeResult.Refused(
                ErrorCode.OsdDown,
                $"{osd} is kept down because its disk is slow, but its data is intact. Nothing was changed; "
                    + "wait until its PGs have recovered on other OSDs, or use --now to replace it without waiting"
            );
        }

        if (!state.RequireMap().IsUp(osd) && state.InMaintenance.Contains(osd))
        {
            return ChangeResult.Refused(
                ErrorCode.OsdDown,
                $"{osd} is down for maintenance, and its disk may be healthy. Nothing was changed; "
                    + "start it so that it can be drained, or use --now to replace it without draining"
            );
        }

        return null;
    }

    /// <summary>Refuses to stop and replace a running OSD without a drain if a PG still needs it.</summary>
    private static ChangeResult? CheckReplaceWithoutDrain(MonitorState state, OsdId osd, ClusterObservation seen)
    {
        OsdMap map = state.RequireMap();
        if (!map.IsUp(osd))
        {
            return null;
        }

        string? reason = DrainChecker.CheckDiscard(map, osd, seen.Pgs);
        reason ??= SafetyPolicy.CheckOkToStop(state, [osd], monitors: [], seen).Reason;
        if (reason is null)
        {
            return null;
        }

        return ChangeResult.Refused(ErrorCode.UnsafeToStop, $"cannot replace {osd}: {reason}. Nothing was changed");
    }

    /// <summary>Refuses to drain OSDs if the remaining ones cannot take over their PGs.</summary>
    /// <param name="after">The map in which the drain has begun.</param>
    private static ChangeResult? CheckRemainingOsds(
        MonitorState state,
        OsdMap after,
        OperationKind kind,
        ClusterObservation seen
    )
    {
        string? reason = DrainChecker.CheckPlacement(
            state.RequireMap(),
            after,
            mustBecomeClean: kind != OperationKind.Drain
        );
        reason ??= CapacityChecker.Check(after, seen);
        reason ??= SafetyPolicy.CheckTargets(state, after);
        if (reason is null)
        {
            return null;
        }

        string hint = kind switch
        {
            OperationKind.Drain => "use --force to drain anyway",
            OperationKind.Replace => "use --now to skip draining and backfill the new disk from the other replicas",
            _ => "add more OSDs first",
        };
        return ChangeResult.Refused(ErrorCode.InsufficientCapacity, $"{reason}. Nothing was changed; {hint}");
    }

    /// <summary>Returns a message if a monitor runs on the host that is to be removed, and otherwise null.</summary>
    /// <param name="host">The host that is to be removed, or an empty string.</param>
    private static string? CheckNoMonitorOnHost(OsdMap map, string host, OsdId[] osds, ClusterObservation seen)
    {
        if (host.Length == 0)
        {
            return null;
        }

        string? monitor = seen.GetColocatedMonitors(map, osds).FirstOrDefault();
        monitor ??= seen.GetMonitorsOnHost(host).FirstOrDefault();
        if (monitor is null)
        {
            return null;
        }

        return $"cannot remove {host}: it hosts mon.{monitor}. "
            + $"Add a monitor on another host and run 'cairn mon rm {monitor}' first";
    }

    /// <summary>Counts the PGs whose up set or acting set includes one of the OSDs.</summary>
    private static int CountPgs(OsdId[] osds, ClusterObservation seen) =>
        seen.Pgs.Count(v => v.Mapping.Acting.Any(osds.Contains) || v.Mapping.Up.Any(osds.Contains));
}

/// <summary>The status of an operation, and what the leader should do for it now.</summary>
/// <param name="Blocker">What the operation is waiting for, or empty.</param>
public sealed record OperationPlan(double Progress, string Blocker)
{
    public Change? Step { get; init; }

    public IReadOnlyList<OsdId> OsdsToStop { get; init; } = [];

    /// <summary>Returns the progress report from which the leader judges whether the operation has stalled.</summary>
    public OperationReport ToReport(OperationRecord operation, ClusterObservation seen)
    {
        // A large PG takes long to move, so any recovery counts as progress, and so does a new phase.
        long recoveredBytes = seen.Pgs.Sum(static pg => (long)(pg.Stat?.RecoveredBytes ?? 0));
        return new OperationReport
        {
            Progress = Progress,
            Steps = (ulong)recoveredBytes + (ulong)operation.Phase,
            WaitReason = Blocker,
        };
    }
}
