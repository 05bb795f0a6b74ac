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
        int flags = ReadNonBlockingCloseOnExec | NoFollow;
        int directoryDescriptor = Libc.open(Path.GetDirectoryName(path)!, flags, mode: 0);
        using SafeFileHandle directory = new(directoryDescriptor, ownsHandle: true);
        if (directory.IsInvalid)
        {
            return null;
        }

        int fileDescriptor = Libc.openat(directory, Path.GetFileName(path), flags, mode: 0);
        SafeFileHandle file = new(fileDescriptor, ownsHandle: true);
        if (file.IsInvalid || !IsOwnRegularFile(file))
        {
            file.Dispose();
            return null;
        }

        return file;
    }

    private static bool IsOwnRegularFile(SafeFileHandle file)
    {
        if (Libc.statx(file, "", EmptyPath, TypeAndUser, out FileStatus status) != 0)
        {
            return false;
        }

        return (status.Mode & TypeMask) == RegularFile && status.User == Libc.geteuid();
    }
}
