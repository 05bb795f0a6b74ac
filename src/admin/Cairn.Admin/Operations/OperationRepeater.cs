using System.Diagnostics.CodeAnalysis;
using Cairn.Admin.Volumes;
using Cairn.Maps.Commands;
using Cairn.Transfer;

namespace Cairn.Admin.Operations;

/// <summary>Resumes an operation that needs local files, by repeating its work in this process.</summary>
/// <remarks>
/// Anyone with the owner's key can forge an operation's record, so the record never chooses which file is opened. The
/// user names the file again, and says whether it is to be read or overwritten.
/// </remarks>
internal sealed class OperationRepeater(MonitorConnection monitors)
{
    /// <summary>Only the owner repeats an operation, and not through a gateway, whose files are not its users'.</summary>
    public bool CanRepeat(OperationRecord operation)
    {
        if (!operation.IsHalted || operation.IsRunByLeader || operation.Request.Successor != OperationSuccessor.None)
        {
            return false;
        }

        bool isOwner = monitors.User is null && operation.Owner == monitors.Config.Entity.ToString();
        bool isSameHost = operation.Runner?.Host == Environment.MachineName;
        bool namesItsData = operation.IsFileTransfer
            ? operation.Request.File != ""
            : operation.Request.BackupTarget != "";
        return isOwner && isSameHost && namesItsData;
    }

    /// <param name="file">The file of an import or an export, as the user has named it. Otherwise it is null.</param>
    public Task RepeatAsync(
        OperationRecord operation,
        TransferFile? file,
        TransferCounter count,
        CancellationToken token
    )
    {
        string notice = $"repeating operation {operation.Id}: {operation.KindName} {operation.DescribeTarget()}";
        if (!operation.IsFileTransfer)
        {
            monitors.Notify(notice);
            return new BackupAdmin(monitors).RepeatAsync(operation, count, token);
        }

        RequireSameFile(operation, file);
        monitors.Notify(notice);
        return new VolumeFileTransfer(monitors).RepeatAsync(operation.Request, file.Path, count, token);
    }

    /// <summary>The comparison keeps a mistyped ID from importing or overwriting the file of another transfer.</summary>
    private static void RequireSameFile(OperationRecord operation, [NotNull] TransferFile? file)
    {
        if (file is null)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"cannot resume operation {operation.Id} without its file; "
                    + $"run '{operation.ResumeCommand}' with the file of the original command"
            );
        }

        string path = VolumeFileTransfer.GetLastingPath(file.Path);
        if (path.Length == 0)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"cannot resume operation {operation.Id}: '{file.Path}' is not the permanent path of a regular file "
                    + "or a block device; name the file of the original command, or cancel the operation"
            );
        }

        bool isExport = operation.Kind == OperationKind.Export;
        FileAccess neededAccess = isExport ? FileAccess.Write : FileAccess.Read;
        bool isSamePath = path == operation.Request.File;
        if (file.Access != neededAccess || !isSamePath)
        {
            string expected = file.Access == FileAccess.Write ? "an export to" : "an import from";
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"cannot resume operation {operation.Id}: it is not {expected} '{file.Path}'; "
                    + "check the ID, or repeat your original command"
            );
        }
    }
}
