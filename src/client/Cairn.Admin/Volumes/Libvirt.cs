using System.Xml;
using System.Xml.Linq;
using Cairn.Configuration;
using Cairn.Volumes;

namespace Cairn.Admin.Volumes;

/// <summary>
/// Gives libvirt's virtual machines their volumes as block devices. Unlike NBD disks, those can grow, survive a restart
/// of the server with every version of libvirt, and are confined by libvirt to the machine that they belong to.
/// </summary>
/// <remarks>Sources: libvirt, "Domain XML format" and "Hooks for specific system management".</remarks>
/// <param name="stateDirectory">Where the hook notes that a migration has been announced.</param>
public sealed class Libvirt(VolumeAttacher attacher, TimeProvider time, string stateDirectory = "/run/cairn/libvirt")
{
    /// <summary>Where the hook must be linked.</summary>
    public const string HookPath = "/etc/libvirt/hooks/qemu.d/cairn";

    private const string DevicePrefix = "/dev/cairn/";
    private const int NbdPort = 10809;

    /// <summary>
    /// The length of a virtio disk's serial number. It also ties the disk to its volume, whose name may be reused.
    /// </summary>
    private const int SerialLength = 20;

    /// <summary>
    /// A migration that fails after it has been announced is not reported, so the announcement has to expire.
    /// </summary>
    private static readonly TimeSpan AnnouncementLifetime = TimeSpan.FromSeconds(10);

    /// <summary>Returns the <c>disk</c> element for a volume or a snapshot.</summary>
    /// <param name="target">The disk's name in the guest, such as vda for virtio or sda for SCSI.</param>
    /// <param name="server">
    /// The HOST[:PORT] of an NBD server to use with TLS instead of a block device, or null.
    /// </param>
    public static string FormatDisk(
        VolumeInfo volume,
        string target,
        bool isReadOnly = false,
        bool isShared = false,
        string? server = null
    )
    {
        string bus =
            target is ['v' or 's', 'd', _, ..] && target.All(char.IsAsciiLetterLower)
                ? target[0] == 'v'
                    ? "virtio"
                    : "scsi"
                : throw new AdminException(
                    ErrorCode.InvalidArgument,
                    $"invalid target '{target}': expected a name such as vda or sdb"
                );
        HostPort? address =
            server is null ? null
            : HostPort.TryParse(server, out HostPort given) || HostPort.TryParse($"{server}:{NbdPort}", out given)
                ? given
            : throw new AdminException(
                ErrorCode.InvalidArgument,
                $"invalid server '{server}': expected HOST or HOST:PORT"
            );
        return Element(
                "disk",
                [("type", address is null ? "block" : "network"), ("device", "disk")],
                Element(
                    "driver",
                    [
                        ("name", "qemu"),
                        ("type", "raw"),
                        ("cache", "none"),
                        ("io", address is null ? "native" : null),
                        ("discard", "unmap"),
                    ]
                ),
                address is not { } remote
                    ? Element("source", [("dev", DevicePrefix + volume)])
                    : Element(
                        "source",
                        [("protocol", "nbd"), ("name", $"{volume}{(isShared ? ":shared" : "")}"), ("tls", "yes")],
                        Element("host", [("name", remote.Host), ("port", $"{remote.Port}")]),
                        Element("reconnect", [("delay", "86400")])
                    ),
                Element("target", [("dev", target), ("bus", bus)]),
                new XElement("serial", volume.OriginalId[..SerialLength]),
                isReadOnly || volume.SnapshotId != 0 ? new XElement("readonly")
                    : isShared ? new XElement("shareable")
                    : null
            )
            .ToString();
    }

    /// <summary>Returns the volumes among a domain's disks.</summary>
    /// <exception cref="AdminException">The XML is invalid, or a disk's settings would endanger its data.</exception>
    public static IReadOnlyList<(string Volume, VolumeAttachOptions Options)> ParseDisks(string domain)
    {
        try
        {
            return
            [
                .. from disk in XElement.Parse(domain).Elements("devices").Elements("disk")
                let path = (string?)disk.Element("source")?.Attribute("dev")
                where path?.StartsWith(DevicePrefix, StringComparison.Ordinal) == true
                let serial = (string?)disk.Element("serial")
                let options = new VolumeAttachOptions
                {
                    IsReadOnly = disk.Element("readonly") is not null,
                    IsShared = disk.Element("shareable") is not null,
                    ExpectedId =
                        serial?.Length == SerialLength && serial.All(char.IsAsciiHexDigitLower) ? serial : null,
                }
                select options.IsReadOnly
                || (string?)disk.Element("driver")?.Attribute("cache") is "none" or "directsync"
                    ? (path![DevicePrefix.Length..], options)
                    : throw new AdminException(
                        ErrorCode.InvalidArgument,
                        $"the disk {path} needs cache='none', or a migration would find stale data in the host's cache"
                    ),
            ];
        }
        catch (XmlException e)
        {
            throw new AdminException(ErrorCode.InvalidArgument, $"the input is not a libvirt domain: {e.Message}", e);
        }
    }

    /// <summary>Handles one call of libvirt's QEMU hook. An error keeps the virtual machine from starting.</summary>
    /// <param name="operation">The hook's second argument.</param>
    /// <param name="domain">The domain's XML.</param>
    public async Task RunHookAsync(
        string name,
        string operation,
        string domain,
        CancellationToken cancellationToken = default
    )
    {
        string announcement = Path.Combine(stateDirectory, Uri.EscapeDataString(name) + ".incoming");
        if (operation == "release")
        {
            await ReleaseAsync(
                name,
                isExpected: domain.Contains(DevicePrefix, StringComparison.Ordinal),
                cancellationToken
            );
        }
        else if (operation == "migrate" && ParseDisks(domain).Count > 0)
        {
            Directory.CreateDirectory(stateDirectory);
            await File.WriteAllTextAsync(announcement, "", cancellationToken);
        }
        else if (operation == "prepare" && ParseDisks(domain) is [_, ..] disks)
        {
            bool isIncoming =
                (time.GetUtcNow() - File.GetLastWriteTimeUtc(announcement)).Duration() < AnnouncementLifetime;
            if (File.Exists(announcement))
            {
                File.Delete(announcement);
            }

            // The machine is not running, so these are left from a release that failed. If this call fails, libvirt
            // releases the rest.
            await ReleaseAsync(name, isExpected: true, cancellationToken);
            foreach ((string volume, VolumeAttachOptions options) in disks)
            {
                await attacher.AttachAsync(
                    volume,
                    options with
                    {
                        VirtualMachine = name,
                        IsIncoming = isIncoming,
                    },
                    cancellationToken
                );
            }
        }
    }

    private static XElement Element(
        string name,
        (string Name, string? Value)[] attributes,
        params XElement?[] children
    ) =>
        new(
            name,
            attributes.Where(static a => a.Value is not null).Select(static a => new XAttribute(a.Name, a.Value!)),
            children
        );

    /// <param name="isExpected">
    /// Whether the machine has volumes. One that has none now may have had them unplugged.
    /// </param>
    private async Task ReleaseAsync(string name, bool isExpected, CancellationToken cancellationToken)
    {
        try
        {
            await attacher.ReleaseAsync(name, volume: null, startService: isExpected, cancellationToken);
        }
        catch (VolumeException) when (!isExpected)
        {
            // This host does not run the service.
        }
    }
}
