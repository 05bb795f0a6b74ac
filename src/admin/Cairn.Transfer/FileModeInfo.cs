using System.Text;
using Cairn.Linux;

namespace Cairn.Transfer;

/// <summary>
/// The type and permissions of a stored file, recorded as the octal digits of st_mode in an xattr of its object.
/// </summary>
/// <remarks>A symbolic link is stored as its target, and an empty directory as an empty object.</remarks>
internal readonly record struct FileModeInfo(uint Mode)
{
    public const string Xattr = "file.mode";

    private const uint TypeMask = 0xF000;
    private const uint RegularType = 0x8000;
    private const uint LinkType = 0xA000;
    private const uint DirectoryType = 0x4000;
    private const uint BlockDeviceType = 0x6000;

    /// <summary>Read, write and execute for all users (octal 777).</summary>
    private const int AllPermissions = 0b111_111_111;

    /// <summary>Read and write for all users (octal 666).</summary>
    private const int ReadWritePermissions = 0b110_110_110;

    private const int Octal = 8;
    private const int MaxModeDigits = 8;

    public static FileModeInfo ForRegularFile(UnixFileMode permissions) => new(RegularType | (uint)permissions);

    /// <summary>
    /// The xattrs for data that did not come from a file. They clear any mode left by an earlier version of the object.
    /// </summary>
    public static IReadOnlyDictionary<string, byte[]> NoXattrs { get; } =
        new Dictionary<string, byte[]> { [Xattr] = [] };

    public static FileModeInfo SymbolicLink => new(LinkType | AllPermissions);

    public static FileModeInfo ForDirectory(UnixFileMode permissions) => new(DirectoryType | (uint)permissions);

    /// <summary>Whether this is a regular file, as opposed to a directory, link, pipe, socket or device.</summary>
    public bool IsRegularFile => (Mode & TypeMask) == RegularType;

    public bool IsLink => (Mode & TypeMask) == LinkType;

    public bool IsDirectory => (Mode & TypeMask) == DirectoryType;

    public bool IsBlockDevice => (Mode & TypeMask) == BlockDeviceType;

    /// <summary>
    /// The permissions to restore. They exclude setuid and similar bits, because anyone with write access to the pool
    /// could otherwise create executables that run as root.
    /// </summary>
    public UnixFileMode Permissions => (UnixFileMode)(Mode & AllPermissions);

    public Dictionary<string, byte[]> ToXattrs() => new() { [Xattr] = Encoding.ASCII.GetBytes(FormatOctal()) };

    /// <summary>The default permissions of a new file: read and write for all users, minus the umask.</summary>
    public static UnixFileMode DefaultPermissions => DefaultDirectoryPermissions & (UnixFileMode)ReadWritePermissions;

    /// <summary>The default permissions of a new directory.</summary>
    public static UnixFileMode DefaultDirectoryPermissions { get; } = (UnixFileMode)(AllPermissions & ~ReadUmask());

    /// <summary>
    /// Returns the type and mode of the file at a path, following links. Null if the file does not exist or cannot be
    /// examined.
    /// </summary>
    /// <remarks>.NET does not distinguish pipes, sockets and devices from regular files.</remarks>
    public static FileModeInfo? FromPath(string path)
    {
        const int WorkingDirectory = -100; // AT_FDCWD
        const int FollowLinks = 0;
        const uint TypeAndMode = 3; // STATX_TYPE | STATX_MODE
        int result = Libc.statx(WorkingDirectory, path, FollowLinks, TypeAndMode, out FileStatus status);
        return result == 0 ? new FileModeInfo(status.Mode) : null;
    }

    /// <summary>
    /// Reads the mode from an object's xattrs. Null if they contain none, for example because another application wrote
    /// the object.
    /// </summary>
    public static FileModeInfo? FromXattrs(IReadOnlyDictionary<string, byte[]> xattrs)
    {
        if (!xattrs.TryGetValue(Xattr, out byte[]? digits) || digits.Length is 0 or > MaxModeDigits)
        {
            return null;
        }

        int mode = 0;
        foreach (byte digit in digits)
        {
            if (digit < '0' || digit > '7')
            {
                return null;
            }

            mode = (mode * Octal) + (digit - '0');
        }

        return new FileModeInfo((uint)mode);
    }

    public override string ToString() => FormatOctal().PadLeft(6, '0');

    private string FormatOctal() => Convert.ToString((int)Mode, Octal);

    private static int ReadUmask()
    {
        const string Label = "Umask:";
        string line = File.ReadLines("/proc/self/status")
            .First(static l => l.StartsWith(Label, StringComparison.Ordinal));
        string digits = line[Label.Length..].Trim();
        return Convert.ToInt32(digits, Octal);
    }
}
