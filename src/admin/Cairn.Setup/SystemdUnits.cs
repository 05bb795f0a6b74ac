using System.Collections.Immutable;
using System.Globalization;
using Cairn.Common;
using Cairn.Provisioning.Disks;
using Cairn.Security;

namespace Cairn.Setup;

/// <summary>Observes and changes the systemd units of the daemons.</summary>
internal static class SystemdUnits
{
    private const string UnitDirectory = "/etc/systemd/system";
    private const string OsdTemplate = "/usr/lib/systemd/system/cairn-osd@.service";
    private const string Suffix = ".service";

    public static string GetName(EntityName daemon) => $"cairn-{daemon.TypeName}@{daemon.Id}";

    public static async Task<ImmutableArray<int>> ListRunningOsdsAsync(CancellationToken cancellationToken)
    {
        string[] command =
        [
            "systemctl",
            "list-units",
            "--plain",
            "--no-legend",
            "--full",
            "--state=active",
            "cairn-osd@*",
        ];
        string output = await HostTool.RunAsync(command, cancellationToken);

        List<int> osds = [];
        foreach (
            string line in output.Split('\n', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries)
        )
        {
            if (int.TryParse(GetInstance(line.Split(' ')[0]), CultureInfo.InvariantCulture, out int id))
            {
                osds.Add(id);
            }
        }

        return [.. osds];
    }

    public static ImmutableArray<string> ListEnabledMonitors()
    {
        DirectoryInfo wants = new(Path.Combine(UnitDirectory, "cairn.target.wants"));
        IEnumerable<FileSystemInfo> links = wants.Exists ? wants.EnumerateFileSystemInfos($"cairn-mon@*{Suffix}") : [];
        return [.. links.Select(static link => GetInstance(link.Name))];
    }

    public static Task StopAsync(string[] units, CancellationToken cancellationToken) =>
        HostTool.RunAsync(["systemctl", "stop", .. units], cancellationToken);

    /// <summary>Stops a daemon, keeps it from starting, and removes what ties its unit to disks.</summary>
    public static async Task DisableAsync(EntityName daemon, CancellationToken cancellationToken)
    {
        string unit = GetName(daemon);
        await HostTool.RunAsync(["systemctl", "disable", "--now", unit], cancellationToken);
        await ResetFailedAsync(unit, cancellationToken);

        // Other drop-ins are the administrator's.
        string dropIns = GetDropInDirectory(unit);
        if (Directory.Exists(dropIns))
        {
            File.Delete(Path.Combine(dropIns, "disk.conf"));
            File.Delete(Path.Combine(dropIns, "data.conf"));
            if (Directory.GetFileSystemEntries(dropIns).Length == 0)
            {
                Directory.Delete(dropIns);
            }
        }

        foreach (string wants in Directory.GetDirectories(UnitDirectory, "*.wants"))
        {
            File.Delete(Path.Combine(wants, unit + Suffix));
        }
    }

    /// <summary>Restricts an OSD's unit to its disks, and makes them start it, even hours after the boot.</summary>
    public static async Task TieToDisksAsync(OsdSetup osd, CancellationToken cancellationToken)
    {
        string unit = GetName(EntityName.Osd(osd.Id));
        string dropIns = GetDropInDirectory(unit);
        StateDirectory.CreatePublicDirectory(dropIns);
        PemFile.Replace(Path.Combine(dropIns, "disk.conf"), osd.FormatDiskDropIn(), isSecret: false);

        foreach (string device in new[] { osd.Request.Block, osd.Request.Db }.OfType<string>())
        {
            await StartWithAsync(unit, device, "device", cancellationToken);
        }

        if (osd.Request.Directory is null)
        {
            return;
        }

        PemFile.Replace(Path.Combine(dropIns, "data.conf"), osd.FormatDataDropIn(), isSecret: false);

        // The root file system cannot appear late.
        MountEntry mount = await DiskInspector.FindMountAsync(osd.Request.Directory, cancellationToken);
        if (mount.Target != "/")
        {
            await StartWithAsync(unit, mount.Target, "mount", cancellationToken);
        }
    }

    /// <summary>Starts a daemon now and at every boot.</summary>
    public static async Task EnableAsync(EntityName daemon, CancellationToken cancellationToken)
    {
        string unit = GetName(daemon);
        await HostTool.RunAsync(["systemctl", "daemon-reload"], cancellationToken);
        await HostTool.RunAsync(["systemctl", "enable", "--quiet", "cairn.target"], cancellationToken);
        await ResetFailedAsync(unit, cancellationToken);

        // Without this, the owners of the keys or the links to the disks could be missing after a power failure.
        await HostTool.RunAsync(["sync", "--file-system", "/etc/cairn", "/var/lib/cairn"], cancellationToken);
        await HostTool.RunAsync(["systemctl", "enable", "--now", unit], cancellationToken);
        await HostTool.RunAsync(["sync", "--file-system", UnitDirectory], cancellationToken);
    }

    /// <summary>The command fails for a unit that is not loaded, which has nothing to reset.</summary>
    private static Task<bool> ResetFailedAsync(string unit, CancellationToken cancellationToken) =>
        HostTool.TryRunAsync(["systemctl", "reset-failed", unit], cancellationToken);

    /// <summary>Makes the unit of a device or a mount point start an OSD's unit.</summary>
    private static async Task StartWithAsync(string unit, string path, string type, CancellationToken cancellationToken)
    {
        string disk = await HostTool.RunAsync(
            ["systemd-escape", "--path", $"--suffix={type}", path],
            cancellationToken
        );
        string wants = Path.Combine(UnitDirectory, $"{disk}.wants");
        StateDirectory.CreatePublicDirectory(wants);

        string link = Path.Combine(wants, unit + Suffix);
        File.Delete(link);
        File.CreateSymbolicLink(link, OsdTemplate);
    }

    private static string GetDropInDirectory(string unit) => Path.Combine(UnitDirectory, $"{unit}{Suffix}.d");

    /// <summary>Returns the "3" of "cairn-osd@3.service".</summary>
    private static string GetInstance(string unit) => unit.Split('@')[^1].Replace(Suffix, "", StringComparison.Ordinal);
}
