using Cairn.Common;
using Cairn.Objects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Missing;

/// <summary>The objects for which a replica's log has a newer version than its store.</summary>
internal sealed class MissingSet
{
    private readonly SortedDictionary<ObjectId, MissingItem> _items = [];

    // Each version belongs to one object, so versions order the objects. The oldest change is recovered first.
    private readonly SortedDictionary<Eversion, ObjectId> _byNeed = [];

    public MissingSet() { }

    public MissingSet(IEnumerable<MissingItem> items)
    {
        foreach (MissingItem item in items)
        {
            Set(item);
        }
    }

    public int Count => _items.Count;

    public bool IsEmpty => _items.Count == 0;

    /// <summary>The missing items, sorted by object.</summary>
    public IReadOnlyCollection<MissingItem> Items => _items.Values;

    /// <summary>The missing objects, in log order.</summary>
    public IEnumerable<ObjectId> InLogOrder => _byNeed.Values;

    /// <summary>The oldest version that is needed, or <see cref="Eversion.Max"/> if nothing is missing.</summary>
    public Eversion OldestNeed => _byNeed.Count == 0 ? Eversion.Max : _byNeed.First().Key;

    public bool Contains(ObjectId id) => _items.Count > 0 && _items.ContainsKey(id);

    public bool TryGet(ObjectId id, out MissingItem item) => _items.TryGetValue(id, out item);

    /// <summary>
    /// Whether the stored copy, which has this version, is complete. If the object is missing, its copy is complete
    /// only if it has the version in <see cref="MissingItem.Have"/>.
    /// </summary>
    public bool IsCopyComplete(ObjectId id, Eversion version)
    {
        if (!TryGet(id, out MissingItem item))
        {
            return true;
        }

        return item.Have != Eversion.Zero && item.Have == version;
    }

    public void Set(MissingItem item)
    {
        Remove(item.Object);
        _items[item.Object] = item;
        _byNeed[item.Need] = item.Object;
    }

    public bool Remove(ObjectId id)
    {
        if (!_items.Remove(id, out MissingItem item))
        {
            return false;
        }

        _byNeed.Remove(item.Need);
        return true;
    }

    /// <summary>
    /// Records that the object changed on another OSD, so that this replica now needs the entry's version.
    /// </summary>
    public void AddNextEvent(LogEntry entry)
    {
        Eversion have = _items.TryGetValue(entry.Object, out MissingItem item) ? item.Have : entry.PriorVersion;
        Set(new MissingItem(entry.Object, entry.Version, have));
    }

    /// <summary>Checks that recovery in log order reaches every missing object. Only tests call this.</summary>
    public void CheckInvariants()
    {
        Invariant.Require(_byNeed.Count == _items.Count, "every missing object must need a version of its own");
        foreach (MissingItem item in _items.Values)
        {
            bool isIndexed = _byNeed.TryGetValue(item.Need, out ObjectId? id) && id.Equals(item.Object);
            Invariant.Require(isIndexed, $"the missing object {item.Object} must be indexed by version {item.Need}");
        }
    }

    /// <summary>Changes the version that this replica has of an object, if that object is missing.</summary>
    public void ReviseHave(ObjectId id, Eversion have)
    {
        if (_items.TryGetValue(id, out MissingItem item))
        {
            _items[id] = item with { Have = have };
        }
    }
}
