namespace Cairn.Nbd.Devices;

/// <summary>
/// The directory for the state that, like the devices, does not survive a reboot. It belongs to root. An unprivileged
/// server can write only to the subdirectories of <see cref="DeviceMarkers"/>.
/// </summary>
internal static class RunDirectory
{
    public const string Path = Parent + "/nbd";
    public const string LockPath = Path + "/lock";
    public const string ControlSocketPath = Path + "/control";
    public const string HelperSocketPath = Path + "/helper";

    /// <summary>The file that lists the frozen file systems, in case the process that froze them is killed.</summary>
    public const string FrozenPath = Path + "/frozen";

    private const string Parent = "/run/cairn";

    private const UnixFileMode Searchable =
        UnixFileMode.UserRead
        | UnixFileMode.UserWrite
        | UnixFileMode.UserExecute
        | UnixFileMode.GroupExecute
        | UnixFileMode.OtherExecute;

    /// <summary>Creates the directory if necessary, and lets all users reach its entries, whatever the umask is.</summary>
    public static void Create()
    {
        Directory.CreateDirectory(Path, Searchable);
        File.SetUnixFileMode(Path, Searchable);
        File.SetUnixFileMode(Parent, File.GetUnixFileMode(Parent) | Searchable);
    }
}
