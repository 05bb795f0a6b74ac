using Cairn.Client;
using Cairn.Volumes.Directory;

namespace Cairn.Volumes.Writing;

/// <summary>
/// The state that the monitors keep about a pool's volumes, in addition to its directory. Tests implement this without monitors.
/// </summary>
internal interface IVolumeCluster
{
    IEnumerable<TrashRecord> Trash { get; }

    /// <param name="shares">This process lets others write beside it.</param>
    IVolumeWriters WritersOf(string id, bool shares = false);

    /// <summary>Returns the same interface for another pool.</summary>
    IVolumeCluster InPool(PoolContext pool);

    /// <summary>
    /// Moves a volume to the trash. Nobody can write it from then on, and the OSDs remove its objects when its time is over.
    /// </summary>
    /// <exception cref="VolumeException">Somebody writes it.</exception>
    Task TrashAsync(StoredVolume volume, TimeSpan keep, CancellationToken cancellationToken);

    Task RestoreAsync(string id, CancellationToken cancellationToken);

    Task PurgeAsync(string id, CancellationToken cancellationToken);

    /// <summary>
    /// Fences off all writers of a volume. If there are none, clients of former writers may come back and continue to write.
    /// </summary>
    Task FenceOffAsync(string id, CancellationToken cancellationToken);
}

/// <summary>A volume in the trash.</summary>
/// <param name="Volume">Its entry in the directory, as it was.</param>
/// <param name="Since">When it was moved to the trash, by the monitors' clock.</param>
/// <param name="IsGoing">Its data is being removed.</param>
internal sealed record TrashRecord(StoredVolume Volume, DateTimeOffset Since, bool IsGoing);
