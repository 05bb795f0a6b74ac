using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Store.Rings;

/// <summary>The submission and completion queues that the process shares with the kernel. Not thread-safe.</summary>
/// <remarks>
/// Source: io_uring(7), io_uring_setup(2) and io_uring_enter(2). The numbers are the same on x86-64 and ARM64.
/// </remarks>
internal sealed unsafe class IoUring : IDisposable
{
    public const byte VectoredWrite = 2;
    public const byte Read = 22;

    /// <summary>RWF_DSYNC.</summary>
    public const int DataSync = 2;

    private const nint SetUpSyscall = 425;
    private const nint EnterSyscall = 426;

    /// <summary>IORING_ENTER_GETEVENTS: the call waits for completions.</summary>
    private const int GetEvents = 1;

    // These are the errors of io_uring_enter after which the call is repeated.
    private const int Interrupted = 4;
    private const int TryAgain = 11;
    private const int Busy = 16;

    /// <summary>
    /// IORING_SETUP_COOP_TASKRUN (Linux 5.19 and later): a running thread is not interrupted for a completion.
    /// </summary>
    private const uint Cooperative = 1 << 8;

    // These are IORING_FEAT_SINGLE_MMAP, IORING_FEAT_NODROP and IORING_FEAT_NATIVE_WORKERS (Linux 5.12).
    private const uint SingleMapping = 1 << 0;
    private const uint NoDroppedCompletions = 1 << 1;
    private const uint NativeWorkers = 1 << 9;
    private const uint RequiredFeatures = SingleMapping | NoDroppedCompletions | NativeWorkers;

    /// <summary>IORING_OFF_SQES: the offset at which the submission entries are mapped.</summary>
    private const long EntriesOffset = 0x10000000;

    private readonly Parameters _layout;
    private readonly byte* _queues;
    private readonly SubmissionEntry* _submissions;

    /// <summary>The number of entries prepared so far, which is the tail of the submission queue.</summary>
    private uint _prepared;

    private IoUring(int descriptor, in Parameters layout)
    {
        Descriptor = descriptor;
        _layout = layout;
        _queues = Map(QueueBytes, offset: 0);
        _submissions = (SubmissionEntry*)Map(SubmissionBytes, EntriesOffset);

        // The submission queue holds indexes of entries. The entries are used in order, so the indexes never change.
        uint* indexes = (uint*)(_queues + layout.SubmissionArray);
        for (uint i = 0; i < layout.Submissions; i++)
        {
            indexes[i] = i;
        }
    }

    /// <summary>The ring's file descriptor, which is readable while there are completions.</summary>
    public int Descriptor { get; }

    /// <summary>Whether any prepared operation has not been submitted to the kernel yet.</summary>
    public bool HasPrepared => _prepared != Volatile.Read(ref SubmissionHead);

    public bool HasCompletions => Volatile.Read(ref CompletionHead) != Volatile.Read(ref CompletionTail);

    // The kernel advances the submission head and the completion tail. This class advances the other two.
    private ref uint SubmissionHead => ref GetRingField(_layout.SubmissionHead);

    private ref uint SubmissionTail => ref GetRingField(_layout.SubmissionTail);

    private ref uint CompletionHead => ref GetRingField(_layout.CompletionHead);

    private ref uint CompletionTail => ref GetRingField(_layout.CompletionTail);

    /// <summary>The size of the mapping that contains both queues.</summary>
    private nint QueueBytes
    {
        get
        {
            uint submissionEnd = _layout.SubmissionArray + (_layout.Submissions * sizeof(uint));
            uint completionEnd = _layout.CompletionEntries + (_layout.Completions * (uint)sizeof(CompletionEntry));
            return (nint)Math.Max(submissionEnd, completionEnd);
        }
    }

    private nint SubmissionBytes => (nint)_layout.Submissions * sizeof(SubmissionEntry);

    /// <summary>Sets up a ring with <c>io_uring_setup</c>, and maps its queues into this process.</summary>
    /// <param name="entries">The maximum number of operations in flight, a power of two.</param>
    /// <exception cref="IOException">The kernel's io_uring is missing, too old or disabled.</exception>
    public static IoUring Create(int entries)
    {
        // The kernel reads the flags from this structure, and fills in its features and the layout of the queues.
        Parameters layout = new() { Flags = Cooperative };
        int descriptor = SetUp(entries, &layout);
        if (descriptor < 0)
        {
            // A kernel before Linux 5.19 rejects the flag, so the call is repeated without it.
            layout = default;
            descriptor = SetUp(entries, &layout);
        }

        if (descriptor < 0)
        {
            throw CreateException("io_uring_setup");
        }

        try
        {
            if ((layout.Features & RequiredFeatures) != RequiredFeatures)
            {
                throw new IOException("io_uring requires Linux 5.12 or later");
            }

            return new IoUring(descriptor, layout);
        }
        catch (IOException)
        {
            _ = Libc.close(descriptor);
            throw;
        }
    }

    /// <summary>Queues an operation. The kernel sees it with the next <see cref="Submit"/>.</summary>
    public void Prepare(in SubmissionEntry submissionEntry)
    {
        _submissions[_prepared & (_layout.Submissions - 1)] = submissionEntry;
        _prepared++;
        Volatile.Write(ref SubmissionTail, _prepared);
    }

