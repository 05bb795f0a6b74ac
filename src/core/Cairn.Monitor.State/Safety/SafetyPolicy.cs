using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Safety;

/// <summary>
/// Decides whether a destructive command is safe. That depends on statistics which only the leader has, so the leader
/// checks the command and stamps it with <see cref="MonitorState.SafetyRevision"/>. Every destructive change increments
/// the revision, and a command with an outdated stamp is not applied but checked again. Two commands can therefore
/// never be approved on the basis of the same state.
/// </summary>
/// <remarks>
/// Most commands are judged by their effect: they are applied to a draft, and no PG may fall below min_size in it.
/// </remarks>
public static class SafetyPolicy
{
    /// <returns>
    /// Null if the command is not destructive; otherwise whether it has the flag that skips its check.
    /// </returns>
    public static bool? IsForced(Command c) =>
        c.ActionCase switch
        {
            Action.OsdOut => c.OsdOut.Force,
            Action.OsdIn => c.OsdIn.Force,
            Action.OsdDown => c.OsdDown.Force,
            Action.OsdReweight => c.OsdReweight.Force,
            Action.OsdDestroy => c.OsdDestroy.Confirm,
            Action.OsdRemove => c.OsdRemove.Confirm,
            Action.OsdLost or Action.AuthRevoke => true, // These affect OSDs only if they are confirmed.
            Action.OsdMaintenance when c.OsdMaintenance.Maintenance => c.OsdMaintenance.Force,
            Action.OperationStart => false,
            Action.OperationCancel => c.OperationCancel.Force,
            Action.MonRemove => false,
            Action.PoolRemove => c.PoolRemove.Confirm || c.PoolRemove.Force,
            Action.PoolSet when c.PoolSet.Variable is "size" or "min_size" or "crush_rule" or "pg_num" or "pgp_num" =>
                c.PoolSet.Force,
            Action.CrushAdd => c.CrushAdd.Force,
            Action.CrushCreateOrMove => c.CrushCreateOrMove.Force,
            Action.CrushMove => c.CrushMove.Force,
            Action.CrushLink => c.CrushLink.Force,
            Action.CrushReweightAll => c.CrushReweightAll.Force,
            Action.CrushWeightSetRemove => c.CrushWeightSetRemove.Force,
            Action.CrushRemove => c.CrushRemove.Force,
            Action.CrushReweight => c.CrushReweight.Force,
            Action.CrushReweightSubtree => c.CrushReweightSubtree.Force,
            Action.CrushSwapBuckets => c.CrushSwapBuckets.Force,
            Action.CrushSetDeviceClass => c.CrushSetDeviceClass.Force,
            Action.CrushRemoveDeviceClass => c.CrushRemoveDeviceClass.Force,
            Action.CrushSetTunables => c.CrushSetTunables.Force,
            Action.CrushWeightSetReweight => c.CrushWeightSetReweight.Force,
            Action.CrushSetMap => c.CrushSetMap.Force,
            _ when OnlyMovesPgs(c) => false,
            _ => null,
        };

    /// <summary>Checks a command, and completes it with the leader's decisions.</summary>
    /// <returns>The refusal, or null if the change can be proposed.</returns>
    public static ChangeResult? Check(MonitorState state, Change change, ClusterObservation seen)
    {
        Command command = change.Command;
        change.ClearCheckedRevision();
        if (IsForced(command) != false || state.Commands.Find(WireGuid.Read(command.Id)) is not null)
        {
            return null;
        }

        change.CheckedRevision = state.SafetyRevision;
        return command.ActionCase switch
        {
            Action.OsdDestroy => CheckNotNeeded(state.Map!, new OsdId(command.OsdDestroy.Osd), seen),
            Action.OsdRemove => CheckNotNeeded(state.Map!, new OsdId(command.OsdRemove.Osd), seen),
            Action.OsdMaintenance => CheckMaintenance(state, command.OsdMaintenance, seen),
            Action.OperationStart => OperationPolicy.CheckStart(state, command, seen),
            Action.MonRemove => CheckMonitorRemoval(state, command.MonRemove.Name, seen),
            Action.PoolRemove => CheckPoolRemoval(state, command.PoolRemove, seen),
            _ when OnlyMovesPgs(command) => CheckMove(state, change),
            _ => TryApply(state, command) is { } draft ? CheckEffect(state, draft, seen) : null,
        };
    }

