namespace Cairn.Client;

/// <summary>
/// A lock that this client has acquired. Disposing it releases it, and never fails: if the cluster cannot be reached,
/// the lease expires.
/// </summary>
public interface IObjectLock : IAsyncDisposable
{
    /// <summary>Identifies this acquisition of the lock.</summary>
    ulong Id { get; }

    /// <summary>
    /// A value that is higher than that of every earlier holder, with which another system can reject former holders.
    /// </summary>
    ObjectVersion FencingToken { get; }

    /// <summary>
    /// Canceled before the lease can expire, on release, when the client is disposed, and when a renewal finds the lock
    /// broken. A process that is suspended sees that too late, so guard writes with
    /// <see cref="ObjectOperation.AssertLock"/>.
    /// </summary>
    CancellationToken Lost { get; }

    /// <summary>Restarts the lease now, which also checks that the lock is still held.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>A task that completes when the lease has been renewed.</returns>
    /// <exception cref="LockLostException">The lock is no longer held.</exception>
    Task RenewAsync(CancellationToken cancellationToken = default);

    /// <summary>Releases the lock. Unlike disposal, this reports errors.</summary>
    /// <param name="cancellationToken">Cancels the wait. The lease is not renewed again.</param>
    /// <returns>A task that completes when others can acquire the lock.</returns>
    /// <exception cref="LockLostException">The lock had already been released, broken or taken over.</exception>
    Task ReleaseAsync(CancellationToken cancellationToken = default);
}
