using System.Runtime.ExceptionServices;
using Cairn.Client;
using Cairn.Volumes.Catalog;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Retries volume operations that the cluster has rejected. The user of a block device cannot handle "no space left",
/// so the operation waits and is retried, and the volume reports what it is waiting for.
/// </summary>
/// <param name="owner">
/// The policy of the open volume, if this policy is for content whose access rights the monitors have not checked. A
/// denial of access is then final, and all other errors are passed on to the owner.
/// </param>
/// <param name="handle">
/// The handle of the open volume. Once it is invalid, all waits fail, including those for a clone's ancestors.
/// </param>
internal sealed class RetryPolicy(TimeProvider time, RetryPolicy? owner = null, OpenHandle? handle = null)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(500);

    private readonly CancellationTokenSource _closing = new();
    private int _waitingOperations;
    private string? _reason;

    /// <summary>The reason why operations are waiting, or null if none are.</summary>
    public string? Reason => Volatile.Read(ref _waitingOperations) > 0 ? Volatile.Read(ref _reason) : null;

    /// <summary>
    /// Whether a retry can succeed. It cannot if the lock or data is lost, but a revoked key can be replaced.
    /// </summary>
    public static bool IsRetryable(CairnException error)
    {
        if (error.Status == CairnStatus.OutcomeUnknown)
        {
            // When a PG reports an unknown outcome, it guarantees that no copy of the write will be applied later. If
            // only the client library gave up, a copy may still be applied and overwrite newer data.
            bool isReportedByPg = error.InnerException is null;
            return isReportedByPg;
        }

        return error.Status
            is CairnStatus.NoSpace
                or CairnStatus.QuotaExceeded
                or CairnStatus.Unreachable
                or CairnStatus.PermissionDenied;
    }

    /// <summary>Waits until it is time to retry. After an unknown outcome, that is immediately.</summary>
    /// <exception cref="OperationCanceledException">The volume was closed.</exception>
    /// <exception cref="VolumeException">The volume's handle has become invalid.</exception>
    public async Task WaitAsync(CairnException error)
    {
        if (error.Status == CairnStatus.OutcomeUnknown)
        {
            return;
        }

        // If this policy is for a snapshot that is read through an open volume, owner is that volume's policy.
        if (owner is not null)
        {
            // The owner would wait for access to return. But the caller may never have had access to the snapshot.
            if (error.Status == CairnStatus.PermissionDenied)
            {
                ExceptionDispatchInfo.Throw(error);
            }

            await owner.WaitAsync(error).NoContext();
            return;
        }

        handle?.ThrowIfInvalid();

        // The Reason property shows this message for as long as any operation is waiting.
        Volatile.Write(ref _reason, error.Message);
        Interlocked.Increment(ref _waitingOperations);
        try
        {
            await Task.Delay(RetryDelay, time, _closing.Token).NoContext();
        }
        finally
        {
            Interlocked.Decrement(ref _waitingOperations);
        }
    }

    /// <summary>Runs an action until it succeeds or fails with an error that is not retryable.</summary>
    public async Task RunAsync(Func<Task> action)
    {
        while (true)
        {
            try
            {
                await action().NoContext();
                return;
            }
            catch (CairnException error) when (IsRetryable(error))
            {
                await WaitAsync(error).NoContext();
            }
        }
    }

    /// <summary>Cancels all current and future waits, because the volume is being closed.</summary>
    public void Cancel() => _closing.Cancel();
}
