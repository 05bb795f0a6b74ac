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
        // The clone is not visible anywhere until it is attached, so its attributes are set first.
        nint mount = CloneDetached(source);
        ThrowIfFailed(mount, source, target);
        using SafeFileHandle owner = new(mount, ownsHandle: true);

        nint result = SetAttributes(mount, isReadOnly ? ReadOnlyAttribute : 0);
        ThrowIfFailed(result, source, target);

        result = Attach(mount, target);
        ThrowIfFailed(result, source, target);
    }

    /// <summary>Calls open_tree(2), which returns the file descriptor of a detached mount.</summary>
    private static nint CloneDetached(string source)
    {
        fixed (byte* sourcePath = Encoding.UTF8.GetBytes(source + '\0'))
        {
            return Libc.syscall(OpenTree, CurrentDirectory, (nint)sourcePath, CloneAndCloseOnExec, 0, 0, 0);
        }
    }

    /// <summary>Calls mount_setattr(2). The empty path refers to the detached mount itself.</summary>
    private static nint SetAttributes(nint mount, ulong attributesToSet)
    {
        // The first of the four fields of struct mount_attr contains the attributes to set.
        const int AttributeBytes = 4 * sizeof(ulong);
        ulong* attributes = stackalloc ulong[] { attributesToSet, 0, 0, 0 };
        fixed (byte* noPath = "\0"u8)
        {
            return Libc.syscall(MountSetAttr, mount, (nint)noPath, EmptyPath, (nint)attributes, AttributeBytes, 0);
        }
    }

    /// <summary>Calls move_mount(2), which makes a detached mount visible at the target.</summary>
    private static nint Attach(nint mount, string target)
    {
        fixed (byte* targetPath = Encoding.UTF8.GetBytes(target + '\0'))
        fixed (byte* noPath = "\0"u8)
        {
            return Libc.syscall(MoveMount, mount, (nint)noPath, CurrentDirectory, (nint)targetPath, EmptySourcePath, 0);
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
