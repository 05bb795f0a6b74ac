using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Volumes;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedies for long operations that have failed, were interrupted, or are waiting.</summary>
internal sealed class OperationRemedies(HealthInput input)
{
    /// <summary>Returns the remedies of an operation that has failed or was interrupted.</summary>
    public static Remedy[] ForHalted(OperationRecord operation) => [Resume(operation), .. Cancel(operation)];

    public IEnumerable<Remedy> ForFailed(string id)
    {
        OperationRecord operation = Find(id);
        if (operation.IsHalted && IsSpoiledByLoss(operation))
        {
            RemedyStep cancel = Run("operation cancel", id);
            return [Safe($"Cancel operation {id}, and start it again", cancel, Manually("Repeat its command"))];
        }

        if (operation.IsHalted && WaitsForAcknowledgment(operation))
        {
            RemedyStep acknowledge = Manually(
                "Follow the remedies of DATA_LOST. Unless you restore the volume first, the copy will contain its damage"
            );
            string title = $"Acknowledge the loss of data, and resume operation {id}";
            return [Safe(title, acknowledge, GetResumeStep(operation)), .. Cancel(operation)];
        }

        if (operation.IsHalted && LacksSpace(operation))
        {
            RemedyStep makeRoom = Manually("Follow the remedies of POOL_FULL or OSD_FULL");
            Remedy resume = Safe($"Make room, and resume operation {id}", makeRoom, GetResumeStep(operation));
            return [resume, .. Cancel(operation)];
        }

        if (operation.IsHalted)
        {
            return ForHalted(operation);
        }

        RemedyStep wait = WaitFor(WaitEvent.Retry, "The operation is being retried");
        return [Safe($"Remove the cause of the error in operation {id}", wait)];
    }

    public IEnumerable<Remedy> ForStalled(string id)
    {
        Remedy unblock = Safe(
            $"Unblock operation {id}",
            Manually("Resolve what it is waiting for"),
            Run("operation wait", id)
        );
        return [unblock, .. Cancel(Find(id))];
    }

    /// <summary>Whether the monitors would refuse to resume an operation, because data was lost since it began.</summary>
    private bool IsSpoiledByLoss(OperationRecord operation)
    {
        if (!operation.HasJob)
        {
            return false;
        }

        CatalogView view = new(input.Map, input.State.Volumes);
        CatalogVolume? volume = view.Catalog.Find(OperationTable.GetKey(operation.Request.Volume));
        return volume is not null && VolumeJobHandler.FindLossDuringJob(view, volume, operation) is not null;
    }

    /// <summary>Whether an operation would fail again, because it reads a volume with an unacknowledged loss.</summary>
    private bool WaitsForAcknowledgment(OperationRecord operation)
    {
        bool readsVolume =
            operation.Kind
            is OperationKind.Backup
                or OperationKind.Mirror
                or OperationKind.Export
                or OperationKind.Flatten;
        if (!readsVolume || operation.Undoing || operation.Request.Volume is null)
        {
            return false;
        }

        CatalogView view = new(input.Map, input.State.Volumes);
        CatalogVolume? volume = view.Catalog.Find(OperationTable.GetKey(operation.Request.Volume));
        return volume is not null && view.MayHaveLostData(volume);
    }

    /// <summary>Whether an operation writes a volume in a pool that has reached its quota, or while an OSD is full.</summary>
    private bool LacksSpace(OperationRecord operation)
    {
        bool writesVolume =
            operation.Kind
            is OperationKind.Import
                or OperationKind.ImportDiff
                or OperationKind.Copy
                or OperationKind.Flatten
                or OperationKind.BackupRestore;
        if (!writesVolume || operation.Undoing)
        {
            return false;
        }

        Pool? pool = input.Map.Pools.GetValueOrDefault(operation.Request.Volume.Pool);
        bool isPoolFull = pool is not null && pool.Flags.HasFlag(PoolFlags.Full);
        return isPoolFull || input.GetUpOsdStats().Any(static stat => stat.Full);
    }

    private OperationRecord Find(string id) =>
        input.State.Operations.Find(ulong.Parse(id, CultureInfo.InvariantCulture))!;

    private static Remedy Resume(OperationRecord operation) =>
        Safe($"Resume operation {operation.Id}", GetResumeStep(operation));

    private static RemedyStep GetResumeStep(OperationRecord operation)
    {
        // The repetition of an operation on OSDs passes the safety checks again.
        if (operation.IsRunByLeader)
        {
            return Manually("Repeat its command");
        }

        string id = $"{operation.Id}";
        if (operation.Undoing || operation.Request.Successor != OperationSuccessor.None)
        {
            return Run("operation resume", id);
        }

        if (operation is { Kind: OperationKind.Mirror, HasJob: true })
        {
            return WaitFor(
                WaitEvent.Retry,
                "Wait for the next synchronization, which repeats it unless the source was renamed"
            );
        }

        if (operation.Kind == OperationKind.Flatten)
        {
            return Run("volume flatten", operation.Request.Volume.Path);
        }

        string place = $"As {operation.Owner} on {operation.Runner?.Host}";
        if (operation.IsFileTransfer && operation.Request.File.Length > 0 && operation.Runner is not null)
        {
            // The recorded file name is not advised, because anyone with the owner's key can have chosen it.
            RemedyArgument file = Placeholder("FILE", operation.Kind == OperationKind.Export ? "--to" : "--from");
            return Run("operation resume", id, file).Noting($"{place}, with the file of the original command");
        }

        if (operation.Request.BackupTarget.Length > 0 && operation.Runner is not null)
        {
            return Run("operation resume", id).Noting(place);
        }

        return Manually("Repeat its command");
    }

    /// <summary>An operation that is being undone has already been canceled.</summary>
    public static IEnumerable<Remedy> Cancel(OperationRecord operation)
    {
        if (operation.Undoing)
        {
            return [];
        }

        Remedy cancel = Safe($"Cancel operation {operation.Id}", Run("operation cancel", $"{operation.Id}"));
        return [cancel.If("you want to undo it")];
    }
}
