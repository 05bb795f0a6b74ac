using System.Buffers;
using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Common.Checksums;

namespace Cairn.Objects;

/// <summary>
/// Bytes of an array that know the CRC-32C of their blocks: of those that came from the network since they were received, of those from a
/// disk since they were verified. Their slices know them too, so that whoever stores or sends them need not go through them again; and a
/// bit that flips in memory meanwhile is found by the next who checks, where a sum made anew would hide it.
/// </summary>
public sealed class SummedMemory : MemoryManager<byte>
{
    private readonly byte[] _array;
    private readonly int _start;
    private readonly int _length;
    private readonly uint[] _sums;
    private readonly IUnreadBytes? _unread;

    /// <param name="sums">
    /// The checksums of the whole blocks, from the first byte on. The code that fills the array fills these too, before it shares the
    /// memory.
    /// </param>
    /// <param name="unread">If not null, the bytes have not been read into the array yet.</param>
    public SummedMemory(byte[] array, int start, int length, uint[] sums, IUnreadBytes? unread = null)
    {
        Invariant.Require(sums.Length == length / Crc32CBlocks.BlockBytes, "one sum for each whole block");
        _array = array;
        _start = start;
        _length = length;
        _sums = sums;
        _unread = unread;
    }

    /// <inheritdoc/>
    public override Memory<byte> Memory => CreateMemory(_length); // The base class would force the bytes to be read.

    /// <summary>
    /// The sums of the whole blocks that these bytes begin with; none if they are not known or the bytes do not begin with a block.
    /// </summary>
    public static ReadOnlySpan<uint> SumsOf(ReadOnlyMemory<byte> bytes) =>
        MemoryMarshal.TryGetMemoryManager(bytes, out SummedMemory? memory, out int from, out int length)
            && from % Crc32CBlocks.BlockBytes == 0
            ? memory._sums.AsSpan(from / Crc32CBlocks.BlockBytes, length / Crc32CBlocks.BlockBytes)
            : default;

    /// <summary>Where the bytes are on disk if they have not been read yet; otherwise null.</summary>
    /// <param name="isWhole">Whether the bytes are the whole buffer rather than a slice.</param>
    public static IUnreadBytes? UnreadOf(ReadOnlyMemory<byte> bytes, out bool isWhole)
    {
        bool isSummed = MemoryMarshal.TryGetMemoryManager(bytes, out SummedMemory? memory, out int _, out int length);
        isWhole = isSummed && length == memory!._length;
        return isSummed && memory!._unread is { IsRead: false } unread ? unread : null;
    }

    /// <summary>
    /// The CRC of what <paramref name="crc"/> covers followed by these bytes: of what is known, only the sums are looked at.
    /// </summary>
    public static uint AppendCrc(uint crc, ReadOnlyMemory<byte> bytes)
    {
        ReadOnlySpan<uint> sums = SumsOf(bytes);
        uint known = Crc32CBlocks.Append(crc, sums);
        ReadOnlyMemory<byte> rest = bytes[(sums.Length * Crc32CBlocks.BlockBytes)..];
        return rest.IsEmpty ? known : Crc32C.Append(known, rest.Span);
    }

    public override Span<byte> GetSpan()
    {
        _unread?.Read();
        return _array.AsSpan(_start, _length);
    }

    public override MemoryHandle Pin(int elementIndex = 0)
    {
        _unread?.Read();
        return _array.AsMemory(_start + elementIndex).Pin();
    }

    public override void Unpin()
    {
        // Pin returned the array's own handle, which unpins itself.
    }

    /// <summary>Exposes the underlying array. A caller that reads from it must check <see cref="UnreadOf"/> first.</summary>
    protected override bool TryGetArray(out ArraySegment<byte> segment)
    {
        segment = new ArraySegment<byte>(_array, _start, _length);
        return true;
    }

    protected override void Dispose(bool disposing)
    {
        // The array's owner returns it.
    }
}
