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

    /// <summary>Fetches the monitors' newest map.</summary>
    /// <param name="local">The newest map that this OSD has seen.</param>
    /// <returns>The monitors' newest map, and the oldest epoch that they retain.</returns>
    /// <exception cref="DivergentMapException">
    /// The map is newer than the local one and belongs to a divergent history.
    /// </exception>
    public async Task<(OsdMap Newest, Epoch Oldest)> FetchNewestAsync(OsdMap? local, CancellationToken stopping)
    {
        (List<OsdMap> maps, MapUpdate update) = await FetchAsync(new GetMapsRequest(), baseMap: null, local, stopping);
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
            OsdMap? baseMap = all.LastOrDefault();
            (List<OsdMap> maps, MapUpdate update) = await FetchAsync(request, baseMap, local, stopping);
            if (maps.Count == 0)
            {
                return all;
            }

            all.AddRange(maps);
            Epoch reached = all[^1].Epoch;
            if (reached >= last || reached.Value >= update.NewestEpoch)
            {
                return all;
            }

            request = new GetMapsRequest
            {
                FirstEpoch = reached.Next.Value,
                LastEpoch = last.Value,
                IncrementalsOnly = true,
            };
        }
    }

    /// <summary>
    /// Sends one request and decodes the maps in the reply. Incrementals without a full map are applied to
    /// <paramref name="baseMap"/>.
    /// </summary>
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
        if (local is null)
        {
            return (collected.Maps, update);
        }

        // Each later map identifies its parent, so it is enough to check the first map at or after the local epoch.
        bool wasCheckedEarlier = baseMap is not null && baseMap.Epoch >= local.Epoch;
        OsdMap? later = collected.Maps.Find(map => map.Epoch >= local.Epoch);
        if (later is not null && !wasCheckedEarlier)
        {
            ValidateAncestry(local, later, update.Ancestor.ToMapVersion());
        }

        return (collected.Maps, update);
    }

    /// <summary>Switches to another monitor and throws if a map does not descend from the local one.</summary>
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
