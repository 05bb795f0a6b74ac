using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Store.Devices;

/// <summary>Wraps the kernel's asynchronous I/O (<c>io_submit</c>) for writes. Only one thread may use it at a time.</summary>
internal sealed unsafe class AioContext : IDisposable
{
    private const ushort VectoredWrite = 8; // IOCB_CMD_PWRITEV

    private static readonly bool IsArm = RuntimeInformation.ProcessArchitecture == Architecture.Arm64;
    private static readonly nint SetUp = IsArm ? 0 : 206;
    private static readonly nint Destroy = IsArm ? 1 : 207;
    private static readonly nint Submit = IsArm ? 2 : 209;
    private static readonly nint GetEvents = IsArm ? 4 : 208;

    private readonly nint _context;

    /// <param name="max">The maximum number of writes in flight.</param>
    public AioContext(int max)
    {
        nint context = 0;
        // The kernel has a system-wide limit. Without a context, SubmitAndWait starts no writes.
        _context = Libc.syscall(SetUp, max, (nint)(&context), 0, 0, 0, 0) == 0 ? context : 0;
    }

    /// <summary>Submits writes and waits for all of them to complete.</summary>
    /// <param name="writes">The file, offset and number of pieces of each write.</param>
    /// <param name="pieces">The pieces of all writes, in order.</param>
    /// <param name="written">Receives the result of each submitted write: its byte count, or a negative errno.</param>
    /// <returns>The number of writes submitted, counting from the first. The remaining writes were not submitted.</returns>
    public int SubmitAndWait(ReadOnlySpan<(PosixBlockFile File, long Offset, int Pieces)> writes, IoBuffer* pieces, Span<long> written)
    {
        if (_context == 0)
        {
            return 0;
        }

        IoControlBlock* requests = stackalloc IoControlBlock[writes.Length];
        IoControlBlock** list = stackalloc IoControlBlock*[writes.Length];
        for (int i = 0; i < writes.Length; i++)
        {
            (PosixBlockFile file, long offset, int count) = writes[i];
            requests[i] = new IoControlBlock
            {
                Index = (ulong)i,
                Command = VectoredWrite,
                File = (int)file.Handle.DangerousGetHandle(),
                Pieces = pieces,
                Count = (ulong)count,
                Offset = offset,
            };
            list[i] = requests + i;
            pieces += count;
        }

        int submitted = (int)Math.Max(0, Libc.syscall(Submit, _context, writes.Length, (nint)list, 0, 0, 0));
        IoEvent* results = stackalloc IoEvent[writes.Length];
        for (int completed = 0; completed < submitted;)
        {
            // Negative if a signal interrupted the wait.
            int reaped = (int)Libc.syscall(GetEvents, _context, submitted - completed, submitted - completed, (nint)results, 0, 0);
            for (int i = 0; i < reaped; i++, completed++)
            {
                written[(int)results[i].Index] = results[i].Value;
            }
        }

        return submitted;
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
    private struct IoControlBlock
    {
        public ulong Index;
        public uint Key;
        public int Flags;
        public ushort Command;
        public short Priority;
        public int File;
        public IoBuffer* Pieces;
        public ulong Count;
        public long Offset;
    }

    /// <summary><c>struct io_event</c>.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private readonly struct IoEvent
    {
        public readonly ulong Index;
        public readonly ulong Request;
        public readonly long Value;
        public readonly long Unused;
    }
}
