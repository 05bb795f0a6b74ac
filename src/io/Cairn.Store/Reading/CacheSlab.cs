using Cairn.Store.Devices;

namespace Cairn.Store.Reading;

/// <summary>
/// A slab of cache memory outside the managed heap. The GC neither counts nor retains it, so memory that the cache
/// releases returns to the OS immediately. A slab is one huge page, so filling it costs a single page fault.
/// </summary>
internal sealed unsafe class CacheSlab : IDisposable
{
    public const int Bytes = Posix.HugePageBytes;

    private byte* _start = Posix.MapAnonymous(Bytes);

    ~CacheSlab() => Unmap();

    public Span<byte> Span => new(_start, Bytes);

    public void Dispose()
    {
        Unmap();
        GC.SuppressFinalize(this);
    }

    private void Unmap()
    {
        if (_start is not null)
        {
            Posix.Unmap(_start, Bytes);
            _start = null;
        }
    }
}
