using System.Collections;
using Cairn.Maps;
using Cairn.Maps.Namespaces;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Verifies on a process's first write that the volume has not changed since it was opened. Another client may have restored it in the
/// meantime, and a file system that has cached the old contents would corrupt it.
/// </summary>
/// <param name="inner">The underlying lock provider.</param>
/// <param name="findStaleReason">Returns the reason why the volume must not be written as it was opened, or null if it may.</param>
/// <param name="onStale">Called if the volume must not be written. It then has to be reopened.</param>
internal sealed class ValidatingLockProvider(IVolumeLockProvider inner, Func<Task<string?>> findStaleReason, Action onStale)
    : IVolumeLockProvider
{
    public string? OtherOwner => inner.OtherOwner;

    public bool HasOrphanedLock => inner.HasOrphanedLock;

    public NamespaceState State => inner.State;

    public async Task<(Epoch Since, BitArray Exist)> AcquireAsync(
        IReadOnlyList<string> names, Func<NamespaceState, string?>? getRefusalReason)
    {
        // Check first, so that the lock is not taken from its owner needlessly. Check again after acquiring it, because a restore may have
        // started in between.
        string? reason = await findStaleReason().NoContext();
        (Epoch, BitArray) acquired = default;
        if (reason is null)
        {
            acquired = await inner.AcquireAsync(names, getRefusalReason).NoContext();
            bool isValid = false;
            try
            {
                reason = await findStaleReason().NoContext();
                isValid = reason is null;
            }
            finally
            {
                await (isValid ? Task.CompletedTask : inner.ReleaseAsync(mayReconnect: true)).NoContext();
            }
        }

        if (reason is not null)
        {
            onStale();
            throw new VolumeLockException(reason);
        }

        return acquired;
    }

    public Task<BitArray> FindObjectsAsync(IReadOnlyList<string> names) => inner.FindObjectsAsync(names);

    public Task ReleaseAsync(bool mayReconnect) => inner.ReleaseAsync(mayReconnect);

    public Task WaitUntilLostAsync(Epoch since, CancellationToken cancellationToken) => inner.WaitUntilLostAsync(since, cancellationToken);

    public void Unregister() => inner.Unregister();
}
