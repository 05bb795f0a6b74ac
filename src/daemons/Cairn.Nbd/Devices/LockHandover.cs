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
            HandoverOutcome outcome = await AttemptAsync(hasGuestWritten, onAcquired).ConfigureAwait(false);
            if (outcome != HandoverOutcome.Pending)
            {
                return;
            }

            Task wakeUp = hasGuestWritten ? stopped : _written.Task;
            await Task.WhenAny(Task.Delay(PollInterval, time), wakeUp).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Makes one attempt to acquire the volume's lock for a virtual machine that is migrating to this host. Its writes
    /// wait for <see cref="_acquired"/>: they proceed if the lock is acquired, and fail if it is lost to another host.
    /// </summary>
    /// <param name="hasGuestWritten">Whether the virtual machine has tried to write on this host.</param>
    private async Task<HandoverOutcome> AttemptAsync(bool hasGuestWritten, Action onAcquired)
    {
        // The observer's properties describe the last lock state that it was shown. The migration is in progress while
        // the old host (the sources) owns the lock and the virtual machine has not tried to write here.
        MigrationObserver migration = new(volume, sources, hasGuestWritten);
        try
        {
            migration.Observe(volume.Objects.GetLock());
            if (migration.IsInProgress)
            {
                return HandoverOutcome.Pending;
            }

            // That state may be outdated, so this call shows the observer the current one, and throws if it refuses.
            await volume.AcquireLockAsync(migration.ObserveAndGetRefusalReason).ConfigureAwait(false);
            onAcquired();
            _acquired.SetResult();
            return HandoverOutcome.Acquired;
        }
        catch (CairnException e) when (migration.IsLostToThirdHost || volume.Lost.IsCompleted)
        {
            _acquired.SetException(e);
            return HandoverOutcome.Lost;
        }
        catch (Exception e) when (LeavesHandoverPending(e))
        {
            return HandoverOutcome.Pending;
        }
    }

    /// <summary>
    /// Whether an error leaves the outcome open. An <see cref="IOException"/> is a refusal of the lock: the migration
    /// may still be in progress, or the old host has yet to release a strict lock. The rest occur during a detach.
    /// </summary>
    private static bool LeavesHandoverPending(Exception error) =>
        error is IOException or OperationCanceledException or ObjectDisposedException;

    private enum HandoverOutcome
    {
        Pending,
        Acquired,
        Lost,
    }

    /// <summary>Infers how far the migration is from the state of the lock that it has observed last.</summary>
    private sealed class MigrationObserver(Volume volume, string[] sources, bool hasGuestWritten)
    {
        /// <summary>Whether a host other than the old one and this one owns the lock.</summary>
        public bool IsLostToThirdHost { get; private set; }

        /// <summary>Whether the old host still owns the lock, and the virtual machine has not written here.</summary>
        public bool IsInProgress { get; private set; }

        public void Observe(NamespaceLock state)
        {
            IsLostToThirdHost = state.Owners.Any(owner => IsThirdHost(owner.Endpoint));
            IsInProgress = !IsLostToThirdHost && !hasGuestWritten && IsOwnedBySource(state);
        }

        /// <returns>Why this host must not take over the lock, or null if it may.</returns>
        public string? ObserveAndGetRefusalReason(NamespaceLock state)
        {
            Observe(state);
            return IsLostToThirdHost || IsInProgress ? "is locked by another host" : null;
        }

        private bool IsOwnedBySource(NamespaceLock state) =>
            state.Owners.Any(owner => sources.Contains(owner.Endpoint));

        private bool IsThirdHost(string endpoint) => !sources.Contains(endpoint) && endpoint != volume.Handle!.Endpoint;
    }
}
