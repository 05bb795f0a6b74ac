using System.Runtime.InteropServices;
using Cairn.Admin;
using Cairn.Admin.Volumes;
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
        "/dev/cairn/vms/db /srv/db ext4 _netdev,nofail,x-systemd.device-timeout=0,x-systemd.requires=cairn-attach@vms-db.service 0 2";

    private static readonly TimeSpan NoticeDelay = TimeSpan.FromSeconds(5);

    public static Command[] All =>
        [
            Define(
                "attach",
                "Attach a volume to this host as a block device and print its path, /dev/cairn/POOL/NAME. Does nothing if it is already "
                    + "attached. To mount it at boot, add a line like this to /etc/fstab (escape names that contain '-' with 'systemd-escape'):\n"
                    + $"  {FstabLine}",
                Target,
                Flag("--read-only", "Attach the volume read-only."),
                Flag(
                    "--break-lock",
                    "Take over the exclusive lock if another client has the volume open for writing. That client is fenced and can no longer "
                        + "write."
                ),
                Flag(
                    "--shared",
                    "Allow concurrent writes from other hosts that also attach the volume as shared, as cluster file systems require. "
                        + "Equivalent to POOL/NAME:shared."
                ),
                LocalPath(
                    "--key-file FILE",
                    "Unlock an encrypted (LUKS) volume with the entire contents of this file, and print the path of the decrypted device. "
                        + "An empty volume is encrypted first. After a resize, run the command again to grow the device."
                ),
                Guest,
                async (cli, path, readOnly, breakLock, shared, keyFile, guest) =>
                {
                    using ITimer notice = cli.Time.CreateTimer(
                        _ => cli.Notify("cairn-nbd is waiting for the cluster; see its log for details"),
                        null,
                        NoticeDelay,
                        Timeout.InfiniteTimeSpan
                    );
                    byte[]? key = keyFile is null ? null : Commands.EncryptionCommands.ReadKey(keyFile);
                    VolumeAttachOptions options =
                        key is null || guest.VirtualMachine is null
                            ? guest with
                            {
                                IsReadOnly = readOnly,
                                IsShared = shared,
                                BreakLock = breakLock,
                                Passphrase = key,
                            }
                            : throw Usage("--key-file cannot be combined with --vm");
                    Task<VolumeAttachment> attaching = key is null
                        ? new VolumeAttacher().AttachAsync($"{path}", options, cli.Token)
                        : cli.Admin.Volumes.AttachAsync(path, options, cli.Token);
                    await cli.Show(AttachedVolumeView.From(await attaching), v => [v.Path]);
                }
            ),
            Define(
                "detach",
                "Detach a volume from this host. Unmount it first.",
                Target,
                Force(
                    "Detach even if the device is in use or the cluster is unreachable. Processes that are using the device get I/O errors."
                ),
                Text("--vm NAME", "Detach it from this virtual machine, which must have stopped or released it."),
                (cli, path, force, vm) =>
                    vm is null or ""
                        ? new VolumeAttacher().DetachAsync($"{path}", force, cli.Token)
                        : new VolumeAttacher().ReleaseAsync(vm, $"{path}", cancellationToken: cli.Token)
            ),
            Define("attached", "List the volumes attached to this host.", async cli =>
                await cli.Show<IReadOnlyList<AttachedVolumeView>>(
                    [.. (await new VolumeAttacher().ListAsync(cli.Token)).Select(AttachedVolumeView.From)],
                    static all => TextTable.Format("PATH|DEVICE|>SIZE|MODE|VM|STATE", all, static v => [
                                v.Path,
                                v.Device,
                                v.Size > 0 ? FormatBytes(v.Size) : "",
                                v.ReadOnly ? "read-only"
                                : v.Shared ? "shared"
                                : "read-write",
                                v.Vm,
                                v.State,
                            ])
                )
            ),
            DefineServe(),
        ];

    private static Parameter<VolumePath> Target =>
        VolumeCommands.PathOf(
            "volume",
            "Volume, as POOL/NAME, or snapshot, as POOL/NAME@SNAPSHOT. A snapshot is always read-only.",
            hasSnapshot: null
        );

    private static Parameter<VolumeAttachOptions> Guest
    {
        get
        {
            var vm = Text(
                "--vm NAME",
                "Attach the volume as a disk of this virtual machine. libvirt's hook does this when it starts one."
            );
            var incoming = Flag(
                "--incoming",
                "The virtual machine is migrating to this host, and its old host still has the lock."
            );
            return Combine([vm, incoming], cli =>
                vm.Get(cli) is "" || (incoming.Get(cli) && vm.Get(cli) is null)
                    ? throw Usage("specify the virtual machine's name with --vm")
                    : new VolumeAttachOptions { VirtualMachine = vm.Get(cli), IsIncoming = incoming.Get(cli) }
            );
        }
    }

    /// <summary>Defines the command that replaces this process with `cairn-nbd`, for the selected cluster.</summary>
    private static Command DefineServe()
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
        return Define(
            "serve",
            "Run an NBD server that exports volumes, for example to QEMU.",
            Texts("volume", "Volumes to export, as POOL/NAME or POOL/NAME:shared. Default: all volumes in all pools.")
                .Optional(),
            Texts(
                "--socket PATH",
                "Listen on a Unix socket. Can be repeated. Default: /run/cairn.sock for root, "
                    + "and $XDG_RUNTIME_DIR/cairn.sock or ~/.cairn.sock for other users."
            ),
            Texts("--listen ADDRESS:PORT", "Listen on a TCP address, such as 10.0.0.1:10809. Clients must use TLS."),
            Combine(flags, cli => flags.Where(flag => flag.Get(cli)).Select(static flag => flag.Symbols[0].Name)),
            (cli, volumes, sockets, addresses, set) =>
            {
                static IEnumerable<string> Repeat(string option, string[] values) =>
                    values.SelectMany(value => new[] { option, value });
                string executable = ClusterDiscovery.FindExecutable("cairn-nbd");
                _ = Libc.execv(
                    executable,
                    [
                        "cairn-nbd",
                        "--conf",
                        Path.GetFullPath(cli.ConfigFile),
                        "--id",
                        cli.ClientId,
                        .. cli.IsJson ? ["--json"] : (string[])[],
                        .. Repeat("--set", cli.Settings),
                        .. Repeat("--socket", sockets),
                        .. Repeat("--listen", addresses),
                        .. set,
                        .. volumes!,
                        null,
                    ]
                );
                throw new AdminException(
                    ErrorCode.ProgramFailed,
                    $"cannot run {executable}: {Marshal.GetLastPInvokeErrorMessage()}"
                );
            }
        );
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
    public static AttachedVolumeView From(VolumeAttachment a) =>
        new(
            a.Volume,
            a.Path,
            a.Device,
            a.Size,
            a.IsReadOnly,
            a.IsShared,
            a.Problem.Length > 0 ? a.Problem : "ok",
            a.ProblemCode,
            a.VirtualMachines
        );
}
