using Cairn.Common;
using Cairn.Maps;

namespace Cairn.Pg.Hosting;

/// <summary>
/// The newest maps that an OSD keeps, by epoch, without gaps: PGs are fed from them, and some messages are a few epochs old.
/// </summary>
/// <param name="max">The most maps to keep. Older ones are dropped as newer ones arrive.</param>
public sealed class KeptMaps(int max)
{
    private const int TrimmedByAdd = 2;

    private readonly Dictionary<Epoch, OsdMap> _maps = [];
    private Epoch _oldest;

    public OsdMap? Newest { get; private set; }

    /// <summary>Adds the maps that the OSD starts with: all that its PGs have missed, even beyond the limit.</summary>
    public void Start(IReadOnlyList<OsdMap> maps)
    {
        foreach (OsdMap map in maps)
        {
            Append(map);
        }
    }

    /// <param name="areFed">Whether every PG of the OSD has been fed all earlier maps. If not, a PG may still need the oldest one.</param>
    public void Add(OsdMap map, bool areFed)
    {
        Append(map);
        for (int i = 0; areFed && i < TrimmedByAdd && _maps.Count > max; i++)
        {
            _maps.Remove(_oldest);
            _oldest = _oldest.Next;
        }
    }

    /// <returns>Null if the map is no longer kept or has not arrived yet.</returns>
    public OsdMap? Find(Epoch epoch) => _maps.GetValueOrDefault(epoch);

    /// <summary>The maps from one epoch to another, both included; null if some of them are not kept.</summary>
    public IReadOnlyList<OsdMap>? Range(Epoch first, Epoch last)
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
        Invariant.Require(Newest is null || map.Epoch == Newest.Epoch.Next, "maps come without gaps");
        _oldest = Newest is null ? map.Epoch : _oldest;
        _maps[map.Epoch] = map;
        Newest = map;
    }
}
