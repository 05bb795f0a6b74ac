using Cairn.Common;
using Cairn.Maps;

namespace Cairn.Pg.Hosting;

/// <summary>
/// A contiguous range of the newest maps, by epoch. PGs advance through them, and some messages refer to maps that are
/// a few epochs old.
/// </summary>
/// <param name="max">The maximum number of maps to keep. Older ones are evicted as newer ones arrive.</param>
public sealed class OsdMapWindow(int max)
{
    private const int MaxTrimmedPerAdd = 2;

    private readonly Dictionary<Epoch, OsdMap> _maps = [];
    private Epoch _oldest;

    public OsdMap? Newest { get; private set; }

    /// <summary>
    /// Adds the maps that the OSD starts with: all that its PGs have missed, even if they exceed the limit.
    /// </summary>
    public void Initialize(IReadOnlyList<OsdMap> maps)
    {
        foreach (OsdMap map in maps)
        {
            Append(map);
        }
    }

    /// <summary>Adds the next map, and evicts a few of the oldest if there are too many.</summary>
    /// <param name="areDelivered">
    /// Whether all earlier maps have been delivered to every PG of the OSD. If not, a PG may still need the oldest one.
    /// </param>
    public void Add(OsdMap map, bool areDelivered)
    {
        Append(map);
        if (!areDelivered)
        {
            return;
        }

        for (int i = 0; i < MaxTrimmedPerAdd && _maps.Count > max; i++)
        {
            _maps.Remove(_oldest);
            _oldest = _oldest.Next;
        }
    }

    /// <returns>Null if the map has been evicted or has not arrived yet.</returns>
    public OsdMap? Find(Epoch epoch) => _maps.GetValueOrDefault(epoch);

    /// <summary>Returns the maps of an inclusive range of epochs, or null if any of them is not cached.</summary>
    public IReadOnlyList<OsdMap>? GetRange(Epoch first, Epoch last)
    {
        var maps = new List<OsdMap>();
        for (Epoch epoch = first; epoch <= last; epoch = epoch.Next)
        {
            if (!_maps.TryGetValue(epoch, out OsdMap? map))
            {
                return null;
            }

            maps.Add(map);
        }

        return maps;
    }

    private void Append(OsdMap map)
    {
        Invariant.Require(Newest is null || map.Epoch == Newest.Epoch.Next, "map epochs must be consecutive");
        if (Newest is null)
        {
            _oldest = map.Epoch;
        }

        _maps[map.Epoch] = map;
        Newest = map;
    }
}
