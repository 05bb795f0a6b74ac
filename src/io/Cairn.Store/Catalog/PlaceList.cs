using Cairn.Common;

namespace Cairn.Store.Catalog;

/// <summary>
/// The places of a collection's objects, in order. Ten million objects may be on a disk, so each place is packed into what its block needs:
/// the hash counts from the block's first, and numbers take no more bytes than the largest. 7 or 8 bytes an object, and a tenth for growth.
/// </summary>
internal sealed class PlaceList
{
    private readonly List<PlaceBlock> _blocks = [];

    public int Count { get; private set; }

    public long MemoryBytes => _blocks.Sum(static block => (long)block.MemoryBytes);

    /// <summary>Adds a place that is not there.</summary>
    public void Add(ObjectPlace place)
    {
        if (_blocks.Count == 0)
        {
            _blocks.Add(new PlaceBlock([place]));
        }
        else
        {
            int index = BlockFor(place);
            PlaceBlock block = _blocks[index];
            if (block.Count == PlaceBlock.CountMax)
            {
                PlaceBlock right = block.Split();
                _blocks.Insert(index + 1, right);
                block = place.CompareTo(right[0]) < 0 ? block : right;
            }

            block.Add(place);
        }

        Count++;
    }

    /// <summary>Removes a place that is there.</summary>
    public void Remove(ObjectPlace place)
    {
        int index = BlockFor(place);
        _blocks[index].Remove(place);
        if (_blocks[index].Count == 0)
        {
            _blocks.RemoveAt(index);
        }

        Count--;
    }

    /// <summary>The first place at or after this one.</summary>
    public bool TryFirst(ObjectPlace from, out ObjectPlace first)
    {
        if (_blocks.Count > 0)
        {
            int index = BlockFor(from);
            int at = _blocks[index].FirstFrom(from);
            if (at == _blocks[index].Count)
            {
                index++;
                at = 0;
            }

            if (index < _blocks.Count)
            {
                first = _blocks[index][at];
                return true;
            }
        }

        first = default;
        return false;
    }

    /// <summary>Enumerates the places from this one on. The list must not change meanwhile.</summary>
    public IEnumerable<ObjectPlace> From(ObjectPlace from)
    {
        for (int index = _blocks.Count > 0 ? BlockFor(from) : 0; index < _blocks.Count; index++)
        {
            PlaceBlock block = _blocks[index];
            for (int at = block.FirstFrom(from); at < block.Count; at++)
            {
                yield return block[at];
            }
        }
    }

    public IEnumerable<ObjectPlace> All() => From(ObjectPlace.First);

    /// <summary>Fills an empty list.</summary>
    /// <param name="places">The places, sorted.</param>
    public void Fill(ReadOnlySpan<ObjectPlace> places)
    {
        const int Filled = PlaceBlock.CountMax * 3 / 4;
        Invariant.Require(Count == 0);
        _blocks.EnsureCapacity(places.Length / Filled + 1);
        Count = places.Length;
        for (; places.Length > 0; places = places[Math.Min(Filled, places.Length)..])
        {
            _blocks.Add(new PlaceBlock(places[..Math.Min(Filled, places.Length)]));
        }
    }

    /// <summary>The last block that starts at or before the place, or the first.</summary>
    private int BlockFor(ObjectPlace place)
    {
        int low = 0;
        int high = _blocks.Count - 1;
        while (low < high)
        {
            int middle = (low + high + 1) / 2;
            if (_blocks[middle].Start.CompareTo(place) <= 0)
            {
                low = middle;
            }
            else
            {
                high = middle - 1;
            }
        }

        return low;
    }
}
