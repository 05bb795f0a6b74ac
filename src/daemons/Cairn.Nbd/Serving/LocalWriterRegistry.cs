namespace Cairn.Nbd.Serving;

/// <summary>
/// Tracks the writers of volumes in this process. The cluster sees them all as one writer, so this class ensures that
/// an attached device and NBD clients never write to the same volume, since each would run its own file system on it.
/// Thread-safe.
/// </summary>
internal sealed class LocalWriterRegistry
{
    private readonly Lock _lock = new();
    private readonly HashSet<VolumeClient> _clients = [];

    /// <summary>
    /// The volume ID of each device. Keys are compared by reference, because two attempts to attach a volume may be in
    /// progress.
    /// </summary>
    private readonly Dictionary<object, (long Pool, string Id)> _devices = new(ReferenceEqualityComparer.Instance);

    /// <returns>False if the volume is attached to this host.</returns>
    public bool TryAddClient(VolumeClient client)
    {
        lock (_lock)
        {
            if (_devices.ContainsValue(client.VolumeId))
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

    /// <param name="device">A device that is writable and not shared with other hosts.</param>
    /// <param name="volume">The pool ID and the volume ID.</param>
    /// <returns>False if NBD clients are writing to the volume.</returns>
    public bool TryAddDevice(object device, (long Pool, string Id) volume)
    {
        lock (_lock)
        {
            // Clients that have lost the lock do not count, because their writes are no longer applied.
            if (_clients.Any(c => c.VolumeId == volume && !c.Volume.Lost.IsCompleted))
            {
                return false;
            }

            _devices[device] = volume;
            return true;
        }
    }

    /// <summary>Removes a device that no longer writes or was never created.</summary>
    public void RemoveDevice(object device)
    {
        lock (_lock)
        {
            _devices.Remove(device);
        }
    }
}
