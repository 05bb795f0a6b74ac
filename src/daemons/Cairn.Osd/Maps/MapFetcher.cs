using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;

namespace Cairn.Osd.Maps;

/// <summary>
/// Fetches past maps from the monitors, and checks that they belong to the history that this OSD has seen.
/// </summary>
internal sealed class MapFetcher(MonitorSession monitors)
{
    /// <summary>Sends subsequent requests to a different monitor.</summary>
    public void SwitchMonitor() => monitors.SwitchMonitor();

    /// <param name="local">The newest map that this OSD has seen.</param>
    /// <returns>The monitors' newest map, and the oldest epoch that they retain.</returns>
    /// <exception cref="DivergentMapException">
    /// The map is newer than the local one and belongs to a divergent history.
    /// </exception>
    public async Task<(OsdMap Newest, Epoch Oldest)> FetchNewestAsync(OsdMap? local, CancellationToken stopping)
    {
        (List<OsdMap> maps, MapUpdate update) = await FetchAsync(new GetMapsRequest(), null, local, stopping);
        return (maps[^1], new Epoch(update.OldestEpoch));
    }

    /// <summary>Fetches the existing maps in an inclusive range of epochs.</summary>
    /// <exception cref="MonitorException">The first map has been trimmed, or no monitor responded.</exception>
    /// <exception cref="DivergentMapException">The maps belong to a divergent history.</exception>
    public async Task<IReadOnlyList<OsdMap>> FetchRangeAsync(
        Epoch first,
        Epoch last,
        OsdMap? local,
        CancellationToken stopping
    )
    {
        var all = new List<OsdMap>();
        var request = new GetMapsRequest { FirstEpoch = first.Value, LastEpoch = last.Value };
        while (true)
        {
            (List<OsdMap> maps, MapUpdate update) = await FetchAsync(request, all.LastOrDefault(), local, stopping);
            all.AddRange(maps);
            if (maps.Count == 0 || all[^1].Epoch >= last || all[^1].Epoch.Value >= update.NewestEpoch)
            {
                return all;
            }

            request = new GetMapsRequest
            {
                FirstEpoch = all[^1].Epoch.Next.Value,
                LastEpoch = last.Value,
                IncrementalsOnly = true,
            };
        }
    }

    private async Task<(List<OsdMap> Maps, MapUpdate Update)> FetchAsync(
        GetMapsRequest request,
        OsdMap? baseMap,
        OsdMap? local,
        CancellationToken stopping
    )
    {
        request.Newest = local.ToWire();
        MapUpdate update = await monitors.CallAsync(
            (client, options) => client.GetMapsAsync(request, options),
            stopping
        );
        var collected = new FetchedMapCollector();
        MapUpdateApplier.Apply(baseMap, update, collected);
        if (
            local is not null
            && collected.Maps.Find(m => m.Epoch >= local.Epoch) is { } later
            && (baseMap is null || baseMap.Epoch < local.Epoch)
        )
        {
            // Each later map identifies its parent, so one check is enough.
            ValidateAncestry(local, later, update.Ancestor.ToMapVersion());
        }

        return (collected.Maps, update);
    }

    private void ValidateAncestry(OsdMap local, OsdMap later, MapVersion? ancestor)
    {
        if (!MapLineage.IsDescendant(local, later, ancestor))
        {
            monitors.SwitchMonitor();
        }

        MapLineage.RequireDescendant(local, later, ancestor);
    }

    private sealed class FetchedMapCollector : IMapSink
    {
        public List<OsdMap> Maps { get; } = [];

        public void OnMap(OsdMap map) => Maps.Add(map);
    }
}
