namespace Cairn.Nbd.Devices;

/// <summary>
/// Manages the paths <c>/dev/cairn/POOL/VOLUME</c>. Normally udev creates them, so that systemd knows the disks by these paths. If it does
/// not, they are created here.
/// </summary>
/// <param name="folder">/dev/cairn</param>
/// <param name="udev">A path that exists while udev is running.</param>
internal sealed class DeviceLinks(DeviceHosting host, string folder, string udev)
{
    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(20);
    private static readonly TimeSpan s_udevMax = TimeSpan.FromSeconds(5);

    public string PathOf(DeviceBackend backend) => Path.Combine(folder, backend.Volume);

    public static string TargetOf(int device) => $"/dev/nbd{device}";

    /// <summary>Returns when the path leads to the device.</summary>
    public async Task AddAsync(int device, DeviceBackend backend)
    {
        host.Driver.Announce(device);
        using CancellationTokenSource limit = new(File.Exists(udev) ? s_udevMax : TimeSpan.Zero, host.Time);
        while (!LeadsTo(device, backend) && !limit.IsCancellationRequested)
        {
            await Task.Delay(s_look, host.Time, limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        string path = PathOf(backend);
        if (LeadsTo(device, backend))
        {
            return;
        }

        try
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.Delete(path);
            File.CreateSymbolicLink(path, TargetOf(device));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            host.Logger.DeviceTrouble(device, backend.Volume, e.Message);
        }
    }

    public void Remove(int device, DeviceBackend backend)
    {
        host.Driver.Announce(device);
        try
        {
            if (LeadsTo(device, backend))
            {
                File.Delete(PathOf(backend));
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            host.Logger.DeviceTrouble(device, backend.Volume, e.Message);
        }
    }

    private bool LeadsTo(int device, DeviceBackend backend)
    {
        string path = PathOf(backend);
        return new FileInfo(path).LinkTarget is { } target && Path.GetFullPath(target, Path.GetDirectoryName(path)!) == TargetOf(device);
    }
}
