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
/// <remarks>
/// A new process resumes every device that it finds in the kernel, and learns the rest from its attachment and from
/// <see cref="DeviceMarkers"/>. A device is marked as detached before it is disconnected, so if this process dies in
/// between, the next one completes the detach instead of resuming the device.
/// </remarks>
/// <param name="cluster">
/// Completes when the cluster is connected. Work that does not need the cluster does not wait for it.
/// </param>
internal sealed class DeviceManager(
    DeviceContext context,
    IDeviceLinks links,
    DeviceMarkers markers,
    Task<DeviceVolumeProvider> cluster
)
{
    private static readonly TimeSpan SizePollInterval = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(5);

    /// <summary>
    /// How long a shutdown waits for requests, which is as long as for other clients. The kernel resends unanswered
    /// requests to the next process.
    /// </summary>
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(8);

    private readonly SemaphoreSlim _attachGate = new(1, 1);

    /// <summary>The devices that this process serves, by their numbers.</summary>
    private readonly ConcurrentDictionary<int, AttachedDevice> _served = [];

    /// <summary>The tasks that resume the previous process's devices, by <see cref="DeviceBackendId.Key"/>.</summary>
    private readonly Dictionary<(long Pool, string Id, long Snapshot), Task> _resuming = [];

    /// <summary>Resumes the devices of the previous process. Call this first, and only once.</summary>
    public void Start()
    {
        foreach ((int number, DeviceBackendId backend) in ListKernelDevices())
        {
            _resuming[backend.Key] = ResumeAsync(number, backend);
        }

        _ = PollVolumeSizesAsync();
    }

    public IReadOnlyList<DeviceStatus> List() =>
        [.. ListKernelDevices().OrderBy(static d => d.Number).Select(d => GetStatus(d.Number, d.Backend))];

    /// <summary>Returns the names of the virtual machines that use a device.</summary>
    public string[] GetGuests(int device) => markers.Guests.Get(device);

    /// <summary>Completes when the device that the previous process had for a volume is served or removed.</summary>
    public Task WhenResumedAsync(VolumeInfo volume) =>
        _resuming.GetValueOrDefault((volume.Identity.Pool, volume.Identity.Id, volume.SnapshotId), Task.CompletedTask);

    /// <summary>
    /// Attaches a volume as a block device: opens it, acquires its lock if needed, creates the device unless one
    /// exists, and adds its symlink. A volume that is already attached keeps its device.
    /// </summary>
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
        DeviceVolumeProvider volumes = await cluster.WaitAsync(cancellationToken).ConfigureAwait(false);
        ExportRequest request = await volumes
            .FindAsync(volume, isReadOnly, guest, cancellationToken)
            .ConfigureAwait(false);
        DeviceBackendId backend = CreateBackendId(volume, request, isForGuests: guest is not null);
        await RequireAttachableAsync(volume, backend, guest, cancellationToken).ConfigureAwait(false);

        // The export is the open volume. A new device takes ownership of it, and otherwise it is closed at the end.
        Export export = await volumes.OpenAsync(request, cancellationToken).ConfigureAwait(false);
        bool deviceOwnsExport = false;
        try
        {
            bool isNewDevice = FindServed(backend)?.Export != export;
            await DeviceAdmission
                .AdmitAsync(export.Volume, guest, takeOver, isNewDevice)
                .WaitAsync(cancellationToken)
                .ConfigureAwait(false);

            // Another call may have attached the volume meanwhile, so the check for a conflicting device is repeated
            // inside the gate, which admits one call at a time.
            using GateScope gate = await EnterAttachGateAsync(cancellationToken).ConfigureAwait(false);
            AttachedDevice? device = FindServed(backend);
            RequireCompatible(device, backend, guest);
            if (device is null)
            {
                device = await AttachedDevice.ConnectAsync(context, backend, export).ConfigureAwait(false);
                deviceOwnsExport = true;
                markers.Reset(device.Number);
                RegisterDevice(volumes, device);
                context.Logger.DeviceAttached(device.Number, volume);
            }

            return await PublishDeviceAsync(device, guest).ConfigureAwait(false);
        }
        finally
        {
            if (!deviceOwnsExport)
            {
                // An existing device has its own reference to the export.
                await volumes.CloseAsync(export).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Keeps other calls from attaching or releasing devices, until the result is disposed.</summary>
    private async Task<GateScope> EnterAttachGateAsync(CancellationToken cancellationToken)
    {
        await _attachGate.WaitAsync(cancellationToken).ConfigureAwait(false);
        return new GateScope(_attachGate);
    }

    /// <summary>Records a device's virtual machine if there is one, adds its symlink, and returns its status.</summary>
    private async Task<DeviceStatus> PublishDeviceAsync(AttachedDevice device, Guest? guest)
    {
        AddGuest(device.Number, guest);
        await links.AddAsync(device.Number, device.Backend).ConfigureAwait(false);
        return GetStatus(device.Number, device.Backend);
    }

    /// <summary>Ends a virtual machine's use of its devices, and detaches those that no other one uses.</summary>
    /// <param name="volume">The name under which one volume was attached, or an empty string for all.</param>
    public async Task ReleaseAsync(string guest, string volume)
    {
        if (!FindDevicesOfGuest(guest, volume).Any())
        {
            bool releasesAllVolumes = volume.Length == 0;
            if (releasesAllVolumes)
            {
                return;
            }

            throw new AttachException(
                ErrorCode.VolumeNotAttached,
                $"volume {volume} is not attached for {guest} under that name; see 'cairn volume attached'"
            );
        }

        List<Task> volumesClosed = await RemoveGuestFromDevicesAsync(guest, volume).ConfigureAwait(false);

        // The devices are disconnected by now, but their volumes close in the background, which may wait for the
        // cluster. Waiting here instead of in the helper keeps other attach and release calls from being blocked.
        await Task.WhenAll(volumesClosed).ConfigureAwait(false);
    }

    /// <summary>Removes a virtual machine from its devices, and disconnects those that no other one uses.</summary>
    /// <param name="volume">The name under which one volume was attached, or an empty string for all.</param>
    /// <returns>For each disconnected device, a task that completes when its volume has been closed.</returns>
    private async Task<List<Task>> RemoveGuestFromDevicesAsync(string guest, string volume)
    {
        List<Task> volumesClosed = [];
        using GateScope gate = await EnterAttachGateAsync(CancellationToken.None).ConfigureAwait(false);
        foreach ((int number, DeviceBackendId backend) in FindDevicesOfGuest(guest, volume).ToArray())
        {
            string[] otherGuests = [.. markers.Guests.Get(number).Except([guest])];
            if (otherGuests.Length == 0)
            {
                Task volumeClosed = await DisconnectAsync(number, backend).ConfigureAwait(false);
                volumesClosed.Add(volumeClosed);
            }

            markers.Guests.Add(number, otherGuests); // This replaces the list of guests that is stored.
        }

        return volumesClosed;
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
        // Parsing removes the suffix ":shared", which is not part of the name of a device.
        volume = ExportName.Parse(volume)?.ToString() ?? volume;
        KernelDevice? device = FindDeviceToDetach(volume, id);
        if (device is null)
        {
            throw new AttachException(ErrorCode.VolumeNotAttached, $"volume {volume} is not attached to this host");
        }

        if (force)
        {
            // The await ends when the device is disconnected. Its result is a second task, for closing the volume,
            // which is discarded because it may wait for the cluster.
            cancellationToken.ThrowIfCancellationRequested();
            _ = await DisconnectAsync(device.Number, device.Backend).ConfigureAwait(false);
            return;
        }

        await FlushAndDetachAsync(volume, device, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Flushes and detaches a device that is not in use, and waits until its volume is closed.</summary>
    private async Task FlushAndDetachAsync(string volume, KernelDevice device, CancellationToken cancellationToken)
    {
        RequireNoGuests(volume, device);

        // The claim keeps the device from being mounted between the flush and the disconnect.
        IDisposable exclusiveClaim = await FlushAndClaimAsync(volume, device).ConfigureAwait(false);
        Task volumeClosed;
        using (exclusiveClaim)
        {
            // The flush can outlast the caller, which may since have given the device to a new user.
            cancellationToken.ThrowIfCancellationRequested();
            volumeClosed = await DisconnectAsync(device.Number, device.Backend).ConfigureAwait(false);
        }

        await volumeClosed.ConfigureAwait(false);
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

    /// <summary>
    /// Describes the device that an attach request asks for. The device of a snapshot is always read-only.
    /// </summary>
    /// <param name="isForGuests">Whether virtual machines will use the device.</param>
    private static DeviceBackendId CreateBackendId(string exportName, ExportRequest request, bool isForGuests)
    {
        VolumeInfo info = request.Info;
        return new DeviceBackendId(
            ChooseDeviceName(exportName, info, isForGuests),
            info.Identity.Pool,
            info.Identity.Id,
            IsReadOnly: request.Mode == VolumeMode.Read,
            IsShared: request.Mode.HasFlag(VolumeMode.Shared),
            info.SnapshotId
        )
        {
            IsForGuests = isForGuests,
        };
    }

    /// <summary>Returns the name in a device's path, which has the form POOL/VOLUME or POOL/VOLUME@SNAPSHOT.</summary>
    private static string ChooseDeviceName(string exportName, VolumeInfo info, bool isForGuests)
    {
        // A snapshot may be requested by its ID, but appears under its name. Only a virtual machine needs exactly the
        // path that it asked for.
        bool isSnapshot = info.SnapshotId != 0;
        if (isSnapshot && !isForGuests)
        {
            return info.ToString();
        }

        // The caller may know the volume by a name from before a move, and expects that path.
        ExportName? requestedName = ExportName.Parse(exportName);
        return requestedName?.ToString() ?? info.ToString();
    }

    /// <summary>Writes a device's list of virtual machines, with this one added if there is one.</summary>
    private void AddGuest(int number, Guest? guest)
    {
        string[] added = guest is null ? [] : [guest.Name];
        IEnumerable<string> guests = markers.Guests.Get(number).Union(added);
        markers.Guests.Add(number, guests);
    }

    /// <param name="volume">The name under which one volume was attached, or an empty string for all.</param>
    private IEnumerable<KernelDevice> FindDevicesOfGuest(string guest, string volume) =>
        ListAttachedDevices()
            .Where(device => volume.Length == 0 || device.Backend.Volume == volume)
            .Where(device => markers.Guests.Get(device.Number).Contains(guest));

    /// <summary>
    /// Finds a device by any name of its volume. The name under which it was attached takes precedence.
    /// </summary>
    /// <param name="id">The volume's ID, or an empty string for any.</param>
    private KernelDevice? FindDeviceToDetach(string volume, string id)
    {
        List<KernelDevice> candidates =
        [
            .. ListAttachedDevices().Where(d => id == "" || GetId(d.Number, d.Backend) == id),
        ];
        return candidates.Find(device => device.Backend.Volume == volume)
            ?? candidates.Find(device => HasAlternativeName(device, volume));
    }

    /// <summary>Whether this is the current name of the device's volume, or names its snapshot by ID.</summary>
    private bool HasAlternativeName(KernelDevice device, string name)
    {
        string? currentName = _served.GetValueOrDefault(device.Number)?.Volume;
        if (currentName == name)
        {
            return true;
        }

        DeviceBackendId backend = device.Backend;
        string volume = backend.Volume.Split('@')[0];
        return backend.Snapshot != 0 && name == $"{volume}@{backend.Snapshot}";
    }

    private void RequireNoGuests(string volume, KernelDevice device)
    {
        string[] guests = markers.Guests.Get(device.Number);
        if (guests.Length > 0)
        {
            throw new AttachException(
                ErrorCode.VolumeMounted,
                $"virtual machine {guests[0]} uses {volume}; "
                    + $"if it no longer does, run 'cairn volume detach {device.Backend.Volume} --vm {guests[0]}'"
            );
        }
    }

    /// <summary>Opens a device exclusively, and writes the kernel's dirty data to it.</summary>
    /// <returns>A claim that keeps the device from being mounted until it is disposed.</returns>
    /// <exception cref="AttachException">The device is in use.</exception>
    private async Task<IDisposable> FlushAndClaimAsync(string volume, KernelDevice device)
    {
        // If another process has taken over the volume, dirty data can no longer be written.
        bool flush = _served.GetValueOrDefault(device.Number) is not { IsLockLost: true };
        IDisposable? claim = await AttachedDevice
            .RunBlockingAsync(() => context.Driver.OpenExclusive(device.Number, flush))
            .ConfigureAwait(false);
        if (claim is null)
        {
            throw new AttachException(
                ErrorCode.VolumeMounted,
                $"volume {volume} is in use; unmount {links.GetLinkPath(device.Backend)} first"
            );
        }

        return claim;
    }

    /// <summary>
    /// Stops serving a device, and removes it from the kernel. Its volume is closed in the background.
    /// </summary>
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

        await RemoveFromKernelAsync(number, backend).ConfigureAwait(false);
        context.Logger.DeviceDetached(number, backend.Volume);

        // WhenAny never fails, so the caller sees neither a timeout nor an error of the close.
        Task closed = device?.Closed.WaitAsync(ShutdownTimeout, context.Time, CancellationToken.None)
            ?? Task.CompletedTask;
        return Task.WhenAny(closed);
    }

    /// <summary>
    /// Requires that the volume's device, if it has one, can also serve this request, and that no other has its path.
    /// </summary>
    private void RequireCompatible(AttachedDevice? device, DeviceBackendId wanted, Guest? guest)
    {
        string? conflict = device is null ? FindPathConflict(wanted) : FindDeviceConflict(device, wanted, guest);
        if (conflict is not null)
        {
            throw new AttachException(ErrorCode.VolumeAttached, $"volume {wanted.Volume} {conflict}");
        }
    }

    /// <summary>Two volumes may have been attached under one name, but not if either is for virtual machines.</summary>
    /// <returns>Why a new device cannot have its path, or null if it can.</returns>
    private string? FindPathConflict(DeviceBackendId wanted)
    {
        foreach (AttachedDevice other in _served.Values)
        {
            bool involvesGuests = wanted.IsForGuests || other.Backend.IsForGuests;
            if (involvesGuests && other.Backend.Volume == wanted.Volume)
            {
                return $"has the path of {other.Volume}, which was attached under that name";
            }
        }

        return null;
    }

    /// <summary>
    /// Checks whether the device that a volume already has can also serve a new attach request. The guest is the
    /// virtual machine that will use the device, or null if the device is for the host itself.
    /// </summary>
    /// <returns>Why the volume's existing device cannot serve this request, or null if it can.</returns>
    private string? FindDeviceConflict(AttachedDevice device, DeviceBackendId wanted, Guest? guest)
    {
        DeviceBackendId attached = device.Backend;

        // Only another virtual machine may join those that use a device, and only if the device is not exclusive.
        string[] otherGuests = [.. markers.Guests.Get(device.Number).Where(name => name != guest?.Name)];
        bool mayShareWithGuests = guest is not null && !attached.IsExclusive;
        if (otherGuests.Length > 0 && !mayShareWithGuests)
        {
            return $"is attached for virtual machine {otherGuests[0]}";
        }

        if (attached.IsReadOnly != wanted.IsReadOnly)
        {
            string mode = attached.IsReadOnly ? "read-only" : "read-write";
            return $"is already attached {mode}; detach it first";
        }

        // The host and virtual machines cannot use each other's devices. A virtual machine also needs exactly the
        // device that it asked for, including its path.
        bool hasOtherPurpose = attached.IsForGuests != wanted.IsForGuests;
        bool differsForGuest = guest is not null && attached != wanted;
        if (hasOtherPurpose || differsForGuest)
        {
            return $"is already attached as {links.GetLinkPath(attached)}; detach it first";
        }

        return null;
    }

    /// <summary>Returns the ID that the volume has now, if that is known.</summary>
    private string GetId(int number, DeviceBackendId backend) =>
        _served.GetValueOrDefault(number)?.Export.Volume.Info.Id ?? backend.Id;

    /// <summary>
    /// Throws unless the volume has a valid path, and no conflicting device. The backend identifies the volume and the
    /// mode of the requested device.
    /// </summary>
    private async Task RequireAttachableAsync(
        string volume,
        DeviceBackendId backend,
        Guest? guest,
        CancellationToken cancellationToken
    )
    {
        RequireValidPath(volume, backend);

        // A device outlives a restart of this daemon, but FindServed sees it only once this process has resumed it.
        Task resuming = _resuming.GetValueOrDefault(backend.Key, Task.CompletedTask);
        await resuming.WaitAsync(cancellationToken).ConfigureAwait(false);

        AttachedDevice? existing = FindServed(backend);
        if (existing is { IsLockLost: true })
        {
            throw new AttachException(ErrorCode.VolumeFenced, $"volume {volume} {existing.Problem}");
        }

        RequireCompatible(existing, backend, guest);
    }

    private static void RequireValidPath(string volume, DeviceBackendId backend)
    {
        if (!backend.HasSafeName)
        {
            throw new AttachException(
                ErrorCode.InvalidName,
                $"cannot attach {volume}: '{backend.Volume}' is not a valid path in /dev/cairn; "
                    + "rename the pool or the volume"
            );
        }
    }

    private AttachedDevice? FindServed(DeviceBackendId backend) =>
        _served.Values.FirstOrDefault(d => d.Backend.Key == backend.Key);

    private DeviceStatus GetStatus(int number, DeviceBackendId backend)
    {
        AttachedDevice? device = _served.GetValueOrDefault(number);
        string path = links.GetLinkPath(backend);
        if (device is not null)
        {
            ErrorCode? deviceCode = device.Code;
            return new DeviceStatus(number, backend, path, device.Size, device.Problem, deviceCode)
            {
                Id = GetId(number, backend),
            };
        }

        bool isDetached = markers.Detached.Contains(number);
        string problem = isDetached ? "forcibly detached but still in use; unmount it" : "waiting for the cluster";
        ErrorCode code = isDetached ? ErrorCode.VolumeMounted : ErrorCode.Unavailable;
        return new DeviceStatus(number, backend, path, Size: 0, problem, code) { Id = GetId(number, backend) };
    }

    /// <summary>
    /// Lists the kernel's devices that belong to Cairn, including detached ones that are still in use.
    /// </summary>
    private IEnumerable<KernelDevice> ListKernelDevices()
    {
        foreach ((int number, string text) in context.Driver.ListDevices())
        {
            DeviceBackendId? backend = DeviceBackendId.Parse(text);
            if (backend is not null)
            {
                yield return new KernelDevice(number, backend);
            }
        }
    }

    private IEnumerable<KernelDevice> ListAttachedDevices() =>
        ListKernelDevices().Where(device => !markers.Detached.Contains(device.Number));

    /// <summary>
    /// Retries resuming a device of the previous process, until it is being served or no longer exists.
    /// </summary>
    private async Task ResumeAsync(int number, DeviceBackendId backend)
    {
        try
        {
            ResumeOutcome outcome = await ResumeOnceAsync(number, backend).ConfigureAwait(false);
            while (outcome is ResumeOutcome.RetryNow or ResumeOutcome.RetryLater)
            {
                if (outcome == ResumeOutcome.RetryLater)
                {
                    await Task.Delay(RetryDelay, context.Time, context.Stopping).ConfigureAwait(false);
                }

                outcome = await ResumeOnceAsync(number, backend).ConfigureAwait(false);
            }

            if (outcome == ResumeOutcome.Served)
            {
                await links.AddAsync(number, backend).ConfigureAwait(false);
                context.Logger.DeviceResumed(number, backend.Volume);
            }
        }
        catch (OperationCanceledException)
        {
            // The next process resumes the device.
        }
    }

    /// <summary>
    /// Makes one attempt to serve a block device that the previous process left in the kernel. A device that is marked
    /// as detached is removed instead.
    /// </summary>
    private async Task<ResumeOutcome> ResumeOnceAsync(int number, DeviceBackendId backend)
    {
        try
        {
            if (!ExistsInKernel(number, backend))
            {
                return ResumeOutcome.Removed;
            }

            if (markers.Detached.Contains(number))
            {
                // The previous process may have died before it disconnected the device.
                await RemoveFromKernelAsync(number, backend).ConfigureAwait(false);
                return ResumeOutcome.Removed;
            }

            await ServeInheritedDeviceAsync(number, backend).ConfigureAwait(false);
            return ResumeOutcome.Served;
        }
        catch (VolumeNotFoundException e)
        {
            // The volume no longer exists. The next attempt detaches the device, so that its users get I/O errors.
            context.Logger.DeviceError(number, backend.Volume, e.Message);
            markers.Detached.Add(number);
            return ResumeOutcome.RetryNow;
        }
        catch (Exception e) when (e is IOException or CairnException or ExportException)
        {
            context.Logger.DeviceError(number, backend.Volume, e.Message);
            return ResumeOutcome.RetryLater;
        }
    }

    /// <summary>Whether the kernel still has this device. Its number may have been reused for another volume.</summary>
    private bool ExistsInKernel(int number, DeviceBackendId backend) =>
        context.Driver.ListDevices().GetValueOrDefault(number) == backend.ToString();

    /// <summary>Removes a device that is marked as detached from the kernel, and deletes its symlink.</summary>
    private async Task RemoveFromKernelAsync(int number, DeviceBackendId backend)
    {
        await AttachedDevice.RunBlockingAsync(() => context.Driver.Disconnect(number)).ConfigureAwait(false);
        await AttachedDevice.RunBlockingAsync(() => links.Remove(number, backend)).ConfigureAwait(false);
    }

    /// <summary>Resumes serving a kernel device that was attached before this daemon restarted.</summary>
    private async Task ServeInheritedDeviceAsync(int number, DeviceBackendId backend)
    {
        DeviceVolumeProvider volumes = await cluster.WaitAsync(context.Stopping).ConfigureAwait(false);
        Export export = await volumes.ResumeAsync(backend, context.Stopping).ConfigureAwait(false);

        // A device that has lost its lock is served too, but all of its requests fail.
        AttachedDevice device = AttachedDevice.Resume(context, number, backend, export);
        RegisterDevice(volumes, device);
    }

    private void RegisterDevice(DeviceVolumeProvider volumes, AttachedDevice device)
    {
        _served[device.Number] = device;
        device.Closed = CloseWhenStoppedAsync(volumes, device);
    }

    private async Task CloseWhenStoppedAsync(DeviceVolumeProvider volumes, AttachedDevice device)
    {
        await device.Stopped.ConfigureAwait(false);

        // When this process shuts down, it keeps the lock, so that no other host acquires it before the next process
        // starts.
        if (context.Stopping.IsCancellationRequested)
        {
            return;
        }

        _served.TryRemove(KeyValuePair.Create(device.Number, device));
        await volumes.CloseAsync(device.Export).ConfigureAwait(false);
    }

    private async Task PollVolumeSizesAsync()
    {
        using PeriodicTimer timer = new(SizePollInterval, context.Time);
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

    /// <summary>A device as the kernel lists it, whether or not this process serves it.</summary>
    private sealed record KernelDevice(int Number, DeviceBackendId Backend);

    /// <summary>Releases a gate that has been entered.</summary>
    private readonly struct GateScope(SemaphoreSlim gate) : IDisposable
    {
        public void Dispose() => gate.Release();
    }

    /// <summary>The result of one attempt to resume a device of the previous process.</summary>
    private enum ResumeOutcome
    {
        Served,
        Removed,
        RetryNow,
        RetryLater,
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
