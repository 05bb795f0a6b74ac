using System.Collections.Concurrent;
using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Nbd.Serving;
using Cairn.Volumes;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Serves the volumes that are attached as block devices of this host. The kernel maintains the list of devices, even
/// after the process that created them has exited. This class tracks what serves each of them.
/// </summary>
/// <param name="cluster">
/// Completes when the cluster is connected. Work that does not need the cluster does not wait for it.
/// </param>
internal sealed class DeviceManager(
    DeviceContext context,
    DeviceSymlinkManager links,
    DeviceMarkers markers,
    Task<IDeviceVolumeProvider> cluster
)
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(5);

    /// <summary>
    /// The same limit as for other clients. The kernel resends unanswered requests to the next process.
    /// </summary>
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(8);

    private readonly SemaphoreSlim _attachGate = new(1, 1);
    private readonly ConcurrentDictionary<int, AttachedDevice> _served = [];
    private readonly Dictionary<(long, string, long), Task> _resuming = [];

    /// <summary>Resumes the devices of the previous process. Call this first, and only once.</summary>
    public void Start()
    {
        foreach ((int number, DeviceBackendId backend) in ListKernelDevices())
        {
            // Lost and detached devices no longer write. All others must be registered before the first client
            // connects.
            if (backend.IsExclusive && !markers.Lost.Contains(number) && !markers.Detached.Contains(number))
            {
                context.Writers.TryAddDevice(backend, (backend.Pool, backend.Id));
            }

            _resuming[backend.Key] = ResumeAsync(number, backend);
        }

        _ = PollVolumeSizesAsync();
    }

    public IReadOnlyList<DeviceStatus> List() =>
        [.. ListKernelDevices().OrderBy(static d => d.Number).Select(d => GetStatus(d.Number, d.Backend))];

    /// <summary>Returns the names of the virtual machines that use a device.</summary>
    public string[] GetGuests(int device) => markers.Guests.Get(device);

    /// <summary>Attaches a volume as a block device. If it is already attached, nothing changes.</summary>
    /// <param name="volume">The volume, in the form of an export name.</param>
    /// <param name="takeOver">Whether to take over the lock if another process owns it.</param>
    /// <param name="guest">The virtual machine that will use the device, or null.</param>
    /// <exception cref="AttachException">The volume cannot be attached.</exception>
    /// <exception cref="IOException">The kernel rejected the request.</exception>
    public async Task<DeviceStatus> AttachAsync(
        string volume,
        bool isReadOnly,
        bool takeOver,
        CancellationToken cancellationToken,
        Guest? guest = null
    )
    {
        IDeviceVolumeProvider volumes = await cluster.WaitAsync(cancellationToken).ConfigureAwait(false);
        Export? export = await volumes.OpenAsync(volume, cancellationToken).ConfigureAwait(false);
        VolumeInfo info = export.Volume.Info;

        // The caller may know the volume by a name from before a move, and expects that path.
        string name =
            ExportName.Parse(volume) is { } given && (guest is not null || info.SnapshotId == 0)
                ? $"{given}"
                : $"{info}";
        DeviceBackendId backend = new(
            name,
            info.Identity.Pool,
            info.Identity.Id,
            isReadOnly || info.SnapshotId != 0,
            export.Volume.IsShared,
            info.SnapshotId
        )
        {
            IsForGuests = guest is not null,
        };
        try
        {
            await RequireAttachableAsync(volume, backend, guest, cancellationToken).ConfigureAwait(false);
            if (backend.IsExclusive && !context.Writers.TryAddDevice(backend, (backend.Pool, backend.Id)))
            {
                throw new AttachException(
                    ErrorCode.VolumeInUse,
                    $"volume {volume} is open for writing by an NBD client on this host; stop that client first"
                );
            }

            string[] sources =
                backend.IsReadOnly || FindServed(backend)?.Handover is not null
                    ? []
                    : await LockAsync(volumes, export, backend, guest, takeOver, cancellationToken)
                        .ConfigureAwait(false);
            await _attachGate.WaitAsync(cancellationToken).ConfigureAwait(false);
            try
            {
                AttachedDevice? device = FindServed(backend);
                RequireCompatible(device, backend, guest);
                if (device is null)
                {
                    device = await AttachedDevice.ConnectAsync(context, backend, export, sources).ConfigureAwait(false);
                    export = null; // The device owns it now.
                    markers.Reset(device.Number);
                    markers.Incoming.Add(device.Number, sources);
                    RegisterDevice(volumes, device);
                    context.Logger.DeviceAttached(device.Number, volume);
                }

                markers.Guests.Add(
                    device.Number,
                    markers.Guests.Get(device.Number).Union(guest is null ? [] : [guest.Name])
                );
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

    /// <summary>Ends a virtual machine's use of its devices, and detaches those that no other one uses.</summary>
    /// <param name="volume">The name under which one volume was attached, or an empty string for all.</param>
    public async Task ReleaseAsync(string guest, string volume)
    {
        bool IsUsed((int Number, DeviceBackendId Backend) d) =>
            !markers.Detached.Contains(d.Number)
            && (volume.Length == 0 || d.Backend.Volume == volume)
            && markers.Guests.Get(d.Number).Contains(guest);
        if (!ListKernelDevices().Any(IsUsed))
        {
            _ =
                volume.Length == 0
                    ? 0
                    : throw new AttachException(
                        ErrorCode.VolumeNotAttached,
                        $"volume {volume} is not attached for {guest} under that name; see 'cairn volume attached'"
                    );
            return;
        }

        List<Task> closing = [];
        await _attachGate.WaitAsync().ConfigureAwait(false);
        try
        {
            foreach ((int number, DeviceBackendId backend) in ListKernelDevices().Where(IsUsed).ToArray())
            {
                string[] others = [.. markers.Guests.Get(number).Except([guest])];
                closing.Add(
                    others.Length > 0
                        ? Task.CompletedTask
                        : await DisconnectAsync(number, backend).ConfigureAwait(false)
                );
                markers.Guests.Add(number, others);
            }
        }
        finally
        {
            _attachGate.Release();
        }

        await Task.WhenAll(closing).ConfigureAwait(false);
    }

    /// <summary>Detaches a device.</summary>
    /// <param name="volume">
    /// The volume's name when it was attached, or its current name. A snapshot can also be given by its ID.
    /// </param>
    /// <param name="force">
    /// Whether to detach the device even if it is in use. In that case, nothing waits for the cluster.
    /// </param>
    /// <param name="id">The volume's ID, or an empty string for any.</param>
    /// <exception cref="AttachException">The volume is not attached, or is in use.</exception>
    /// <exception cref="IOException">The kernel rejected the request.</exception>
    public async Task DetachAsync(
        string volume,
        bool force,
        string id = "",
        CancellationToken cancellationToken = default
    )
    {
        volume = ExportName.Parse(volume)?.ToString() ?? volume;
        (int Number, DeviceBackendId Backend)[] all =
        [
            .. ListKernelDevices()
                .Where(d => !markers.Detached.Contains(d.Number) && (id == "" || GetId(d.Number, d.Backend) == id)),
        ];
        (int number, DeviceBackendId? backend) = Array.Find(all, d => d.Backend.Volume == volume)
            is { Backend: not null } match
            ? match
            : Array.Find(all, d =>
                _served.GetValueOrDefault(d.Number)?.Volume == volume
                || (d.Backend.Snapshot != 0 && volume == $"{d.Backend.Volume.Split('@')[0]}@{d.Backend.Snapshot}")
            );
        if (backend is null)
        {
            throw new AttachException(ErrorCode.VolumeNotAttached, $"volume {volume} is not attached to this host");
        }

        if (!force && markers.Guests.Get(number) is [var guest, ..])
        {
            throw new AttachException(
                ErrorCode.VolumeMounted,
                $"virtual machine {guest} uses {volume}; if it no longer does, run 'cairn volume detach {backend.Volume} --vm {guest}'"
            );
        }

        // If another process has taken over the volume, dirty data can no longer be written.
        bool flush = _served.GetValueOrDefault(number) is not { IsLockLost: true };
        Task closing;
        using (
            force
                ? null
                : await AttachedDevice
                    .RunBlockingAsync(() => context.Driver.OpenExclusive(number, flush))
                    .ConfigureAwait(false)
                    ?? throw new AttachException(
                        ErrorCode.VolumeMounted,
                        $"volume {volume} is in use; unmount {links.GetLinkPath(backend)} first"
                    )
        )
        {
            // The flush can outlast the caller, which may since have given the device to a new user.
            cancellationToken.ThrowIfCancellationRequested();
            closing = await DisconnectAsync(number, backend).ConfigureAwait(false);
        }

        await (force ? Task.CompletedTask : closing).ConfigureAwait(false);
    }

    /// <summary>
    /// During shutdown, waits a limited time for the kernel's requests to complete. The devices remain attached.
    /// </summary>
    public async Task WhenStoppedAsync()
    {
        Task all = Task.WhenAll(_served.Values.Select(static d => d.Stopped));
        await all.WaitAsync(ShutdownTimeout, context.Time, CancellationToken.None)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    /// <returns>The endpoints from which the lock is taken over later, or none if it has been acquired.</returns>
    private static async Task<string[]> LockAsync(
        IDeviceVolumeProvider volumes,
        Export export,
        DeviceBackendId backend,
        Guest? guest,
        bool takeOver,
        CancellationToken token
    )
    {
        if (guest is not null && backend.IsExclusive && !takeOver)
        {
            // The volume is already open here, so of two hosts that start the same guest at once, at least one sees the
            // other.
            VolumeHandle[] others = await volumes.ListOtherWritersAsync(export, token).ConfigureAwait(false);
            string[] sources = [.. export.Volume.Objects.GetLock().Owners.Select(static o => o.Endpoint)];
            if (guest.IsIncoming)
            {
                // If the name has passed to another volume, the running guest must not get that one.
                return others.Length > 0 && sources.Length > 0 && !sources.Contains("")
                    ? sources
                    : throw new AttachException(
                        ErrorCode.Refused,
                        $"cannot receive {guest.Name}: no other host has locked volume {backend.Volume}; was it renamed?"
                    );
            }

            takeOver = others is not [var other, ..]
                ? true
                : throw new AttachException(
                    ErrorCode.VolumeInUse,
                    $"volume {backend.Volume} is open for writing on {other.Client.Host}; stop its user there. If that host has failed, wait a "
                        + $"minute, or run 'cairn volume break-lock {export.Volume.Info}'"
                );
        }

        return
            await volumes.AcquireLockOrGetConflictAsync(export, takeOver, token).ConfigureAwait(false)
                is not { } conflict
            ? []
            : throw new AttachException(
                ErrorCode.VolumeInUse,
                $"volume {backend.Volume} {conflict}; detach it on that host, or use --break-lock to take over the lock"
            );
    }

    /// <returns>
    /// A task that completes when the volume has been closed, or after a timeout. Without it, a host that is shutting
    /// down could power off before the cluster learns that the lock was released.
    /// </returns>
    private async Task<Task> DisconnectAsync(int number, DeviceBackendId backend)
    {
        markers.Detached.Add(number);
        // Close our end of the socket first. The kernel may be blocked sending to it, and would wait forever.
        if (_served.TryRemove(number, out AttachedDevice? device))
        {
            device.Stop();
        }

        await AttachedDevice.RunBlockingAsync(() => context.Driver.Disconnect(number)).ConfigureAwait(false);
        links.Remove(number, backend);
        context.Logger.DeviceDetached(number, backend.Volume);
        return Task.WhenAny(
            device?.Closed.WaitAsync(ShutdownTimeout, context.Time, CancellationToken.None) ?? Task.CompletedTask
        );
    }

    /// <summary>
    /// Requires that the volume's device, if it has one, can also serve this request, and that no other has its path.
    /// </summary>
    private void RequireCompatible(AttachedDevice? device, DeviceBackendId wanted, Guest? guest)
    {
        DeviceBackendId? has = device?.Backend;
        string[] others = device is null
            ? []
            : [.. markers.Guests.Get(device.Number).Where(name => name != guest?.Name)];
        string? problem = has is null
            ? _served.Values.FirstOrDefault(d =>
                d.Backend.Volume == wanted.Volume && (wanted.IsForGuests || d.Backend.IsForGuests)
            )
                is { } old
                ? $"has the path of {old.Volume}, which was attached under that name"
                : null
            : others.Length > 0 && (guest is null || has.IsExclusive)
                ? $"is attached for virtual machine {others[0]}"
                : has.IsReadOnly != wanted.IsReadOnly
                    ? $"is already attached {(has.IsReadOnly ? "read-only" : "read-write")}; detach it first"
                    : has.IsForGuests != wanted.IsForGuests || (guest is not null && has != wanted)
                        ? $"is already attached as {links.GetLinkPath(has)}; detach it first"
                        : null;
        _ = problem is null
            ? 0
            : throw new AttachException(ErrorCode.VolumeAttached, $"volume {wanted.Volume} {problem}");
    }

    /// <summary>Returns the ID that the volume has now, if that is known.</summary>
    private string GetId(int number, DeviceBackendId backend) =>
        _served.GetValueOrDefault(number)?.Export.Volume.Info.Id ?? backend.Id;

    private async Task RequireAttachableAsync(
        string volume,
        DeviceBackendId backend,
        Guest? guest,
        CancellationToken cancellationToken
    )
    {
        if (!backend.HasSafeName)
        {
            throw new AttachException(
                ErrorCode.InvalidName,
                $"cannot attach {volume}: '{backend.Volume}' is not a valid path in /dev/cairn; rename the pool or the volume"
            );
        }

        if (guest is not null && !backend.Id.StartsWith(guest.ExpectedId, StringComparison.Ordinal))
        {
            throw new AttachException(
                ErrorCode.VolumeNotFound,
                $"{volume} is not the volume that {guest.Name} was defined with; its own may have been moved or renamed. To use this one, "
                    + $"replace the disk with the output of 'cairn vm disk {backend.Volume}', and restart {guest.Name}"
            );
        }

        await _resuming
            .GetValueOrDefault(backend.Key, Task.CompletedTask)
            .WaitAsync(cancellationToken)
            .ConfigureAwait(false);
        if (FindServed(backend) is { IsLockLost: true } before)
        {
            throw new AttachException(ErrorCode.VolumeFenced, $"volume {volume} {before.Problem}");
        }

        RequireCompatible(FindServed(backend), backend, guest);
    }

    private AttachedDevice? FindServed(DeviceBackendId backend) =>
        _served.Values.FirstOrDefault(d => d.Backend.Key == backend.Key);

    private DeviceStatus GetStatus(int number, DeviceBackendId backend)
    {
        AttachedDevice? device = _served.GetValueOrDefault(number);
        bool isDetached = markers.Detached.Contains(number);
        string unservedProblem = isDetached
            ? "forcibly detached but still in use; unmount it"
            : "waiting for the cluster";
        ErrorCode? code =
            device is not null ? device.Code
            : isDetached ? ErrorCode.VolumeMounted
            : ErrorCode.Unavailable;
        return new DeviceStatus(
            number,
            backend,
            links.GetLinkPath(backend),
            device?.Size ?? 0,
            device?.Problem ?? unservedProblem,
            code
        )
        {
            Id = GetId(number, backend),
        };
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

            if (markers.Detached.Contains(number))
            {
                // The previous process may have died before it disconnected the device.
                await AttachedDevice.RunBlockingAsync(() => context.Driver.Disconnect(number)).ConfigureAwait(false);
                links.Remove(number, backend);
                return true;
            }

            IDeviceVolumeProvider volumes = await cluster.WaitAsync(context.Stopping).ConfigureAwait(false);
            Export export = await volumes.OpenAsync(backend, context.Stopping).ConfigureAwait(false);
            string[] sources = markers.Lost.Contains(number) ? [] : markers.Incoming.Get(number);
            string? lockLostReason =
                markers.Lost.Contains(number) ? "was taken over by another process"
                : backend.IsReadOnly || sources.Length > 0 ? null
                : await ReacquireLockAsync(volumes, export).ConfigureAwait(false);
            RegisterDevice(volumes, AttachedDevice.Resume(context, number, backend, export, lockLostReason, sources));
        }
        catch (VolumeNotFoundException e)
        {
            // The volume was removed after the lock was lost, or while it was attached read-only. Nothing will serve
            // the device's users any more, and they need I/O errors in order to release it.
            context.Logger.DeviceError(number, backend.Volume, e.Message);
            markers.Detached.Add(number);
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
            await (
                device.Handover?.RunAsync(() => markers.Incoming.Remove(device.Number), device.Stopped)
                ?? Task.CompletedTask
            ).ConfigureAwait(false);
            await (
                device.IsLockLost ? Task.CompletedTask : Task.WhenAny(device.Export.Volume.Lost, device.Stopped)
            ).ConfigureAwait(false);
            if (device.IsLockLost && _served.GetValueOrDefault(device.Number) == device)
            {
                markers.Lost.Add(device.Number);
                context.Writers.RemoveDevice(device.Backend);
            }
        }

        async Task CloseAsync()
        {
            await device.Stopped.ConfigureAwait(false);
            // When this process shuts down, it keeps the lock, so that no other host acquires it before the next
            // process starts.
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
internal sealed record DeviceStatus(
    int Number,
    DeviceBackendId Backend,
    string Path,
    long Size,
    string Problem,
    ErrorCode? Code
)
{
    /// <summary>The volume's present ID.</summary>
    public string Id { get; init; } = "";
}

/// <summary>A virtual machine for which a volume is attached.</summary>
/// <param name="IsIncoming">Whether it is migrating to this host.</param>
/// <param name="ExpectedId">The start of the ID with which its volume was created.</param>
internal sealed record Guest(string Name, bool IsIncoming = false, string ExpectedId = "");
