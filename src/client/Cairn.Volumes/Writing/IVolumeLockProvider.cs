using System.Collections;
using Cairn.Maps;
using Cairn.Maps.Namespaces;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Acquires and releases a volume's exclusive lock in the cluster, and queries which of its objects exist. Tests implement this without
/// monitors.
/// </summary>
internal interface IVolumeLockProvider
{
    /// <summary>A description of the other lock owners, such as "client.host1 on host1 since ...", or null if there are none.</summary>
    string? OtherOwner { get; }

    /// <summary>
    /// Whether this process owns the lock without knowing it. This happens when an acquisition fails after the monitors have granted the
    /// lock, for example because a PG did not respond.
    /// </summary>
    bool HasOrphanedLock { get; }

    /// <summary>The volume's state in the map.</summary>
    NamespaceState State { get; }

    /// <summary>
    /// Makes this process the only writer, or an additional writer of a shared volume. Once this returns, no write from a previous owner
    /// can be applied, wherever it may be queued.
    /// </summary>
    /// <param name="names">The objects whose existence to check at the same time.</param>
    /// <param name="getRefusalReason">
    /// Returns a reason not to take over the lock from its current owners, or null. It may be called more than once. The state that it last
    /// saw is still current when the lock is acquired.
    /// </param>
    /// <returns>The epoch from which this process's writes are valid, and whether each of the objects exists.</returns>
    /// <exception cref="VolumeLockException">The takeover was refused.</exception>
    Task<(Epoch Since, BitArray Exist)> AcquireAsync(IReadOnlyList<string> names, Func<NamespaceState, string?>? getRefusalReason);

    /// <summary>Checks which objects exist.</summary>
    Task<BitArray> FindObjectsAsync(IReadOnlyList<string> names);

    /// <summary>
    /// Releases the lock, even if it has been lost since, so that others can acquire it without a takeover. This is never required for
    /// safety.
    /// </summary>
    /// <param name="mayReconnect">Whether this process's clients may reconnect here and resume writing.</param>
    Task ReleaseAsync(bool mayReconnect);

    /// <summary>Completes when another process has taken over the lock.</summary>
    Task WaitUntilLostAsync(Epoch since, CancellationToken cancellationToken);

    /// <summary>Unregisters a lost lock, so that this process can reopen the volume and acquire the lock again.</summary>
    void Unregister();
}
