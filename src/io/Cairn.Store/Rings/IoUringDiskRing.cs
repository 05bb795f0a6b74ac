using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using Cairn.Store.Devices;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Rings;

/// <summary>
/// A <see cref="DiskRing"/> over Linux's io_uring. Its thread calls <see cref="Submit"/> before it sleeps, and
/// <see cref="ProcessCompletions"/> when <see cref="Descriptor"/> is readable.
/// </summary>
public sealed unsafe class IoUringDiskRing : DiskRing, IDisposable
{
    private const int Entries = 256;

    /// <summary>
    /// The number of entries reserved for writes. A store has at most one write in flight, and it must never be
    /// rejected.
    /// </summary>
    private const int ReservedForWrites = 16;

    private const int MaxPieces = 2;

    private readonly IoUring _queues;

    /// <summary>Only <see cref="Poll"/> ever contends for this lock. Waiters are called without it.</summary>
    private readonly Lock _lock = new();

    /// <summary>
    /// The operations in flight, by tag. Each holds a reference to its file, so that the descriptor is not reused in
    /// the meantime.
    /// </summary>
    private readonly (IRingWaiter Waiter, SafeFileHandle File)[] _inFlight = new (IRingWaiter, SafeFileHandle)[Entries];
    private readonly Stack<int> _freeTags = new(Enumerable.Range(0, Entries));

    /// <summary>The pieces of writes, by tag, at a fixed address.</summary>
    private readonly IoBuffer* _pieces;

    /// <exception cref="IOException">The kernel's io_uring is missing, too old or disabled.</exception>
    public IoUringDiskRing()
    {
        _queues = IoUring.Create(Entries);
        _pieces = (IoBuffer*)NativeMemory.Alloc(Entries * MaxPieces, (nuint)sizeof(IoBuffer));
    }

    /// <summary>
    /// The descriptor to register with epoll. It is readable while <see cref="ProcessCompletions"/> has completions to
    /// process.
    /// </summary>
    public int Descriptor => _queues.Descriptor;

    internal override int FreeReadSlots => _freeTags.Count - ReservedForWrites;

    internal override bool IsBusy => _freeTags.Count < Entries;

    /// <summary>Submits all prepared operations to the kernel in one system call.</summary>
    public void Submit()
    {
        if (_queues.HasPrepared)
        {
            lock (_lock)
            {
                _queues.Submit();
            }
        }
    }

    /// <summary>Calls the waiters of all completed operations. This needs no system call.</summary>
    public void ProcessCompletions()
    {
        while (_queues.HasCompletions && TryReap(out IRingWaiter? waiter, out int result))
        {
            waiter.OnCompleted(result);
        }
    }

    /// <summary>Frees the ring. No operation may be in flight.</summary>
    public void Dispose()
    {
        _queues.Dispose();
        NativeMemory.Free(_pieces);
    }

    internal override void Read(FileLocation from, IoBuffer buffer, IRingWaiter waiter, bool usesPageCache = true)
    {
        SafeFileHandle file = usesPageCache
            ? ((PosixBlockFile)from.File).CachedHandle
            : ((PosixBlockFile)from.File).Handle;
        lock (_lock)
        {
            _queues.Prepare(
                CreateSubmission(file, from.Offset, waiter) with
                {
                    Operation = IoUring.Read,
                    Address = buffer.Start,
                    Length = buffer.Length,
                }
            );
        }
    }

    internal override void WriteDurably(FileLocation to, ReadOnlySpan<IoBuffer> pieces, IRingWaiter waiter)
    {
        lock (_lock)
        {
            IoUring.SubmissionEntry write = CreateSubmission(((PosixBlockFile)to.File).Handle, to.Offset, waiter);
            IoBuffer* pinnedPieces = _pieces + (write.Tag * MaxPieces);
            pieces.CopyTo(new Span<IoBuffer>(pinnedPieces, MaxPieces));
            _queues.Prepare(
                write with
                {
                    Operation = IoUring.VectoredWrite,
                    Address = pinnedPieces,
                    Length = pieces.Length,
                    Flags = IoUring.DataSync,
                }
            );
        }
    }

    internal override void Poll(int waitMs)
    {
        Submit();
        _queues.Wait(waitMs);
        ProcessCompletions();
    }

    private IoUring.SubmissionEntry CreateSubmission(SafeFileHandle file, long offset, IRingWaiter waiter)
    {
        bool addedRef = false;
        file.DangerousAddRef(ref addedRef);
        int tag = _freeTags.Pop();
        _inFlight[tag] = (waiter, file);
        return new IoUring.SubmissionEntry
        {
            File = (int)file.DangerousGetHandle(),
            Offset = offset,
            Tag = tag,
        };
    }

    private bool TryReap([NotNullWhen(true)] out IRingWaiter? waiter, out int result)
    {
        (waiter, result) = (null, 0);
        lock (_lock)
        {
            if (!_queues.TryReap(out IoUring.CompletionEntry completionEntry))
            {
                return false;
            }

            int tag = (int)completionEntry.Tag;
            (waiter, result) = (_inFlight[tag].Waiter, completionEntry.Result);
            _inFlight[tag].File.DangerousRelease();
            _inFlight[tag] = default;
            _freeTags.Push(tag);
            return true;
        }
    }
}
