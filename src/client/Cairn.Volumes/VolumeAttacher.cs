using System.Diagnostics;
using Cairn.Linux;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Volumes.Freezing;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Volumes;

/// <summary>
/// Attaches volumes to this host as block devices, through its <c>cairn-nbd</c> service. That requires root privileges.
/// </summary>
/// <remarks>
/// Volumes are named POOL/NAME, and snapshots POOL/NAME@SNAPSHOT. The service uses its own connection to the cluster
/// and its own capabilities. Failures are reported as <see cref="VolumeException"/>.
/// </remarks>
/// <param name="controlSocket">The path of the service's control socket, or null for the default.</param>
public sealed class VolumeAttacher(string? controlSocket = null)
{
    private const string DefaultSocket = "/run/cairn/nbd/control";
    private const string Unit = "cairn-nbd.service";
    private const string DevicePrefix = "/dev/nbd";
    private const string LinkPrefix = "/dev/cairn/";
    private const string SharedSuffix = ":shared";

    /// <summary>Attaches a volume, and returns when its device exists. It starts the service if necessary.</summary>
    /// <returns>The attachment. A volume that is already attached is left unchanged.</returns>
    public async Task<VolumeAttachment> AttachAsync(
        string volume,
        VolumeAttachOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        options ??= new VolumeAttachOptions();
        AttachRequest request = CreateAttachRequest(volume, options);
        byte[]? passphrase = options.Passphrase;
        if (passphrase is null)
        {
            return await AttachAsync(request, cancellationToken).NoContext();
        }

        VolumeEncryption.ValidatePassphrase(passphrase);

        // If the volume cannot be unlocked, it is detached only if this call has attached it.
        IReadOnlyList<VolumeAttachment> existing = await ListAsync(mayStart: true, cancellationToken).NoContext();
        VolumeAttachment attached = await AttachAsync(request, cancellationToken).NoContext();
        bool isNewDevice = !existing.Any(d => d.Device == attached.Device);
        try
        {
            return await LuksMapping.OpenAsync(attached, passphrase, cancellationToken).NoContext();
        }
        catch (Exception e) when (isNewDevice && e is (IOException or VolumeException))
        {
            // This call has attached the volume, and would leave it locked by this host, so it is detached again.
            await DetachIgnoringErrorsAsync(attached, cancellationToken).NoContext();
            throw;
        }
    }

    private async Task DetachIgnoringErrorsAsync(VolumeAttachment attached, CancellationToken cancellationToken)
    {
        // Awaiting WhenAny waits for the task without throwing its error.
        DetachRequest detach = new() { Volume = attached.Volume, Id = attached.Id };
        await Task.WhenAny(DetachAsync(detach, cancellationToken)).NoContext();
    }

    /// <summary>Detaches a volume, and returns when its device has been removed.</summary>
    /// <param name="force">
    /// Whether to detach it even if it is in use or the cluster is unreachable. Its users get I/O errors.
    /// </param>
    public async Task DetachAsync(string volume, bool force = false, CancellationToken cancellationToken = default)
    {
        IReadOnlyList<VolumeAttachment> all = await ListAsync(cancellationToken).NoContext();
        VolumeAttachment? device = all.FirstOrDefault(d => d.Volume == volume || d.Volume + SharedSuffix == volume);
        if (device is not null)
        {
            await LuksMapping.CloseAsync(device, force, cancellationToken).NoContext();
        }

        await DetachAsync(new DetachRequest { Volume = volume, Force = force }, cancellationToken).NoContext();
    }

    /// <summary>
    /// Ends a virtual machine's use of a volume. The volume is detached unless another one on this host uses it.
    /// </summary>
    /// <param name="volume">The volume, or null for all that were attached for this virtual machine.</param>
    /// <param name="startService">Whether to start the service, or to wait for its restart, instead of failing.</param>
    /// <exception cref="VolumeException">A volume was specified, and a process still has its device open.</exception>
    public async Task ReleaseAsync(
        string virtualMachine,
        string? volume = null,
        bool startService = true,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentException.ThrowIfNullOrEmpty(virtualMachine);
        if (volume is not null)
        {
            IReadOnlyList<VolumeAttachment> devices = await ListAsync(startService, cancellationToken).NoContext();
            ThrowIfStillOpen(devices, volume, virtualMachine);
        }

        DetachRequest request = new() { Vm = virtualMachine, Volume = volume ?? "" };
        await CallAsync(
                daemon => daemon.DetachAsync(request, cancellationToken: cancellationToken).ResponseAsync,
                startService,
                cancellationToken
            )
            .NoContext();
    }

