using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Cairn.Store.Devices;

namespace Cairn.Store.Commit;

/// <summary>
/// The large writes of a transaction, held until they are durable. The data is written directly from the submitter's
/// memory if that is suitably aligned, and otherwise from an aligned copy.
/// </summary>
internal readonly struct BulkData
{
    private readonly AlignedBuffer? _copy;
    private readonly ReadOnlyMemory<byte> _borrowed;

    public BulkData(AlignedBuffer copy) => _copy = copy;

    public BulkData(ReadOnlyMemory<byte> borrowed) => _borrowed = borrowed;

    public bool IsEmpty => _copy is null && _borrowed.IsEmpty;

    /// <summary>The memory use in bytes.</summary>
    public int Capacity => _copy?.Capacity ?? _borrowed.Length;

    /// <summary>The copy, for the caller to fill. Empty if the submitter's memory is used.</summary>
    public Span<byte> Copy => _copy is null ? default : _copy.Span;

    /// <summary>Whether the bytes can be written with <c>O_DIRECT</c> from their current address.</summary>
    public static unsafe bool IsAligned(ReadOnlySpan<byte> bytes)
    {
        nuint address = (nuint)Unsafe.AsPointer(ref MemoryMarshal.GetReference(bytes));
        return address % IBlockFile.BlockSize == 0 && bytes.Length % IBlockFile.BlockSize == 0;
    }

    public ReadOnlySpan<byte> Slice(int offset, int length) =>
        _copy is null ? _borrowed.Span.Slice(offset, length) : _copy.Span.Slice(offset, length);

    /// <summary>Pins the bytes until the handle is disposed.</summary>
    public MemoryHandle Pin(int offset, int length) =>
        _copy is null ? _borrowed.Slice(offset, length).Pin() : _copy.Pin(offset);

    /// <summary>Returns the copy, if there is one, to the pool.</summary>
    public void Return(AlignedBufferPool buffers)
    {
        if (_copy is not null)
        {
            buffers.Return(_copy);
        }
    }
}
