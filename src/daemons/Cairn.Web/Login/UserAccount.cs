using Cairn.Web.Actions;

namespace Cairn.Web.Login;

/// <summary>
/// What the sessions of one user and one login key share: the connection that acts for the user, and the actions that are
/// running.
/// </summary>
internal sealed class UserAccount(WebUser user, CairnAdmin admin) : IAsyncDisposable
{
    private const int MaxCalls = 48;
    private const int MaxRunningActions = 8;

    private readonly Lock _lock = new();
    private readonly List<ActionRun> _running = [];
    private int _callsInProgress;
    private bool _isClosed;
    private volatile bool _isRevoked;

    /// <summary>The login for which the account was opened.</summary>
    public WebUser User => user;

    /// <summary>Whether the monitors have said that the login key or the console's key is revoked.</summary>
    public bool IsRevoked => _isRevoked;

    /// <summary>Asks the monitors about the keys of this account, and updates <see cref="IsRevoked"/>.</summary>
    public async Task ConfirmLoginAsync(CancellationToken cancellationToken)
    {
        if (await admin.Web.IsKeyRevokedAsync(cancellationToken))
        {
            _isRevoked = true;
        }
    }

    /// <summary>
    /// Runs a call as the user. Calls in progress are counted, which limits their number and keeps the connection open
    /// until they have ended.
    /// </summary>
    public async Task<T> UseAsync<T>(Func<CairnAdmin, Task<T>> call)
    {
        lock (_lock)
        {
            if (_callsInProgress >= MaxCalls || _isClosed)
            {
                throw new AdminException(
                    ErrorCode.Unavailable,
                    "too many of your requests are waiting for the cluster"
                );
            }

            _callsInProgress++;
        }

        try
        {
            return await call(admin);
        }
        finally
        {
            lock (_lock)
            {
                _callsInProgress--;
            }
        }
    }

    /// <summary>Runs an action as the user. A long one is refused if too many actions are running.</summary>
    public async Task<string> RunAsync(ConsoleAction action, ActionRun run, Func<CairnAdmin, Task<string>> work)
    {
        lock (_lock)
        {
            if (action.IsLong && _running.Count >= MaxRunningActions)
            {
                throw new AdminException(
                    ErrorCode.LimitExceeded,
                    $"you are already running {MaxRunningActions} actions; wait for one to end"
                );
            }

            _running.Add(run);
        }

        try
        {
            return await UseAsync(work);
        }
        finally
        {
            lock (_lock)
            {
                _running.Remove(run);
            }
        }
    }

    public void CancelRevokedActions()
    {
        ActionRun[] running;
        lock (_lock)
        {
            running = [.. _running];
        }

        foreach (ActionRun run in running)
        {
            run.CancelIfRevoked();
        }
    }

    /// <summary>Refuses further calls and returns true, unless a call or an action is in progress.</summary>
    public bool TryClose()
    {
        lock (_lock)
        {
            _isClosed = _callsInProgress == 0 && _running.Count == 0;
            return _isClosed;
        }
    }

    public ValueTask DisposeAsync() => admin.DisposeAsync();
}
