using System.Globalization;
using System.Text;
using Cairn.Linux;

namespace Cairn.Cli.Objects;

/// <summary>What a stored file was on disk: kind and permissions, as st_mode's octal digits in an xattr of its object.</summary>
/// <remarks>A symbolic link is stored as its target, an empty directory as an empty object.</remarks>
internal readonly record struct FileKind(uint Mode)
{
    public const string Xattr = "file.mode";

    private const uint KindMask = 0xF000;
    private const uint Regular = 0x8000;
    private const uint Link = 0xA000;
    private const uint Folder = 0x4000;

    public static FileKind RegularFile(UnixFileMode permissions) => new(Regular | (uint)permissions);

    /// <summary>The xattrs for data that was not a file. They clear the mode that an earlier version of the object may have.</summary>
    public static IReadOnlyDictionary<string, byte[]> NoXattrs { get; } = new Dictionary<string, byte[]> { [Xattr] = [] };

    public static FileKind SymbolicLink => new(Link | 0x1FF);

    public static FileKind Directory(UnixFileMode permissions) => new(Folder | (uint)permissions);

    /// <summary>Neither a directory, nor a link, pipe, socket or device.</summary>
    public bool IsPlain => (Mode & KindMask) == Regular;

    public bool IsLink => (Mode & KindMask) == Link;

    public bool IsDirectory => (Mode & KindMask) == Folder;

    // Set-uid and similar bits are not restored, or anybody who can write the pool could create programs that run as root.
    public UnixFileMode Permissions => (UnixFileMode)(Mode & 0x1FF);

    public Dictionary<string, byte[]> ToXattrs() =>
        new() { [Xattr] = Encoding.ASCII.GetBytes(Convert.ToString((int)Mode, 8)) };

    /// <summary>The default permissions of a new file: read and write for everybody, less the umask.</summary>
    public static UnixFileMode UsualPermissions => UsualFolderPermissions & (UnixFileMode)0x1B6;

    /// <summary>The default permissions of a new directory.</summary>
    public static UnixFileMode UsualFolderPermissions { get; } = (UnixFileMode)(0x1FF & ~Convert.ToInt32(
        File.ReadLines("/proc/self/status").First(static l => l.StartsWith("Umask:", StringComparison.Ordinal))["Umask:".Length..].Trim(),
        8));

    /// <summary>The kind of file at a path, following links. Null if there is none, or it can't be determined.</summary>
    /// <remarks>.NET does not tell pipes, sockets and devices from files.</remarks>
    public static FileKind? At(string path)
    {
        const int WorkingDirectory = -100;
        const uint TypeAndMode = 3;
        return Libc.statx(WorkingDirectory, path, 0, TypeAndMode, out FileStatus status) == 0 ? new FileKind(status.Mode) : null;
    }

    /// <summary>Reads the kind from an object's xattrs. Null if they don't record one, as when another program wrote the object.</summary>
    public static FileKind? FromXattrs(IReadOnlyDictionary<string, byte[]> xattrs)
    {
        if (!xattrs.TryGetValue(Xattr, out byte[]? text) || text.Length is 0 or > 8 || text.Any(b => b is < (byte)'0' or > (byte)'7'))
        {
            return null;
        }

        return new FileKind((uint)text.Aggregate(0, (mode, digit) => (mode * 8) + (digit - '0')));
    }

    public override string ToString() => Convert.ToString((int)Mode, 8).PadLeft(6, '0').ToString(CultureInfo.InvariantCulture);
}
