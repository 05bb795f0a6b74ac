using System.Buffers;
using System.Runtime.InteropServices;

namespace Cairn.Store.Devices;

/// <summary>A buffer outside the managed heap, aligned to the block size. It is not zeroed.</summary>
internal sealed unsafe class AlignedBuffer(int capacity) : IDisposable
{
    private byte* _pointer = (byte*)NativeMemory.AlignedAlloc((nuint)capacity, IBlockFile.BlockSize);

    public int Capacity { get; } = capacity;

    public Span<byte> Span => new(_pointer, Capacity);

    /// <summary>
    /// The entire buffer, for callers that cannot use a span. It is valid only until the buffer is disposed.
    /// </summary>
    public Memory<byte> Memory => new BufferMemoryManager(this).Memory;

    public IoBuffer AsIoBuffer(int length, int offset = 0) => new(_pointer + offset, length);

    /// <summary>Returns a handle to the memory. The memory never moves, so disposing the handle does nothing.</summary>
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

    private sealed class BufferMemoryManager(AlignedBuffer buffer) : MemoryManager<byte>
    {
        public override Span<byte> GetSpan() => buffer.Span;

        public override MemoryHandle Pin(int elementIndex = 0) => buffer.Pin(elementIndex);

        public override void Unpin() { }

        protected override void Dispose(bool disposing) { }
    }
}
