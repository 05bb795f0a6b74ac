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
    private readonly InFlightOperation[] _inFlight = new InFlightOperation[Entries];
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
        var file = (PosixBlockFile)from.File;
        SafeFileHandle handle = usesPageCache ? file.CachedHandle : file.Handle;
        lock (_lock)
        {
            IoUring.SubmissionEntry read = RegisterOperation(handle, from.Offset, waiter);
            read.Operation = IoUring.Read;
            read.Address = buffer.Start;
            read.Length = buffer.Length;
            _queues.Prepare(read);
        }
    }

    internal override void WriteDurably(FileLocation to, ReadOnlySpan<IoBuffer> pieces, IRingWaiter waiter)
    {
        lock (_lock)
        {
            var file = (PosixBlockFile)to.File;
            IoUring.SubmissionEntry write = RegisterOperation(file.Handle, to.Offset, waiter);

            // The kernel reads the list of pieces after this method has returned, so the list is copied.
            IoBuffer* pinnedPieces = _pieces + (write.Tag * MaxPieces);
            pieces.CopyTo(new Span<IoBuffer>(pinnedPieces, MaxPieces));

            write.Operation = IoUring.VectoredWrite;
            write.Address = pinnedPieces;
            write.Length = pieces.Length;
            write.Flags = IoUring.DataSync;
            _queues.Prepare(write);
        }
    }

    internal override void Poll(int waitMs)
    {
        Submit();
        _queues.Wait(waitMs);
        ProcessCompletions();
    }

    /// <summary>Assigns a tag to a new operation and records it as in flight. The caller holds the lock.</summary>
    /// <returns>An entry with the file, offset and tag. The caller fills in the rest.</returns>
    private IoUring.SubmissionEntry RegisterOperation(SafeFileHandle file, long offset, IRingWaiter waiter)
    {
        bool addedRef = false;
        file.DangerousAddRef(ref addedRef);

        int tag = _freeTags.Pop();
        _inFlight[tag] = new InFlightOperation(waiter, file);
        return new IoUring.SubmissionEntry
        {
            File = (int)file.DangerousGetHandle(),
            Offset = offset,
            Tag = tag,
        };
    }

    /// <summary>Takes one completion from the ring, and releases the tag and file of its operation.</summary>
    private bool TryReap([NotNullWhen(true)] out IRingWaiter? waiter, out int result)
    {
        waiter = null;
        result = 0;
        lock (_lock)
        {
            if (!_queues.TryReap(out IoUring.CompletionEntry completion))
            {
                return false;
            }

            int tag = (int)completion.Tag;
            InFlightOperation operation = _inFlight[tag];
            waiter = operation.Waiter;
            result = completion.Result;

            operation.File.DangerousRelease();
            _inFlight[tag] = default;
            _freeTags.Push(tag);
            return true;
        }
    }

    private readonly record struct InFlightOperation(IRingWaiter Waiter, SafeFileHandle File);
}
