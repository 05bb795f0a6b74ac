using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Manages the <c>/dev/cairn/POOL/VOLUME</c> symlinks. Normally udev creates them, so that systemd knows the devices by
/// these paths. If it does not, they are created here.
/// </summary>
/// <param name="directory">The directory of the symlinks, normally /dev/cairn.</param>
/// <param name="udev">A path that exists while udev is running.</param>
/// <param name="triggerUevent">Makes udev reprocess a device.</param>
internal sealed class DeviceSymlinkManager(
    string directory,
    string udev,
    Action<int> triggerUevent,
    TimeProvider time,
    ILogger logger
) : IDeviceLinks
{
    public const string HostDirectory = "/dev/cairn";

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(20);
    private static readonly TimeSpan UdevTimeout = TimeSpan.FromSeconds(5);

    public string GetLinkPath(DeviceBackendId backend) => GetLinkPath(directory, backend);

    /// <summary>
    /// Returns the symlink's path. A device whose backend attribute has an unsafe name is linked by its IDs.
    /// </summary>
    public static string GetLinkPath(string linkDirectory, DeviceBackendId backend)
    {
        string name = backend.HasSafeName ? backend.Volume : $"@{backend.Pool}-{Uri.EscapeDataString(backend.Id)}";
        return Path.Combine(linkDirectory, name);
    }

    public static string GetDevicePath(int device) => $"/dev/nbd{device}";

    /// <summary>
    /// Asks udev to create the device's symlink, and creates it directly if udev does not do so in time. A failure to
    /// create it is only logged.
    /// </summary>
    public async Task AddAsync(int device, DeviceBackendId backend)
    {
        triggerUevent(device);

        // If udev is not running, there is nothing to wait for.
        bool isUdevRunning = File.Exists(udev);
        using CancellationTokenSource timeout = new(isUdevRunning ? UdevTimeout : TimeSpan.Zero, time);
        while (!LinkPointsToDevice(device, backend) && !timeout.IsCancellationRequested)
        {
            await Task.Delay(PollInterval, time, timeout.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        if (!LinkPointsToDevice(device, backend))
        {
            CreateLinkOrLog(device, backend);
        }
    }

    private void CreateLinkOrLog(int device, DeviceBackendId backend)
    {
        string path = GetLinkPath(backend);
        try
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.Delete(path);
            File.CreateSymbolicLink(path, GetDevicePath(device));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            logger.DeviceError(device, backend.Volume, e.Message);
        }
    }

    public void Remove(int device, DeviceBackendId backend)
    {
        triggerUevent(device);
        try
        {
            if (LinkPointsToDevice(device, backend))
            {
                File.Delete(GetLinkPath(backend));
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            logger.DeviceError(device, backend.Volume, e.Message);
        }
    }

    private bool LinkPointsToDevice(int device, DeviceBackendId backend)
    {
        string path = GetLinkPath(backend);
        string? target = new FileInfo(path).LinkTarget;
        if (target is null)
        {
            return false;
        }

        string absoluteTarget = Path.GetFullPath(target, basePath: Path.GetDirectoryName(path)!);
        return absoluteTarget == GetDevicePath(device);
    }
}
