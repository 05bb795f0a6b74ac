using Cairn.Admin.Connection;
using Cairn.Admin.Pgs;
using Cairn.Admin.Volumes;
using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Operations;

namespace Cairn.Admin.Operations;

/// <summary>What a monitor's worker does: it claims one queued operation for its owner, and continues it.</summary>
internal static class OperationWorker
{
    /// <summary>Returns when the operation has completed, or is not this worker's to run.</summary>
    /// <param name="options">The monitor's configuration and identity, with the owner as the user.</param>
    /// <param name="queued">The operation, with the attempt number at which the monitor has seen it queued.</param>
    /// <param name="stop">Leaves the operation to the next worker.</param>
    public static async Task RunAsync(
        CairnClientOptions options,
        OperationAttempt queued,
        Action<string> notify,
        CancellationToken stop
    )
    {
        await using MonitorConnection gateway = new(options, notify, options.SharedIdentity);
        await using MonitorConnection owner = gateway.ActAs(options.User!);
        CairnClient client = await owner.GetOperationClientAsync(stop);
        OperationChannel channel = CatalogClient.For(client).Operations;

        OperationStatus status = await channel.GetAsync(queued.Id, stop);
        OperationRecord operation = status.Record;
        bool isUnchanged = operation.Attempt == queued.Number && operation.Owner == owner.User?.Name;
        if (!isUnchanged || operation.Request?.Successor != OperationSuccessor.Worker)
        {
            return;
        }

        await using OperationRun? run = await channel.TryClaimAsync(operation, stop);
        if (run is null)
        {
            return;
        }

        try
        {
            await ContinueAsync(owner, operation, run, stop);
        }
        catch (CairnException e) when (IsDismissal(e))
        {
            notify(e.Message);
        }
    }

    private static bool IsDismissal(CairnException error) =>
        ErrorCodes.FromName(error.Code) is ErrorCode.OperationCanceled or ErrorCode.OperationTakenOver;

    private static async Task ContinueAsync(
        MonitorConnection owner,
        OperationRecord operation,
        OperationRun run,
        CancellationToken stop
    )
    {
        if (operation.Kind == OperationKind.Scrub)
        {
            await new ScrubAttempt(owner, operation.Request, run).RunAsync(stop);
            return;
        }

        if (!VolumeOperations.CanContinue(operation))
        {
            await new BackupAdmin(owner).ContinueAsync(operation, run, stop);
            return;
        }

        CairnClient client = await owner.GetClientAsync(stop);
        await VolumeOperations.ContinueAsync(client, operation, run, progress: null, stop);
    }
}
