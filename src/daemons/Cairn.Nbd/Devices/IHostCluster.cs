using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Devices;

/// <summary>What the disks of this host need from the cluster. Tests implement this without monitors.</summary>
internal interface IHostCluster
{
    /// <summary>Opens a volume by its export name. Pass the result to <see cref="CloseAsync"/> when done.</summary>
    Task<Export> OpenAsync(string volume, CancellationToken cancellationToken);

    /// <summary>Opens a volume whatever it is called now.</summary>
    Task<Export> OpenAsync(DeviceBackend backend, CancellationToken cancellationToken);

    /// <summary>Lets others have the volume, if nobody else here uses it.</summary>
    Task CloseAsync(Export export);

    /// <summary>Makes this process the one that writes a volume, or one of those who share it.</summary>
    /// <param name="fromOthers">Take it even from a process that may still be alive.</param>
    /// <returns>Null on success. Otherwise who is in the way, such as "is written by client.host2 on host2 since ...".</returns>
    Task<string?> TryTakeAsync(Export export, bool fromOthers, CancellationToken cancellationToken);

    /// <summary>Makes this process the volume's writer in place of the previous process, which had it as a disk.</summary>
    /// <returns>Null on success. Otherwise why the disk is lost.</returns>
    Task<string?> TryGoOnAsync(Export export, CancellationToken cancellationToken);
}
