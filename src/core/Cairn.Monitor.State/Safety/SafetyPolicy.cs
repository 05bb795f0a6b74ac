using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Losses;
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
/// Most commands are judged by their effect: they are applied to a draft, and no PG may fall below min_size in it. See
/// <see cref="CommandEffectChecker"/>.
/// </remarks>
public static class SafetyPolicy
{
    /// <summary>What the leader must do about a command before it proposes it.</summary>
    private enum SafetyClass
    {
        /// <summary>The command is not destructive.</summary>
        Harmless,

        /// <summary>The command is destructive, and must pass a safety check.</summary>
        Checked,

        /// <summary>The command is destructive, but its sender has accepted the risk, so it is not checked.</summary>
        Forced,
    }

    /// <summary>Classifies a command for the leader's safety check.</summary>
    /// <returns>
    /// Null if the command is not destructive; otherwise whether it has the flag that skips its check.
    /// </returns>
    public static bool? IsForced(Command command) =>
        Classify(command) switch
        {
            SafetyClass.Harmless => null,
            SafetyClass.Checked => false,
            _ => true,
        };

    /// <summary>
    /// Decides whether a command needs a safety check. Most destructive commands do, unless their sender has set a flag
    /// that forces them.
    /// </summary>
    private static SafetyClass Classify(Command command)
    {
        // Moving PGs can leave them without running OSDs, and these commands have no flag to skip the check.
        if (OnlyMovesPgs(command))
        {
            return SafetyClass.Checked;
        }

        return command.ActionCase switch
        {
            // These commands are always checked.
            Action.OperationStart or Action.MonRemove or Action.LossAccept => SafetyClass.Checked,

            // These commands can harm an OSD only with a confirmation, and a confirmation skips the check.
            Action.OsdLost or Action.AuthRevoke => SafetyClass.Forced,

            Action.OsdOut => CheckedUnless(command.OsdOut.Force),
            Action.OsdIn => CheckedUnless(command.OsdIn.Force),
            Action.OsdDown => CheckedUnless(command.OsdDown.Force),
            Action.OsdReweight => CheckedUnless(command.OsdReweight.Force),
            Action.OsdDestroy => CheckedUnless(command.OsdDestroy.Confirm),
            Action.OsdRemove => CheckedUnless(command.OsdRemove.Confirm),
            Action.OsdMaintenance when command.OsdMaintenance.Maintenance => CheckedUnless(
                command.OsdMaintenance.Force
            ),
            Action.OperationCancel => CheckedUnless(command.OperationCancel.Force),
            Action.PoolRemove => CheckedUnless(command.PoolRemove.Confirm || command.PoolRemove.Force),
            Action.PoolSet when AffectsPgs(command.PoolSet) => CheckedUnless(command.PoolSet.Force),
            Action.PoolWiden => CheckedUnless(command.PoolWiden.Force),
            Action.CrushAdd => CheckedUnless(command.CrushAdd.Force),
            Action.CrushCreateOrMove => CheckedUnless(command.CrushCreateOrMove.Force),
            Action.CrushMove => CheckedUnless(command.CrushMove.Force),
            Action.CrushLink => CheckedUnless(command.CrushLink.Force),
            Action.CrushReweightAll => CheckedUnless(command.CrushReweightAll.Force),
            Action.CrushWeightSetRemove => CheckedUnless(command.CrushWeightSetRemove.Force),
            Action.CrushRemove => CheckedUnless(command.CrushRemove.Force),
            Action.CrushReweight => CheckedUnless(command.CrushReweight.Force),
            Action.CrushReweightSubtree => CheckedUnless(command.CrushReweightSubtree.Force),
            Action.CrushSwapBuckets => CheckedUnless(command.CrushSwapBuckets.Force),
            Action.CrushSetDeviceClass => CheckedUnless(command.CrushSetDeviceClass.Force),
            Action.CrushRemoveDeviceClass => CheckedUnless(command.CrushRemoveDeviceClass.Force),
            Action.CrushSetTunables => CheckedUnless(command.CrushSetTunables.Force),
            Action.CrushWeightSetReweight => CheckedUnless(command.CrushWeightSetReweight.Force),
            Action.CrushSetMap => CheckedUnless(command.CrushSetMap.Force),
            _ => SafetyClass.Harmless,
        };
    }

    private static SafetyClass CheckedUnless(bool isForced) => isForced ? SafetyClass.Forced : SafetyClass.Checked;

