using System.Runtime.InteropServices;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Devices;

/// <summary>
/// The few system calls that .NET does not expose: direct I/O, fdatasync, fsync of a directory, flock, and page
/// allocation.
/// </summary>
internal static class Posix
{
    public const int ReadOnly = 0;
    public const int ReadWrite = 2;
    public const int Create = 0x40;
    public const int CloseOnExec = 0x80000;

    /// <summary>
    /// Without <see cref="Create"/>, this makes opening a block device fail while it is mounted or opened exclusively.
    /// </summary>
    public const int Exclusive = 0x80;

    public const int Interrupted = 4;
    public const int NoSpace = 28;
    public const int InvalidArgument = 22;
    public const int WouldBlock = 11;
    public const int Busy = 16;
    public const int Cancelled = 125;

    /// <summary><c>O_DIRECT</c> and <c>O_DIRECTORY</c> are among the flags that differ by architecture.</summary>
    public static readonly int Direct = RuntimeInformation.ProcessArchitecture == Architecture.Arm64 ? 0x10000 : 0x4000;

    /// <summary>
    /// The maximum number of pieces in one vectored write. The kernel allows 1024 (<c>UIO_MAXIOV</c>).
    /// </summary>
    public const int MaxPieces = 256;

    public const int HugePageBytes = 2 << 20;

    private const int CreationMode = 0x1A4; // rw-r--r--
    private const int NoWait = 8; // RWF_NOWAIT
    private const int MadviseHugePage = 14;
    private const int AdviseDontNeed = 4;
    private const int LockExclusiveNonBlocking = 2 | 4;
    private const int LockRelease = 8; // LOCK_UN
    private const int ReadableWritable = 1 | 2;
    private const int PrivateAnonymous = 0x02 | 0x20;
    private const int SeekEnd = 2;
    private const nuint LogicalBlockSizeIoctl = 0x1268; // BLKSSZGET

    /// <returns>Null if the call failed, in which case <paramref name="error"/> is its errno.</returns>
    public static SafeFileHandle? TryOpen(string path, int flags, out int error)
    {
        int descriptor = Libc.open(path, flags | CloseOnExec, CreationMode);
        if (descriptor < 0)
        {
            error = Marshal.GetLastPInvokeError();
            return null;
        }

        error = 0;
        return new SafeFileHandle(descriptor, ownsHandle: true);
    }

    /// <summary>Opens the same file again for reading through the page cache, even if it was renamed.</summary>
    public static SafeFileHandle ReopenBuffered(SafeFileHandle file, string name)
    {
        bool addedRef = false;
        file.DangerousAddRef(ref addedRef); // Otherwise the descriptor could be reused for another file.
        try
        {
            string path = $"/proc/self/fd/{file.DangerousGetHandle()}";
            return TryOpen(path, ReadOnly, out int error) ?? throw CreateException("open", name, error);
        }
        finally
        {
            file.DangerousRelease();
        }
    }

    /// <returns>False if the write was short or was interrupted.</returns>
    public static unsafe bool TryWrite(SafeFileHandle file, long offset, ReadOnlySpan<IoBuffer> pieces, string name)
    {
        fixed (IoBuffer* start = pieces)
        {
            nint written = Libc.pwritev(file, (IoVector*)start, pieces.Length, offset);
            if (written < 0 && Marshal.GetLastPInvokeError() != Interrupted)
            {
                throw CreateException("write", name);
            }

            return written == IoBuffer.GetTotalLength(pieces);
        }
    }

    /// <summary>Reads only the data that is already in the page cache.</summary>
    /// <returns>The number of bytes read from the start of the range.</returns>
    public static unsafe int ReadNonBlocking(SafeFileHandle file, long offset, Span<byte> buffer)
    {
        fixed (byte* start = buffer)
        {
            var piece = new IoBuffer(start, buffer.Length);
            nint bytesRead = Libc.preadv2(file, (IoVector*)&piece, 1, offset, NoWait);

            // An error counts as nothing read. The blocking read that follows will report it.
            return (int)Math.Max(0, bytesRead);
        }
    }

    /// <summary>
    /// Drops a range from the page cache, except for pages that are in use. The kernel manages the cache in folios of
    /// up to one huge page and drops only entire folios.
    /// </summary>
    public static void DropPageCache(SafeFileHandle file, long offset, long length)
    {
        long start = offset & -HugePageBytes;
        long end = (offset + length + HugePageBytes - 1) & -HugePageBytes;
        _ = Libc.posix_fadvise(file, start, end - start, AdviseDontNeed); // Advisory only, so errors are ignored.
    }

