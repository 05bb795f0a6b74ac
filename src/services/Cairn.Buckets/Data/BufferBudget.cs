using System.Collections.Concurrent;
using Cairn.Common;

namespace Cairn.Buckets.Data;

/// <summary>
/// The large buffers that all transfers share. No transfer waits for one: a transfer that gets none uses a single small
/// buffer, so slow clients can slow others down but never block them.
/// </summary>
/// <remarks>The framework's concurrency limiter would take a lock and allocate a lease for every buffer.</remarks>
internal sealed class BufferBudget(int buffers)
{
    public const int SmallBytes = SegmentCipher.StoredBytes;
    public const int LargeBytes = 1 << 20;

    private readonly ConcurrentStack<byte[]> _free = new();
    private readonly int _capacity = buffers;
    private int _available = buffers;

    /// <summary>Reserves the memory of a large buffer, for a read that allocates its own buffer.</summary>
    public bool TryReserve()
    {
        if (Interlocked.Decrement(ref _available) >= 0)
        {
            return true;
        }

        Release();
        return false;
    }

    /// <summary>Undoes <see cref="TryReserve"/>.</summary>
    public void Release()
    {
        int available = Interlocked.Increment(ref _available);
        Invariant.Require(available <= _capacity, "a large buffer was released twice");
    }

    /// <summary>Returns a large buffer, or null if the budget is exhausted.</summary>
    public byte[]? TryRent()
    {
        if (!TryReserve())
        {
            return null;
        }

        if (_free.TryPop(out byte[]? buffer))
        {
            return buffer;
        }

        return GC.AllocateUninitializedArray<byte>(LargeBytes, pinned: true);
    }

    public void Return(byte[] buffer)
    {
        Invariant.Require(
            buffer.Length == LargeBytes,
            $"a buffer of {buffer.Length} bytes was not rented from the budget"
        );

        BufferRelease.OnReleased(buffer);
        _free.Push(buffer);
        Release();
    }
}