    /// <summary>
    /// Checks a destructive command, and stamps the change with the revision of the state that it was checked against.
    /// Some checks also fill in fields of the command.
    /// </summary>
    /// <returns>The refusal, or null if the change can be proposed.</returns>
    public static ChangeResult? Check(MonitorState state, Change change, ClusterObservation seen)
    {
        Command command = change.Command;

        change.ClearCheckedRevision();
        if (Classify(command) != SafetyClass.Checked)
        {
            return null;
        }

        change.CheckedRevision = state.SafetyRevision;

        // The target may have been removed and recreated under the same name, and then the wrong one would be checked.
        ChangeResult? wrongTarget = IdentityGuard.Check(state.RequireMap(), command);
        if (wrongTarget is not null)
        {
            return wrongTarget;
        }

        if (OnlyMovesPgs(command))
        {
            return CheckMove(state, change) ?? CheckMoveFits(state, command, seen);
        }

        return command.ActionCase switch
        {
            Action.OsdDestroy => CheckNotNeeded(state.RequireMap(), new OsdId(command.OsdDestroy.Osd), seen),
            Action.OsdRemove => CheckNotNeeded(state.RequireMap(), new OsdId(command.OsdRemove.Osd), seen),
            Action.OsdMaintenance => MaintenanceChecker.Check(state, command.OsdMaintenance, seen),
            Action.OperationStart => OsdOperationPolicy.CheckStart(state, command, seen),
            Action.MonRemove => CheckMonitorRemoval(state, command.MonRemove.Name, seen),
            Action.LossAccept => LossChecker.Check(state.RequireMap(), command.LossAccept, seen),
            Action.PoolRemove => CheckPoolRemoval(state, command.PoolRemove, seen),
            _ => CheckEffect(state, command, seen),
        };
    }

