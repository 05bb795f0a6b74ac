using System.Runtime.InteropServices;
using Cairn.Admin;
using Cairn.Admin.Volumes;
using Cairn.Cli.Commands;
using Cairn.Cli.Shell;
using Cairn.Linux;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>
/// The commands that make volumes available on this host: as block devices, or through an NBD server.
/// </summary>
internal static class AttachCommands
{
    private const string FstabLine =
        "/dev/cairn/vms/db /srv/db ext4 "
        + "_netdev,nofail,x-systemd.device-timeout=0,x-systemd.requires=cairn-attach@vms-db.service 0 2";

    /// <summary>The time after which a slow attach prints a notice.</summary>
    private static readonly TimeSpan NoticeDelay = TimeSpan.FromSeconds(5);

    public static Command[] All => [DefineAttach(), DefineDetach(), DefineAttached(), DefineServe()];

    private static Parameter<VolumePath> Target =>
        VolumeCommands.PathOf(
            "volume",
            "Volume, as POOL/NAME, or snapshot, as POOL/NAME@SNAPSHOT. A snapshot is always read-only.",
            VolumePathKind.VolumeOrSnapshot
        );

    /// <summary>The options that attach a volume for a virtual machine.</summary>
    private static Parameter<VolumeAttachOptions> Guest
    {
        get
        {
            var vm = Text(
                "--vm NAME",
                "Attach the volume as a disk of this virtual machine. libvirt's hook does this when it starts one."
            );
            var serial = Text(
                "--serial SERIAL",
                "Attach the volume only if it has this serial. Copy it from 'cairn volume info' when you define "
                    + "the virtual machine, and use the same one on every host."
            );
            var incoming = Flag(
                "--incoming",
                "The virtual machine is migrating to this host, and its old host still has the lock. Requires --serial."
            );
            return Combine([vm, serial, incoming], cli =>
                CreateGuestOptions(vm.Get(cli), serial.Get(cli), incoming.Get(cli))
            );
        }
    }

    private static Command DefineAttach() =>
        Define(
            "attach",
            "Attach a volume to this host as a block device and print its path, /dev/cairn/POOL/NAME. "
                + "Does nothing if it is already attached. To mount it at boot, add a line like this to /etc/fstab "
                + $"(escape names that contain '-' with 'systemd-escape'):\n  {FstabLine}",
            Target,
            Flag("--read-only", "Attach the volume read-only."),
            Flag(
                "--break-lock",
                "Take over the exclusive lock if another client has the volume open for writing. "
                    + "That client is fenced and can no longer write."
            ),
            Flag(
                "--shared",
                "Allow concurrent writes from other hosts that also attach the volume as shared, "
                    + "as cluster file systems require. Equivalent to POOL/NAME:shared."
            ),
            LocalPath(
                "--key-file FILE",
                "Unlock an encrypted (LUKS) volume with the entire contents of this file, "
                    + "and print the path of the decrypted device. An empty volume is encrypted first. "
                    + "After a resize, run the command again to grow the device."
            ),
            Guest,
            AttachAsync
        );

    /// <summary>Attaches a volume to this host as a block device, and prints the path of the device.</summary>
    private static async Task AttachAsync(
        Invocation cli,
        VolumePath path,
        bool readOnly,
        bool breakLock,
        bool shared,
        string? keyFile,
        VolumeAttachOptions vmOptions
    )
    {
        using ITimer slowAttachNotice = ScheduleSlowAttachNotice(cli);

        byte[]? key = keyFile is null ? null : EncryptionCommands.ReadKey(keyFile);
        if (key is not null && vmOptions.VirtualMachine is not null)
        {
            throw Usage("--key-file cannot be combined with --vm");
        }

        VolumeAttachOptions options = vmOptions with
        {
            IsReadOnly = readOnly,
            IsShared = shared,
            BreakLock = breakLock,
            Passphrase = key,
        };

        VolumeAttachment attachment = await AttachWithOptionsAsync(cli, path, options, hasKey: key is not null);
        await cli.Show(AttachedVolumeView.From(attachment), static view => [view.Path]);
    }