    /// <summary>
    /// Removes exactly this device unless it is in use, even if another attached volume has had the same name.
    /// </summary>
    public async Task RemoveAsync(VolumeAttachment device, CancellationToken cancellationToken = default)
    {
        await LuksMapping.CloseAsync(device, force: false, cancellationToken).NoContext();
        if (device.ProblemCode != ErrorCode.VolumeMounted.GetName())
        {
            DetachRequest request = new() { Volume = device.Volume, Id = device.Id };
            await DetachAsync(request, cancellationToken).NoContext();
        }
    }

    /// <summary>
    /// Grows the decrypted device of an encrypted volume to the volume's size. Other devices grow by themselves.
    /// </summary>
    public static Task<VolumeAttachment> GrowAsync(
        VolumeAttachment device,
        CancellationToken cancellationToken = default
    ) => LuksMapping.GrowAsync(device, cancellationToken);

    /// <summary>Lists the volumes that are attached to this host.</summary>
    public Task<IReadOnlyList<VolumeAttachment>> ListAsync(CancellationToken cancellationToken = default) =>
        ListAsync(mayStart: false, cancellationToken);

    /// <summary>
    /// Flushes and freezes the file systems on attached volumes, and runs an action, such as creating a snapshot. The
    /// file systems are thawed when the action completes, after ten seconds, or when this process or the service dies,
    /// whichever happens first.
    /// </summary>
    /// <returns>Whether the file systems stayed frozen until the action had completed.</returns>
    public Task<bool> RunWhileFrozenAsync(
        IEnumerable<string> volumes,
        Func<Task> action,
        CancellationToken cancellationToken = default
    ) =>
        CallAsync(
            daemon => FreezeAsync(daemon, volumes, action, cancellationToken),
            mayStart: false,
            cancellationToken
        );

    private static AttachRequest CreateAttachRequest(string volume, VolumeAttachOptions options)
    {
        bool needsSuffix = options.IsShared && !volume.EndsWith(SharedSuffix, StringComparison.Ordinal);
        return new AttachRequest
        {
            Volume = needsSuffix ? volume + SharedSuffix : volume,
            ReadOnly = options.IsReadOnly,
            TakeOver = options.BreakLock,
            Vm = options.VirtualMachine ?? "",
            Incoming = options.IsIncoming,
            Serial = options.Serial ?? "",
        };
    }

    private async Task<IReadOnlyList<VolumeAttachment>> ListAsync(bool mayStart, CancellationToken cancellationToken)
    {
        ListAttachedReply reply = await CallAsync(
                daemon => daemon.ListAttachedAsync(new(), cancellationToken: cancellationToken).ResponseAsync,
                mayStart,
                cancellationToken
            )
            .NoContext();
        return [.. reply.Volumes.Select(ToAttachment)];
    }

    private async Task<VolumeAttachment> AttachAsync(AttachRequest request, CancellationToken cancellationToken)
    {
        AttachedVolume attached = await CallAsync(
                daemon => daemon.AttachAsync(request, cancellationToken: cancellationToken).ResponseAsync,
                mayStart: true,
                cancellationToken
            )
            .NoContext();
        return ToAttachment(attached);
    }

    private Task<DetachReply> DetachAsync(DetachRequest request, CancellationToken cancellationToken) =>
        CallAsync(
            daemon => daemon.DetachAsync(request, cancellationToken: cancellationToken).ResponseAsync,
            mayStart: false,
            cancellationToken
        );

    /// <summary>
    /// Runs an action while the volumes' file systems are frozen. The host's volume service keeps them frozen for the
    /// duration of one streaming call.
    /// </summary>
    /// <returns>Whether the file systems stayed frozen until the action had completed.</returns>
    private static async Task<bool> FreezeAsync(
        HostVolumes.HostVolumesClient daemon,
        IEnumerable<string> volumes,
        Func<Task> action,
        CancellationToken cancellationToken
    )
    {
        using AsyncDuplexStreamingCall<FreezeRequest, FreezeReply> call = daemon.Freeze(
            cancellationToken: cancellationToken
        );

        // The service sends its first reply when the file systems are frozen.
        await call.RequestStream.WriteAsync(new FreezeRequest { Volumes = { volumes } }, cancellationToken).NoContext();
        await call.ResponseStream.MoveNext(cancellationToken).NoContext();
        IReadOnlyList<string> mountPoints = call.ResponseStream.Current.MountPoints;
        try
        {
            await action().NoContext();

            // Ending the request stream makes the service thaw them, and send its second reply.
            await call.RequestStream.CompleteAsync().NoContext();
            bool hasReply = await call.ResponseStream.MoveNext(cancellationToken).NoContext();
            return hasReply && call.ResponseStream.Current.StayedFrozen;
        }
        catch (RpcException e)
            when (e.StatusCode is StatusCode.Unavailable or StatusCode.Internal or StatusCode.Unknown)
        {
            // The service has exited, and may not have thawed the file systems. Any that are still frozen have been
            // frozen throughout the action.
            bool wereAllStillFrozen = ThawAll(mountPoints);
            return wereAllStillFrozen;
        }
    }

