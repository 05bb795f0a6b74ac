using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>
/// Judges a command by its effect, by comparing the current map with the one that the command would produce. The
/// command must not take any PG below min_size, either at once or after its data has moved, and the data must fit.
/// </summary>
internal sealed class CommandEffectChecker
{
    private readonly MonitorState _state;
    private readonly OsdMap _before;
    private readonly OsdMap _after;
    private readonly Func<PgId, OsdId[]> _getEventualOsdsBefore;
    private readonly Func<PgId, OsdId[]> _getEventualOsdsAfter;
    private readonly StoppingOsds _stoppingBefore;

    // These OSDs may stop at any moment once the command has been applied.
    private readonly HashSet<OsdId> _stoppingAfter;

    // The command marks a running OSD down or allows it to stop, and that OSD had no permission to stop before.
    private readonly bool _stopsOsd;

    /// <param name="after">The map that the command would produce.</param>
    public CommandEffectChecker(MonitorState state, OsdMap after)
    {
        _state = state;
        _before = state.Map!;
        _after = after;
        _getEventualOsdsBefore = SafetyPolicy.GetEventualPlacement(_before);
        _getEventualOsdsAfter = SafetyPolicy.GetEventualPlacement(after);
        _stoppingBefore = new StoppingOsds(
            InMaintenance: [.. state.InMaintenance],
            Leaving: [.. state.Operations.GetStopping(_before)]
        );

        MonitorState stateAfter = state with { Map = after };
        OsdId[] enteringMaintenance = [.. stateAfter.InMaintenance.Except(_stoppingBefore.All)];
        _stoppingAfter = [.. _stoppingBefore.All, .. enteringMaintenance];
        _stopsOsd = enteringMaintenance.Any(_before.IsUp) || MarksDownUnexpectedOsd();
    }

    /// <summary>
    /// Checks the command's effect on each PG, then the OSDs that PGs would move to, and then their capacity.
    /// </summary>
    /// <returns>The refusal, or null if the command is safe.</returns>
    public ChangeResult? Check(ClusterObservation seen)
    {
        foreach (PgView view in seen.Pgs)
        {
            ChangeResult? refusal = CheckServingReplicas(view) ?? CheckEventualPlacement(view.Pg);
            if (refusal is not null)
            {
                return refusal;
            }
        }

        string? targetProblem = SafetyPolicy.CheckTargets(_state, _after);
        if (targetProblem is not null)
        {
            return Refuse(ErrorCode.PlacementImpossible, targetProblem);
        }

        string? capacityProblem = CapacityChecker.Check(_after, seen, before: _before);
        if (capacityProblem is not null)
        {
            return Refuse(ErrorCode.InsufficientCapacity, capacityProblem);
        }

        return null;
    }

    /// <summary>Whether the command marks down an OSD that has no permission to stop.</summary>
    private bool MarksDownUnexpectedOsd()
    {
        for (int id = 0; id < _before.Osds.Length; id++)
        {
            OsdId osd = new(id);
            if (_before.IsUp(osd) && !_after.IsUp(osd) && !_stoppingAfter.Contains(osd))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>
    /// Checks that a PG keeps min_size complete replicas if the command stops an OSD or raises min_size.
    /// </summary>
    /// <returns>The refusal, or null if the PG is safe.</returns>
    private ChangeResult? CheckServingReplicas(PgView view)
    {
        int oldMinSize = _before.Pools[view.Pg.Pool].MinSize;
        int newMinSize = _after.Pools[view.Pg.Pool].MinSize;

        // Stopping an OSD can affect any PG, because a PG may still need a replica on an OSD that it has moved away
        // from.
        bool isAffected = _stopsOsd || newMinSize > oldMinSize;
        if (!isAffected)
        {
            return null;
        }

        int serving = CountServingReplicasAfter(view);
        if (serving >= newMinSize)
        {
            return null;
        }

        // Describe adds a remark on the OSDs that are already in maintenance or being removed, if there are any.
        return Refuse(
            ErrorCode.UnsafeToStop,
            $"pg {view.Pg} ({view.State}) would have {serving} replica(s) left that are known to be complete"
                + $"{_stoppingBefore.Describe(_before)}, which is below its pool's min_size of {newMinSize}"
        );
    }

    /// <summary>Counts the replicas of a PG that are on OSDs which keep running after the command.</summary>
    private int CountServingReplicasAfter(PgView view)
    {
        // While a PG is peering, its acting set may include empty OSDs, so only complete replicas count. The acting set
        // is trusted only for a PG that has not been reported, so that a new pool can be configured at once.
        bool trustsActingSet = view.Stat is null && !_stopsOsd;
        IEnumerable<OsdId> replicas = trustsActingSet ? view.Mapping.Acting : view.CompleteReplicas;
        return replicas.Count(osd => _after.IsUp(osd) && !_stoppingAfter.Contains(osd));
    }

    /// <summary>
    /// Checks that CRUSH still finds min_size OSDs for a PG. A PG that is already short of them must not get worse.
    /// </summary>
    /// <returns>The refusal, or null if the PG is safe.</returns>
    private ChangeResult? CheckEventualPlacement(PgId pg)
    {
        int newMinSize = _after.Pools[pg.Pool].MinSize;
        OsdId[] osds = _getEventualOsdsAfter(pg);
        if (HasDuplicate(osds) && !HasDuplicate(_getEventualOsdsBefore(pg)))
        {
            return Refuse(ErrorCode.PlacementImpossible, $"pg {pg} would be mapped to the same OSD twice");
        }

        int placed = osds.Length;
        if (placed >= newMinSize)
        {
            return null;
        }

        int oldShortfall = _before.Pools[pg.Pool].MinSize - _getEventualOsdsBefore(pg).Length;
        int newShortfall = newMinSize - placed;
        if (newShortfall <= oldShortfall)
        {
            return null;
        }

        return Refuse(
            ErrorCode.PlacementImpossible,
            $"pg {pg} would be mapped to only {placed} OSD(s), which is below its pool's min_size of {newMinSize}"
        );
    }

    /// <summary>An erasure rule chooses an OSD twice if it is linked into two failure domains.</summary>
    private static bool HasDuplicate(OsdId[] osds) => osds.Where((osd, i) => Array.IndexOf(osds, osd) != i).Any();

    private static ChangeResult Refuse(ErrorCode code, string reason) =>
        ChangeResult.Refused(code, $"{reason}. Nothing was changed; use --force to proceed");
}
