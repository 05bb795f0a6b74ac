using Cairn.Admin.Auth;
using Cairn.Admin.Volumes;
using Cairn.Volumes;
using static Cairn.Cli.Volumes.VolumeCommands;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn vm`.</summary>
internal static class VmCommands
{
    public static Command Create() =>
        Group(
            "vm",
            "Use volumes as the disks of virtual machines under libvirt or QEMU.",
            DefineDisk(),
            DefineTls(),
            DefineHook()
        );

    private static Command DefineDisk() =>
        Define(
            "disk",
            "Print the <disk> element with which libvirt gives a volume to a virtual machine.",
            PathOf(
                "volume",
                "Volume or snapshot, as POOL/NAME or POOL/NAME@SNAPSHOT.",
                VolumePathKind.VolumeOrSnapshot
            ),
            Text(
                "--target NAME",
                "Name of the disk: vda, vdb and so on for virtio, or sda and so on for SCSI. Default: vda."
            ),
            Flag("--read-only", "Give the guest read-only access."),
            Flag("--shared", "Allow several virtual machines to write concurrently, as cluster file systems require."),
            Text(
                "--server HOST[:PORT]",
                "Connect to this NBD server with TLS, instead of attaching the volume. Requires libvirt 9.2."
            ),
            ShowDiskAsync
        );

    /// <summary>
    /// Prints libvirt's disk element for a volume or snapshot, with a warning if libvirt may not support it.
    /// </summary>
    private static async Task ShowDiskAsync(
        Invocation cli,
        VolumePath path,
        string? guestDiskName,
        bool readOnly,
        bool shared,
        string? nbdServer
    )
    {
        (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);
        if (path.Snapshot is not null)
        {
            // The disk refers to the volume as it appears in the snapshot.
            VolumeSnapshot snapshot = await pool.Snapshots.GetAsync(volume, path.Snapshot, cli.Token);
            volume = snapshot.Volume;
        }

        string xml = Libvirt.FormatDisk(volume, guestDiskName ?? "vda", readOnly, shared, nbdServer);
        if (nbdServer is not null)
        {
            cli.Notify(
                "libvirt before 9.2 ignores <reconnect>, and its guests then get I/O errors when the server restarts"
            );
        }
        else if (IsLibvirtHookMissing())
        {
            cli.Notify($"this disk needs the hook {Libvirt.HookPath}; see virtual-machines.md");
        }

        await cli.Show(new MessageView(xml), _ => xml.Split('\n'));
    }

    /// <summary>Whether this host has libvirt's QEMU configuration, but not the hook.</summary>
    private static bool IsLibvirtHookMissing() =>
        Directory.Exists("/etc/libvirt/qemu") && !File.Exists(Libvirt.HookPath);

    private static Command DefineTls() =>
        Define(
            "tls",
            "Issue a certificate to a client, and write the directory that QEMU needs for NBD over TLS.",
            Text("client", "Name of the client, such as client.guest1. Its other certificates stay valid."),
            LocalPath("directory", "Directory for ca-cert.pem, client-cert.pem and client-key.pem."),
            IssueCertificateAsync
        );

    private static Task IssueCertificateAsync(Invocation cli, string client, string directory) =>
        cli.ShowAsync(
            cli.Admin.Auth.IssueForQemuAsync(client, Path.GetFullPath(directory), cli.Token),
            FormatCertificate
        );

    private static IEnumerable<string> FormatCertificate(IssuedCertificate certificate)
    {
        string location = $"the certificate of {certificate.Entity} is in {certificate.TlsDirectory}";
        return [$"{location}; make QEMU's user the owner of its files"];
    }

    private static Command DefineHook() =>
        Define(
            "hook",
            "Attach or detach the volumes of the domain on standard input. libvirt runs this through its QEMU hook.",
            Text("name", "Name of the virtual machine."),
            Text("operation", "Operation that libvirt is performing, such as prepare."),
            RunHookAsync
        );

    private static async Task RunHookAsync(Invocation cli, string name, string operation)
    {
        Libvirt libvirt = new(new VolumeAttacher(), cli.Time);
        string domainXml = await Console.In.ReadToEndAsync(cli.Token);
        await libvirt.RunHookAsync(name, operation, domainXml, cli.Token);
    }
}
