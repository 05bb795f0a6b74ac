using Cairn.Admin.Operations;
using Cairn.Transfer;

namespace Cairn.Web.Actions;

/// <summary>The answer to the request for an action. It is not kept, because it may contain a secret.</summary>
/// <param name="Operation">The operation that the action has started or resumed, or null.</param>
/// <param name="IsOutcomeUnknown">Whether the action has neither ended nor started an operation yet.</param>
internal sealed record ActionResult(string Message, ulong? Operation = null, bool IsOutcomeUnknown = false);

/// <summary>
/// An action while this process runs it. If the console stops, that has the same effect as killing its command.
/// </summary>
/// <param name="isAdmitted">Returns whether the user still has the rights with which the session began.</param>
internal sealed class ActionRun(Func<bool> isAdmitted)
{
    private readonly CancellationTokenSource _revoked = new();
    private readonly TaskCompletionSource<ActionResult> _earlyResult = new(
        TaskCreationOptions.RunContinuationsAsynchronously
    );

    /// <summary>Canceled if the user's rights are revoked, but not if the browser disconnects.</summary>
    public CancellationToken Token => _revoked.Token;

    /// <summary>The operation that the action has started or resumed, or null.</summary>
    public ulong? Operation { get; set; }

    /// <summary>Completes if the action runs an operation in this process, for which its request does not wait.</summary>
    public Task<ActionResult> EarlyResult => _earlyResult.Task;

    public void CancelIfRevoked()
    {
        if (!Token.IsCancellationRequested && !isAdmitted())
        {
            _ = _revoked.CancelAsync();
        }
    }

    /// <summary>Records the operation that the action has started, and returns the message for the user.</summary>
    public string ReportStart(ulong operation)
    {
        Operation = operation;
        return $"operation {operation} has started";
    }

    /// <summary>Leaves an operation to the cluster, or runs it in this process if it has no successor.</summary>
    /// <returns>The message for the user.</returns>
    public async Task<string> LeaveOrRunAsync<T>(StartedOperation<T> operation)
    {
        string message = ReportStart(operation.Id);
        if (operation.WarningIfLeft is not null)
        {
            message += $"; {operation.WarningIfLeft}";
        }

        if (operation.HasSuccessor)
        {
            await operation.LeaveToClusterAsync();
            return message;
        }

        _earlyResult.SetResult(new ActionResult(message, operation.Id));
        await operation.RunAsync(new TransferCounter(), Token);
        return message;
    }
}