    /// <returns>Whether all of the file systems were still frozen.</returns>
    private static bool ThawAll(IReadOnlyList<string> mountPoints)
    {
        bool wereAllFrozen = true;
        foreach (string mountPoint in mountPoints)
        {
            bool wasFrozen = FsFreeze.Thaw(mountPoint);
            if (!wasFrozen)
            {
                wereAllFrozen = false;
            }
        }

        return wereAllFrozen;
    }

    /// <summary>Fails if a process has the device open, and this virtual machine is the volume's only user.</summary>
    private static void ThrowIfStillOpen(IReadOnlyList<VolumeAttachment> devices, string volume, string virtualMachine)
    {
        foreach (VolumeAttachment device in devices)
        {
            if (device.Volume != volume || device.VirtualMachines != virtualMachine)
            {
                continue;
            }

            // QEMU does not open a device exclusively, so the kernel does not report it as busy.
            string? process = FindOpener(device.Device);
            if (process is not null)
            {
                throw new VolumeException(
                    ErrorCode.VolumeMounted,
                    $"process {process} still has volume {volume} open; unplug the disk or stop {virtualMachine}"
                );
            }
        }
    }

    /// <returns>The ID of a process that has the device open, or null.</returns>
    private static string? FindOpener(string device)
    {
        foreach (DirectoryInfo entry in new DirectoryInfo("/proc").EnumerateDirectories())
        {
            bool isProcess = char.IsAsciiDigit(entry.Name[0]);
            if (isProcess && HasDeviceOpen(entry, device))
            {
                return entry.Name;
            }
        }

        return null;
    }

    private static bool HasDeviceOpen(DirectoryInfo process, string device)
    {
        try
        {
            DirectoryInfo descriptors = new($"{process.FullName}/fd");
            return descriptors.EnumerateFileSystemInfos().Any(descriptor => RefersToDevice(descriptor, device));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The process has exited.
            return false;
        }
    }

    private static bool RefersToDevice(FileSystemInfo descriptor, string device)
    {
        // Files outside /dev are not examined, because their file systems may hang.
        string? target = descriptor.LinkTarget;
        if (target is null || !target.Contains("/dev/", StringComparison.Ordinal))
        {
            return false;
        }

        (uint Major, uint Minor)? number = FileStatus.GetBlockDevice(descriptor.FullName);
        return number is not null && number == FileStatus.GetBlockDevice(device);
    }

    /// <summary>
    /// The service is unprivileged, while the caller formats and mounts the device as root. A compromised service must
    /// therefore not be able to name another disk of the host.
    /// </summary>
    private static void RequireVolumeDevice(AttachedVolume attached)
    {
        string device = attached.Device;
        bool isNbdDevice =
            device.StartsWith(DevicePrefix, StringComparison.Ordinal)
            && device[DevicePrefix.Length..].All(char.IsAsciiDigit);
        bool isVolumeLink =
            attached.Path.StartsWith(LinkPrefix, StringComparison.Ordinal) && !attached.Path.Split('/').Contains("..");
        if (!isNbdDevice || !isVolumeLink)
        {
            throw new VolumeException(
                ErrorCode.IoError,
                $"cairn-nbd has reported '{device}' and '{attached.Path}' for volume {attached.Volume}, which are not "
                    + "paths of a volume; the service may be compromised"
            );
        }
    }

    private static VolumeAttachment ToAttachment(AttachedVolume attached)
    {
        RequireVolumeDevice(attached);
        string? problemCode = ErrorCodes.FromNumber(attached.ErrorNumber)?.GetName();
        VolumeAttachment raw = new(
            attached.Volume,
            attached.Path,
            attached.Device,
            (long)attached.Size,
            attached.ReadOnly,
            attached.Shared,
            attached.Problem,
            problemCode
        )
        {
            Id = attached.Id,
            VirtualMachines = string.Join(", ", attached.Vms),
        };
        return LuksMapping.Resolve(raw);
    }

    /// <returns>False if systemd is not running or the unit cannot be started.</returns>
    private static async Task<bool> TryStartServiceAsync(CancellationToken cancellationToken)
    {
        if (!System.IO.Directory.Exists("/run/systemd/system"))
        {
            return false;
        }

        using Process systemctl = Process.Start(new ProcessStartInfo("systemctl", ["start", Unit]))!;
        await systemctl.WaitForExitAsync(cancellationToken).NoContext();
        return systemctl.ExitCode == 0;
    }

