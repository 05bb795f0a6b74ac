using Cairn.Nbd.Devices.Freezing;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Devices;

/// <summary>Everything about attached devices that needs root privileges.</summary>
internal sealed record DeviceHost(INbdDriver Driver, IDeviceLinks Links, IFreezer Freezer)
{
    private const string UdevControlPath = "/run/udev/control";

    /// <summary>Creates the implementation that uses the privileges of this process.</summary>
    public static DeviceHost CreateLocal(INbdDriver driver, TimeProvider time, ILogger logger)
    {
        DeviceSymlinkManager links = new(
            DeviceSymlinkManager.HostDirectory,
            UdevControlPath,
            KernelNbdDriver.TriggerUevent,
            time,
            logger
        );
        return new DeviceHost(driver, links, new HostFreezer(driver, RunDirectory.FrozenPath, time));
    }
}
