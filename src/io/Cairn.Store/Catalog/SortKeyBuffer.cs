using System.Runtime.InteropServices;

namespace Cairn.Store.Catalog;

/// <summary>
/// Collects the sort keys of a collection from the checkpoint until they can be sorted. It uses native memory, which is returned to the OS
/// immediately. The GC would retain as much memory as the entire listing takes until long after startup.
/// </summary>
internal sealed unsafe class SortKeyBuffer : IDisposable
{
    private const int InitialCapacity = 256;

    private ObjectSortKey* _keys;
    private int _capacity;
    private int _count;

    ~SortKeyBuffer() => NativeMemory.Free(_keys);

    public void Add(ObjectSortKey key)
    {
        if (_count == _capacity)
        {
            int capacity = checked(Math.Max(InitialCapacity, _capacity * 2));
            _keys = (ObjectSortKey*)NativeMemory.Realloc(_keys, (nuint)capacity * (nuint)sizeof(ObjectSortKey));
            _capacity = capacity;
        }

        _keys[_count++] = key;
    }

    /// <returns>All keys, sorted. The span is valid until this object is disposed.</returns>
    public ReadOnlySpan<ObjectSortKey> Sort()
    {
        var keys = new Span<ObjectSortKey>(_keys, _count);
        keys.Sort();
        return keys;
    }

    public void Dispose()
    {
        NativeMemory.Free(_keys);
        _keys = null;
        GC.SuppressFinalize(this);
    }
}
