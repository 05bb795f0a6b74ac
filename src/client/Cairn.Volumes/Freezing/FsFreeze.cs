using System.Runtime.InteropServices;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Volumes.Freezing;

/// <summary>
/// Freezes a file system, which flushes it and blocks writers, so that a snapshot of its device needs no repair. The
/// caller must ensure that the file system is thawed again, even if the caller crashes.
/// </summary>
/// <remarks>Source: Linux, <c>ioctl_fs.h</c>, FIFREEZE and FITHAW, as <c>fsfreeze(8)</c> uses them.</remarks>
internal static class FsFreeze
{
    private const uint FiFreeze = 0xC0045877;
    private const uint FiThaw = 0xC0045878;
    private const int AlreadyFrozen = 16; // EBUSY
    private const int NotFrozen = 22; // EINVAL

    /// <summary>O_CLOEXEC, and O_DIRECTORY, which differs by architecture.</summary>
    private static readonly int ReadOnlyDirectory =
        0x80000 | (RuntimeInformation.ProcessArchitecture == Architecture.Arm64 ? 0x4000 : 0x10000);

    /// <summary>
    /// Flushes the file system while writers are still running, so that little remains to be flushed during the freeze.
    /// </summary>
    /// <exception cref="IOException">The flush failed.</exception>
    public static void Sync(string mountPoint)
    {
        using SafeFileHandle root = Open(mountPoint);
        if (Libc.syncfs(root) != 0)
        {
            throw CreateException($"cannot sync the file system at {mountPoint}", Marshal.GetLastPInvokeError());
        }
    }

    /// <exception cref="IOException">
    /// The file system cannot be frozen, or another process has already frozen it.
    /// </exception>
    public static void Freeze(string mountPoint)
    {
        using SafeFileHandle root = Open(mountPoint);
        if (Libc.ioctl(root, FiFreeze, 0) != 0)
        {
            int error = Marshal.GetLastPInvokeError();
            throw error == AlreadyFrozen
                ? new IOException(
                    $"the file system at {mountPoint} is already frozen; run 'fsfreeze --unfreeze {mountPoint}' to thaw it"
                )
                : CreateException($"cannot freeze the file system at {mountPoint}", error);
        }
    }

    /// <returns>False if the file system was not frozen.</returns>
    /// <exception cref="IOException">The thaw failed, and the file system's state is unknown.</exception>
    public static bool Thaw(string mountPoint)
    {
        using SafeFileHandle root = Open(mountPoint);
        if (Libc.ioctl(root, FiThaw, 0) == 0)
        {
            return true;
        }

        int error = Marshal.GetLastPInvokeError();
        return error == NotFrozen
            ? false
            : throw CreateException($"cannot thaw the file system at {mountPoint}", error);
    }

    private static SafeFileHandle Open(string mountPoint)
    {
        int descriptor = Libc.open(mountPoint, ReadOnlyDirectory, 0);
        return descriptor >= 0
            ? new SafeFileHandle(descriptor, ownsHandle: true)
            : throw CreateException($"cannot open {mountPoint}", Marshal.GetLastPInvokeError());
    }

    private static IOException CreateException(string message, int error) =>
        new($"{message}: {Marshal.GetPInvokeErrorMessage(error)}", error);
}
