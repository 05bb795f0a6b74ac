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
    private const string ReconnectDelaySeconds = "86400";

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
        string bus = GetBus(target);
        HostPort? address = server is null ? null : ParseServer(server);
        XElement disk = address is null ? CreateBlockDisk(volume) : CreateNetworkDisk(volume, address.Value, isShared);
        disk.Add(Element("target", [("dev", target), ("bus", bus)]));
        disk.Add(new XElement("serial", volume.Serial));

        bool isSnapshot = volume.SnapshotId != 0;
        if (isReadOnly || isSnapshot)
        {
            disk.Add(new XElement("readonly"));
        }
        else if (isShared)
        {
            disk.Add(new XElement("shareable"));
        }

        return disk.ToString();
    }

    private static XElement CreateBlockDisk(VolumeInfo volume)
    {
        XElement disk = Element("disk", [("type", "block"), ("device", "disk")]);
        disk.Add(CreateDriver(isBlockDevice: true));
        disk.Add(Element("source", [("dev", DevicePrefix + volume)]));
        return disk;
    }

    private static XElement CreateNetworkDisk(VolumeInfo volume, HostPort server, bool isShared)
    {
        XElement disk = Element("disk", [("type", "network"), ("device", "disk")]);
        disk.Add(CreateDriver(isBlockDevice: false));
        disk.Add(CreateNbdSource(volume, server, isShared));
        return disk;
    }

    private static XElement CreateDriver(bool isBlockDevice) =>
        Element(
            "driver",
            [
                ("name", "qemu"),
                ("type", "raw"),
                ("cache", "none"),
                ("io", isBlockDevice ? "native" : null),
                ("discard", "unmap"),
            ]
        );

    /// <summary>Returns the Cairn volumes among the disks in a libvirt domain's XML. Other disks are skipped.</summary>
    /// <exception cref="AdminException">The XML is invalid, or a disk's settings would endanger its data.</exception>
    public static IReadOnlyList<(string Volume, VolumeAttachOptions Options)> ParseDisks(string domain)
    {
        List<(string Volume, VolumeAttachOptions Options)> volumes = [];
        foreach (XElement disk in ParseDomain(domain).Elements("devices").Elements("disk"))
        {
            string? path = (string?)disk.Element("source")?.Attribute("dev");
            if (path is null || !path.StartsWith(DevicePrefix, StringComparison.Ordinal))
            {
                continue;
            }

            VolumeAttachOptions options = GetAttachOptions(disk);
            string? cacheMode = (string?)disk.Element("driver")?.Attribute("cache");
            bool bypassesHostCache = cacheMode is "none" or "directsync";
            if (!options.IsReadOnly && !bypassesHostCache)
            {
                throw new AdminException(
                    ErrorCode.InvalidArgument,
                    $"the disk {path} needs cache='none', or a migration would find stale data in the host's cache"
                );
            }

            volumes.Add((path[DevicePrefix.Length..], options));
        }

        return volumes;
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
        // The "migrate" call leaves this file, by which the following "prepare" call recognizes an incoming migration.
        string announcement = Path.Combine(stateDirectory, Uri.EscapeDataString(name) + ".incoming");
        switch (operation)
        {
            case "migrate":
                await AnnounceMigrationAsync(domain, announcement, cancellationToken);
                break;
            case "prepare":
                await AttachDisksAsync(name, domain, announcement, cancellationToken);
                break;
            case "release":
                bool hasVolumes = domain.Contains(DevicePrefix, StringComparison.Ordinal);
                await ReleaseAsync(name, hasVolumes, cancellationToken);
                break;
        }
    }

    private static string GetBus(string target)
    {
        bool isValid = target.Length >= "vda".Length && target.All(char.IsAsciiLetterLower);
        if (isValid && target.StartsWith("vd", StringComparison.Ordinal))
        {
            return "virtio";
        }

        if (isValid && target.StartsWith("sd", StringComparison.Ordinal))
        {
            return "scsi";
        }

        throw new AdminException(
            ErrorCode.InvalidArgument,
            $"invalid target '{target}': expected a name such as vda or sdb"
        );
    }

    private static HostPort ParseServer(string server)
    {
        if (HostPort.TryParse(server, out HostPort address) || HostPort.TryParse($"{server}:{NbdPort}", out address))
        {
            return address;
        }

        throw new AdminException(ErrorCode.InvalidArgument, $"invalid server '{server}': expected HOST or HOST:PORT");
    }

    private static XElement CreateNbdSource(VolumeInfo volume, HostPort server, bool isShared)
    {
        string sharing = isShared ? ":shared" : "";
        string exportName = $"{volume}{sharing}:serial={volume.Serial}";
        XElement source = Element("source", [("protocol", "nbd"), ("name", exportName), ("tls", "yes")]);
        source.Add(Element("host", [("name", server.Host), ("port", $"{server.Port}")]));
        source.Add(Element("reconnect", [("delay", ReconnectDelaySeconds)]));
        return source;
    }

    /// <summary>Creates an element with attributes. Those whose value is null are omitted.</summary>
    private static XElement Element(string name, (string Name, string? Value)[] attributes)
    {
        XElement element = new(name);
        foreach ((string attribute, string? value) in attributes)
        {
            element.SetAttributeValue(attribute, value);
        }

        return element;
    }

    private static XElement ParseDomain(string domain)
    {
        try
        {
            return XElement.Parse(domain);
        }
        catch (XmlException e)
        {
            throw new AdminException(ErrorCode.InvalidArgument, $"the input is not a libvirt domain: {e.Message}", e);
        }
    }

    private static VolumeAttachOptions GetAttachOptions(XElement disk)
    {
        string? serial = (string?)disk.Element("serial");
        return new VolumeAttachOptions
        {
            IsReadOnly = disk.Element("readonly") is not null,
            IsShared = disk.Element("shareable") is not null,
            Serial = VolumeInfo.IsSerial(serial) ? serial : null,
        };
    }

    /// <summary>
    /// Notes in an empty file that a machine with volumes is about to migrate to this host, so that the following
    /// "prepare" call can distinguish the migration from a start.
    /// </summary>
    private async Task AnnounceMigrationAsync(string domain, string announcement, CancellationToken cancellationToken)
    {
        if (ParseDisks(domain).Count > 0)
        {
            Directory.CreateDirectory(stateDirectory);
            await File.WriteAllTextAsync(announcement, "", cancellationToken);
        }
    }

    /// <summary>
    /// Attaches the volumes of a virtual machine that is about to start on this host, or to migrate to it. This runs in
    /// a libvirt hook, which supplies the machine's XML description as <paramref name="domain"/>.
    /// </summary>
    /// <param name="announcement">
    /// The path of a file that exists if a migration of the machine has been announced. The file is deleted.
    /// </param>
    private async Task AttachDisksAsync(
        string name,
        string domain,
        string announcement,
        CancellationToken cancellationToken
    )
    {
        IReadOnlyList<(string Volume, VolumeAttachOptions Options)> disks = ParseDisks(domain);
        if (disks.Count == 0)
        {
            return;
        }

        bool isIncoming = ConsumeAnnouncement(announcement);

        // The machine is not running, so any volumes that are attached for it are left from a release that failed. With
        // hasVolumes, the release starts the attachment service if necessary, and does not ignore errors.
        await ReleaseAsync(name, hasVolumes: true, cancellationToken);

        // If this hook call fails, libvirt releases the volumes that have been attached so far.
        foreach ((string volume, VolumeAttachOptions options) in disks)
        {
            VolumeAttachOptions forMachine = options with { VirtualMachine = name, IsIncoming = isIncoming };
            await attacher.AttachAsync(volume, forMachine, cancellationToken);
        }
    }

    /// <summary>
    /// Deletes the announcement of a migration, and returns whether there was one that had not expired.
    /// </summary>
    private bool ConsumeAnnouncement(string path)
    {
        // If there is no announcement, its modification time is reported as the year 1601.
        TimeSpan age = time.GetUtcNow() - File.GetLastWriteTimeUtc(path);
        bool isRecent = age.Duration() < AnnouncementLifetime;
        if (File.Exists(path))
        {
            File.Delete(path);
        }

        return isRecent;
    }

    /// <summary>Detaches all volumes of a virtual machine.</summary>
    /// <param name="hasVolumes">
    /// Whether the machine has volumes. One that has none now may have had them unplugged.
    /// </param>
    private async Task ReleaseAsync(string name, bool hasVolumes, CancellationToken cancellationToken)
    {
        try
        {
            await attacher.ReleaseAsync(name, volume: null, startService: hasVolumes, cancellationToken);
        }
        catch (VolumeException) when (!hasVolumes)
        {
            // This host does not run the service.
        }
    }
}
