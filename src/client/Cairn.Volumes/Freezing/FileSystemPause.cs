using System.Runtime.InteropServices;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Volumes.Freezing;

/// <summary>
/// Freezes a file system: it flushes everything, and writers wait. A snapshot of its disk then needs no repair. The caller must make sure
/// that the file system is thawed again, even if the caller itself dies.
/// </summary>
/// <remarks>Source: Linux, <c>ioctl_fs.h</c>, FIFREEZE and FITHAW, as <c>fsfreeze(8)</c> uses them.</remarks>
internal static class FileSystemPause
{
    private const uint Freeze = 0xC0045877;
    private const uint Thaw = 0xC0045878;
    private const int AlreadyFrozen = 16; // EBUSY
    private const int NotFrozen = 22; // EINVAL

    /// <summary>O_CLOEXEC, and O_DIRECTORY, which differs by architecture.</summary>
    private static readonly int ReadOnlyDirectory =
        0x80000 | (RuntimeInformation.ProcessArchitecture == Architecture.Arm64 ? 0x4000 : 0x10000);

    /// <summary>Flushes the file system while writers still run, so that little is left for the freeze.</summary>
    /// <exception cref="IOException">The flush failed.</exception>
    public static void Write(string mountPoint)
    {
        using SafeFileHandle root = Open(mountPoint);
        if (Libc.syncfs(root) != 0)
        {
            throw Failure($"can't write what is left for {mountPoint}", Marshal.GetLastPInvokeError());
        }
    }

    /// <exception cref="IOException">The file system can't be frozen, or somebody else has frozen it.</exception>
    public static void Begin(string mountPoint)
    {
        using SafeFileHandle root = Open(mountPoint);
        if (Libc.ioctl(root, Freeze, 0) != 0)
        {
            int error = Marshal.GetLastPInvokeError();
            throw error == AlreadyFrozen
                ? new IOException($"the file system at {mountPoint} is frozen already: 'fsfreeze --unfreeze {mountPoint}' ends that")
                : Failure($"can't freeze the file system at {mountPoint}", error);
        }
    }

    /// <returns>False if the file system was not frozen.</returns>
    /// <exception cref="IOException">The thaw failed, and the file system's state is unknown.</exception>
    public static bool End(string mountPoint)
    {
        using SafeFileHandle root = Open(mountPoint);
        if (Libc.ioctl(root, Thaw, 0) == 0)
        {
            return true;
        }

        int error = Marshal.GetLastPInvokeError();
        return error == NotFrozen ? false : throw Failure($"can't thaw the file system at {mountPoint}", error);
    }

    private static SafeFileHandle Open(string mountPoint)
    {
        int descriptor = Libc.open(mountPoint, ReadOnlyDirectory, 0);
        return descriptor >= 0
            ? new SafeFileHandle(descriptor, ownsHandle: true)
            : throw Failure($"can't open {mountPoint}", Marshal.GetLastPInvokeError());
    }

    private static IOException Failure(string what, int error) => new($"{what}: {Marshal.GetPInvokeErrorMessage(error)}", error);
}
