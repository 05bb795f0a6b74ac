using System.Buffers;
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
    private readonly long _capacityBytes = (long)buffers * LargeBytes;
    private long _availableBytes = (long)buffers * LargeBytes;

    /// <summary>Reserves the memory of a large buffer, for a read that allocates its own buffer.</summary>
    public bool TryReserve()
    {
        if (Interlocked.Add(ref _availableBytes, -LargeBytes) >= 0)
        {
            return true;
        }

        Release();
        return false;
    }

    /// <summary>Undoes <see cref="TryReserve"/>.</summary>
    public void Release() => Release(LargeBytes);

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

    /// <summary>
    /// Returns the one buffer for frames that a compressed transfer needs. That never fails, but it leaves less of the
    /// budget for large buffers.
    /// </summary>
    public byte[] RentFrame(int minBytes)
    {
        byte[] buffer = ArrayPool<byte>.Shared.Rent(minBytes);
        Interlocked.Add(ref _availableBytes, -buffer.Length);
        return buffer;
    }

    public void ReturnFrame(byte[] buffer)
    {
        // The plain data of an encrypted blob must not stay in a pooled buffer.
        buffer.AsSpan().Clear();
        BufferRelease.ReturnToSharedPool(buffer);
        Release(buffer.Length);
    }

    private void Release(int bytes)
    {
        long availableBytes = Interlocked.Add(ref _availableBytes, bytes);
        Invariant.Require(availableBytes <= _capacityBytes, "a buffer was released twice");
    }
}
