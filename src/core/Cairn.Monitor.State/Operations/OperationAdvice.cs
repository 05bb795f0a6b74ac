using Cairn.Maps.Commands;

namespace Cairn.Monitor.State.Operations;

/// <summary>Formats the advice for an operation that needs a person.</summary>
internal static class OperationAdvice
{
    /// <summary>Returns a name such as "operation 7 (move vms/db to fast/db)".</summary>
    public static string GetTitle(OperationRecord operation)
    {
        string summary = $"{operation.KindName} {operation.DescribeTarget()}".TrimEnd();
        return $"operation {operation.Id} ({summary})";
    }

    public static string WaitOrCancel(ulong id) => $"run 'cairn operation wait {id}' or 'cairn operation cancel {id}'";

    /// <summary>Returns the commands that resume or cancel a failed or interrupted operation.</summary>
    public static string GetRemedy(OperationRecord operation)
    {
        string resume = $"'cairn operation resume {operation.Id}'";
        string cancel = $"'cairn operation cancel {operation.Id}'";
        if (operation.Undoing)
        {
            return $"run {resume} to finish undoing it";
        }

        if (operation.Request.Successor != OperationSuccessor.None)
        {
            return $"run {resume} or {cancel}";
        }

        if (operation is { Kind: OperationKind.Mirror, HasJob: true })
        {
            return "the next synchronization repeats it; see 'cairn backup status' on the cluster that has the target. "
                + $"If none will follow, or the source has been renamed, run {cancel}";
        }

        if (operation.Kind == OperationKind.Flatten)
        {
            return $"run 'cairn volume flatten {operation.Request.Volume.Path}' or {cancel}";
        }

        if (operation.IsFileTransfer && operation.Request.File.Length > 0 && operation.Runner is not null)
        {
            return $"run '{operation.ResumeCommand}' with the file of the original command, "
                + $"as {operation.Owner} on {operation.Runner.Host}, or run {cancel}";
        }

        if (operation.Request.BackupTarget.Length > 0 && operation.Runner is not null)
        {
            return $"run {resume} as {operation.Owner} on {operation.Runner.Host}, or run {cancel}";
        }

        return $"repeat its command, or run {cancel}";
    }
}
