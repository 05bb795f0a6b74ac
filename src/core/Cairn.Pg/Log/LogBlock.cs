using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Cairn.Pg.Log;

/// <summary>
/// A block of <see cref="LogSlotQueue"/>. It also holds the encoded parts of log entries that do not fit in a slot.
/// </summary>
/// <remarks>
/// An OSD interleaves its PGs, so a PG's log is usually no longer in the CPU cache. Adding an entry therefore touches
/// only this object and the memory that is written. It even avoids the array headers, which hold the lengths.
/// </remarks>
internal sealed class LogBlock : IBufferWriter<byte>
{
    public const int Slots = 128;

    /// <summary>When the overflow buffer grows, it grows by half of its contents and this many bytes.</summary>
    private const int MinGrowthBytes = 512;

    private byte[]? _overflow;
    private int _overflowCapacity;
    private SlotArray _slots;

    /// <summary>The number of bytes in use in the overflow buffer.</summary>
    public int OverflowLength { get; set; }

    public ref LogSlot this[int index] => ref _slots[index];

    public ReadOnlySpan<byte> GetOverflowBytes(int offset) => _overflow.AsSpan(offset, OverflowLength - offset);

    /// <summary>Releases the byte array, once the block's entries have been trimmed.</summary>
    /// <returns>The array, which another block can reuse.</returns>
    public byte[] DetachOverflowBuffer()
    {
        byte[] buffer = _overflow ?? [];
        _overflow = null;
        _overflowCapacity = 0;
        OverflowLength = 0;
        return buffer;
    }

    public void AttachOverflowBuffer(byte[] buffer)
    {
        _overflow = buffer;
        _overflowCapacity = buffer.Length;
    }

    public void Advance(int count) => OverflowLength += count;

    public Span<byte> GetSpan(int sizeHint = 0)
    {
        int needed = OverflowLength + Math.Max(1, sizeHint);
        byte[]? buffer = _overflow;
        if (buffer is null || needed > _overflowCapacity)
        {
            return Grow(needed);
        }

        // This is equivalent to buffer.AsSpan(OverflowLength), but does not read the length from the array header.
        ref byte first = ref MemoryMarshal.GetArrayDataReference(buffer);
        ref byte firstFree = ref Unsafe.Add(ref first, OverflowLength);
        return MemoryMarshal.CreateSpan(ref firstFree, _overflowCapacity - OverflowLength);
    }

    public Memory<byte> GetMemory(int sizeHint = 0)
    {
        // GetSpan grows the buffer if it is too small.
        GetSpan(sizeHint);
        return _overflow.AsMemory(OverflowLength);
    }

    private Span<byte> Grow(int needed)
    {
        int preferredCapacity = (OverflowLength * 3 / 2) + MinGrowthBytes;
        byte[] larger = new byte[Math.Max(needed, preferredCapacity)];
        GetOverflowBytes(0).CopyTo(larger);
        AttachOverflowBuffer(larger);
        return larger.AsSpan(OverflowLength);
    }

    [InlineArray(Slots)]
    private struct SlotArray
    {
        private LogSlot _first;
    }
}
