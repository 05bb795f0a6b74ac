using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using Cairn.Store.Devices;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Rings;

/// <summary>
/// A <see cref="DiskRing"/> over Linux's io_uring. Its thread calls <see cref="Submit"/> before it sleeps, and <see cref="Complete"/> when
/// <see cref="Descriptor"/> is readable.
/// </summary>
public sealed unsafe class KernelRing : DiskRing, IDisposable
{
    private const int Entries = 256;

    /// <summary>Reads leave this many entries free. A store has one write under way at most, and that must never be refused.</summary>
    private const int KeptForWrites = 16;

    private const int PiecesMax = 2;

    private readonly IoUring _queues;

    /// <summary>Only <see cref="StandIn"/> ever contends for this lock. Waiters are called without it.</summary>
    private readonly Lock _lock = new();

    /// <summary>The operations in flight, by tag. Each holds its file open, so that the descriptor is not reused meanwhile.</summary>
    private readonly (IRingWaiter Waiter, SafeFileHandle File)[] _underWay = new (IRingWaiter, SafeFileHandle)[Entries];
    private readonly Stack<int> _freeTags = new(Enumerable.Range(0, Entries));

    /// <summary>The pieces of writes, by tag, at a fixed address.</summary>
    private readonly BlockPiece* _pieces;

    /// <exception cref="IOException">The kernel has no io_uring, one that is too old, or does not allow it.</exception>
    public KernelRing()
    {
        _queues = IoUring.Create(Entries);
        _pieces = (BlockPiece*)NativeMemory.Alloc(Entries * PiecesMax, (nuint)sizeof(BlockPiece));
    }

    /// <summary>For epoll: it is readable while <see cref="Complete"/> has something to do.</summary>
    public int Descriptor => _queues.Descriptor;

    internal override int RoomForReads => _freeTags.Count - KeptForWrites;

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
    public void Complete()
    {
        while (_queues.HasCompletions && TryTake(out IRingWaiter? waiter, out int result))
        {
            waiter.Ended(result);
        }
    }

    /// <summary>Frees the ring. No operation may be in flight.</summary>
    public void Dispose()
    {
        _queues.Dispose();
        NativeMemory.Free(_pieces);
    }

    internal override void Read(FilePlace from, BlockPiece buffer, IRingWaiter waiter)
    {
        SafeFileHandle file = ((DirectoryFile)from.File).CachedHandle;
        lock (_lock)
        {
            _queues.Prepare(Begin(file, from.Offset, waiter) with
            {
                Operation = IoUring.Read, Address = buffer.Start, Length = buffer.Length,
            });
        }
    }

    internal override void WriteDurably(FilePlace to, ReadOnlySpan<BlockPiece> pieces, IRingWaiter waiter)
    {
        lock (_lock)
        {
            IoUring.Submission write = Begin(((DirectoryFile)to.File).Handle, to.Offset, waiter);
            BlockPiece* kept = _pieces + (write.Tag * PiecesMax);
            pieces.CopyTo(new Span<BlockPiece>(kept, PiecesMax));
            _queues.Prepare(write with
            {
                Operation = IoUring.GatheredWrite, Address = kept, Length = pieces.Length, Flags = IoUring.Durably,
            });
        }
    }

    internal override void StandIn(int waitMs)
    {
        Submit();
        _queues.Wait(waitMs);
        Complete();
    }

    private IoUring.Submission Begin(SafeFileHandle file, long offset, IRingWaiter waiter)
    {
        bool isHeld = false;
        file.DangerousAddRef(ref isHeld);
        int tag = _freeTags.Pop();
        _underWay[tag] = (waiter, file);
        return new IoUring.Submission { File = (int)file.DangerousGetHandle(), Offset = offset, Tag = tag };
    }

    private bool TryTake([NotNullWhen(true)] out IRingWaiter? waiter, out int result)
    {
        (waiter, result) = (null, 0);
        lock (_lock)
        {
            if (!_queues.TryTake(out IoUring.Completion completion))
            {
                return false;
            }

            int tag = (int)completion.Tag;
            (waiter, result) = (_underWay[tag].Waiter, completion.Result);
            _underWay[tag].File.DangerousRelease();
            _underWay[tag] = default;
            _freeTags.Push(tag);
            return true;
        }
    }
}
