using System.Runtime.InteropServices;

namespace Cairn.Store.Catalog;

/// <summary>
/// The places of a collection's objects as they come from the checkpoint, until they are sorted. Outside the heap: the machine has the
/// memory back at once, where the collector would hold as much as the whole listing takes, for longer than the start lasts.
/// </summary>
internal sealed unsafe class UnsortedPlaces : IDisposable
{
    private const int CapacityFirst = 256;

    private ObjectPlace* _places;
    private int _capacity;
    private int _count;

    ~UnsortedPlaces() => NativeMemory.Free(_places);

    public void Add(ObjectPlace place)
    {
        if (_count == _capacity)
        {
            int capacity = checked(Math.Max(CapacityFirst, _capacity * 2));
            _places = (ObjectPlace*)NativeMemory.Realloc(_places, (nuint)capacity * (nuint)sizeof(ObjectPlace));
            _capacity = capacity;
        }

        _places[_count++] = place;
    }

    /// <returns>All places, sorted. The span is valid until this object is disposed.</returns>
    public ReadOnlySpan<ObjectPlace> Sort()
    {
        var places = new Span<ObjectPlace>(_places, _count);
        places.Sort();
        return places;
    }

    public void Dispose()
    {
        NativeMemory.Free(_places);
        _places = null;
        GC.SuppressFinalize(this);
    }
}