    /// <summary>
    /// Checks and stamps a command that only moves PGs, such as a step of the balancer or the autoscaler.
    /// </summary>
    /// <returns>The refusal, or null if the change can be proposed.</returns>
    public static ChangeResult? CheckMove(MonitorState state, Change change)
    {
        change.CheckedRevision = state.SafetyRevision;
        return TryApply(state, change.Command) is { } draft && CheckTargets(state, draft.Map) is { } reason
            ? ChangeResult.Refused(
                ErrorCode.PlacementImpossible,
                $"{reason}. Nothing was changed; try again once these OSDs are back"
            )
            : null;
    }

    /// <summary>Whether a command was not applied because its stamp was outdated.</summary>
    public static bool MustCheckAgain(ChangeResult result) =>
        result is { Retry: true, Code: ErrorCode.ConcurrentChange };

    /// <summary>
    /// Checks whether OSDs and monitors can stop, in addition to those that may already stop at any moment.
    /// </summary>
    public static SafetyVerdict CheckOkToStop(
        MonitorState state,
        IReadOnlyCollection<OsdId> osds,
        IReadOnlyCollection<string> monitors,
        ClusterObservation seen
    )
    {
        OsdMap map = state.Map!;
        (OsdId[] inMaintenance, OsdId[] leaving) = (
            [.. state.InMaintenance.Except(osds)],
            [.. state.Operations.GetStopping(map).Except(osds)]
        );
        SafetyVerdict verdict = osds.Any(map.IsUp)
            ? OkToStopChecker.Check(map, [.. osds, .. inMaintenance, .. leaving], seen.Pgs)
            : SafetyVerdict.Safe;
        if (verdict.Reason is null && monitors.Count > 0)
        {
            verdict = QuorumSafetyChecker.Check(
                [.. seen.Monitors.Where(static m => !m.IsJoining).Select(static m => m.Name)],
                seen.Monitors.Where(static m => m.IsInQuorum).Select(static m => m.Name),
                [.. monitors.Union(seen.GetColocatedMonitors(map, inMaintenance))]
            );
        }

        return verdict.Reason is null
            ? verdict
            : verdict with
            {
                Reason = verdict.Reason + FormatStopping(map, inMaintenance, leaving),
            };
    }

    /// <returns>
    /// The draft with the command applied, or null if the state machine will refuse the command by itself.
    /// </returns>
    internal static Draft? TryApply(MonitorState state, Command command)
    {
        Draft draft = new(state, state.Map!, new Limits(), state.ActiveFeatureLevel);
        try
        {
            return CommandDispatcher.Apply(draft, command, "").Status == CommandStatus.Ok ? draft : null;
        }
        catch (CrushException)
        {
            return null;
        }
    }

    /// <summary>
    /// Returns the OSDs that CRUSH selects for each PG once all OSDs that can come back have done so.
    /// </summary>
    internal static Func<PgId, OsdId[]> GetEventualPlacement(OsdMap map)
    {
        OsdMap recovered = map with
        {
            Osds = [.. map.Osds.Select(static o => o is null ? null : o with { Up = !o.Destroyed })],
        };
        return pg => [.. recovered.MapPg(pg).Up.Where(static o => o.IsValid)];
    }

    /// <summary>
    /// Checks the OSDs that PGs would move to. A PG needs one that is up, or no primary can ask for its old replicas.
    /// Once it has moved, it needs min_size of them that are not about to stop.
    /// </summary>
    /// <returns>The problem, or null.</returns>
    internal static string? CheckTargets(MonitorState state, OsdMap after)
    {
        OsdMap before = state.Map!;
        (OsdId[] inMaintenance, OsdId[] leaving) = (
            [.. (state with { Map = after }).InMaintenance],
            [.. state.Operations.GetStopping(before)]
        );
        HashSet<OsdId> stopping = [.. inMaintenance, .. leaving];
        foreach (PgId pg in after.EnumeratePgs())
        {
            OsdId[] targets = [.. after.MapPg(pg).Up.Where(static o => o.IsValid)];
            (int staying, int min) = (targets.Count(o => !stopping.Contains(o)), after.Pools[pg.Pool].MinSize);
            if (staying >= min || (staying > 0 && staying == targets.Length))
            {
                continue;
            }

            // A PG that a split creates is compared with one of the existing PGs.
            PgId old = new(pg.Pool, pg.Seed % before.Pools[pg.Pool].PgNum);
            if (staying < before.MapPg(old).Up.Count(o => o.IsValid && !stopping.Contains(o)))
            {
                return targets.Length == 0
                    ? $"pg {pg} would be mapped only to OSDs that are down"
                    : $"pg {pg} would be mapped to only {staying} OSD(s) that keep running, which is below its pool's min_size of {min}"
                        + FormatStopping(before, inMaintenance, leaving);
            }
        }

        return null;
    }

