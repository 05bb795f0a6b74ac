using Cairn.Client;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes;

/// <summary>
/// Holds the view through which a volume is read, and revalidates the handle when the OSDs reject a read of that view.
/// </summary>
internal sealed class ReadViewTracker(ReadView initial, OpenHandle? handle, RetryPolicy retryPolicy)
{
    private readonly SemaphoreSlim _refreshGate = new(1, 1);
    private volatile ReadView _view = initial;

    public ReadView Current
    {
        get => _view;
        set => _view = value;
    }

    /// <summary>Runs a read until it succeeds, with the current view each time.</summary>
    public async Task<T> QueryAsync<T>(Func<ReadView, Task<T>> query)
    {
        while (true)
        {
            handle?.ThrowIfInvalid();
            ReadView view = _view;
            try
            {
                return await query(view).NoContext();
            }
            catch (CairnException error) when (IsRecoverable(view, error))
            {
                await RecoverAsync(view, error).NoContext();
            }
        }
    }

    /// <remarks>The parent snapshot may be removed as soon as another process has flattened the clone.</remarks>
    public bool IsRecoverable(ReadView view, CairnException error) =>
        error is FencedException
        || RetryPolicy.IsRetryable(error)
        || (
            handle is not null
            && (error is PoolNotFoundException || (error is SnapshotNotFoundException && view.Parent is not null))
        );

    /// <summary>Returns when the read should be tried again.</summary>
    public async Task RecoverAsync(ReadView view, CairnException error)
    {
        if (handle is null || RetryPolicy.IsRetryable(error))
        {
            await retryPolicy.WaitAsync(error).NoContext();
            return;
        }

        // Many reads are fenced at the same time, and one refresh serves all of them.
        await _refreshGate.WaitAsync().NoContext();
        try
        {
            if (ReferenceEquals(view, _view) || error is not FencedException)
            {
                await retryPolicy.RunAsync(() => handle.RefreshAsync()).NoContext();
            }
        }
        finally
        {
            _refreshGate.Release();
        }

        if (
            error is not FencedException
            && ReferenceEquals(view.Parent, _view.Parent)
            && view.Objects.PoolId == _view.Objects.PoolId
        )
        {
            System.Runtime.ExceptionServices.ExceptionDispatchInfo.Throw(error);
        }
    }
}
