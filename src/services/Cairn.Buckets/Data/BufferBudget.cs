using System.Buffers;
using Cairn.Common;
using Cairn.Messaging.DataPlane;

namespace Cairn.Buckets.Data;

/// <summary>
/// One client's share of the large buffers that all transfers use. No transfer waits for one: a transfer that gets none
/// uses a single small buffer, so slow clients can slow others down but never block them. A share shrinks with the free
/// buffers, so some always remain for the next client.
/// </summary>
/// <remarks>The framework's concurrency limiter would take a lock and allocate a lease for every buffer.</remarks>
public sealed class BufferBudget
{
    internal const int SmallBytes = SegmentCipher.StoredBytes;
    internal const int LargeBytes = 1 << 20;

    /// <summary>A share gets another buffer while it has fewer than this many times the free ones.</summary>
    private const int HeldPerFree = 3;

    private readonly Supply _supply;
    private long _heldBytes;

    internal BufferBudget(int buffers)
        : this(new Supply(buffers)) { }

    private BufferBudget(Supply supply) => _supply = supply;

    /// <summary>Creates another share of the same buffers.</summary>
    internal BufferBudget CreateShare() => new(_supply);

    /// <summary>Reserves the memory of a large buffer, for a read that allocates its own buffer.</summary>
    internal bool TryReserve()
    {
        long heldBefore = Interlocked.Add(ref _heldBytes, LargeBytes) - LargeBytes;
        long freeBefore = _supply.AddAvailable(-LargeBytes) + LargeBytes;
        if (freeBefore >= LargeBytes && heldBefore < HeldPerFree * freeBefore)
        {
            return true;
        }

        Release();
        return false;
    }

    /// <summary>Undoes <see cref="TryReserve"/>.</summary>
    internal void Release() => Release(LargeBytes);

    /// <summary>Returns a large buffer, or null if the budget is exhausted.</summary>
    /// <remarks>It comes from the same pool as those of reads, so that the budget also bounds the idle ones.</remarks>
    internal LargeBuffer? TryRent()
    {
        if (!TryReserve())
        {
            return null;
        }

        PooledBuffer owner = PooledBuffer.Rent(LargeBytes, out Memory<byte> memory);
        return new LargeBuffer(owner, memory);
    }

    internal void Return(LargeBuffer buffer)
    {
        buffer.Owner.Dispose();
        Release();
    }

    /// <summary>
    /// Returns the one buffer for frames that a compressed transfer needs. That never fails, but it leaves less of the
    /// budget for large buffers.
    /// </summary>
    internal byte[] RentFrame(int minBytes)
    {
        byte[] buffer = ArrayPool<byte>.Shared.Rent(minBytes);
        Interlocked.Add(ref _heldBytes, buffer.Length);
        _supply.AddAvailable(-buffer.Length);
        return buffer;
    }

    internal void ReturnFrame(byte[] buffer)
    {
        // The plain data of an encrypted blob must not stay in a pooled buffer.
        buffer.AsSpan().Clear();
        BufferRelease.ReturnToSharedPool(buffer);
        Release(buffer.Length);
    }

    private void Release(int bytes)
    {
        long heldBytes = Interlocked.Add(ref _heldBytes, -bytes);
        Invariant.Require(heldBytes >= 0, "a buffer was released twice");
        _supply.AddAvailable(bytes);
    }

    /// <summary>The buffers of all shares.</summary>
    private sealed class Supply(int buffers)
    {
        private long _availableBytes = (long)buffers * LargeBytes;

        /// <returns>The new number of bytes that are not reserved.</returns>
        public long AddAvailable(long bytes) => Interlocked.Add(ref _availableBytes, bytes);
    }
}

/// <summary>A buffer that must be returned to its <see cref="BufferBudget"/>.</summary>
internal sealed record LargeBuffer(IDisposable Owner, Memory<byte> Memory);
