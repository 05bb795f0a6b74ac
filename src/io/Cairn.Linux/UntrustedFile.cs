using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Linux;

/// <summary>Opens files in directories that another user may be able to modify or replace.</summary>
public static class UntrustedFile
{
    private const int ReadNonBlockingCloseOnExec = 0x800 | 0x80000; // Opening a FIFO would otherwise block.
    private const int EmptyPath = 0x1000;
    private const uint TypeAndUser = 0x1 | 0x8;
    private const int TypeMask = 0xF000;
    private const int RegularFile = 0x8000;

    private static readonly int NoFollow =
        RuntimeInformation.ProcessArchitecture == Architecture.Arm64 ? 0x8000 : 0x20000;

    /// <summary>
    /// Opens a regular file that belongs to this process's user. Neither it nor its directory may be a symbolic link.
    /// </summary>
    /// <returns>The file, open for reading, or null if there is no such file.</returns>
    public static SafeFileHandle? TryOpenOwn(string path)
    {
        using SafeFileHandle directory = new(
            Libc.open(Path.GetDirectoryName(path)!, ReadNonBlockingCloseOnExec | NoFollow, 0),
            ownsHandle: true
        );
        SafeFileHandle file = new(
            directory.IsInvalid
                ? -1
                : Libc.openat(directory, Path.GetFileName(path), ReadNonBlockingCloseOnExec | NoFollow, 0),
            ownsHandle: true
        );
        if (
            !file.IsInvalid
            && Libc.statx(file, "", EmptyPath, TypeAndUser, out FileStatus status) == 0
            && (status.Mode & TypeMask) == RegularFile
            && status.User == Libc.geteuid()
        )
        {
            return file;
        }

        file.Dispose();
        return null;
    }
}
