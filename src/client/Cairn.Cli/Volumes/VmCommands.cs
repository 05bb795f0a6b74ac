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
            Define(
                "disk",
                "Print the <disk> element with which libvirt gives a volume to a virtual machine.",
                PathOf("volume", "Volume or snapshot, as POOL/NAME or POOL/NAME@SNAPSHOT.", hasSnapshot: null),
                Text(
                    "--target NAME",
                    "Name of the disk: vda, vdb and so on for virtio, or sda and so on for SCSI. Default: vda."
                ),
                Flag("--read-only", "Give the guest read-only access."),
                Flag(
                    "--shared",
                    "Allow several virtual machines to write concurrently, as cluster file systems require."
                ),
                Text(
                    "--server HOST[:PORT]",
                    "Connect to this NBD server with TLS, instead of attaching the volume. Requires libvirt 9.2."
                ),
                async (cli, path, target, readOnly, shared, server) =>
                {
                    (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);
                    volume = path.Snapshot is null
                        ? volume
                        : (await pool.Snapshots.GetAsync(volume, path.Snapshot, cli.Token)).Volume;
                    string xml = Libvirt.FormatDisk(volume, target ?? "vda", readOnly, shared, server);
                    if (server is not null || (Directory.Exists("/etc/libvirt/qemu") && !File.Exists(Libvirt.HookPath)))
                    {
                        cli.Notify(
                            server is null
                                ? $"this disk needs the hook {Libvirt.HookPath}; see virtual-machines.md"
                                : "libvirt before 9.2 ignores <reconnect>, and its guests then get I/O errors when the server restarts"
                        );
                    }

                    await cli.Show(new MessageView(xml), _ => xml.Split('\n'));
                }
            ),
            Define(
                "tls",
                "Issue a certificate to a client, and write the directory that QEMU needs for NBD over TLS.",
                Text("client", "Name of the client, such as client.guest1. Its other certificates stay valid."),
                LocalPath("directory", "Directory for ca-cert.pem, client-cert.pem and client-key.pem."),
                (cli, client, directory) =>
                    cli.ShowAsync(
                        cli.Admin.Auth.IssueForQemuAsync(client, Path.GetFullPath(directory), cli.Token),
                        static c =>
                            [
                                $"the certificate of {c.Entity} is in {c.TlsDirectory}; make QEMU's user the owner of its files",
                            ]
                    )
            ),
            Define(
                "hook",
                "Attach or detach the volumes of the domain on standard input. libvirt runs this through its QEMU hook.",
                Text("name", "Name of the virtual machine."),
                Text("operation", "Operation that libvirt is performing, such as prepare."),
                async (cli, name, operation) =>
                    await new Libvirt(new VolumeAttacher(), cli.Time).RunHookAsync(
                        name,
                        operation,
                        await Console.In.ReadToEndAsync(cli.Token),
                        cli.Token
                    )
            )
        );
}
