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

    /// <exception cref="IOException">The kernel rejected the request.</exception>
    public static void Create(string source, string target, bool isReadOnly)
    {
        nint Check(nint result) =>
            result >= 0
                ? result
                : throw new IOException($"cannot mount {source} at {target}: {Marshal.GetLastPInvokeErrorMessage()}");
        ulong* attributes = stackalloc ulong[] { isReadOnly ? 1UL : 0, 0, 0, 0 }; // struct mount_attr
        fixed (
            byte* from = Encoding.UTF8.GetBytes(source + '\0'),
                to = Encoding.UTF8.GetBytes(target + '\0'),
                empty = "\0"u8
        )
        {
            nint tree = Check(Libc.syscall(OpenTree, CurrentDirectory, (nint)from, CloneAndCloseOnExec, 0, 0, 0));
            using SafeFileHandle owner = new(tree, ownsHandle: true);
            Check(Libc.syscall(MountSetAttr, tree, (nint)empty, EmptyPath, (nint)attributes, 4 * sizeof(ulong), 0));
            Check(Libc.syscall(MoveMount, tree, (nint)empty, CurrentDirectory, (nint)to, EmptySourcePath, 0));
        }
    }
}
