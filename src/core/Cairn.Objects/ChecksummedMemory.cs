using System.Buffers;
using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Common.Checksums;

namespace Cairn.Objects;

/// <summary>
/// A buffer that carries the CRC-32C of each of its blocks, computed when the data was received from the network or
/// verified after a disk read. Slices carry the checksums too, so code that stores or sends the data does not need to
/// scan it again. A bit that flips in memory is then detected by the next verification, whereas a recomputed checksum
/// would hide it.
/// </summary>
public sealed class ChecksummedMemory : MemoryManager<byte>
{
    private readonly byte[] _array;
    private readonly int _start;
    private readonly int _length;
    private readonly uint[] _checksums;
    private readonly IDeferredData? _deferredData;

    /// <param name="checksums">
    /// The checksums of the full blocks, starting at the first byte. The code that fills the array also fills these
    /// before it shares the memory.
    /// </param>
    /// <param name="deferredData">If not null, the bytes have not been read into the array yet.</param>
    public ChecksummedMemory(byte[] array, int start, int length, uint[] checksums, IDeferredData? deferredData = null)
    {
        Invariant.Require(
            checksums.Length == length / Crc32CCombiner.BlockBytes,
            "there must be one checksum per full block"
        );
        _array = array;
        _start = start;
        _length = length;
        _checksums = checksums;
        _deferredData = deferredData;
    }

    /// <inheritdoc/>
    public override Memory<byte> Memory => CreateMemory(_length); // The base class would force the bytes to be read.

    /// <summary>
    /// Returns the checksums of the leading full blocks, or an empty span if they are unknown or the data is not
    /// block-aligned.
    /// </summary>
    public static ReadOnlySpan<uint> GetChecksums(ReadOnlyMemory<byte> bytes)
    {
        if (!MemoryMarshal.TryGetMemoryManager(bytes, out ChecksummedMemory? memory, out int start, out int length))
        {
            return default;
        }

        if (start % Crc32CCombiner.BlockBytes != 0)
        {
            return default;
        }

        int firstBlock = start / Crc32CCombiner.BlockBytes;
        int fullBlocks = length / Crc32CCombiner.BlockBytes;
        return memory._checksums.AsSpan(firstBlock, fullBlocks);
    }

    /// <summary>Returns the location of the data on disk if it has not been read yet; otherwise null.</summary>
    /// <param name="isEntireBuffer">Whether the data is the entire buffer rather than a slice.</param>
    public static IDeferredData? GetDeferredData(ReadOnlyMemory<byte> bytes, out bool isEntireBuffer)
    {
        if (!MemoryMarshal.TryGetMemoryManager(bytes, out ChecksummedMemory? memory, out int _, out int length))
        {
            isEntireBuffer = false;
            return null;
        }

        isEntireBuffer = length == memory._length;
        IDeferredData? deferredData = memory._deferredData;
        return deferredData is { IsRead: false } ? deferredData : null;
    }

    /// <summary>
    /// Extends <paramref name="crc"/> with the given data. Blocks with known checksums are not scanned.
    /// </summary>
    public static uint AppendCrc(uint crc, ReadOnlyMemory<byte> bytes)
    {
        ReadOnlySpan<uint> checksums = GetChecksums(bytes);
        uint known = Crc32CCombiner.Append(crc, checksums);
        ReadOnlyMemory<byte> rest = bytes[(checksums.Length * Crc32CCombiner.BlockBytes)..];
        return rest.IsEmpty ? known : Crc32C.Append(known, rest.Span);
    }

    public override Span<byte> GetSpan()
    {
        _deferredData?.Read();
        return _array.AsSpan(_start, _length);
    }

    public override MemoryHandle Pin(int elementIndex = 0)
    {
        _deferredData?.Read();
        return _array.AsMemory(_start + elementIndex).Pin();
    }

    public override void Unpin()
    {
        // Pin returned the array's own handle, which unpins itself.
    }

    /// <summary>
    /// Exposes the underlying array. A caller that reads from it must check <see cref="GetDeferredData"/> first.
    /// </summary>
    protected override bool TryGetArray(out ArraySegment<byte> segment)
    {
        segment = new ArraySegment<byte>(_array, _start, _length);
        return true;
    }

    protected override void Dispose(bool disposing)
    {
        // The array's owner returns it to the pool.
    }
}
