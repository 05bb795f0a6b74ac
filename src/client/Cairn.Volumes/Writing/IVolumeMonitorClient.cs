using Cairn.Client;
using Cairn.Volumes.Directory;

namespace Cairn.Volumes.Writing;

/// <summary>
/// The state that the monitors maintain for a pool's volumes, in addition to its directory. Tests implement this without monitors.
/// </summary>
internal interface IVolumeMonitorClient
{
    IEnumerable<TrashRecord> Trash { get; }

    /// <param name="isShared">Whether this process allows others to write concurrently.</param>
    IVolumeLockProvider GetLockProvider(string id, bool isShared = false);

    /// <summary>Returns the same interface for another pool.</summary>
    IVolumeMonitorClient WithPool(PoolContext pool);

    /// <summary>
    /// Moves a volume to the trash. From then on it cannot be written, and the OSDs remove its objects when the retention period expires.
    /// </summary>
    /// <exception cref="VolumeException">A client is writing to the volume.</exception>
    Task MoveToTrashAsync(StoredVolume volume, TimeSpan retention, CancellationToken cancellationToken);

    Task RestoreAsync(string id, CancellationToken cancellationToken);

    Task PurgeAsync(string id, CancellationToken cancellationToken);

    /// <summary>Fences all writers of a volume. If there are none, clients of former writers may reconnect and resume writing.</summary>
    Task BreakLockAsync(string id, CancellationToken cancellationToken);
}

/// <summary>A volume in the trash.</summary>
/// <param name="Volume">Its directory entry at the time of removal.</param>
/// <param name="Since">The time at which it was moved to the trash, by the monitors' clock.</param>
/// <param name="IsBeingDeleted">Whether its data is being deleted.</param>
internal sealed record TrashRecord(StoredVolume Volume, DateTimeOffset Since, bool IsBeingDeleted);
