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
    private const int CloseOnExec = 0x80000; // O_CLOEXEC

    /// <summary>O_DIRECTORY, which differs by architecture.</summary>
    private static readonly int DirectoryOnly =
        RuntimeInformation.ProcessArchitecture == Architecture.Arm64 ? 0x4000 : 0x10000;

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
        if (Libc.ioctl(root, FiFreeze, 0) == 0)
        {
            return;
        }

        int error = Marshal.GetLastPInvokeError();
        if (error == AlreadyFrozen)
        {
            throw new IOException(
                $"the file system at {mountPoint} is already frozen; "
                    + $"run 'fsfreeze --unfreeze {mountPoint}' to thaw it"
            );
        }

        throw CreateException($"cannot freeze the file system at {mountPoint}", error);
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
        if (error == NotFrozen)
        {
            return false;
        }

        throw CreateException($"cannot thaw the file system at {mountPoint}", error);
    }

    private static SafeFileHandle Open(string mountPoint)
    {
        int descriptor = Libc.open(mountPoint, CloseOnExec | DirectoryOnly, 0);
        if (descriptor < 0)
        {
            throw CreateException($"cannot open {mountPoint}", Marshal.GetLastPInvokeError());
        }

        return new SafeFileHandle(descriptor, ownsHandle: true);
    }

    private static IOException CreateException(string message, int error) =>
        new($"{message}: {Marshal.GetPInvokeErrorMessage(error)}", error);
}
