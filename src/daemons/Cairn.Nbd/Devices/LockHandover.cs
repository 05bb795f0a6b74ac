using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Acquires the lock for a virtual machine that is migrating to this host. Its old host writes until the migration
/// completes, which shows only in that host's releasing the lock, or in the first write here. A lock that any other
/// host has acquired meanwhile is never taken.
/// </summary>
/// <param name="sources">The endpoints that owned the lock when the migration began.</param>
internal sealed class LockHandover(Volume volume, string[] sources, TimeProvider time)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(200);

    private readonly TaskCompletionSource _written = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _acquired = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public bool IsLost => _acquired.Task.IsFaulted;

    /// <summary>Completes when a write may proceed.</summary>
    public Task AdmitAsync(CancellationToken cancellationToken)
    {
        _written.TrySetResult();
        return _acquired.Task.WaitAsync(cancellationToken);
    }

    /// <param name="onAcquired">Called before any write is admitted.</param>
    public async Task RunAsync(Action onAcquired, Task stopped)
    {
        while (!stopped.IsCompleted)
        {
            (bool isWritten, bool isLost) = (_written.Task.IsCompleted, false);
            string? GetRefusalReason(NamespaceLock state)
            {
                isLost = state.Owners.Any(o => !sources.Contains(o.Endpoint) && o.Endpoint != volume.Handle!.Endpoint);
                return isLost || (!isWritten && state.Owners.Any(o => sources.Contains(o.Endpoint)))
                    ? "is locked by another host"
                    : null;
            }

            try
            {
                if (GetRefusalReason(volume.Objects.GetLock()) is null || isLost)
                {
                    await volume.AcquireLockAsync(GetRefusalReason).ConfigureAwait(false);
                    onAcquired();
                    _acquired.SetResult();
                    return;
                }
            }
            catch (CairnException e) when (isLost || volume.Lost.IsCompleted)
            {
                _acquired.SetException(e);
                return;
            }
            catch (Exception e) when (e is IOException or OperationCanceledException or ObjectDisposedException)
            {
                // A strict lock has to be released first, or the device is being detached.
            }

            await Task.WhenAny(Task.Delay(PollInterval, time), isWritten ? stopped : _written.Task)
                .ConfigureAwait(false);
        }
    }
}
