using System.Globalization;
using System.Net.Sockets;
using Cairn.Hosting.Wire;
using Cairn.Store.Tools;
using Disk = Cairn.Hosting.Wire.ListDisksReply.Types.Disk;

namespace Cairn.Osd.Disks;

/// <summary>
/// Lists the disks of a host, and says which of them a new OSD could use. A disk counts as free only if there is no doubt at all, because
/// free disks may be taken without confirmation.
/// </summary>
/// <param name="devices">The folder of the device nodes.</param>
/// <param name="findInSys">Finds the folder in which the kernel describes a node; null if that is no block device.</param>
/// <param name="fsid">The id of our cluster.</param>
internal sealed class DiskSurvey(string devices, Func<string, string?> findInSys, Guid fsid)
{
    /// <summary>The address of cairn-disks.socket.</summary>
    public const string SocketPath = "/run/cairn-disks.sock";

    private const long SectorBytes = 512;
    private const long BytesMin = 1L << 30;

    /// <summary>These devices are not local disks. Some are volumes of a cluster, on which an OSD would wait for itself.</summary>
    private static readonly string[] NoDisks = ["loop", "ram", "zram", "nbd", "rbd", "drbd", "ublk", "sr", "fd"];

    public static DiskSurvey OfThisHost(Guid fsid) => new("/dev", DeviceClass.FindInSys, fsid);

    /// <summary>Lists the disks of this host for an OSD. Its unit opens only its own disk, so another unit looks for it.</summary>
    /// <param name="socketPath">Where that unit answers. Without systemd there is none, and no need for it.</param>
    /// <exception cref="IOException">The unit has failed.</exception>
    public static ListDisksReply AskOrLook(string socketPath, Guid fsid)
    {
        using Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            socket.Connect(new UnixDomainSocketEndPoint(socketPath));
        }
        catch (SocketException)
        {
            // Disks that this process may not open are listed as unreadable.
            return new ListDisksReply { Disks = { OfThisHost(fsid).List() } };
        }

        using NetworkStream answer = new(socket);
        return ListDisksReply.Parser.ParseDelimitedFrom(answer);
    }

    /// <summary>Lists whole disks, and also partitions and composite devices that hold a store.</summary>
    public List<Disk> List()
    {
        List<Disk> disks = [];
        foreach (FileInfo node in new DirectoryInfo(devices).EnumerateFiles().OrderBy(static f => f.Name, StringComparer.Ordinal))
        {
            if (node.LinkTarget is null && !NoDisks.Any(prefix => node.Name.StartsWith(prefix, StringComparison.Ordinal))
                && findInSys(node.FullName) is { } sys && Describe(node.FullName, sys) is { } disk)
            {
                disks.Add(disk);
            }
        }

        return disks;
    }

    private Disk? Describe(string path, string sys)
    {
        long bytes = long.TryParse(Read(sys, "size"), CultureInfo.InvariantCulture, out long sectors) ? sectors * SectorBytes : 0;
        if (bytes == 0)
        {
            return null; // A drive without a medium.
        }

        DiskContent content = DiskTool.Look(path);
        bool isPartition = File.Exists(Path.Combine(sys, "partition"));
        if ((isPartition || HasEntries(sys, "slaves")) && content.Owner is null)
        {
            return null;
        }

        string whole = isPartition ? Path.GetDirectoryName(sys)! : sys;
        return new Disk
        {
            Path = path,
            Bytes = (ulong)bytes,
            DeviceClass = DeviceClass.Rotates(whole) ?? "",
            Model = Read(whole, "device/model"),
            Serial = ((string[])["device/serial", "serial", "device/wwid"]).Select(name => Read(whole, name))
                .FirstOrDefault(static text => text.Length > 0, ""),
            Use = UseOf(sys, bytes, content),
        };
    }

    private string UseOf(string sys, long bytes, DiskContent content) =>
        content.Owner is { } owner ? $"{content}{(owner.Fsid == fsid ? "" : " of another cluster")}"
        : Directory.EnumerateDirectories(sys).Any(static part => File.Exists(Path.Combine(part, "partition"))) ? "has partitions"
        : HasEntries(sys, "holders") ? "is a part of another device"
        : content.Kind != DiskKind.Empty ? content.ToString()
        : Read(sys, "ro") == "1" ? "is read-only"
        : Read(sys, "removable") == "1" ? "is removable"
        : bytes < BytesMin ? "is smaller than 1 GiB"
        : "";

    private static bool HasEntries(string sys, string name) =>
        Directory.Exists(Path.Combine(sys, name)) && Directory.EnumerateFileSystemEntries(Path.Combine(sys, name)).Any();

    private static string Read(string sys, string name)
    {
        try
        {
            return File.ReadAllText(Path.Combine(sys, name)).Trim();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return ""; // Each driver provides different files.
        }
    }
}
