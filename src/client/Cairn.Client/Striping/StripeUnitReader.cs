using System.Buffers;
using Cairn.Common;

namespace Cairn.Client.Striping;

/// <summary>
/// A stripe unit in a pooled buffer. The buffer must be returned, unless an abandoned operation may still be sent from
/// it.
/// </summary>
internal readonly record struct StripeUnit(byte[] Buffer, int Length)
{
    public ReadOnlyMemory<byte> Data => Buffer.AsMemory(0, Length);

    public void ReturnBuffer() => BufferRelease.ReturnToSharedPool(Buffer);
}

/// <summary>Reads a stream in stripe units of <see cref="StripedObject.ObjectSize"/>.</summary>
internal sealed class StripeUnitReader(Stream source)
{
    private const int FullUnitBytes = StripedObject.ObjectSize;

    /// <summary>Whether the last stripe unit was short, so that no other follows.</summary>
    public bool HasEnded { get; private set; }

    /// <summary>The number of bytes remaining if known, or 0 for a pipe.</summary>
    public long RemainingBytes => source.CanSeek ? source.Length - source.Position : 0;

    /// <summary>Reads the next stripe unit. Most inputs are small, and get a buffer smaller than 4 MiB.</summary>
    public async Task<StripeUnit> ReadNextAsync(CancellationToken cancellationToken)
    {
        // Request one byte more than expected: if the buffer is not filled, the stream has ended.
        long requested = source.CanSeek ? RemainingBytes + 1 : FullUnitBytes;
        byte[] buffer = ArrayPool<byte>.Shared.Rent((int)Math.Clamp(requested, 1, FullUnitBytes));

        // The pool may return a larger buffer than requested. All of it is used, up to one stripe unit.
        int capacity = Math.Min(buffer.Length, FullUnitBytes);
        int length = await FillAsync(buffer.AsMemory(0, capacity), cancellationToken).NoContext();

        // If a buffer smaller than a stripe unit was filled, the stream has grown, and the read continues in a
        // full-size buffer.
        bool isLongerThanExpected = length == capacity && capacity < FullUnitBytes;
        if (isLongerThanExpected)
        {
            buffer = MoveToFullSizeBuffer(buffer, length);
            Memory<byte> rest = buffer.AsMemory(length, FullUnitBytes - length);
            length += await FillAsync(rest, cancellationToken).NoContext();
        }

        HasEnded = length < FullUnitBytes;
        return new StripeUnit(buffer, length);
    }

    /// <summary>Copies data into a buffer for a whole stripe unit, and returns the old buffer to the pool.</summary>
    private static byte[] MoveToFullSizeBuffer(byte[] buffer, int length)
    {
        byte[] larger = ArrayPool<byte>.Shared.Rent(FullUnitBytes);
        buffer.AsSpan(0, length).CopyTo(larger);
        BufferRelease.ReturnToSharedPool(buffer);
        return larger;
    }

    /// <summary>Reads until the buffer is full or the stream ends, and returns the number of bytes read.</summary>
    private ValueTask<int> FillAsync(Memory<byte> buffer, CancellationToken cancellationToken) =>
        source.ReadAtLeastAsync(buffer, buffer.Length, throwOnEndOfStream: false, cancellationToken);
}
