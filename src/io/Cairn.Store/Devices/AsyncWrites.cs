using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Store.Devices;

/// <summary>Wraps the kernel's asynchronous I/O (<c>io_submit</c>) for writes. Only one thread may use it at a time.</summary>
internal sealed unsafe class AsyncWrites : IDisposable
{
    private const ushort GatheredWrite = 8; // IOCB_CMD_PWRITEV

    private static readonly bool IsArm = RuntimeInformation.ProcessArchitecture == Architecture.Arm64;
    private static readonly nint SetUp = IsArm ? 0 : 206;
    private static readonly nint Destroy = IsArm ? 1 : 207;
    private static readonly nint Submit = IsArm ? 2 : 209;
    private static readonly nint GetEvents = IsArm ? 4 : 208;

    private readonly nint _context;

    /// <param name="max">The most writes in flight at a time.</param>
    public AsyncWrites(int max)
    {
        nint context = 0;
        // The kernel has a system-wide limit. Without a context, Run starts no writes.
        _context = Libc.syscall(SetUp, max, (nint)(&context), 0, 0, 0, 0) == 0 ? context : 0;
    }

    /// <summary>Begins writes, and waits for all of them.</summary>
    /// <param name="writes">The file, offset and number of pieces of each write.</param>
    /// <param name="pieces">The pieces of all writes, in order.</param>
    /// <param name="written">Gets the result of each started write: its byte count, or a negative error number.</param>
    /// <returns>How many writes were started, counting from the first. The rest were not.</returns>
    public int Run(ReadOnlySpan<(DirectoryFile File, long Offset, int Pieces)> writes, BlockPiece* pieces, Span<long> written)
    {
        if (_context == 0)
        {
            return 0;
        }

        Request* requests = stackalloc Request[writes.Length];
        Request** list = stackalloc Request*[writes.Length];
        for (int i = 0; i < writes.Length; i++)
        {
            (DirectoryFile file, long offset, int count) = writes[i];
            requests[i] = new Request
            {
                Index = (ulong)i,
                Command = GatheredWrite,
                File = (int)file.Handle.DangerousGetHandle(),
                Pieces = pieces,
                Count = (ulong)count,
                Offset = offset,
            };
            list[i] = requests + i;
            pieces += count;
        }

        int begun = (int)Math.Max(0, Libc.syscall(Submit, _context, writes.Length, (nint)list, 0, 0, 0));
        Result* results = stackalloc Result[writes.Length];
        for (int ended = 0; ended < begun;)
        {
            // Negative if a signal interrupted the wait.
            int some = (int)Libc.syscall(GetEvents, _context, begun - ended, begun - ended, (nint)results, 0, 0);
            for (int i = 0; i < some; i++, ended++)
            {
                written[(int)results[i].Index] = results[i].Value;
            }
        }

        return begun;
    }

    public void Dispose()
    {
        if (_context != 0)
        {
            _ = Libc.syscall(Destroy, _context, 0, 0, 0, 0, 0);
        }
    }

    /// <summary><c>struct iocb</c>.</summary>
    [StructLayout(LayoutKind.Sequential, Size = 64)]
    private struct Request
    {
        public ulong Index;
        public uint Key;
        public int Flags;
        public ushort Command;
        public short Priority;
        public int File;
        public BlockPiece* Pieces;
        public ulong Count;
        public long Offset;
    }

    /// <summary><c>struct io_event</c>.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private readonly struct Result
    {
        public readonly ulong Index;
        public readonly ulong Request;
        public readonly long Value;
        public readonly long Unused;
    }
}
