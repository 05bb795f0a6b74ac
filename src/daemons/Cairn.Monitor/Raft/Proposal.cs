using Cairn.Monitor.Accounts;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Raft;

/// <summary>
/// A change that is waiting to be included in a log entry, with the task that completes with its result.
/// </summary>
internal sealed class Proposal(Change change, ClientAccount? account)
{
    private readonly TaskCompletionSource<ChangeResult> _result = new(
        TaskCreationOptions.RunContinuationsAsynchronously
    );

    public Change Change { get; } = change;

    /// <summary>The account that pays for the change, even if its sender stops waiting. Null if it is exempt.</summary>
    public ClientAccount? Account { get; } = account;

    public Task<ChangeResult> Result => _result.Task;

    public void Complete(ChangeResult result) => _result.TrySetResult(result);

    public void Fail(Exception reason) => _result.TrySetException(reason);
}
