using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;

namespace Cairn.Osd.Maps;

/// <summary>Fetches past maps from the monitors, and checks that they belong to the history that this OSD has seen.</summary>
internal sealed class MapFetcher(MonitorSession monitors)
{
    /// <summary>Sends the next request to another monitor.</summary>
    public void AskAnother() => monitors.AskAnother();

    /// <param name="mine">The newest map that this OSD has seen.</param>
    /// <returns>The monitors' newest map, and the oldest epoch that they keep.</returns>
    /// <exception cref="ForeignMapException">The map is newer than ours, and of another history.</exception>
    public async Task<(OsdMap Newest, Epoch Oldest)> FetchNewestAsync(OsdMap? mine, CancellationToken stopping)
    {
        (List<OsdMap> maps, MapUpdate update) = await FetchAsync(new GetMapsRequest(), null, mine, stopping);
        return (maps[^1], new Epoch(update.OldestEpoch));
    }

    /// <summary>Fetches the maps from one epoch to another, both included, as far as they exist yet.</summary>
    /// <exception cref="MonitorException">The first is no longer kept, or nobody answered.</exception>
    /// <exception cref="ForeignMapException">The maps belong to a different history than ours.</exception>
    public async Task<IReadOnlyList<OsdMap>> FetchRangeAsync(Epoch first, Epoch last, OsdMap? mine, CancellationToken stopping)
    {
        var all = new List<OsdMap>();
        var request = new GetMapsRequest { FirstEpoch = first.Value, LastEpoch = last.Value };
        while (true)
        {
            (List<OsdMap> maps, MapUpdate update) = await FetchAsync(request, all.LastOrDefault(), mine, stopping);
            all.AddRange(maps);
            if (maps.Count == 0 || all[^1].Epoch >= last || all[^1].Epoch.Value >= update.NewestEpoch)
            {
                return all;
            }

            request = new GetMapsRequest { FirstEpoch = all[^1].Epoch.Next.Value, LastEpoch = last.Value, IncrementalsOnly = true };
        }
    }

    private async Task<(List<OsdMap> Maps, MapUpdate Update)> FetchAsync(
        GetMapsRequest request, OsdMap? have, OsdMap? mine, CancellationToken stopping)
    {
        request.Newest = mine.ToWire();
        MapUpdate update = await monitors.CallAsync((client, options) => client.GetMapsAsync(request, options), stopping);
        var collected = new Collector();
        MapUpdates.Apply(have, update, collected);
        if (mine is not null && collected.Maps.Find(m => m.Epoch >= mine.Epoch) is { } later && (have is null || have.Epoch < mine.Epoch))
        {
            RequireOurs(mine, later, update.Past.ToPoint()); // Each later map names its parent, so one check is enough.
        }

        return (collected.Maps, update);
    }

    private void RequireOurs(OsdMap mine, OsdMap later, MapPoint? past)
    {
        if (!Lineage.Descends(mine, later, past))
        {
            monitors.AskAnother();
        }

        Lineage.Require(mine, later, past);
    }

    private sealed class Collector : IMapSink
    {
        public List<OsdMap> Maps { get; } = [];

        public void OnMap(OsdMap map) => Maps.Add(map);
    }
}
