using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Store.Rings;

/// <summary>The two queues that a process shares with the kernel. One thread at a time may use them.</summary>
/// <remarks>Source: io_uring(7), io_uring_setup(2) and io_uring_enter(2). The numbers are the same on x86-64 and ARM64.</remarks>
internal sealed unsafe class IoUring : IDisposable
{
    public const byte GatheredWrite = 2;
    public const byte Read = 22;

    /// <summary>RWF_DSYNC.</summary>
    public const int Durably = 2;

    private const nint SetUp = 425;
    private const nint Enter = 426;
    private const int Interrupted = 4;
    private const int TryAgain = 11;
    private const int Busy = 16;

    /// <summary>IORING_SETUP_COOP_TASKRUN, since Linux 5.19: a thread that runs is not interrupted for a completion.</summary>
    private const uint Cooperative = 1 << 8;

    /// <summary>One mapping for both queues, no lost completions, and the workers that Linux has since 5.12.</summary>
    private const uint NeededFeatures = (1 << 0) | (1 << 1) | (1 << 9);

    private const long EntriesAt = 0x10000000;

    private readonly Parameters _layout;
    private readonly byte* _queues;
    private readonly Submission* _submissions;
    private uint _prepared;

    private IoUring(int descriptor, in Parameters layout)
    {
        (Descriptor, _layout) = (descriptor, layout);
        _queues = Map(QueueBytes, 0);
        _submissions = (Submission*)Map(SubmissionBytes, EntriesAt);
        for (uint i = 0; i < layout.Submissions; i++)
        {
            ((uint*)(_queues + layout.SubmissionOrder))[i] = i;
        }
    }

    /// <summary>It is readable while there are completions.</summary>
    public int Descriptor { get; }

    public bool HasPrepared => _prepared != Volatile.Read(ref Word(_layout.SubmissionHead));

    public bool HasCompletions => Volatile.Read(ref Word(_layout.CompletionHead)) != Volatile.Read(ref Word(_layout.CompletionTail));

    private nint QueueBytes =>
        (nint)Math.Max(_layout.SubmissionOrder + (_layout.Submissions * 4), _layout.CompletionEntries + (_layout.Completions * 16));

    private nint SubmissionBytes => (nint)_layout.Submissions * sizeof(Submission);

    /// <param name="entries">How many operations may be under way: a power of two.</param>
    /// <exception cref="IOException">The kernel has no io_uring, one that is too old, or does not allow it.</exception>
    public static IoUring Create(int entries)
    {
        Parameters layout = new() { Flags = Cooperative };
        int descriptor = (int)Libc.syscall(SetUp, entries, (nint)(&layout), 0, 0, 0, 0);
        if (descriptor < 0)
        {
            layout = default;
            descriptor = (int)Libc.syscall(SetUp, entries, (nint)(&layout), 0, 0, 0, 0);
        }

        if (descriptor < 0)
        {
            throw Failure("io_uring_setup");
        }

        try
        {
            return (layout.Features & NeededFeatures) == NeededFeatures
                ? new IoUring(descriptor, layout)
                : throw new IOException("the io_uring of Linux before 5.12 is not used");
        }
        catch (IOException)
        {
            _ = Libc.close(descriptor);
            throw;
        }
    }

    /// <summary>Queues an operation. The kernel sees it with the next <see cref="Submit"/>.</summary>
    public void Prepare(in Submission submission)
    {
        _submissions[_prepared & (_layout.Submissions - 1)] = submission;
        Volatile.Write(ref Word(_layout.SubmissionTail), ++_prepared);
    }

    public void Submit()
    {
        while (HasPrepared)
        {
            if (Libc.syscall(Enter, Descriptor, (nint)(_prepared - Word(_layout.SubmissionHead)), 0, 0, 0, 0) < 0)
            {
                if (Marshal.GetLastPInvokeError() is not (Interrupted or TryAgain or Busy))
                {
                    throw Failure("io_uring_enter");
                }

                Thread.Yield();
            }
        }
    }

    public bool TryTake(out Completion completion)
    {
        completion = default;
        if (!HasCompletions)
        {
            return false;
        }

        ref uint head = ref Word(_layout.CompletionHead);
        completion = ((Completion*)(_queues + _layout.CompletionEntries))[head & (_layout.Completions - 1)];
        Volatile.Write(ref head, head + 1);
        return true;
    }

    /// <summary>Returns when there is a completion, or after this time. Any thread may call it.</summary>
    public void Wait(int milliseconds)
    {
        PollRecord asked = new(Descriptor, (short)Epoll.Readable);
        _ = Libc.poll(ref asked, 1, milliseconds);
    }

    public void Dispose()
    {
        _ = Libc.munmap(_submissions, (nuint)SubmissionBytes);
        _ = Libc.munmap(_queues, (nuint)QueueBytes);
        _ = Libc.close(Descriptor);
    }

    private ref uint Word(uint offset) => ref *(uint*)(_queues + offset);

    private byte* Map(nint bytes, long offset)
    {
        const int ReadWrite = 3;
        const int SharedAndPresent = 0x1 | 0x8000;
        nint address = Libc.mmap(0, (nuint)bytes, ReadWrite, SharedAndPresent, Descriptor, offset);
        return address != -1 ? (byte*)address : throw Failure("mmap of an io_uring");
    }

    private static IOException Failure(string call) => new($"{call}: {Marshal.GetLastPInvokeErrorMessage()}");

    /// <summary><c>struct io_uring_sqe</c>.</summary>
    [StructLayout(LayoutKind.Explicit, Size = 64)]
    internal struct Submission
    {
        [FieldOffset(0)] public byte Operation;
        [FieldOffset(4)] public int File;
        [FieldOffset(8)] public long Offset;
        [FieldOffset(16)] public void* Address;
        [FieldOffset(24)] public int Length;
        [FieldOffset(28)] public int Flags;
        [FieldOffset(32)] public long Tag;
    }

    /// <summary><c>struct io_uring_cqe</c>.</summary>
    [StructLayout(LayoutKind.Explicit, Size = 16)]
    internal struct Completion
    {
        [FieldOffset(0)] public long Tag;
        [FieldOffset(8)] public int Result;
    }

    /// <summary><c>struct io_uring_params</c>. From byte 40 on it has the offsets of the queues' parts.</summary>
    [StructLayout(LayoutKind.Explicit, Size = 120)]
    private struct Parameters
    {
        [FieldOffset(0)] public uint Submissions;
        [FieldOffset(4)] public uint Completions;
        [FieldOffset(8)] public uint Flags;
        [FieldOffset(20)] public uint Features;
        [FieldOffset(40)] public uint SubmissionHead;
        [FieldOffset(44)] public uint SubmissionTail;
        [FieldOffset(64)] public uint SubmissionOrder;
        [FieldOffset(80)] public uint CompletionHead;
        [FieldOffset(84)] public uint CompletionTail;
        [FieldOffset(100)] public uint CompletionEntries;
    }
}
