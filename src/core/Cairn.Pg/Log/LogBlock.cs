using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Cairn.Pg.Log;

/// <summary>A block of <see cref="LogSlots"/>. It also holds, as bytes, the parts of log entries that don't fit a slot.</summary>
/// <remarks>
/// An OSD's PGs take turns, so each finds that its log has left the processor's caches. Adding an entry therefore touches only this object
/// and the memory that is written. It avoids even the arrays' headers, which hold their lengths.
/// </remarks>
internal sealed class LogBlock : IBufferWriter<byte>
{
    public const int Slots = 128;

    private byte[]? _rest;
    private int _restCapacity;
    private SlotArray _slots;

    /// <summary>The number of bytes written.</summary>
    public int RestLength { get; set; }

    public ref LogSlot this[int index] => ref _slots[index];

    public ReadOnlySpan<byte> RestFrom(int at) => _rest.AsSpan(at, RestLength - at);

    /// <summary>Releases the byte array, once the block's entries have been trimmed.</summary>
    /// <returns>The array, which another block can reuse.</returns>
    public byte[] TakeRest()
    {
        byte[] rest = _rest ?? [];
        (_rest, _restCapacity, RestLength) = (null, 0, 0);
        return rest;
    }

    public void GiveRest(byte[] rest)
    {
        _rest = rest;
        _restCapacity = rest.Length;
    }

    public void Advance(int count) => RestLength += count;

    public Span<byte> GetSpan(int sizeHint = 0)
    {
        int needed = RestLength + Math.Max(1, sizeHint);
        return _rest is { } rest && needed <= _restCapacity
            ? MemoryMarshal.CreateSpan(
                ref Unsafe.Add(ref MemoryMarshal.GetArrayDataReference(rest), RestLength), _restCapacity - RestLength)
            : Grow(needed);
    }

    public Memory<byte> GetMemory(int sizeHint = 0)
    {
        _ = GetSpan(sizeHint);
        return _rest.AsMemory(RestLength);
    }

    private Span<byte> Grow(int needed)
    {
        byte[] larger = new byte[Math.Max(needed, RestLength * 3 / 2 + 512)];
        RestFrom(0).CopyTo(larger);
        GiveRest(larger);
        return larger.AsSpan(RestLength);
    }

    [InlineArray(Slots)]
    private struct SlotArray
    {
        private LogSlot _first;
    }
}