    /// <summary>
    /// Checks and stamps a command that only moves PGs, such as a step of the balancer or the autoscaler.
    /// </summary>
    /// <returns>The refusal, or null if the change can be proposed.</returns>
    public static ChangeResult? CheckMove(MonitorState state, Change change)
    {
        // The revision counts destructive changes, so this stamp reveals whether another one is applied after the
        // check.
        change.CheckedRevision = state.SafetyRevision;

        // If the trial run fails, the state machine will refuse the command by itself.
        Draft? draft = TryApply(state, change.Command);
        if (draft is null)
        {
            return null;
        }

        // Each PG needs enough OSDs at its new location that are up and not about to stop.
        string? reason = CheckTargets(state, draft.Map);
        if (reason is null)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.PlacementImpossible,
            $"{reason}. Nothing was changed; try again once these OSDs are back"
        );
    }

    /// <summary>Whether a command was not applied because its stamp was outdated.</summary>
    public static bool MustCheckAgain(ChangeResult result) =>
        result is { Retry: true, Code: ErrorCode.ConcurrentChange };

    /// <summary>
    /// Checks whether OSDs and monitors can stop. OSDs that are in maintenance, or whose removal or replacement has
    /// reached its stopping phase, may stop at any moment, so they count as stopping too. A verdict without a reason
    /// means that stopping is safe.
    /// </summary>
    public static SafetyVerdict CheckOkToStop(
        MonitorState state,
        IReadOnlyCollection<OsdId> osds,
        IReadOnlyCollection<string> monitors,
        ClusterObservation seen
    )
    {
        OsdMap map = state.RequireMap();
        StoppingOsds others = new(
            InMaintenance: [.. state.InMaintenance.Except(osds)],
            Leaving: [.. state.Operations.GetStopping(map).Except(osds)]
        );

        // The PGs must stay active. OSDs that are already down make no difference to them.
        SafetyVerdict verdict = SafetyVerdict.Safe;
        if (osds.Any(map.IsUp))
        {
            verdict = OkToStopChecker.Check(map, [.. osds, .. others.All], seen.Pgs);
        }

        // The monitors must keep their quorum, even without those on hosts that are in maintenance.
        bool arePgsSafe = verdict.Reason is null;
        if (arePgsSafe && monitors.Count > 0)
        {
            string[] stopping = [.. monitors.Union(seen.GetColocatedMonitors(map, others.InMaintenance))];
            verdict = CheckQuorumWithout(stopping, seen);
        }

        if (verdict.Reason is null)
        {
            return verdict;
        }

        // The refusal names the other stopping OSDs, because they may be its cause.
        return verdict with
        {
            Reason = verdict.Reason + others.Describe(map),
        };
    }

    /// <returns>
    /// The draft with the command applied, or null if the state machine will refuse the command by itself.
    /// </returns>
    internal static Draft? TryApply(MonitorState state, Command command)
    {
        Draft draft = new(state, state.Map!, new Limits(), state.ActiveFeatureLevel);
        ChangeResult result = CommandDispatcher.ApplyAsTrial(draft, command);
        return result.Status == CommandStatus.Ok ? draft : null;
    }

    /// <summary>
    /// Returns a function that computes the OSDs that CRUSH selects for a PG once all OSDs that can come back have done
    /// so.
    /// </summary>
    internal static Func<PgId, OsdId[]> GetEventualPlacement(OsdMap map)
    {
        OsdMap recovered = GetEventualMap(map);
        return pg => GetUpOsds(recovered, pg);
    }

    /// <summary>Returns the map as it will be once all OSDs that can come back have done so.</summary>
    internal static OsdMap GetEventualMap(OsdMap map)
    {
        static OsdState? MarkUpUnlessDestroyed(OsdState? osd) => osd is null ? null : osd with { Up = !osd.Destroyed };

        return map with
        {
            Osds = [.. map.Osds.Select(MarkUpUnlessDestroyed)],
        };
    }

    /// <summary>
    /// Checks the OSDs that PGs would move to. A PG needs one that is up, or no primary can ask for its old replicas.
    /// Once it has moved, it needs min_size of them that are not about to stop.
    /// </summary>
    /// <returns>The problem, or null.</returns>
    internal static string? CheckTargets(MonitorState state, OsdMap after)
    {
        OsdMap before = state.RequireMap();
        MonitorState stateAfter = state with { Map = after };
        StoppingOsds stoppingOsds = new(
            InMaintenance: [.. stateAfter.InMaintenance],
            Leaving: [.. state.Operations.GetStopping(before)]
        );
        HashSet<OsdId> stopping = [.. stoppingOsds.All];
        foreach (PgId pg in after.EnumeratePgs())
        {
            string? problem = CheckPgTargets(before, after, pg, stoppingOsds, stopping);
            if (problem is not null)
            {
                return problem;
            }
        }

        return null;
    }

    /// <summary>
    /// Returns the problem with the OSDs that one PG would move to, or null. <paramref name="stopping"/> has the IDs of
    /// <paramref name="stoppingOsds"/>, which itself serves only for the message.
    /// </summary>
    private static string? CheckPgTargets(
        OsdMap before,
        OsdMap after,
        PgId pg,
        StoppingOsds stoppingOsds,
        HashSet<OsdId> stopping
    )
    {
        OsdId[] targets = GetUpOsds(after, pg);
        int staying = targets.Count(osd => !stopping.Contains(osd));
        int minSize = after.Pools[pg.Pool].MinSize;

        // A PG passes if min_size of its targets keep running, if it has targets and all of them keep running, or if no
        // fewer of its OSDs keep running than before.
        bool areAllStaying = staying > 0 && staying == targets.Length;
        if (staying >= minSize || areAllStaying || staying >= CountStayingBefore(before, pg, stopping))
        {
            return null;
        }

        if (targets.Length == 0)
        {
            return $"pg {pg} would be mapped only to OSDs that are down";
        }

        return $"pg {pg} would be mapped to only {staying} OSD(s) that keep running, "
            + $"which is below its pool's min_size of {minSize}{stoppingOsds.Describe(before)}";
    }

    /// <summary>
    /// Counts the up OSDs that a PG has in the old map and that are not about to stop. For a PG that a split creates,
    /// one of the existing PGs is counted instead.
    /// </summary>
    private static int CountStayingBefore(OsdMap before, PgId pg, HashSet<OsdId> stopping)
    {
        PgId oldPg = new(pg.Pool, pg.Seed % before.Pools[pg.Pool].PgNum);
        return GetUpOsds(before, oldPg).Count(osd => !stopping.Contains(osd));
    }

    private static SafetyVerdict CheckQuorumWithout(string[] stopping, ClusterObservation seen)
    {
        string[] members = [.. seen.Monitors.Where(static m => !m.IsJoining).Select(static m => m.Name)];
        string[] inQuorum = [.. seen.Monitors.Where(static m => m.IsInQuorum).Select(static m => m.Name)];
        return QuorumSafetyChecker.Check(members, inQuorum, stopping);
    }

    /// <summary>Returns the up set of a PG, without the positions that have no OSD.</summary>
    private static OsdId[] GetUpOsds(OsdMap map, PgId pg) => [.. map.MapPg(pg).Up.Where(static osd => osd.IsValid)];

    private static bool AffectsPgs(PoolSet command) =>
        command.Variable is "size" or "min_size" or "crush_rule" or "pg_num" or "pgp_num";

    private static bool OnlyMovesPgs(Command command) =>
        command.ActionCase
            is Action.UpmapSet
                or Action.UpmapRemove
                or Action.UpmapItemsSet
                or Action.UpmapItemsRemove
                or Action.UpmapPlan
                or Action.CrushWeightSetCreate;

    /// <summary>Refuses to move PGs to an OSD that has no room for them, where their backfill would stall.</summary>
    private static ChangeResult? CheckMoveFits(MonitorState state, Command command, ClusterObservation seen)
    {
        Draft? draft = TryApply(state, command);
        if (draft is null)
        {
            return null;
        }

        string? reason = CapacityChecker.Check(draft.Map, seen, before: state.RequireMap());
        if (reason is null)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.InsufficientCapacity,
            $"{reason}. Nothing was changed; add OSDs or delete data first"
        );
    }

    private static ChangeResult? CheckEffect(MonitorState state, Command command, ClusterObservation seen)
    {
        Draft? draft = TryApply(state, command);
        if (draft is null)
        {
            return null;
        }

        return new CommandEffectChecker(state, draft.Map).Check(seen);
    }

    /// <summary>Refuses to destroy or remove an OSD whose data may still be needed.</summary>
    private static ChangeResult? CheckNotNeeded(OsdMap map, OsdId osd, ClusterObservation seen)
    {
        // The state machine itself refuses to destroy or remove an OSD that is up.
        if (map.IsUp(osd))
        {
            return null;
        }

        SafetyVerdict verdict = SafeToDestroyChecker.Check(map, [osd], seen.Pgs);
        if (verdict.Reason is null)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.UnsafeToDestroy,
            $"{verdict.Reason}; wait until the OSD is safe to destroy, or pass --yes-i-really-mean-it"
        );
    }

    /// <summary>Refuses to remove a monitor if the rest would lose quorum when the hosts in maintenance stop.</summary>
    private static ChangeResult? CheckMonitorRemoval(MonitorState state, string name, ClusterObservation seen)
    {
        bool isMember = seen.Monitors.Any(m => m.Name == name && !m.IsJoining);
        if (!isMember)
        {
            return null;
        }

        ObservedMonitor[] remaining = [.. seen.Monitors.Where(m => m.Name != name && !m.IsJoining)];
        string[] members = [.. remaining.Select(static m => m.Name)];
        string[] inQuorum = [.. remaining.Where(static m => m.IsInQuorum).Select(static m => m.Name)];
        string[] stopping = [.. seen.GetColocatedMonitors(state.Map!, state.InMaintenance)];
        SafetyVerdict verdict = QuorumSafetyChecker.Check(members, inQuorum, stopping);
        if (verdict.Reason is null)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.QuorumAtRisk,
            $"cannot remove mon.{name} while a monitor's host is in maintenance mode: {verdict.Reason}"
        );
    }

    /// <summary>
    /// Refuses to remove a pool that may contain objects. <c>Classify</c> exempts a confirmed or forced removal from
    /// this check.
    /// </summary>
    /// <returns>The refusal, or null to pass the command on to the state machine.</returns>
    private static ChangeResult? CheckPoolRemoval(MonitorState state, PoolRemove command, ClusterObservation seen)
    {
        // In these cases, the command is passed on so that the state machine can refuse it with a better reason.
        Pool? pool = state.RequireMap().FindPool(command.Name);
        if (pool is null || HasMoreSpecificRefusal(state, pool, command))
        {
            return null;
        }

        // Statistics may be late or missing, so the sender must also have listed the pool and found it empty.
        long objects = CountReportedObjects(pool, seen);
        bool isKnownToBeEmpty = objects <= 0 && command.ListedEmpty;
        if (isKnownToBeEmpty)
        {
            return null;
        }

        string contents = objects > 0 ? $"contains {objects} object(s)" : "may contain objects";
        return ChangeResult.Refused(
            ErrorCode.ConfirmationRequired,
            $"pool '{pool.Name}' {contents}; use --yes-i-really-mean-it to delete them permanently"
        );
    }

    /// <summary>Whether the state machine will refuse to remove the pool by itself, with a better reason.</summary>
    private static bool HasMoreSpecificRefusal(MonitorState state, Pool pool, PoolRemove command)
    {
        bool isNameRepeated = command.ConfirmName == command.Name;
        bool hasVolumes = state.Volumes.Pools.GetValueOrDefault(pool.Id) is { Volumes.IsEmpty: false };
        return !isNameRepeated || hasVolumes || pool.Flags.HasFlag(PoolFlags.NoDelete);
    }

    private static long CountReportedObjects(Pool pool, ClusterObservation seen)
    {
        IEnumerable<PgView> poolPgs = seen.Pgs.Where(view => view.Pg.Pool == pool.Id);
        long objects = poolPgs.Sum(static view => (long)(view.Stat?.Objects ?? 0));
        if (pool.Flags.HasFlag(PoolFlags.VolumeCatalog))
        {
            // The empty volume directory is an object too, but it does not count.
            objects--;
        }

        return objects;
    }
}
