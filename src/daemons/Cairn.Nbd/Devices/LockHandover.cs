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

    /// <summary>Returns when the lock has been acquired or lost, or the device has stopped.</summary>
    /// <param name="onAcquired">Called before any write is admitted.</param>
    public async Task RunAsync(Action onAcquired, Task stopped)
    {
        while (!stopped.IsCompleted)
        {
            bool hasGuestWritten = _written.Task.IsCompleted;
            bool isFinished = await TryFinishAsync(hasGuestWritten, onAcquired).ConfigureAwait(false);
            if (isFinished)
            {
                return;
            }

            Task wakeUp = hasGuestWritten ? stopped : _written.Task;
            await Task.WhenAny(Task.Delay(PollInterval, time), wakeUp).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Acquires the volume's lock if the virtual machine's migration has completed, that is, if the source host has
    /// released the lock or the guest has written here. The outcome is passed to the writes that wait for it.
    /// </summary>
    /// <param name="hasGuestWritten">Whether the virtual machine has tried to write on this host.</param>
    /// <returns>True if the lock was acquired or is lost, and false if the attempt has to be repeated.</returns>
    private async Task<bool> TryFinishAsync(bool hasGuestWritten, Action onAcquired)
    {
        // AcquireLockAsync may check a newer state of the lock. The last state checked explains its exception.
        bool isLostToThirdHost = false;
        string? RecheckLock(NamespaceLock latest)
        {
            isLostToThirdHost = IsOwnedByThirdHost(latest);
            return isLostToThirdHost || IsStillMigrating(latest, hasGuestWritten) ? "is locked by another host" : null;
        }

        try
        {
            NamespaceLock state = volume.Objects.GetLock();
            isLostToThirdHost = IsOwnedByThirdHost(state);
            if (!isLostToThirdHost && IsStillMigrating(state, hasGuestWritten))
            {
                return false;
            }

            // If the lock is lost, this throws, and its exception fails the waiting writes.
            await volume.AcquireLockAsync(RecheckLock).ConfigureAwait(false);
            onAcquired();
            _acquired.SetResult();
            return true;
        }
        catch (CairnException e) when (isLostToThirdHost || volume.Lost.IsCompleted)
        {
            _acquired.SetException(e);
            return true;
        }
        catch (Exception e) when (e is IOException or OperationCanceledException or ObjectDisposedException)
        {
            // A strict lock has to be released first, or the device is being detached.
            return false;
        }
    }

    private bool IsStillMigrating(NamespaceLock state, bool hasGuestWritten) =>
        !hasGuestWritten && IsOwnedBySource(state);

    private bool IsOwnedBySource(NamespaceLock state) => state.Owners.Any(owner => sources.Contains(owner.Endpoint));

    private bool IsOwnedByThirdHost(NamespaceLock state) =>
        state.Owners.Any(owner => !sources.Contains(owner.Endpoint) && owner.Endpoint != volume.Handle!.Endpoint);
}