    private static bool OnlyMovesPgs(Command command) =>
        command.ActionCase
            is Action.UpmapSet
                or Action.UpmapRemove
                or Action.UpmapItemsSet
                or Action.UpmapItemsRemove
                or Action.UpmapPlan
                or Action.CrushWeightSetCreate;

    private static ChangeResult? CheckEffect(MonitorState state, Draft draft, ClusterObservation seen)
    {
        (OsdMap before, OsdMap after) = (state.Map!, draft.Map);
        (OsdId[] inMaintenance, OsdId[] leaving) = (
            [.. state.InMaintenance],
            [.. state.Operations.GetStopping(before)]
        );
        OsdId[] joining = [.. (state with { Map = after }).InMaintenance.Except(inMaintenance).Except(leaving)];
        HashSet<OsdId> stopping = [.. inMaintenance, .. leaving, .. joining];
        (Func<PgId, OsdId[]> placedBefore, Func<PgId, OsdId[]> placedAfter) = (
            GetEventualPlacement(before),
            GetEventualPlacement(after)
        );

        // A PG that is short of complete replicas may depend on any OSD, including one that it is no longer mapped to.
        bool stopsOsd =
            joining.Any(before.IsUp)
            || Enumerable
                .Range(0, before.Osds.Length)
                .Select(static id => new OsdId(id))
                .Any(o => before.IsUp(o) && !after.IsUp(o) && !stopping.Contains(o));
        foreach (PgView view in seen.Pgs)
        {
            // While a PG is peering, its acting set may include empty OSDs. A new pool can be configured before it is
            // reported.
            int serving = (view.Stat is null && !stopsOsd ? view.Mapping.Acting : view.CompleteReplicas).Count(o =>
                after.IsUp(o) && !stopping.Contains(o)
            );
            (int minBefore, int min) = (before.Pools[view.Pg.Pool].MinSize, after.Pools[view.Pg.Pool].MinSize);
            int placed = placedAfter(view.Pg).Length;
            (ErrorCode code, string? problem) =
                serving < min && (stopsOsd || min > minBefore)
                    ? (
                        ErrorCode.UnsafeToStop,
                        $"({view.State}) would have {serving} replica(s) left that are known to be complete"
                            + FormatStopping(before, inMaintenance, leaving)
                    )
                : placed < min && placed - min < placedBefore(view.Pg).Length - minBefore
                    ? (ErrorCode.PlacementImpossible, $"would be mapped to only {placed} OSD(s)")
                : (default, null);
            if (problem is not null)
            {
                return ChangeResult.Refused(
                    code,
                    $"pg {view.Pg} {problem}, which is below its pool's min_size of {min}. Nothing was changed; use --force to "
                        + $"proceed"
                );
            }
        }

        (ErrorCode refusal, string? reason) = CheckTargets(state, after) is { } unavailable
            ? (ErrorCode.PlacementImpossible, unavailable)
            : (ErrorCode.InsufficientCapacity, DrainChecker.CheckCapacity(after, seen, before));
        return reason is null
            ? null
            : ChangeResult.Refused(refusal, $"{reason}. Nothing was changed; use --force to proceed");
    }

    // The state machine refuses an OSD that is up.
    private static ChangeResult? CheckNotNeeded(OsdMap map, OsdId osd, ClusterObservation seen) =>
        !map.IsUp(osd) && SafeToDestroyChecker.Check(map, [osd], seen.Pgs).Reason is { } reason
            ? ChangeResult.Refused(
                ErrorCode.UnsafeToDestroy,
                $"{reason}; wait until the OSD is safe to destroy, or pass --yes-i-really-mean-it"
            )
            : null;

    private static ChangeResult? CheckMaintenance(MonitorState state, OsdMaintenance command, ClusterObservation seen)
    {
        OsdMap map = state.Map!;
        OsdId[] osds = [.. command.Osds.Select(static id => new OsdId(id)).Where(o => map.GetOsd(o) is not null)];
        if (command.Release)
        {
            return
                osds.Where(o => map.GetOsd(o) is { Up: false, In: true, Destroyed: false }).ToArray()
                    is [var first, ..] down
                ? ChangeResult.Refused(
                    ErrorCode.OsdDown,
                    $"cannot exit maintenance mode: some OSDs are still down and would be marked out ({string.Join(", ", down)}); "
                        + $"wait for them with 'cairn wait osd {first.Value} up', or use --force"
                )
                : null;
        }

        // The state machine refuses the command if other OSDs enter maintenance after this check.
        command.AlreadyInMaintenance.Clear();
        command.AlreadyInMaintenance.AddRange(state.InMaintenance.Select(static osd => osd.Value));
        IEnumerable<OsdId> onHosts = OsdHostResolver
            .GetCrushHosts(map, osds)
            .SelectMany(host => map.Crush.Tree.GetDevicesUnder(map.Crush.Tree.FindBucket(host)!.Id))
            .Select(static id => new OsdId(id));
        OsdId[] requested = [.. osds.Union(onHosts)];
        SafetyVerdict verdict = CheckOkToStop(state, requested, [.. seen.GetColocatedMonitors(map, osds)], seen);
        return (verdict.Reason ?? CheckReturn(state, requested)) is not { } reason
            ? null
            : ChangeResult.Refused(
                verdict.Code == ErrorCode.PgUnavailable ? ErrorCode.PgUnavailable : ErrorCode.UnsafeToStop,
                $"{reason}. Nothing was changed; use --force to enter maintenance mode anyway"
            );
    }

