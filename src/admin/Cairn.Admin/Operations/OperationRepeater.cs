using Cairn.Admin.Volumes;
using Cairn.Maps.Commands;
using Cairn.Transfer;

namespace Cairn.Admin.Operations;

/// <summary>Resumes an operation that needs local files, by repeating its work in this process.</summary>
internal sealed class OperationRepeater(MonitorConnection monitors)
{
    /// <summary>
    /// The record's author has chosen its file, so no other client may be made to open that. A gateway's files are not
    /// its users' either.
    /// </summary>
    public bool CanRepeat(OperationRecord operation)
    {
        if (!operation.IsHalted || operation.Request.Successor != OperationSuccessor.None)
        {
            return false;
        }

        bool isOwner = monitors.User is null && operation.Owner == monitors.Config.Entity.ToString();
        bool isSameHost = operation.Runner?.Host == Environment.MachineName;
        bool namesItsData = UsesFile(operation) ? operation.Request.File != "" : operation.Request.BackupTarget != "";
        return isOwner && isSameHost && namesItsData;
    }

    public Task RepeatAsync(OperationRecord operation, TransferCounter count, CancellationToken token)
    {
        if (UsesFile(operation) && !HasReceipt(operation))
        {
            throw new AdminException(
                ErrorCode.Refused,
                $"cannot resume operation {operation.Id}: its file has changed, is a device, or was "
                    + "not chosen by this user of this host in the last 30 days; "
                    + $"repeat its command, or run 'cairn operation cancel {operation.Id}'"
            );
        }

        monitors.Notify($"repeating operation {operation.Id}: {operation.KindName} {operation.DescribeTarget()}");
        return UsesFile(operation)
            ? new VolumeFileTransfer(monitors).RepeatAsync(operation.Request, count, token)
            : new BackupAdmin(monitors).RepeatAsync(operation, count, token);
    }

    private bool HasReceipt(OperationRecord operation)
    {
        try
        {
            TransferReceipt receipt = new(
                operation.Request,
                monitors.Config.Fsid,
                TransferReceipt.DefaultDirectory,
                monitors.Time.GetUtcNow()
            );
            return receipt.Admits(operation.Id);
        }
        catch (IOException)
        {
            // The path could be resolved when the transfer began, so something has changed.
            return false;
        }
    }

    private static bool UsesFile(OperationRecord operation) =>
        operation.Kind is OperationKind.Import or OperationKind.ImportDiff or OperationKind.Export;
}
