using System.Collections.Concurrent;
using Cairn.Client;
using Cairn.Nbd.Serving;
using Cairn.Volumes;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Serves the volumes that are attached as block devices of this host. The kernel maintains the list of devices, even after the process
/// that created them has exited. This class tracks what serves each of them.
/// </summary>
/// <param name="detached">Marks the devices that were detached but are still in use.</param>
/// <param name="lost">Marks the devices whose volume was taken over by another host.</param>
/// <param name="cluster">Completes when the cluster is connected. Work that does not need the cluster does not wait for it.</param>
internal sealed class DeviceManager(
    DeviceContext context, DeviceSymlinkManager links, DeviceMarkerSet detached, DeviceMarkerSet lost, Task<IDeviceVolumeProvider> cluster)
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(5);

    /// <summary>The same limit as for other clients. The kernel resends unanswered requests to the next process.</summary>
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(8);

    private readonly SemaphoreSlim _attachGate = new(1, 1);
    private readonly ConcurrentDictionary<int, AttachedDevice> _served = [];
    private readonly Dictionary<(long, string, long), Task> _resuming = [];

    /// <summary>Resumes the devices of the previous process. Call this first, and only once.</summary>
    public void Start()
    {
        foreach ((int number, DeviceBackendId backend) in ListKernelDevices())
        {
            // Lost and detached devices no longer write. All others must be registered before the first client connects.
            if (backend.IsExclusive && !lost.Contains(number) && !detached.Contains(number))
            {
                context.Writers.TryAddDevice(backend, (backend.Pool, backend.Id));
            }

            _resuming[backend.Key] = ResumeAsync(number, backend);
        }

        _ = PollVolumeSizesAsync();
    }

    public IReadOnlyList<DeviceStatus> List() =>
        [.. ListKernelDevices().OrderBy(static d => d.Number).Select(d => GetStatus(d.Number, d.Backend))];

    /// <summary>Attaches a volume as a block device. If it is already attached, nothing changes.</summary>
    /// <param name="volume">The volume, in the form of an export name.</param>
    /// <param name="takeOver">Whether to take over the lock if another process owns it.</param>
    /// <exception cref="AttachException">The volume cannot be attached.</exception>
    /// <exception cref="IOException">The kernel rejected the request.</exception>
    public async Task<DeviceStatus> AttachAsync(string volume, bool isReadOnly, bool takeOver, CancellationToken cancellationToken)
    {
        IDeviceVolumeProvider volumes = await cluster.WaitAsync(cancellationToken).ConfigureAwait(false);
        Export? export = await volumes.OpenAsync(volume, cancellationToken).ConfigureAwait(false);
        VolumeInfo info = export.Volume.Info;
        isReadOnly |= info.SnapshotId != 0;
        DeviceBackendId backend = new(info.ToString(), export.Pool, info.Id, isReadOnly, export.Volume.IsShared, info.SnapshotId);
        try
        {
            await RequireAttachableAsync(volume, backend, cancellationToken).ConfigureAwait(false);
            if (backend.IsExclusive && !context.Writers.TryAddDevice(backend, (backend.Pool, backend.Id)))
            {
                throw new AttachException(
                    ErrorCode.VolumeInUse, $"volume {volume} is open for writing by an NBD client on this host; stop that client first");
            }

            if (!isReadOnly
                && await volumes.AcquireLockOrGetConflictAsync(export, takeOver, cancellationToken).ConfigureAwait(false) is { } other)
            {
                throw new AttachException(
                    ErrorCode.VolumeInUse, $"volume {volume} {other}; detach it on that host, or use --break-lock to take over the lock");
            }

            await _attachGate.WaitAsync(cancellationToken).ConfigureAwait(false);
            try
            {
                AttachedDevice? device = FindServed(backend);
                if (device is null)
                {
                    // The markers of an earlier device with the same number are removed below.
                    device = await AttachedDevice.ConnectAsync(context, backend, export).ConfigureAwait(false);
                    export = null; // The device owns it now.
                    detached.Remove(device.Number);
                    lost.Remove(device.Number);
                    RegisterDevice(volumes, device);
                    context.Logger.DeviceAttached(device.Number, volume);
                }
                else if (device.Backend.IsReadOnly != isReadOnly)
                {
                    string currentMode = isReadOnly ? "read-write" : "read-only";
                    throw new AttachException(
                        ErrorCode.VolumeAttached, $"volume {volume} is already attached {currentMode}; detach it first");
                }

                await links.AddAsync(device.Number, device.Backend).ConfigureAwait(false);
                return GetStatus(device.Number, device.Backend);
            }
            finally
            {
                _attachGate.Release();
            }
        }
        finally
        {
            if (export is not null)
            {
                context.Writers.RemoveDevice(backend);
                await volumes.CloseAsync(export).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Detaches a device.</summary>
    /// <param name="volume">The volume's name when it was attached, or its current name. A snapshot can also be given by its ID.</param>
    /// <param name="force">Whether to detach the device even if it is in use. In that case, nothing waits for the cluster.</param>
    /// <param name="id">The volume's ID, or an empty string for any.</param>
    /// <exception cref="AttachException">The volume is not attached, or is in use.</exception>
    /// <exception cref="IOException">The kernel rejected the request.</exception>
    public async Task DetachAsync(string volume, bool force, string id = "", CancellationToken cancellationToken = default)
    {
        volume = ExportName.Parse(volume)?.ToString() ?? volume;
        (int Number, DeviceBackendId Backend)[] all =
            [.. ListKernelDevices().Where(d => !detached.Contains(d.Number) && (id.Length == 0 || d.Backend.Id == id))];
        (int number, DeviceBackendId? backend) = Array.Find(all, d => d.Backend.Volume == volume) is { Backend: not null } match
            ? match
            : Array.Find(all, d => _served.GetValueOrDefault(d.Number)?.Volume == volume
                || (d.Backend.Snapshot != 0 && volume == $"{d.Backend.Volume.Split('@')[0]}@{d.Backend.Snapshot}"));
        if (backend is null)
        {
            throw new AttachException(ErrorCode.VolumeNotAttached, $"volume {volume} is not attached to this host");
        }

        AttachedDevice? device;
        // If another process has taken over the volume, dirty data can no longer be written.
        bool flush = _served.GetValueOrDefault(number) is not { IsLockLost: true };
        using (force ? null : await AttachedDevice.RunBlockingAsync(() => context.Driver.OpenExclusive(number, flush)).ConfigureAwait(false)
            ?? throw new AttachException(ErrorCode.VolumeMounted, $"volume {volume} is in use; unmount {links.GetLinkPath(backend)} first"))
        {
            // The flush can outlast the caller, which may since have given the device to a new user.
            cancellationToken.ThrowIfCancellationRequested();
            detached.Add(number);
            // Close our end of the socket first. The kernel may be blocked sending to it, and would wait forever.
            if (_served.TryRemove(number, out device))
            {
                device.Stop();
            }

            await AttachedDevice.RunBlockingAsync(() => context.Driver.Disconnect(number)).ConfigureAwait(false);
        }

        links.Remove(number, backend);
        context.Logger.DeviceDetached(number, volume);
        if (!force && device is not null)
        {
            // Otherwise a host that is shutting down could power off before the cluster learns that the lock was released.
            await device.Closed.WaitAsync(ShutdownTimeout, context.Time, CancellationToken.None)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>During shutdown, waits a limited time for the kernel's requests to complete. The devices remain attached.</summary>
    public async Task WhenStoppedAsync()
    {
        Task all = Task.WhenAll(_served.Values.Select(static d => d.Stopped));
        await all.WaitAsync(ShutdownTimeout, context.Time, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task RequireAttachableAsync(string volume, DeviceBackendId backend, CancellationToken cancellationToken)
    {
        if (!backend.HasSafeName)
        {
            throw new AttachException(
                ErrorCode.InvalidName,
                $"cannot attach {volume}: '{backend.Volume}' is not a valid path in /dev/cairn; rename the pool or the volume");
        }

        await _resuming.GetValueOrDefault(backend.Key, Task.CompletedTask).WaitAsync(cancellationToken).ConfigureAwait(false);
        if (FindServed(backend) is { IsLockLost: true } before)
        {
            throw new AttachException(ErrorCode.VolumeFenced, $"volume {volume} {before.Problem}");
        }
    }

    private AttachedDevice? FindServed(DeviceBackendId backend) => _served.Values.FirstOrDefault(d => d.Backend.Key == backend.Key);

    private DeviceStatus GetStatus(int number, DeviceBackendId backend)
    {
        AttachedDevice? device = _served.GetValueOrDefault(number);
        string unservedProblem = detached.Contains(number) ? "forcibly detached but still in use; unmount it" : "waiting for the cluster";
        ErrorCode? code = device is not null ? device.Code : detached.Contains(number) ? ErrorCode.VolumeMounted : ErrorCode.Unavailable;
        return new DeviceStatus(number, backend, links.GetLinkPath(backend), device?.Size ?? 0, device?.Problem ?? unservedProblem, code);
    }

    private IEnumerable<(int Number, DeviceBackendId Backend)> ListKernelDevices()
    {
        foreach ((int number, string text) in context.Driver.ListDevices())
        {
            if (DeviceBackendId.Parse(text) is { } backend)
            {
                yield return (number, backend);
            }
        }
    }

    /// <summary>Returns when the device is being served or no longer exists.</summary>
    private async Task ResumeAsync(int number, DeviceBackendId backend)
    {
        try
        {
            while (!await TryResumeAsync(number, backend).ConfigureAwait(false))
            {
                await Task.Delay(RetryDelay, context.Time, context.Stopping).ConfigureAwait(false);
            }

            if (!ReferenceEquals(_served.GetValueOrDefault(number)?.Backend, backend))
            {
                context.Writers.RemoveDevice(backend);
            }
        }
        catch (OperationCanceledException)
        {
            // The next process resumes the device.
        }
    }

    /// <returns>False if the attempt must be retried.</returns>
    private async Task<bool> TryResumeAsync(int number, DeviceBackendId backend)
    {
        try
        {
            if (context.Driver.ListDevices().GetValueOrDefault(number) != backend.ToString())
            {
                return true; // The device number may have been reused for another volume.
            }

            if (detached.Contains(number))
            {
                // The previous process may have died before it disconnected the device.
                await AttachedDevice.RunBlockingAsync(() => context.Driver.Disconnect(number)).ConfigureAwait(false);
                links.Remove(number, backend);
                return true;
            }

            IDeviceVolumeProvider volumes = await cluster.WaitAsync(context.Stopping).ConfigureAwait(false);
            Export export = await volumes.OpenAsync(backend, context.Stopping).ConfigureAwait(false);
            string? lockLostReason = lost.Contains(number) ? "was taken over by another process"
                : backend.IsReadOnly ? null
                : await ReacquireLockAsync(volumes, export).ConfigureAwait(false);
            RegisterDevice(volumes, AttachedDevice.Resume(context, number, backend, export, lockLostReason));
        }
        catch (VolumeNotFoundException e)
        {
            // The volume was removed after the lock was lost, or while it was attached read-only. Nothing will serve the device's users any
            // more, and they need I/O errors in order to release it.
            context.Logger.DeviceError(number, backend.Volume, e.Message);
            detached.Add(number);
            return await TryResumeAsync(number, backend).ConfigureAwait(false);
        }
        catch (Exception e) when (e is IOException or CairnException or ExportException)
        {
            context.Logger.DeviceError(number, backend.Volume, e.Message);
            return false;
        }

        await links.AddAsync(number, backend).ConfigureAwait(false);
        context.Logger.DeviceResumed(number, backend.Volume);
        return true;
    }

    /// <summary>Takes over the lock from the previous process. If that throws, the export is closed.</summary>
    /// <returns>The reason why the lock was lost, or null if it was reacquired.</returns>
    private async Task<string?> ReacquireLockAsync(IDeviceVolumeProvider volumes, Export export)
    {
        try
        {
            return await volumes.ReacquireLockOrGetConflictAsync(export, context.Stopping).ConfigureAwait(false);
        }
        catch
        {
            await volumes.CloseAsync(export).ConfigureAwait(false);
            throw;
        }
    }

    private void RegisterDevice(IDeviceVolumeProvider volumes, AttachedDevice device)
    {
        _served[device.Number] = device;
        _ = MarkWhenLockLostAsync();
        device.Closed = CloseAsync();

        async Task MarkWhenLockLostAsync()
        {
            await (device.IsLockLost ? Task.CompletedTask : Task.WhenAny(device.Export.Volume.Lost, device.Stopped)).ConfigureAwait(false);
            if (device.IsLockLost)
            {
                lost.Add(device.Number);
                context.Writers.RemoveDevice(device.Backend);
            }
        }

        async Task CloseAsync()
        {
            await device.Stopped.ConfigureAwait(false);
            // When this process shuts down, it keeps the lock, so that no other host acquires it before the next process starts.
            if (!context.Stopping.IsCancellationRequested)
            {
                _served.TryRemove(new(device.Number, device));
                context.Writers.RemoveDevice(device.Backend);
                await volumes.CloseAsync(device.Export).ConfigureAwait(false);
            }
        }
    }

    private async Task PollVolumeSizesAsync()
    {
        using PeriodicTimer timer = new(Interval, context.Time);
        try
        {
            while (await timer.WaitForNextTickAsync(context.Stopping).ConfigureAwait(false))
            {
                await Task.WhenAll(_served.Values.Select(static d => d.UpdateSizeAsync())).ConfigureAwait(false);
            }
        }
        catch (OperationCanceledException)
        {
            // The process is shutting down.
        }
    }
}

/// <summary>The current status of an attached device.</summary>
/// <param name="Size">The size in bytes, or 0 if it is not known yet.</param>
/// <param name="Problem">The device's current problem, or an empty string if it is healthy.</param>
internal sealed record DeviceStatus(int Number, DeviceBackendId Backend, string Path, long Size, string Problem, ErrorCode? Code);
