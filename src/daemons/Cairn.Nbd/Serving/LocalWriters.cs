namespace Cairn.Nbd.Serving;

/// <summary>
/// Tracks who writes volumes through this process. The cluster sees them all as one writer. So this class makes sure that a disk of this
/// host and NBD clients never write the same volume, since each would run its own file system on it. Thread-safe.
/// </summary>
internal sealed class LocalWriters
{
    private readonly Lock _lock = new();
    private readonly HashSet<VolumeClient> _clients = [];

    /// <summary>
    /// The volume id of each disk. Keys are compared by reference, because two attempts to attach a volume may be in progress.
    /// </summary>
    private readonly Dictionary<object, string> _disks = new(ReferenceEqualityComparer.Instance);

    /// <returns>False: the volume is a disk of this host.</returns>
    public bool TryAddClient(VolumeClient client)
    {
        lock (_lock)
        {
            if (_disks.ContainsValue(client.Volume.Info.Id))
            {
                return false;
            }

            _clients.Add(client);
            return true;
        }
    }

    public void RemoveClient(VolumeClient client)
    {
        lock (_lock)
        {
            _clients.Remove(client);
        }
    }

    /// <param name="disk">A disk that is writable, and not shared with other hosts.</param>
    /// <param name="volume">The volume's id.</param>
    /// <returns>False: clients write the volume.</returns>
    public bool TryAddDisk(object disk, string volume)
    {
        lock (_lock)
        {
            // The clients of a lost volume don't count, because their writes are no longer applied.
            if (_clients.Any(c => c.Volume.Info.Id == volume && !c.Volume.Lost.IsCompleted))
            {
                return false;
            }

            _disks[disk] = volume;
            return true;
        }
    }

    /// <summary>Removes a disk that no longer writes, or was never created.</summary>
    public void RemoveDisk(object disk)
    {
        lock (_lock)
        {
            _disks.Remove(disk);
        }
    }
}
