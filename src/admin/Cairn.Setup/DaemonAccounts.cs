using Cairn.Provisioning.Hosts;

namespace Cairn.Setup;

/// <summary>Creates the daemons' users, and gives them their directories and keys.</summary>
internal static class DaemonAccounts
{
    public const string MonitorDirectory = "/var/lib/cairn/mon";

    private const string DataRoot = "/var/lib/cairn";
    private const string Osd = KeyAccessPolicy.OsdAccount;
    private const string Monitor = KeyAccessPolicy.MonitorAccount;

    private const UnixFileMode PrivateKeyMode = UnixFileMode.UserRead | UnixFileMode.UserWrite;
    private const UnixFileMode SharedKeyMode = PrivateKeyMode | UnixFileMode.GroupRead;
    private const UnixFileMode PublicFileMode = SharedKeyMode | UnixFileMode.OtherRead;

    /// <summary>
    /// Creates one user for OSDs and one for monitors, and their data directories. This also converts a host on which
    /// both ran as the user cairn, without disturbing running daemons.
    /// </summary>
    public static async Task CreateAsync(CancellationToken cancellationToken)
    {
        await CreateUserAsync(Osd, cancellationToken);
        await CreateUserAsync(Monitor, cancellationToken);

        // If this directory belonged to the OSDs' user, a compromised OSD could replace the monitors' data. The mode is
        // changed before the owner, because running daemons would otherwise be locked out for a moment, and stop.
        StateDirectory.CreatePublicDirectory(DataRoot);
        File.SetUnixFileMode(DataRoot, StateDirectory.PublicMode);
        await HostTool.RunAsync(["chown", "root:root", DataRoot], cancellationToken);

        await GiveDirectoryAsync(MonitorDirectory, Monitor, cancellationToken);
        await GiveDirectoryAsync(DiskInspector.OsdDirectory, Osd, cancellationToken);
    }

    /// <summary>Gives the OSDs' user a directory for a store. Its user ID may have changed since an earlier time.</summary>
    public static async Task GiveStoreDirectoryAsync(string directory, CancellationToken cancellationToken)
    {
        await HostTool.RunAsync(["install", "-d", "-o", Osd, "-g", Osd, "-m", "0750", directory], cancellationToken);
        await HostTool.RunAsync(["chown", "-hR", $"{Osd}:{Osd}", directory], cancellationToken);
    }

    /// <summary>Runs a command as the OSDs' user. Like their units, it adds the group that owns block devices.</summary>
    public static Task<string> RunAsOsdAsync(string[] command, CancellationToken cancellationToken) =>
        RunAsAsync(["-u", Osd, "-g", Osd, "-G", "disk"], command, cancellationToken);

    public static Task<string> RunAsMonitorAsync(string[] command, CancellationToken cancellationToken) =>
        RunAsAsync(["-u", Monitor], command, cancellationToken);

    /// <summary>Sets the modes of the configuration and the keys, which a copy from another host may have lost.</summary>
    public static async Task SetPermissionsAsync(
        string configPath,
        string keyDirectory,
        CancellationToken cancellationToken
    )
    {
        File.SetUnixFileMode(keyDirectory, StateDirectory.PublicMode);
        foreach (string file in Directory.GetFiles(keyDirectory, "*.crt").Append(configPath))
        {
            File.SetUnixFileMode(file, PublicFileMode);
        }

        // Each key is set directly to its final mode, because a daemon may be starting and reading its key.
        bool isMonitorHost = !StateDirectory.ListMonitors(MonitorDirectory).IsEmpty;
        string[] keys = Directory.GetFiles(keyDirectory, "*.key");
        foreach (var group in keys.GroupBy(key => KeyAccessPolicy.GetAccess(Path.GetFileName(key), isMonitorHost)))
        {
            KeyAccess? access = group.Key;
            if (access is not null)
            {
                await HostTool.RunAsync(["chown", $"root:{access.Group ?? "root"}", .. group], cancellationToken);
            }

            foreach (string key in group)
            {
                File.SetUnixFileMode(key, access?.Group is null ? PrivateKeyMode : SharedKeyMode);
            }
        }
    }

    private static Task<string> RunAsAsync(string[] account, string[] command, CancellationToken cancellationToken) =>
        HostTool.RunAsync(
            ["runuser", .. account, "--", HostTool.Require(command[0]), .. command[1..]],
            cancellationToken
        );

    private static async Task CreateUserAsync(string name, CancellationToken cancellationToken)
    {
        if (!await HostTool.TryRunAsync(["getent", "group", name], cancellationToken))
        {
            await HostTool.RunAsync(["groupadd", "--system", name], cancellationToken);
        }

        if (!await HostTool.TryRunAsync(["getent", "passwd", name], cancellationToken))
        {
            string[] options = ["--home-dir", DataRoot, "--no-create-home", "--shell", "/usr/sbin/nologin"];
            await HostTool.RunAsync(["useradd", "--system", "--gid", name, .. options, name], cancellationToken);
        }
    }

    /// <summary>
    /// Creates a directory under another name and renames it, so that it never exists with the wrong owner. An existing
    /// one is left alone, because it may be a link from the time when the OSDs' user owned its parent.
    /// </summary>
    private static async Task GiveDirectoryAsync(string directory, string user, CancellationToken cancellationToken)
    {
        if (Path.Exists(directory))
        {
            return;
        }

        // An interrupted command leaves only an empty directory. Anything else is not this code's to delete, except for
        // a link, which must not be followed.
        string staged = $"{DataRoot}/.new-{Path.GetFileName(directory)}";
        if (new FileInfo(staged).LinkTarget is not null)
        {
            File.Delete(staged);
        }
        else if (Directory.Exists(staged))
        {
            Directory.Delete(staged, recursive: false);
        }

        await HostTool.RunAsync(["install", "-d", "-o", user, "-g", user, "-m", "0750", staged], cancellationToken);
        Directory.Move(staged, directory);
    }
}