    /// <summary>
    /// Has the local cairn-nbd attach a volume. This process needs its own connection to the cluster only if there is a
    /// key, because an empty volume must then be formatted with LUKS first.
    /// </summary>
    private static async Task<VolumeAttachment> AttachWithOptionsAsync(
        Invocation cli,
        VolumePath path,
        VolumeAttachOptions options,
        bool hasKey
    )
    {
        if (hasKey)
        {
            return await cli.Admin.Volumes.AttachAsync(path, options, cli.Token);
        }

        return await new VolumeAttacher().AttachAsync($"{path}", options, cli.Token);
    }

    /// <summary>Explains the wait to the user, unless the timer is disposed before the delay has passed.</summary>
    private static ITimer ScheduleSlowAttachNotice(Invocation cli) =>
        cli.Time.CreateTimer(
            _ => cli.Notify("cairn-nbd is waiting for the cluster; see its log for details"),
            state: null,
            dueTime: NoticeDelay,
            period: Timeout.InfiniteTimeSpan
        );

    private static VolumeAttachOptions CreateGuestOptions(string? virtualMachine, string? serial, bool isIncoming)
    {
        bool isNameMissing = virtualMachine is null && (isIncoming || serial is not null);
        if (isNameMissing || virtualMachine == "")
        {
            throw Usage("specify the virtual machine's name with --vm");
        }

        if (serial is not null && !VolumeInfo.IsSerial(serial))
        {
            throw Usage(
                $"invalid serial '{serial}': expected the 20 hexadecimal digits that 'cairn volume info' shows"
            );
        }

        return new VolumeAttachOptions
        {
            VirtualMachine = virtualMachine,
            Serial = serial,
            IsIncoming = isIncoming,
        };
    }

    private static Command DefineDetach() =>
        Define(
            "detach",
            "Detach a volume from this host. Unmount it first.",
            Target,
            Force(
                "Detach even if the device is in use or the cluster is unreachable. "
                    + "Processes that are using the device get I/O errors."
            ),
            Text("--vm NAME", "Detach it from this virtual machine, which must have stopped or released it."),
            DetachAsync
        );

    private static Task DetachAsync(Invocation cli, VolumePath path, bool force, string? virtualMachine)
    {
        VolumeAttacher attacher = new();
        if (virtualMachine is null)
        {
            return attacher.DetachAsync($"{path}", force, cli.Token);
        }

        // An unset shell variable must not turn this into a detach from all virtual machines.
        if (virtualMachine.Length == 0)
        {
            throw Usage("specify the virtual machine's name with --vm");
        }

        if (force)
        {
            throw Usage(
                "--force cannot be combined with --vm; without --vm, it detaches the volume from all its users"
            );
        }

        return attacher.ReleaseAsync(virtualMachine, $"{path}", cancellationToken: cli.Token);
    }

    private static Command DefineAttached() =>
        Define("attached", "List the volumes attached to this host.", ListAttachedAsync);

    private static async Task ListAttachedAsync(Invocation cli)
    {
        IReadOnlyList<VolumeAttachment> attachments = await new VolumeAttacher().ListAsync(cli.Token);
        IReadOnlyList<AttachedVolumeView> views = [.. attachments.Select(AttachedVolumeView.From)];
        await cli.Show(views, static all => TextTable.Format("PATH|DEVICE|>SIZE|MODE|VM|STATE", all, GetCells));
    }

    private static object?[] GetCells(AttachedVolumeView volume)
    {
        string size = volume.Size > 0 ? FormatBytes(volume.Size) : "";
        return [volume.Path, volume.Device, size, FormatMode(volume), volume.Vm, volume.State];
    }

    private static string FormatMode(AttachedVolumeView volume)
    {
        if (volume.ReadOnly)
        {
            return "read-only";
        }

        return volume.Shared ? "shared" : "read-write";
    }

