using Cairn.Maps.Volumes;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Devices;

/// <summary>
/// The cluster operations that this host's attached devices need. Tests implement this without monitors.
/// </summary>
internal interface IDeviceVolumeProvider
{
    /// <summary>Opens a volume by its export name. Pass the result to <see cref="CloseAsync"/> when done.</summary>
    Task<Export> OpenAsync(string volume, CancellationToken cancellationToken);

    /// <summary>Opens a volume by its ID, regardless of its current name.</summary>
    Task<Export> OpenAsync(DeviceBackendId backend, CancellationToken cancellationToken);

    /// <summary>Closes the export, and releases the lock if nothing else in this process uses the volume.</summary>
    Task CloseAsync(Export export);

    /// <summary>Acquires the volume's lock, exclusively or shared.</summary>
    /// <param name="force">Whether to take over the lock even from a process that may still be alive.</param>
    /// <returns>
    /// Null on success. Otherwise a description of the conflict, such as "is locked by client.host2 on host2 since
    /// ...".
    /// </returns>
    Task<string?> AcquireLockOrGetConflictAsync(Export export, bool force, CancellationToken cancellationToken);

    /// <summary>
    /// Returns the handles with which running processes, except this host's, have the volume open for writing.
    /// </summary>
    Task<VolumeHandle[]> ListOtherWritersAsync(Export export, CancellationToken cancellationToken);

    /// <summary>Takes over the lock from the previous process on this host, which had the volume attached.</summary>
    /// <returns>Null on success. Otherwise the reason why the lock was lost.</returns>
    Task<string?> ReacquireLockOrGetConflictAsync(Export export, CancellationToken cancellationToken);
}
