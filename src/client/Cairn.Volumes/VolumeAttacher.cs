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
        AttachRequest request = new()
        {
            Volume =
                options.IsShared && !volume.EndsWith(SharedSuffix, StringComparison.Ordinal)
                    ? volume + SharedSuffix
                    : volume,
            ReadOnly = options.IsReadOnly,
            TakeOver = options.BreakLock,
            Vm = options.VirtualMachine ?? "",
            Incoming = options.IsIncoming,
            ExpectedId = options.ExpectedId ?? "",
        };
        if (options.Passphrase is not { } passphrase)
        {
            return await AttachAsync(request, cancellationToken).NoContext();
        }

        VolumeEncryption.ValidatePassphrase(passphrase);
        IReadOnlyList<VolumeAttachment> before = await ListAsync(mayStart: true, cancellationToken).NoContext();
        VolumeAttachment attached = await AttachAsync(request, cancellationToken).NoContext();
        try
        {
            return await LuksMapping.OpenAsync(attached, passphrase, cancellationToken).NoContext();
        }
        catch (Exception e) when (e is IOException or VolumeException && !before.Any(d => d.Device == attached.Device))
        {
            // Otherwise a wrong key would leave the volume locked by this host. The original error is the one that
            // helps.
            await Task.WhenAny(
                    DetachAsync(new DetachRequest { Volume = attached.Volume, Id = attached.Id }, cancellationToken)
                )
                .NoContext();
            throw;
        }
    }

    /// <summary>Detaches a volume, and returns when its device has been removed.</summary>
    /// <param name="force">
    /// Whether to detach it even if it is in use or the cluster is unreachable. Its users get I/O errors.
    /// </param>
    public async Task DetachAsync(string volume, bool force = false, CancellationToken cancellationToken = default)
    {
        IReadOnlyList<VolumeAttachment> all = await ListAsync(cancellationToken).NoContext();
        if (all.FirstOrDefault(d => d.Volume == volume || d.Volume + SharedSuffix == volume) is { } device)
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
        foreach (
            VolumeAttachment device in volume is null
                ? []
                : await ListAsync(startService, cancellationToken).NoContext()
        )
        {
            // QEMU does not open a device exclusively, so the kernel does not report it as busy.
            if (
                device.Volume == volume
                && device.VirtualMachines == virtualMachine
                && FindOpener(device.Device) is { } process
            )
            {
                throw new VolumeException(
                    ErrorCode.VolumeMounted,
                    $"process {process} still has volume {volume} open; unplug the disk or stop {virtualMachine}"
                );
            }
        }

        DetachRequest request = new() { Vm = virtualMachine, Volume = volume ?? "" };
        await CallAsync(
                d => d.DetachAsync(request, cancellationToken: cancellationToken).ResponseAsync,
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
            await DetachAsync(new DetachRequest { Volume = device.Volume, Id = device.Id }, cancellationToken)
                .NoContext();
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

    private async Task<IReadOnlyList<VolumeAttachment>> ListAsync(bool mayStart, CancellationToken cancellationToken) =>
        [
            .. (
                await CallAsync(
                        daemon => daemon.ListAttachedAsync(new(), cancellationToken: cancellationToken).ResponseAsync,
                        mayStart,
                        cancellationToken
                    )
                    .NoContext()
            ).Volumes.Select(ToAttachment),
        ];

    private async Task<VolumeAttachment> AttachAsync(AttachRequest request, CancellationToken cancellationToken) =>
        ToAttachment(
            await CallAsync(
                    daemon => daemon.AttachAsync(request, cancellationToken: cancellationToken).ResponseAsync,
                    mayStart: true,
                    cancellationToken
                )
                .NoContext()
        );

    private Task<DetachReply> DetachAsync(DetachRequest request, CancellationToken cancellationToken) =>
        CallAsync(
            daemon => daemon.DetachAsync(request, cancellationToken: cancellationToken).ResponseAsync,
            mayStart: false,
            cancellationToken
        );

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
        await call.RequestStream.WriteAsync(new FreezeRequest { Volumes = { volumes } }, cancellationToken).NoContext();
        await call.ResponseStream.MoveNext(cancellationToken).NoContext();
        IReadOnlyList<string> mountPoints = call.ResponseStream.Current.MountPoints;
        try
        {
            await action().NoContext();
            await call.RequestStream.CompleteAsync().NoContext();
            return await call.ResponseStream.MoveNext(cancellationToken).NoContext()
                && call.ResponseStream.Current.StayedFrozen;
        }
        catch (RpcException e)
            when (e.StatusCode is StatusCode.Unavailable or StatusCode.Internal or StatusCode.Unknown)
        {
            // The service has exited and may not have thawed them.
            return mountPoints.Count(FsFreeze.Thaw) == mountPoints.Count;
        }
    }

    /// <returns>The ID of a process that has the device open, or null.</returns>
    private static string? FindOpener(string device) =>
        new DirectoryInfo("/proc")
            .EnumerateDirectories()
            .FirstOrDefault(process =>
            {
                try
                {
                    // Other files are not examined, because their file systems may hang.
                    return char.IsAsciiDigit(process.Name[0])
                        && new DirectoryInfo($"{process.FullName}/fd")
                            .EnumerateFileSystemInfos()
                            .Any(file =>
                                file.LinkTarget?.Contains("/dev/", StringComparison.Ordinal) == true
                                && FileStatus.GetBlockDevice(file.FullName) is { } number
                                && number == FileStatus.GetBlockDevice(device)
                            );
                }
                catch (Exception e) when (e is IOException or UnauthorizedAccessException)
                {
                    return false; // It has exited.
                }
            })
            ?.Name;

    private static VolumeAttachment ToAttachment(AttachedVolume attached) =>
        LuksMapping.Resolve(
            new(
                attached.Volume,
                attached.Path,
                attached.Device,
                (long)attached.Size,
                attached.ReadOnly,
                attached.Shared,
                attached.Problem,
                ErrorCodes.FromNumber(attached.ErrorNumber)?.GetName()
            )
            {
                Id = attached.Id,
                VirtualMachines = string.Join(", ", attached.Vms),
            }
        );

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

    private async Task<T> CallAsync<T>(
        Func<HostVolumes.HostVolumesClient, Task<T>> call,
        bool mayStart,
        CancellationToken cancellationToken
    )
    {
        if (controlSocket is null && !Environment.IsPrivilegedProcess)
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
            return mayStart && controlSocket is null && await TryStartServiceAsync(cancellationToken).NoContext()
                ? await CallAsync(call, mayStart: false, cancellationToken).NoContext()
                : throw new VolumeException(
                    ErrorCode.Unavailable,
                    $"cairn-nbd is not running on this host; start it with 'systemctl start {Unit}' or 'cairn-nbd --attach'. "
                        + $"If it fails to start, run 'journalctl -u {Unit}' for details"
                );
        }
        catch (RpcException e)
        {
            cancellationToken.ThrowIfCancellationRequested();
            throw VolumeException.Create(RpcErrors.GetErrorCode(e), e.Status.Detail);
        }
    }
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
    /// For a virtual machine: the start of <see cref="VolumeInfo.OriginalId"/>, so that any other volume is refused.
    /// </summary>
    public string? ExpectedId { get; init; }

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