    /// <summary>Defines the command that replaces this process with `cairn-nbd`, for the selected cluster.</summary>
    private static Command DefineServe() =>
        Define(
            "serve",
            "Run an NBD server that exports volumes, for example to QEMU. "
                + "A client that writes through several processes or TCP connections "
                + "must use the export name POOL/NAME:guest=GUEST. "
                + "With POOL/NAME:serial=SERIAL, it gets the volume only if that has this serial.",
            Texts("volume", "Volumes to export, as POOL/NAME or POOL/NAME:shared. Default: all volumes in all pools.")
                .Optional(),
            Texts(
                "--socket PATH",
                "Listen on a Unix socket. Can be repeated. Default: /run/cairn.sock for root, "
                    + "and $XDG_RUNTIME_DIR/cairn.sock or ~/.cairn.sock for other users."
            ),
            Texts("--listen ADDRESS:PORT", "Listen on a TCP address, such as 10.0.0.1:10809. Clients must use TLS."),
            ServerFlags(),
            Serve
        );

    /// <summary>
    /// Declares the flags that are passed on to <c>cairn-nbd</c>, as one parameter. That parameter yields the names of
    /// the flags that the user has set, such as "--tls".
    /// </summary>
    private static Parameter<IEnumerable<string>> ServerFlags()
    {
        Parameter<bool>[] flags =
        [
            Flag("--tls", "Require TLS for local clients as well."),
            Flag(
                "--allow-all-local-users",
                "Accept plain TCP on loopback addresses. Every local user can then read and write all exported volumes."
            ),
            Flag("--read-only", "Export the volumes read-only."),
            Flag(
                "--shared",
                "Allow concurrent writes from other hosts that also open the volumes as shared. "
                    + "A client can request shared access to a single volume with the export name POOL/NAME:shared."
            ),
        ];

        IEnumerable<string> GetSetFlags(Invocation cli) =>
            flags.Where(flag => flag.Get(cli)).Select(static flag => flag.Symbols[0].Name);

        return Combine(flags, GetSetFlags);
    }

    /// <summary>
    /// Replaces this process with `cairn-nbd`, passing on the cluster, the identity and the options. It never returns
    /// normally.
    /// </summary>
    private static Task Serve(
        Invocation cli,
        string[]? volumes,
        string[] sockets,
        string[] addresses,
        IEnumerable<string> flags
    )
    {
        string executable = ClusterDiscovery.FindExecutable("cairn-nbd");

        List<string> arguments = ["cairn-nbd", "--conf", Path.GetFullPath(cli.ConfigFile), "--id", cli.ClientId];
        if (cli.IsJson)
        {
            arguments.Add("--json");
        }

        AddRepeatedOption(arguments, "--set", cli.Settings);
        AddRepeatedOption(arguments, "--socket", sockets);
        AddRepeatedOption(arguments, "--listen", addresses);
        arguments.AddRange(flags);
        arguments.AddRange(volumes ?? []);

        // execv expects a null after the last argument, and returns only if it fails.
        _ = Libc.execv(executable, [.. arguments, null]);
        string reason = Marshal.GetLastPInvokeErrorMessage();
        throw new AdminException(ErrorCode.ProgramFailed, $"cannot run {executable}: {reason}");
    }

    private static void AddRepeatedOption(List<string> arguments, string option, string[] values)
    {
        foreach (string value in values)
        {
            arguments.Add(option);
            arguments.Add(value);
        }
    }
}

/// <param name="Path">The stable path, /dev/cairn/POOL/NAME.</param>
/// <param name="State">"ok", or a description of the problem.</param>
/// <param name="Code">The error code for the state, or null if there is none.</param>
internal sealed record AttachedVolumeView(
    string Volume,
    string Path,
    string Device,
    long Size,
    bool ReadOnly,
    bool Shared,
    string State,
    string? Code,
    string Vm
)
{
    public static AttachedVolumeView From(VolumeAttachment attachment) =>
        new(
            attachment.Volume,
            attachment.Path,
            attachment.Device,
            attachment.Size,
            attachment.IsReadOnly,
            attachment.IsShared,
            attachment.Problem.Length > 0 ? attachment.Problem : "ok",
            attachment.ProblemCode,
            attachment.VirtualMachines
        );
}
