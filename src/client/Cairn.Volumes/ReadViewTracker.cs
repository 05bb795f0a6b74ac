using System.Runtime.ExceptionServices;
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

    /// <summary>Whether a read through this view may succeed after <see cref="RecoverAsync"/>.</summary>
    public bool IsRecoverable(ReadView view, CairnException error)
    {
        if (error is FencedException || RetryPolicy.IsRetryable(error))
        {
            return true;
        }

        if (handle is null)
        {
            return false;
        }

        // The parent snapshot may be removed as soon as another process has flattened the clone.
        bool mayBeFlattened = error is SnapshotNotFoundException && view.Parent is not null;
        return mayBeFlattened || error is PoolNotFoundException;
    }

    /// <summary>
    /// Prepares the retry of a failed read. After a transient error, it waits. If the OSDs have rejected the read as
    /// outdated, or a pool or parent snapshot is missing, it refreshes the volume's handle, which updates the view.
    /// </summary>
    /// <param name="failedView">The location and parent of the volume that the read has used.</param>
    /// <exception cref="CairnException">A retry cannot help.</exception>
    public async Task RecoverAsync(ReadView failedView, CairnException error)
    {
        // Without a handle, there is nothing to refresh, so waiting is the only remedy.
        if (handle is null || RetryPolicy.IsRetryable(error))
        {
            await retryPolicy.WaitAsync(error).NoContext();
            return;
        }

        await _refreshGate.WaitAsync().NoContext();
        try
        {
            if (!IsRefreshedByAnotherRead(failedView, error))
            {
                await retryPolicy.RunAsync(() => handle.RefreshAsync()).NoContext();
            }
        }
        finally
        {
            _refreshGate.Release();
        }

        // A missing pool or parent is final unless the refresh has changed them. Otherwise the caller retries the read.
        if (StillNeedsMissingPoolOrParent(failedView, error))
        {
            ExceptionDispatchInfo.Throw(error);
        }
    }

    /// <summary>The OSDs reject (fence) many reads of an outdated view at once, and one refresh serves all.</summary>
    private bool IsRefreshedByAnotherRead(ReadView failedView, CairnException error) =>
        error is FencedException && !ReferenceEquals(failedView, _view);

    /// <summary>
    /// Whether a read has failed because a pool or parent snapshot is missing, and the volume has not been moved or
    /// flattened so that it no longer needs it.
    /// </summary>
    private bool StillNeedsMissingPoolOrParent(ReadView failedView, CairnException error) =>
        error is not FencedException && HasSameParentAndPool(failedView);

    private bool HasSameParentAndPool(ReadView earlier) =>
        ReferenceEquals(earlier.Parent, _view.Parent) && earlier.Objects.PoolId == _view.Objects.PoolId;
}
