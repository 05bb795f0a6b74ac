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
    /// Prepares the retry of a failed read, by waiting or by refreshing the volume's handle. It rethrows the error if a
    /// retry cannot help.
    /// </summary>
    /// <param name="failedView">
    /// The location and parent of the volume that the read has used. A refresh may replace it.
    /// </param>
    public async Task RecoverAsync(ReadView failedView, CairnException error)
    {
        // A transient error only needs a wait. Without a handle, there is nothing to refresh either.
        if (handle is null || RetryPolicy.IsRetryable(error))
        {
            await retryPolicy.WaitAsync(error).NoContext();
            return;
        }

        // A read is fenced if the OSDs reject it as outdated. That happens to many reads at once, and one refresh
        // serves all of them, so it is skipped if the view has already been replaced.
        bool isFenced = error is FencedException;
        await _refreshGate.WaitAsync().NoContext();
        try
        {
            bool isAlreadyRefreshed = !ReferenceEquals(failedView, _view) && isFenced;
            if (!isAlreadyRefreshed)
            {
                await retryPolicy.RunAsync(() => handle.RefreshAsync()).NoContext();
            }
        }
        finally
        {
            _refreshGate.Release();
        }

        if (isFenced)
        {
            return;
        }

        // A missing pool or snapshot is final, unless the volume has been flattened or moved and no longer needs it.
        if (HasSameParentAndPool(failedView))
        {
            ExceptionDispatchInfo.Throw(error);
        }
    }

    private bool HasSameParentAndPool(ReadView earlier) =>
        ReferenceEquals(earlier.Parent, _view.Parent) && earlier.Objects.PoolId == _view.Objects.PoolId;
}
