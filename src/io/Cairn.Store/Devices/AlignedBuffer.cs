using System.Buffers;
using System.Runtime.InteropServices;

namespace Cairn.Store.Devices;

/// <summary>A buffer outside the managed heap, aligned to the block size. It is not zeroed.</summary>
internal sealed unsafe class AlignedBuffer(int capacity) : IDisposable
{
    private byte* _pointer = (byte*)NativeMemory.AlignedAlloc((nuint)capacity, IBlockFile.BlockSize);

    public int Capacity { get; } = capacity;

    public Span<byte> Span => new(_pointer, Capacity);

    /// <summary>The whole buffer, for callers that need more than a span. It is only valid until the buffer is disposed.</summary>
    public Memory<byte> Memory => new Whole(this).Memory;

    public BlockPiece Piece(int length) => new(_pointer, length);

    /// <summary>Its memory never moves; disposing the handle does nothing.</summary>
    public MemoryHandle Pin(int offset) => new(_pointer + offset);

    public static int RoundUp(int length) => (length + IBlockFile.BlockSize - 1) & -IBlockFile.BlockSize;

    public static long RoundUp(long length) => (length + IBlockFile.BlockSize - 1) & -IBlockFile.BlockSize;

    public void Dispose()
    {
        NativeMemory.AlignedFree(_pointer);
        _pointer = null;
        GC.SuppressFinalize(this);
    }

    ~AlignedBuffer() => NativeMemory.AlignedFree(_pointer);

    private sealed class Whole(AlignedBuffer buffer) : MemoryManager<byte>
    {
        public override Span<byte> GetSpan() => buffer.Span;

        public override MemoryHandle Pin(int elementIndex = 0) => buffer.Pin(elementIndex);

        public override void Unpin()
        {
        }

        protected override void Dispose(bool disposing)
        {
        }
    }
}
