using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Operations;

/// <summary>Decides for which queued operations the leader starts a worker process.</summary>
public static class WorkerPolicy
{
    public const int MaxWorkers = 6;

    /// <summary>An operation may wait indefinitely, so one client must not be able to occupy all workers.</summary>
    public const int MaxWorkersPerOwner = 3;

    /// <summary>Selects the operations for new workers, oldest first, and those that have yielded last.</summary>
    /// <param name="working">The operations for which this monitor's running workers were started.</param>
    public static List<OperationRecord> Select(MonitorState state, IReadOnlyCollection<OperationRecord> working)
    {
        List<OperationRecord> all = [.. working];
        IEnumerable<OperationRecord> waiting = state.Operations.Active.Where(o => NeedsWorker(state, o));
        foreach (OperationRecord operation in waiting.OrderBy(static o => o.YieldedMs))
        {
            if (HasRoom(all, operation) && !all.Exists(o => o.Id == operation.Id))
            {
                all.Add(operation);
            }
        }

        return all[working.Count..];
    }

    /// <summary>Whether a worker would act for an owner that has been removed, or whose keys have been revoked.</summary>
    internal static bool IsOwnerRevoked(OsdMap map, OperationRecord operation) =>
        operation.Request.Successor == OperationSuccessor.Worker
        && operation.OwnerIdentity != ResourceIdentity.Find(map, ResourceKind.Entity, operation.Owner);

    /// <summary>Whether a flatten or a shrink cannot get the lock, because the volume has a writer.</summary>
    internal static bool WaitsForWriter(MonitorState state, OperationRecord operation)
    {
        if (operation.Kind is not (OperationKind.Flatten or OperationKind.Shrink))
        {
            return false;
        }

        CatalogVolume? volume = state.Volumes.Find(OperationTable.GetKey(operation.Request.Volume));
        return volume is not null && volume.Attended.Any(static a => a.IsWriter && !a.RunsJob);
    }

    /// <summary>Whether a queued operation only waits for its turn, behind others that are running.</summary>
    internal static bool WaitsForItsTurn(MonitorState state, OperationRecord operation) =>
        NeedsWorker(state, operation) && !HasRoom([.. state.Operations.Active.Where(HasWorker)], operation);

    /// <summary>
    /// Whether an operation that has stalled must return to the queue, because it occupies a worker while another
    /// operation waits for one. It may be waiting for that very operation, or for something that never happens.
    /// </summary>
    internal static bool MustYield(MonitorState state, OperationRecord stalled) =>
        HasWorker(stalled) && state.Operations.Active.Any(other => WaitsForItsTurn(state, other));

    private static bool HasWorker(OperationRecord operation) =>
        operation is { Phase: OperationPhase.Running, Claimed: true }
        && operation.Request.Successor == OperationSuccessor.Worker;

    private static bool NeedsWorker(MonitorState state, OperationRecord operation) =>
        operation.Phase == OperationPhase.Queued
        && operation.Request.Successor == OperationSuccessor.Worker
        && !IsOwnerRevoked(state.Map!, operation)
        && !WaitsForWriter(state, operation);

    private static bool HasRoom(List<OperationRecord> working, OperationRecord operation)
    {
        // The last worker is kept for restores, because their volumes cannot be used in the meantime.
        bool restoresVolume = operation.Undoing || operation.Kind == OperationKind.Restore;
        int reserved = restoresVolume ? 0 : 1;
        int ofOwner = working.Count(other => other.Owner == operation.Owner);
        return working.Count + reserved < MaxWorkers && ofOwner + reserved < MaxWorkersPerOwner;
    }
}