    /// <summary>
    /// An OSD that is down may come back, and be marked in if it was marked out automatically. Its host would still be
    /// allowed to stop it.
    /// </summary>
    /// <returns>The problem, or null.</returns>
    private static string? CheckReturn(MonitorState state, OsdId[] requested)
    {
        OsdMap map = state.Map!;
        (OsdId[] inMaintenance, OsdId[] leaving) = (
            [.. state.InMaintenance.Except(requested)],
            [.. state.Operations.GetStopping(map)]
        );
        OsdId[] stopping = [.. requested, .. inMaintenance, .. leaving];
        OsdMap markedIn = map with
        {
            Osds =
            [
                .. map.Osds.Select(
                    (o, id) =>
                        o is { AutoOut: true } && stopping.Contains(new OsdId(id))
                            ? o with
                            {
                                Weight = OsdState.FullWeight,
                            }
                            : o
                ),
            ],
        };
        Func<PgId, OsdId[]> place = GetEventualPlacement(markedIn);
        return
            (stopping.All(markedIn.IsUp) && markedIn.Osds.SequenceEqual(map.Osds) ? [] : map.EnumeratePgs())
                .Select(pg => OkToStopChecker.CheckPlacement(map, pg, place(pg), requested, stopping))
                .FirstOrDefault(static p => p is not null)
                is { } problem
            ? problem + FormatStopping(map, inMaintenance, leaving)
            : null;
    }

    private static ChangeResult? CheckMonitorRemoval(MonitorState state, string name, ClusterObservation seen)
    {
        ObservedMonitor[] remaining = [.. seen.Monitors.Where(m => m.Name != name && !m.IsJoining)];
        SafetyVerdict verdict = QuorumSafetyChecker.Check(
            [.. remaining.Select(static m => m.Name)],
            remaining.Where(static m => m.IsInQuorum).Select(static m => m.Name),
            [.. seen.GetColocatedMonitors(state.Map!, state.InMaintenance)]
        );
        return verdict.Reason is null || seen.Monitors.Count(static m => !m.IsJoining) == remaining.Length
            ? null
            : ChangeResult.Refused(
                ErrorCode.QuorumAtRisk,
                $"cannot remove mon.{name} while a monitor's host is in maintenance mode: {verdict.Reason}"
            );
    }

    private static ChangeResult? CheckPoolRemoval(MonitorState state, PoolRemove command, ClusterObservation seen)
    {
        // The state machine has more specific refusals for the other cases, such as a pool with volumes.
        if (
            command.ConfirmName != command.Name
            || state.Map!.FindPool(command.Name) is not { } pool
            || pool.Flags.HasFlag(PoolFlags.NoDelete)
            || state.Volumes.Pools.GetValueOrDefault(pool.Id) is { Volumes.IsEmpty: false }
        )
        {
            return null;
        }

        long objects =
            seen.Pgs.Where(v => v.Pg.Pool == pool.Id).Sum(static v => (long)(v.Stat?.Objects ?? 0))
            - (pool.Flags.HasFlag(PoolFlags.VolumeCatalog) ? 1 : 0); // The empty volume directory.
        return objects <= 0 && command.ListedEmpty
            ? null
            : ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"pool '{pool.Name}' {(objects > 0 ? $"contains {objects} object(s)" : "may contain objects")}; "
                    + "use --yes-i-really-mean-it to delete them permanently"
            );
    }

    private static string FormatStopping(OsdMap map, OsdId[] inMaintenance, OsdId[] leaving) =>
        (
            inMaintenance.Length == 0
                ? ""
                : $" (already in maintenance mode: {string.Join(", ", OsdHostResolver.GetCrushHosts(map, inMaintenance))})"
        ) + (leaving.Length == 0 ? "" : $" (already being replaced or removed: {string.Join(", ", leaving)})");
}
