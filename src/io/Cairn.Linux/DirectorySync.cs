using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Linux;

/// <summary>
/// Makes the creation, renaming and removal of files durable. Flushing a file persists its content, but not its name.
/// </summary>
public static class DirectorySync
{
    /// <summary>The flags O_RDONLY and O_CLOEXEC.</summary>
    private const int ReadOnlyCloseOnExec = 0x80000;

    /// <summary>The errno EACCES.</summary>
    private const int AccessDenied = 13;

    /// <summary>The errno EINVAL.</summary>
    private const int InvalidArgument = 22;

    /// <summary>Makes the changes to the entries of a directory durable.</summary>
    /// <remarks>Nothing is synced if the file system cannot sync directories, or if this one is not readable.</remarks>
    /// <exception cref="IOException">Opening or syncing the directory failed for another reason.</exception>
    public static void Sync(string directory)
    {
        using SafeFileHandle handle = new(Libc.open(directory, ReadOnlyCloseOnExec, mode: 0), ownsHandle: true);
        if (!handle.IsInvalid)
        {
            int result = Libc.fsync(handle);
            if (result == 0)
            {
                return;
            }
        }

        // Not every file system can sync a directory, and a directory that may only be written to cannot be opened.
        bool cannotBeSynced = Marshal.GetLastPInvokeError() is InvalidArgument or AccessDenied;
        if (!cannotBeSynced)
        {
            throw new IOException($"cannot sync {directory}: {Marshal.GetLastPInvokeErrorMessage()}");
        }
    }

    /// <summary>Makes the name of a file durable after it has been created or renamed.</summary>
    /// <inheritdoc cref="Sync" path="/exception"/>
    public static void SyncParent(string path) => Sync(Path.GetDirectoryName(Path.GetFullPath(path))!);
}
