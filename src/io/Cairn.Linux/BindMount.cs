using System.Runtime.InteropServices;
using System.Text;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Linux;

/// <summary>
/// Creates bind mounts in one step. mount(8) makes one read-only with a second call, which leaves it writable if the
/// process is killed in between, and which does not propagate to other mount namespaces.
/// </summary>
public static unsafe class BindMount
{
    // These system calls have the same numbers on all architectures.
    private const int OpenTree = 428;
    private const int MoveMount = 429;
    private const int MountSetAttr = 442;

    private const int CurrentDirectory = -100;
    private const int CloneAndCloseOnExec = 1 | 0x80000;
    private const int EmptyPath = 0x1000;
    private const int EmptySourcePath = 4;
    private const ulong ReadOnlyAttribute = 1;

    /// <summary>Mounts the source at the target. A read-only mount is never visible as a writable one.</summary>
    /// <exception cref="IOException">The kernel rejected the request.</exception>
    public static void Create(string source, string target, bool isReadOnly)
    {
        // The first of the four fields of struct mount_attr contains the attributes to set.
        const int AttributeBytes = 4 * sizeof(ulong);
        ulong* attributes = stackalloc ulong[] { isReadOnly ? ReadOnlyAttribute : 0, 0, 0, 0 };

        fixed (byte* sourcePath = Encoding.UTF8.GetBytes(source + '\0'))
        fixed (byte* targetPath = Encoding.UTF8.GetBytes(target + '\0'))
        fixed (byte* noPath = "\0"u8)
        {
            // open_tree(2) clones the source as a detached mount, which is not visible anywhere yet.
            nint tree = Libc.syscall(OpenTree, CurrentDirectory, (nint)sourcePath, CloneAndCloseOnExec, 0, 0, 0);
            ThrowIfFailed(tree, source, target);
            using SafeFileHandle owner = new(tree, ownsHandle: true);

            // mount_setattr(2) sets the attributes. The empty path refers to the detached mount itself.
            nint result = Libc.syscall(
                MountSetAttr,
                tree,
                (nint)noPath,
                EmptyPath,
                (nint)attributes,
                AttributeBytes,
                0
            );
            ThrowIfFailed(result, source, target);

            // move_mount(2) attaches the finished mount to the target.
            result = Libc.syscall(
                MoveMount,
                tree,
                (nint)noPath,
                CurrentDirectory,
                (nint)targetPath,
                EmptySourcePath,
                0
            );
            ThrowIfFailed(result, source, target);
        }
    }

    private static void ThrowIfFailed(nint result, string source, string target)
    {
        if (result < 0)
        {
            throw new IOException($"cannot mount {source} at {target}: {Marshal.GetLastPInvokeErrorMessage()}");
        }
    }
}
