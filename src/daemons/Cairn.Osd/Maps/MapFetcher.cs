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

    /// <summary>
    /// Fetches the existing maps in an inclusive range of epochs. A reply may hold only part of the range, so this can
    /// take several requests.
    /// </summary>
    /// <param name="local">The newest map that this OSD has seen, if any. Later maps must descend from it.</param>
    /// <exception cref="MonitorException">The first map has been trimmed, or no monitor responded.</exception>
    /// <exception cref="DivergentMapException">The maps belong to a divergent history.</exception>
    public async Task<IReadOnlyList<OsdMap>> FetchRangeAsync(
        Epoch first,
        Epoch last,
        OsdMap? local,
        CancellationToken stopping
    )
    {
        var fetched = new List<OsdMap>();
        var request = new GetMapsRequest { FirstEpoch = first.Value, LastEpoch = last.Value };
        while (true)
        {
            OsdMap? lastFetched = fetched.LastOrDefault();
            (List<OsdMap> maps, MapUpdate update) = await FetchAsync(request, baseMap: lastFetched, local, stopping);
            if (maps.Count == 0)
            {
                return fetched;
            }

            fetched.AddRange(maps);
            Epoch reached = fetched[^1].Epoch;
            bool hasReachedMonitorsNewest = reached.Value >= update.NewestEpoch;
            if (reached >= last || hasReachedMonitorsNewest)
            {
                return fetched;
            }

            // The next reply needs no full map, because its incrementals are applied to the last map fetched.
            request = new GetMapsRequest
            {
                FirstEpoch = reached.Next.Value,
                LastEpoch = last.Value,
                IncrementalsOnly = true,
            };
        }
    }

    /// <summary>Sends one request and decodes the maps in the reply.</summary>
    /// <param name="baseMap">The map to which incrementals are applied if the reply has no full map.</param>
    /// <param name="local">The newest map that this OSD has seen, if any. Later maps must descend from it.</param>
    private async Task<(List<OsdMap> Maps, MapUpdate Update)> FetchAsync(
        GetMapsRequest request,
        OsdMap? baseMap,
        OsdMap? local,
        CancellationToken stopping
    )
    {
        // The request identifies this OSD's newest map to the monitors. ToWire is an extension method that accepts
        // null.
        request.Newest = local.ToWire();
        MapUpdate update = await monitors.CallAsync(
            (client, options) => client.GetMapsAsync(request, options),
            stopping
        );

        var collected = new FetchedMapCollector();
        MapUpdateApplier.Apply(baseMap, update, collected);
        if (local is not null)
        {
            ValidateFetchedMaps(collected.Maps, update, baseMap, local);
        }

        return (collected.Maps, update);
    }

    /// <summary>Throws if the maps of a reply do not descend from the local map.</summary>
    private void ValidateFetchedMaps(List<OsdMap> maps, MapUpdate update, OsdMap? baseMap, OsdMap local)
    {
        // Each later map identifies its parent, so it is enough to check the first map at or after the local epoch.
        bool wasCheckedEarlier = baseMap is not null && baseMap.Epoch >= local.Epoch;
        OsdMap? mapToCheck = maps.Find(map => map.Epoch >= local.Epoch);
        if (mapToCheck is not null && !wasCheckedEarlier)
        {
            ValidateAncestry(local, mapToCheck, update.Ancestor.ToMapVersion());
        }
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
