namespace Cairn.Nbd.Devices;

/// <summary>The <c>/dev/cairn/POOL/VOLUME</c> symlinks. A failure to change one is only logged.</summary>
internal interface IDeviceLinks
{
    string GetLinkPath(DeviceBackendId backend);

    /// <summary>Completes when the device's symlink exists.</summary>
    Task AddAsync(int device, DeviceBackendId backend);

    /// <summary>Removes the symlink, unless it now belongs to another device. The call may block.</summary>
    void Remove(int device, DeviceBackendId backend);
}
