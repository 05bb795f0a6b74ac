using System.Globalization;
using System.Text;
using Cairn.Linux;

namespace Cairn.Admin.Files;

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

    public static FileModeInfo ForRegularFile(UnixFileMode permissions) => new(RegularType | (uint)permissions);

    /// <summary>
    /// The xattrs for data that did not come from a file. They clear any mode left by an earlier version of the object.
    /// </summary>
    public static IReadOnlyDictionary<string, byte[]> NoXattrs { get; } =
        new Dictionary<string, byte[]> { [Xattr] = [] };

    public static FileModeInfo SymbolicLink => new(LinkType | 0x1FF);

    public static FileModeInfo ForDirectory(UnixFileMode permissions) => new(DirectoryType | (uint)permissions);

    /// <summary>Whether this is a regular file, as opposed to a directory, link, pipe, socket or device.</summary>
    public bool IsRegularFile => (Mode & TypeMask) == RegularType;

    public bool IsLink => (Mode & TypeMask) == LinkType;

    public bool IsDirectory => (Mode & TypeMask) == DirectoryType;

    // Setuid and similar bits are not restored. Otherwise anyone with write access to the pool could create executables
    // that run as root.
    public UnixFileMode Permissions => (UnixFileMode)(Mode & 0x1FF);

    public Dictionary<string, byte[]> ToXattrs() =>
        new() { [Xattr] = Encoding.ASCII.GetBytes(Convert.ToString((int)Mode, 8)) };

    /// <summary>The default permissions of a new file: read and write for all users, minus the umask.</summary>
    public static UnixFileMode DefaultPermissions => DefaultDirectoryPermissions & (UnixFileMode)0x1B6;

    /// <summary>The default permissions of a new directory.</summary>
    public static UnixFileMode DefaultDirectoryPermissions { get; } =
        (UnixFileMode)(
            0x1FF
            & ~Convert.ToInt32(
                File.ReadLines("/proc/self/status")
                    .First(static l => l.StartsWith("Umask:", StringComparison.Ordinal))["Umask:".Length..]
                    .Trim(),
                8
            )
        );

    /// <summary>
    /// Returns the type and mode of the file at a path, following links. Null if the file does not exist or cannot be
    /// examined.
    /// </summary>
    /// <remarks>.NET does not distinguish pipes, sockets and devices from regular files.</remarks>
    public static FileModeInfo? FromPath(string path)
    {
        const int WorkingDirectory = -100;
        const uint TypeAndMode = 3;
        return Libc.statx(WorkingDirectory, path, 0, TypeAndMode, out FileStatus status) == 0
            ? new FileModeInfo(status.Mode)
            : null;
    }

    /// <summary>
    /// Reads the mode from an object's xattrs. Null if they contain none, for example because another application wrote
    /// the object.
    /// </summary>
    public static FileModeInfo? FromXattrs(IReadOnlyDictionary<string, byte[]> xattrs)
    {
        if (
            !xattrs.TryGetValue(Xattr, out byte[]? text)
            || text.Length is 0 or > 8
            || text.Any(b => b is < (byte)'0' or > (byte)'7')
        )
        {
            return null;
        }

        return new FileModeInfo((uint)text.Aggregate(0, (mode, digit) => (mode * 8) + (digit - '0')));
    }

    public override string ToString() =>
        Convert.ToString((int)Mode, 8).PadLeft(6, '0').ToString(CultureInfo.InvariantCulture);
}