    /// <summary>Calls the service, and converts its errors to those of this library.</summary>
    /// <param name="mayStart">Whether to start the service and repeat the call if the service is not running.</param>
    private async Task<T> CallAsync<T>(
        Func<HostVolumes.HostVolumesClient, Task<T>> call,
        bool mayStart,
        CancellationToken cancellationToken
    )
    {
        // Unless a socket was specified, the call goes to the system's service, which only root can use or start.
        bool isSystemService = controlSocket is null;
        if (isSystemService && !Environment.IsPrivilegedProcess)
        {
            throw new VolumeException(
                ErrorCode.FileAccessDenied,
                "managing attached volumes requires root privileges; run this command as root"
            );
        }

        using GrpcChannel channel = GrpcChannelFactory.CreateLocal(controlSocket ?? DefaultSocket);
        try
        {
            return await call(new HostVolumes.HostVolumesClient(channel)).NoContext();
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.Unavailable)
        {
            if (mayStart && isSystemService)
            {
                bool isStarted = await TryStartServiceAsync(cancellationToken).NoContext();
                if (isStarted)
                {
                    return await CallAsync(call, mayStart: false, cancellationToken).NoContext();
                }
            }

            throw CreateNotRunningError();
        }
        catch (RpcException e)
        {
            cancellationToken.ThrowIfCancellationRequested();
            throw VolumeException.Create(RpcErrors.GetErrorCode(e), e.Status.Detail);
        }
    }

    private static VolumeException CreateNotRunningError() =>
        new(
            ErrorCode.Unavailable,
            "cairn-nbd is not running on this host; "
                + $"start it with 'systemctl start {Unit}' or 'cairn-nbd --attach'. "
                + $"If it fails to start, run 'journalctl -u {Unit}' for details"
        );
}

/// <summary>Options for attaching a volume.</summary>
public sealed record VolumeAttachOptions
{
    /// <summary>Whether the device is read-only. A snapshot always is.</summary>
    public bool IsReadOnly { get; init; }

    /// <summary>Whether other hosts may write concurrently. See <see cref="VolumePool.OpenSharedAsync"/>.</summary>
    public bool IsShared { get; init; }

    /// <summary>Whether to take over the exclusive lock from its owner, which can then no longer write.</summary>
    public bool BreakLock { get; init; }

    /// <summary>
    /// The name of the virtual machine that will use the device, or null. Unless the volume is read-only or shared, it
    /// is refused if another one uses it, or if another host has it open for writing. Use
    /// <see cref="VolumeAttacher.ReleaseAsync"/> to detach it.
    /// </summary>
    public string? VirtualMachine { get; init; }

    /// <summary>
    /// Whether that virtual machine is migrating to this host. The lock is then acquired when its present host releases
    /// it, or at the first write.
    /// </summary>
    public bool IsIncoming { get; init; }

    /// <summary>
    /// For a virtual machine: the <see cref="VolumeInfo.Serial"/> of its volume, so that any other volume is refused.
    /// It is required with <see cref="IsIncoming"/>, and may otherwise be null.
    /// </summary>
    public string? Serial { get; init; }

    /// <summary>
    /// The key of a volume in the LUKS format, or null. The attachment then describes the decrypted device. The volume
    /// is never formatted; see <see cref="VolumeEncryption.FormatLuksAsync"/>.
    /// </summary>
    public byte[]? Passphrase { get; init; }
}

/// <summary>A volume that is attached to this host as a block device.</summary>
/// <param name="Volume">The volume, as it was named when it was attached.</param>
/// <param name="Path">The stable path, /dev/cairn/POOL/NAME.</param>
/// <param name="Device">The device node, /dev/nbdN.</param>
/// <param name="Size">The size in bytes, or 0 if it is not known yet.</param>
/// <param name="IsReadOnly">Whether the device is read-only.</param>
/// <param name="IsShared">Whether other hosts may write to the volume concurrently.</param>
/// <param name="Problem">What the device is waiting for or why it is failing, or an empty string.</param>
/// <param name="ProblemCode">The error code of the problem, or null.</param>
public sealed record VolumeAttachment(
    string Volume,
    string Path,
    string Device,
    long Size,
    bool IsReadOnly,
    bool IsShared,
    string Problem,
    string? ProblemCode
)
{
    /// <summary>See <see cref="VolumeInfo.Id"/>.</summary>
    public string Id { get; init; } = "";

    /// <summary>The names of the virtual machines that use the device, separated by commas.</summary>
    public string VirtualMachines { get; init; } = "";

    /// <summary>
    /// If this is the decrypted device of an encrypted volume, /dev/mapper/cairn=POOL=NAME: the device beneath it.
    /// </summary>
    public VolumeAttachment? Encrypted { get; init; }
}
