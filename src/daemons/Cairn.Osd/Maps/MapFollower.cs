using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Messaging.ControlPlane;
using Cairn.Osd.Shards;
using Cairn.Pg.Hosting;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Maps;

/// <summary>Brings each new map to all parts of the OSD, in the order of the epochs, whichever way it has come.</summary>
/// <param name="stored">Stores each map on the disk before anybody acts on it.</param>
/// <param name="onGap">
/// Called when the monitors no longer keep the map that follows ours. PGs can cross such a gap only while they are loaded, so the OSD has
/// to start over.
/// </param>
internal sealed class MapFollower(
    OsdId whoami,
    RecentMaps history,
    StoredMap stored,
    ShardSet shards,
    MapFetcher fetcher,
    Action<MapView> onMap,
    Action<string> onGap,
    TimeProvider time,
    ILogger logger) : IMapSink
{
    /// <summary>The subscription brings maps by itself. They are fetched from another monitor only if it hangs.</summary>
    private static readonly TimeSpan PatienceWithSubscription = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private readonly Dictionary<Epoch, Task<IReadOnlyList<OsdMap>>> _histories = [];
    private readonly Reminder _failures = new();
    private MapView? _view;
    private Epoch _wanted;
    private bool _fetching;

    public void OnMap(OsdMap map)
    {
        lock (_lock)
        {
            OsdMap newest = history.Newest;
            if (map.Epoch <= newest.Epoch || !Lineage.Descends(newest, map, past: null))
            {
                return;
            }

            if (map.Epoch != newest.Epoch.Next)
            {
                onGap($"the monitors no longer keep the maps between {newest.Epoch} and {map.Epoch}");
                return;
            }

            stored.Keep(map);
            history.Add(map, areFed: shards.Progress.HaveAll(newest.Epoch));
            MapView view = _view = MapView.Of(map, whoami, _view);
            onMap(view);
            shards.PostAll(new MapWork(view));
        }
    }

    /// <summary>
    /// Asks for the map of this epoch, because somebody has it. If the OSD has no map at all yet, whoever waits asks again when the first
    /// one is there.
    /// </summary>
    public void Want(Epoch epoch)
    {
        if (!history.IsEmpty && epoch <= history.Newest.Epoch)
        {
            return; // The map is on its way to the shards. They must not wait here for the lock meanwhile.
        }

        lock (_lock)
        {
            _wanted = epoch > _wanted ? epoch : _wanted;
            if (_fetching || history.IsEmpty || _wanted <= history.Newest.Epoch)
            {
                return;
            }

            _fetching = true;
        }

        _ = FetchWantedAsync();
    }

    /// <summary>Gets the maps from an epoch on, for a PG that is new here. There are none if the monitors no longer have them.</summary>
    /// <param name="from"><see cref="Epoch.None"/>: from the oldest that they have.</param>
    public async Task FetchHistoryAsync(PgId pg, Epoch from)
    {
        IReadOnlyList<OsdMap>? maps = null;
        while (maps is null)
        {
            try
            {
                Epoch newest = history.Newest.Epoch;
                maps = (from > Epoch.None ? history.Range(from, newest) : null) ?? await FetchOnceAsync(from, newest);
            }
            catch (MonitorException e) when (e.Status == StatusCode.NotFound && from > Epoch.None)
            {
                maps = [];
            }
            catch (Exception e) when (e is MonitorException or ForeignMapException)
            {
                Tell(e);
                await Task.Delay(PatienceWithSubscription, time);
            }
        }

        shards.Of(pg).Post(new HistoryWork(pg, maps));
    }

    /// <summary>Remembers the last answer, since a new OSD may lead many PGs of a pool at once, which all need the same maps.</summary>
    private async Task<IReadOnlyList<OsdMap>> FetchOnceAsync(Epoch from, Epoch newest)
    {
        Task<IReadOnlyList<OsdMap>>? fetch;
        lock (_lock)
        {
            if (!_histories.TryGetValue(from, out fetch))
            {
                _histories[from] = fetch = FetchAsync(from, newest);
            }
        }

        try
        {
            return await fetch;
        }
        finally
        {
            lock (_lock)
            {
                _histories.Remove(from);
            }
        }
    }

    private async Task<IReadOnlyList<OsdMap>> FetchAsync(Epoch from, Epoch newest)
    {
        OsdMap mine = history.Newest;
        Epoch first = from > Epoch.None ? from : (await fetcher.FetchNewestAsync(mine, CancellationToken.None)).Oldest;
        return await fetcher.FetchRangeAsync(first, newest, mine, CancellationToken.None);
    }

    private async Task FetchWantedAsync()
    {
        while (true)
        {
            await Task.Delay(PatienceWithSubscription, time);
            OsdMap newest = history.Newest;
            lock (_lock)
            {
                if (_wanted <= newest.Epoch)
                {
                    _fetching = false;
                    return;
                }
            }

            try
            {
                foreach (OsdMap map in await fetcher.FetchRangeAsync(newest.Epoch, _wanted, newest, CancellationToken.None))
                {
                    OnMap(map);
                }

                Forget();
            }
            catch (Exception e) when (e is MonitorException or ForeignMapException)
            {
                Tell(e);
            }
        }
    }

    private void Tell(Exception failure)
    {
        if (_failures.IsDue(time))
        {
            logger.MapFetchFailed(failure.Message);
        }
    }

    /// <summary>
    /// Tells the shards that the monitors have no newer map. Whoever still waits for one asks again, or gives up: a client may have named
    /// an epoch that will never exist.
    /// </summary>
    private void Forget()
    {
        lock (_lock)
        {
            _wanted = Epoch.None;
        }

        shards.PostAll(new MapsAskedWork());
    }
}