    /// <summary>Submits the prepared operations without waiting for them to complete.</summary>
    public void Submit()
    {
        while (HasPrepared)
        {
            nint unsubmitted = (nint)(_prepared - SubmissionHead);
            nint result = Libc.syscall(EnterSyscall, Descriptor, unsubmitted, 0, 0, 0, 0);
            if (result < 0)
            {
                ThrowUnlessEnterCanBeRepeated();
                Thread.Yield();
            }
        }
    }

    /// <summary>Submits the prepared operations, and waits until this many completions can be reaped.</summary>
    public void SubmitAndWait(int count)
    {
        while (Volatile.Read(ref CompletionTail) - CompletionHead < count)
        {
            nint unsubmitted = (nint)(_prepared - Volatile.Read(ref SubmissionHead));
            nint result = Libc.syscall(EnterSyscall, Descriptor, unsubmitted, count, GetEvents, 0, 0);
            if (result < 0)
            {
                ThrowUnlessEnterCanBeRepeated();
            }
        }
    }

    /// <summary>Removes the oldest completion from the queue, if there is one.</summary>
    public bool TryReap(out CompletionEntry completionEntry)
    {
        completionEntry = default;
        if (!HasCompletions)
        {
            return false;
        }

        ref uint head = ref CompletionHead;
        var completions = (CompletionEntry*)(_queues + _layout.CompletionEntries);
        completionEntry = completions[head & (_layout.Completions - 1)];
        Volatile.Write(ref head, head + 1);
        return true;
    }

    /// <summary>Waits for a completion or the timeout. Any thread may call this.</summary>
    public void Wait(int milliseconds)
    {
        PollDescriptor pollDescriptor = new(Descriptor, (short)Epoll.Readable);
        _ = Libc.poll(ref pollDescriptor, 1, milliseconds);
    }

    public void Dispose()
    {
        _ = Libc.munmap(_submissions, (nuint)SubmissionBytes);
        _ = Libc.munmap(_queues, (nuint)QueueBytes);
        _ = Libc.close(Descriptor);
    }

    /// <summary>Calls <c>io_uring_setup</c>, and returns the ring's descriptor, or -1 if it fails.</summary>
    private static int SetUp(int entries, Parameters* layout) =>
        (int)Libc.syscall(SetUpSyscall, entries, (nint)layout, 0, 0, 0, 0);

    private ref uint GetRingField(uint offset) => ref *(uint*)(_queues + offset);

    private byte* Map(nint bytes, long offset)
    {
        const int ReadWrite = 3;
        const int SharedAndPopulate = 0x1 | 0x8000;
        nint address = Libc.mmap(0, (nuint)bytes, ReadWrite, SharedAndPopulate, Descriptor, offset);
        if (address == -1)
        {
            throw CreateException("io_uring mmap");
        }

        return (byte*)address;
    }

    /// <summary>Checks the error of the <c>io_uring_enter</c> call that has just failed on this thread.</summary>
    private static void ThrowUnlessEnterCanBeRepeated()
    {
        if (Marshal.GetLastPInvokeError() is not (Interrupted or TryAgain or Busy))
        {
            throw CreateException("io_uring_enter");
        }
    }

    private static IOException CreateException(string call) => new($"{call}: {Marshal.GetLastPInvokeErrorMessage()}");

    /// <summary><c>struct io_uring_sqe</c>.</summary>
    [StructLayout(LayoutKind.Explicit, Size = 64)]
    internal struct SubmissionEntry
    {
        [FieldOffset(0)]
        public byte Operation;

        [FieldOffset(4)]
        public int File;

        [FieldOffset(8)]
        public long Offset;

        [FieldOffset(16)]
        public void* Address;

        [FieldOffset(24)]
        public int Length;

        [FieldOffset(28)]
        public int Flags;

        [FieldOffset(32)]
        public long Tag;
    }

    /// <summary><c>struct io_uring_cqe</c>.</summary>
    [StructLayout(LayoutKind.Explicit, Size = 16)]
    internal struct CompletionEntry
    {
        [FieldOffset(0)]
        public long Tag;

        [FieldOffset(8)]
        public int Result;
    }

    /// <summary><c>struct io_uring_params</c>. The offsets of the queues' fields start at byte 40.</summary>
    [StructLayout(LayoutKind.Explicit, Size = 120)]
    private struct Parameters
    {
        [FieldOffset(0)]
        public uint Submissions;

        [FieldOffset(4)]
        public uint Completions;

        [FieldOffset(8)]
        public uint Flags;

        [FieldOffset(20)]
        public uint Features;

        [FieldOffset(40)]
        public uint SubmissionHead;

        [FieldOffset(44)]
        public uint SubmissionTail;

        [FieldOffset(64)]
        public uint SubmissionArray;

        [FieldOffset(80)]
        public uint CompletionHead;

        [FieldOffset(84)]
        public uint CompletionTail;

        [FieldOffset(100)]
        public uint CompletionEntries;
    }
}
