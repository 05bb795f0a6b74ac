namespace Cairn.Nbd.Devices.Freezing;

/// <summary>Freezes file systems in this process. It finds their mount points itself, so no caller can choose a path.</summary>
internal sealed class HostFreezer : IFreezer
{
    /// <summary>Only one freeze runs at a time, because all use the same record.</summary>
    private readonly SemaphoreSlim _gate = new(1, 1);

    private readonly INbdDriver _driver;
    private readonly string _recordPath;
    private readonly TimeProvider _time;
    private readonly Task _recovery;

    /// <summary>Starts to thaw the file systems that a killed process has left frozen.</summary>
    /// <param name="recordPath">The file that lists the frozen file systems. Only root may be able to write it.</param>
    public HostFreezer(INbdDriver driver, string recordPath, TimeProvider time)
    {
        _driver = driver;
        _recordPath = recordPath;
        _time = time;

        // A thaw writes to the device, which may not be served until this process has reconnected it.
        _recovery = AttachedDevice.RunBlockingAsync(() => FreezeSession.ThawAfterCrash(recordPath));
    }

    public IFrozenFileSystems Freeze(IReadOnlyList<int> devices)
    {
        _recovery.GetAwaiter().GetResult();
        _gate.Wait();
        try
        {
            List<string> mountPoints = FindMounts(devices);
            FreezeSession session = FreezeSession.Freeze(mountPoints, _recordPath, _time);
            return new Frozen(session, mountPoints, _gate);
        }
        catch
        {
            _gate.Release();
            throw;
        }
    }

    private List<string> FindMounts(IReadOnlyList<int> devices)
    {
        IReadOnlyDictionary<int, string> backends = _driver.ListDevices();
        MountTable table = MountTable.Read();
        List<string> mountPoints = [];
        foreach (int device in devices)
        {
            string path = DeviceSymlinkManager.GetDevicePath(device);
            DeviceBackendId? backend = DeviceBackendId.Parse(backends.GetValueOrDefault(device, ""));
            if (backend is null)
            {
                throw new AttachException(
                    ErrorCode.VolumeNotAttached,
                    $"cannot freeze {path}: it is not the device of a volume"
                );
            }

            IReadOnlyList<string> mounts = table.FindMounts(Path.GetFileName(path));
            if (mounts.Count == 0)
            {
                throw new AttachException(
                    ErrorCode.VolumeNotMounted,
                    $"cannot freeze {backend.Volume}: it has no mounted file system on this host"
                );
            }

            mountPoints.AddRange(mounts);
        }

        return mountPoints;
    }

    private sealed class Frozen(FreezeSession session, IReadOnlyList<string> mountPoints, SemaphoreSlim gate)
        : IFrozenFileSystems
    {
        public IReadOnlyList<string> MountPoints => mountPoints;

        public bool Thaw() => session.Thaw();

        public void Dispose()
        {
            try
            {
                session.Dispose();
            }
            finally
            {
                gate.Release();
            }
        }
    }
}