    public static void DataSync(SafeFileHandle file, string name)
    {
        if (Libc.fdatasync(file) != 0)
        {
            throw CreateException("fdatasync", name);
        }
    }

    public static void SyncDirectory(string path)
    {
        using SafeFileHandle directory = TryOpen(path, ReadOnly, out int error)
            ?? throw CreateException("open", path, error);
        if (Libc.fsync(directory) != 0)
        {
            throw CreateException("fsync", path);
        }
    }

    public static void Allocate(SafeFileHandle file, long offset, long length, string name)
    {
        // posix_fallocate returns the error instead of setting errno.
        int error;
        do
        {
            error = Libc.posix_fallocate(file, offset, length);
        } while (error == Interrupted); // A completion on this thread's ring can interrupt it.

        if (error != 0)
        {
            throw CreateException("fallocate", name, error);
        }
    }

    /// <returns>False if another process holds the lock.</returns>
    public static bool TryLock(SafeFileHandle file, string name)
    {
        if (Libc.flock(file, LockExclusiveNonBlocking) == 0)
        {
            return true;
        }

        int error = Marshal.GetLastPInvokeError();
        if (error != WouldBlock)
        {
            throw CreateException("flock", name, error);
        }

        return false;
    }

    /// <summary>
    /// Releases the lock of a file that is about to be closed. Closing alone is not enough: a child process that
    /// another thread is starting shares the descriptor, and thus the lock, until it executes its program.
    /// </summary>
    public static void Unlock(SafeFileHandle file)
    {
        if (file.IsClosed)
        {
            return;
        }

        // If this fails, the lock is still released with the last descriptor.
        _ = Libc.flock(file, LockRelease);
    }

    /// <summary>Returns the size of a file or block device in bytes.</summary>
    public static long GetLength(SafeFileHandle file, string name)
    {
        long length = Libc.lseek(file, 0, SeekEnd);
        if (length < 0)
        {
            throw CreateException("lseek", name);
        }

        return length;
    }

    /// <summary>Returns the space that a possibly sparse file occupies in its file system.</summary>
    public static long GetAllocatedBytes(SafeFileHandle file, string name)
    {
        const int EmptyPath = 0x1000;
        const uint Blocks = 0x400;
        const int BlockBytes = 512;
        if (Libc.statx(file, "", EmptyPath, Blocks, out FileStatus status) != 0)
        {
            throw CreateException("statx", name);
        }

        return status.Blocks * BlockBytes;
    }

    /// <returns>The block size required for direct I/O, or null if the file is not a block device.</returns>
    public static int? GetLogicalBlockSize(SafeFileHandle file)
    {
        if (Libc.ioctl(file, LogicalBlockSizeIoctl, out int size) != 0)
        {
            return null;
        }

        return size;
    }

    /// <summary>
    /// Maps zeroed anonymous memory. Unmapping returns it to the kernel immediately, which the allocator does not
    /// guarantee.
    /// </summary>
    /// <exception cref="OutOfMemoryException">The kernel has no memory left.</exception>
    /// <param name="length">
    /// A multiple of <see cref="HugePageBytes"/>, so that the kernel can use huge pages if it has any.
    /// </param>
    public static unsafe byte* MapAnonymous(int length)
    {
        // The kernel only aligns to small pages, so map extra and unmap the excess at both ends.
        nint mapped = Libc.mmap(0, (nuint)length + HugePageBytes, ReadableWritable, PrivateAnonymous, -1, 0);
        if (mapped == -1)
        {
            throw new OutOfMemoryException($"mmap of {length} bytes failed (errno {Marshal.GetLastPInvokeError()})");
        }

        int leadingBytes = (int)(-mapped & (HugePageBytes - 1));
        if (leadingBytes > 0)
        {
            Unmap((byte*)mapped, leadingBytes);
        }

        byte* start = (byte*)mapped + leadingBytes;
        Unmap(start + length, HugePageBytes - leadingBytes);
        _ = Libc.madvise((void*)start, (nuint)length, MadviseHugePage); // Advisory only, so errors are ignored.
        return start;
    }

    public static unsafe void Unmap(byte* start, int length) => _ = Libc.munmap(start, (nuint)length);

    /// <summary>Creates the exception for a failed system call. The error defaults to the last call's errno.</summary>
    public static IOException CreateException(string call, string name, int? error = null)
    {
        int code = error ?? Marshal.GetLastPInvokeError();
        if (code == NoSpace)
        {
            return new DiskFullException($"{call} {name}: no space left on device");
        }

        return new IOException($"{call} {name}: {Marshal.GetPInvokeErrorMessage(code)} (errno {code})");
    }
}
