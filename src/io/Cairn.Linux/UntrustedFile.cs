using System.Runtime.InteropServices;
using System.Text;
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

    /// <summary>Reads a small regular file of any user. It may not be a symbolic link.</summary>
    /// <returns>The text, or null if there is no such file, or if it is larger.</returns>
    public static string? TryReadText(string path, int maxBytes)
    {
        int descriptor = Libc.open(path, ReadNonBlockingCloseOnExec | NoFollow, mode: 0);
        using SafeFileHandle file = new(descriptor, ownsHandle: true);
        if (file.IsInvalid || !IsRegularFile(file, out _))
        {
            return null;
        }

        byte[] bytes = new byte[maxBytes + 1];
        int count = RandomAccess.Read(file, bytes, fileOffset: 0);
        return count > maxBytes ? null : Encoding.UTF8.GetString(bytes, 0, count);
    }

    private static bool IsOwnRegularFile(SafeFileHandle file) =>
        IsRegularFile(file, out FileStatus status) && status.User == Libc.geteuid();

    private static bool IsRegularFile(SafeFileHandle file, out FileStatus status)
    {
        if (Libc.statx(file, "", EmptyPath, TypeAndUser, out status) != 0)
        {
            return false;
        }

        return (status.Mode & TypeMask) == RegularFile;
    }
}
