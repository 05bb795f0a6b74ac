using Cairn.Common;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Secrets;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Invariants;

/// <summary>
/// Checks the state that a log entry has produced. Only the simulator and the tests do this, because the cost grows
/// with the size of the state, and because a monitor must be able to continue from a state that was recovered from
/// damaged data.
/// </summary>
public static class StateInvariants
{
    /// <summary>Checks the parts of the state that one log entry has changed.</summary>
    /// <exception cref="InvariantException">The entry has violated an invariant.</exception>
    public static void Check(MonitorState before, MonitorState after)
    {
        if (before.Map is null || after.Map is null)
        {
            return;
        }

        Invariant.Require(after.ClockMs >= before.ClockMs, $"the cluster time must not go back from {before.ClockMs}");
        Invariant.Require(
            after.ActiveFeatureLevel >= before.ActiveFeatureLevel,
            $"the feature level must not go back from {before.ActiveFeatureLevel}"
        );

        if (!ReferenceEquals(before.Map, after.Map))
        {
            MapInvariants.Check(before.Map, after.Map);
            CatalogInvariants.CheckParents(before, after);
        }

        if (!ReferenceEquals(before.Volumes, after.Volumes))
        {
            CatalogInvariants.CheckIndexes(after.Volumes);
            CatalogInvariants.CheckVolumes(before, after);
        }

        CheckOperations(before.Operations, after.Operations);
        CheckJobsOfOperations(after);
        CheckSecrets(after);
    }

    private static void CheckOperations(OperationTable before, OperationTable after)
    {
        Invariant.Require(after.NextId >= before.NextId, $"operation ID {after.NextId} must not be reused");
        foreach (OperationRecord operation in after.Active)
        {
            OperationRecord? earlier = before.Records.GetValueOrDefault(operation.Id);
            Invariant.Require(
                earlier is null || !earlier.HasEnded,
                $"operation {operation.Id} must not continue after it has ended"
            );
        }

        foreach (OperationRecord operation in before.Active)
        {
            Invariant.Require(
                after.Records.ContainsKey(operation.Id),
                $"operation {operation.Id} must not be dropped before it has ended"
            );
        }
    }

    private static void CheckJobsOfOperations(MonitorState state)
    {
        foreach (OperationRecord operation in state.Operations.Active.Where(static o => o.HasJob))
        {
            CatalogVolume? volume = state.Volumes.Find(OperationTable.GetKey(operation.Request.Volume));
            Invariant.Require(
                volume?.Record is { Job: not null, Trash: null },
                $"operation {operation.Id} must end with the job of its volume"
            );
        }
    }

    private static void CheckSecrets(MonitorState state)
    {
        foreach (Secret secret in state.Secrets.All)
        {
            Invariant.Require(
                secret.Owner == SecretStore.Monitors || SecretHandler.HasOwner(state.Map!, secret),
                $"the secret '{secret.Name}' must be removed together with its owner {secret.Owner}"
            );
        }
    }
}
