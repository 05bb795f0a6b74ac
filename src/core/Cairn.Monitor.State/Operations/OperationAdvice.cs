using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Remedies;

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
    public static string GetRemedy(OperationRecord operation) =>
        RemedyFormatter.FormatInline(OperationRemedies.ForHalted(operation));
}
