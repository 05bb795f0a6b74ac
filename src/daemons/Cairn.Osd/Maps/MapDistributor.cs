using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Messaging.ControlPlane;
using Cairn.Osd.Shards;
using Cairn.Pg.Hosting;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Maps;

/// <summary>
/// Distributes each new map to all components of the OSD in epoch order, regardless of how it arrived.
/// </summary>
/// <param name="mapStore">Persists each map before it is acted on.</param>
/// <param name="onGap">
/// Called when the monitors have trimmed the map that follows the local one. PGs can skip such a gap only while being
/// loaded, so the OSD must restart.
/// </param>
internal sealed class MapDistributor(
    OsdId whoami,
    SharedMapCache mapCache,
    PersistentMapStore mapStore,
    ShardSet shards,
    MapFetcher fetcher,
    Action<LocalPgMapping> onMap,
    Action<string> onGap,
    TimeProvider time,
    ILogger logger
) : IMapSink
{
    /// <summary>
    /// How long to wait for the subscription to deliver a map. Maps are fetched from another monitor only if it stalls.
    /// </summary>
    private static readonly TimeSpan SubscriptionTimeout = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();

    /// <summary>The fetches of past maps that are in progress, by their first epoch.</summary>
    private readonly Dictionary<Epoch, Task<IReadOnlyList<OsdMap>>> _historyFetches = [];
    private readonly LogThrottle _failureLogThrottle = new();
    private LocalPgMapping? _latestMapping;

    /// <summary>The highest epoch that was passed to <see cref="RequestMap"/> since the last completed fetch.</summary>
    private Epoch _highestRequestedEpoch;

    /// <summary>Whether <see cref="FetchRequestedMapsAsync"/> is running.</summary>
    private bool _isFetchLoopRunning;

    /// <summary>
    /// Stores, caches and distributes a map, in that order. A map that is already known, or that belongs to a divergent
    /// history, is ignored.
    /// </summary>
    public void OnMap(OsdMap map)
    {
        lock (_lock)
        {
            // The null ancestor means that only the two maps' own digests are checked for a divergent history.
            OsdMap current = mapCache.Newest;
            if (map.Epoch <= current.Epoch || !MapLineage.IsDescendant(current, map, ancestor: null))
            {
                return;
            }

            if (map.Epoch != current.Epoch.Next)
            {
                // Running PGs cannot skip epochs, so this restarts the OSD.
                onGap($"the monitors have trimmed the maps between {current.Epoch} and {map.Epoch}");
                return;
            }

            mapStore.Save(map);

            // areDelivered says whether every shard has processed all earlier maps, which the cache may only then
            // evict.
            mapCache.Add(map, areDelivered: shards.Progress.HaveAllShardsReached(current.Epoch));

            // The OSD's other components receive the map before the PGs do.
            LocalPgMapping mapping = LocalPgMapping.Create(map, whoami, previous: _latestMapping);
            _latestMapping = mapping;
            onMap(mapping);
            shards.PostToAllShards(new NewMapWorkItem(mapping));
        }
    }

    /// <summary>
    /// Requests the map of an epoch that a peer or client already has. One background loop fetches all requested maps,
    /// and this method starts it if necessary. If the OSD has no map yet, the waiter repeats the request when the first
    /// one arrives.
    /// </summary>
    public void RequestMap(Epoch epoch)
    {
        if (!mapCache.IsEmpty && epoch <= mapCache.Newest.Epoch)
        {
            // OnMap may still hold the lock while it delivers this map, and the calling shard must not wait for that.
            return;
        }

        bool mustStartFetchLoop = RecordRequestAndClaimFetchLoop(epoch);
        if (mustStartFetchLoop)
        {
            _ = FetchRequestedMapsAsync();
        }
    }

    /// <returns>True if a map is missing and no loop was running. The caller must then start the loop.</returns>
    private bool RecordRequestAndClaimFetchLoop(Epoch epoch)
    {
        lock (_lock)
        {
            if (epoch > _highestRequestedEpoch)
            {
                _highestRequestedEpoch = epoch;
            }

            bool isMapMissing = !mapCache.IsEmpty && _highestRequestedEpoch > mapCache.Newest.Epoch;
            if (_isFetchLoopRunning || !isMapMissing)
            {
                return false;
            }

            _isFetchLoopRunning = true;
            return true;
        }
    }

    /// <summary>
    /// Fetches the maps since an epoch for a PG that is new to this OSD, and posts them to its shard. It retries until
    /// it has a result, which is empty if the monitors have trimmed the maps.
    /// </summary>
    /// <param name="from">The first epoch, or <see cref="Epoch.None"/> for the oldest available.</param>
    public async Task FetchHistoryAsync(PgId pg, Epoch from)
    {
        bool hasFirstEpoch = from > Epoch.None;
        IReadOnlyList<OsdMap>? maps = null;
        while (maps is null)
        {
            try
            {
                maps = await GetCachedOrFetchAsync(from);
            }
            catch (MonitorException e) when (e.Status == StatusCode.NotFound && hasFirstEpoch)
            {
                // The monitors have trimmed the first map.
                maps = [];
            }
            catch (Exception e) when (e is MonitorException or DivergentMapException)
            {
                LogFetchFailure(e);
                await Task.Delay(SubscriptionTimeout, time);
            }
        }

        shards.GetShard(pg).Post(new MapHistoryWorkItem(pg, maps));
    }

    /// <summary>
    /// Returns the maps since an epoch. The monitors are asked only if the cache does not have all of them.
    /// </summary>
    private async Task<IReadOnlyList<OsdMap>> GetCachedOrFetchAsync(Epoch from)
    {
        Epoch newest = mapCache.Newest.Epoch;
        IReadOnlyList<OsdMap>? cached = from > Epoch.None ? mapCache.GetRange(from, newest) : null;
        if (cached is not null)
        {
            return cached;
        }

        return await FetchCoalescedAsync(from, newest);
    }

    /// <summary>
    /// Fetches a range of maps, or joins a fetch in progress that starts at the same epoch. A new OSD may become the
    /// primary of many PGs of a pool, which all need the same maps.
    /// </summary>
    private async Task<IReadOnlyList<OsdMap>> FetchCoalescedAsync(Epoch from, Epoch newest)
    {
        Task<IReadOnlyList<OsdMap>>? fetch;
        lock (_lock)
        {
            if (!_historyFetches.TryGetValue(from, out fetch))
            {
                fetch = FetchAsync(from, newest);
                _historyFetches[from] = fetch;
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
                _historyFetches.Remove(from);
            }
        }
    }

    private async Task<IReadOnlyList<OsdMap>> FetchAsync(Epoch from, Epoch newest)
    {
        OsdMap local = mapCache.Newest;
        Epoch first = from;
        if (from == Epoch.None)
        {
            (_, Epoch oldestAvailable) = await fetcher.FetchNewestAsync(local, CancellationToken.None);
            first = oldestAvailable;
        }

        return await fetcher.FetchRangeAsync(first, newest, local, CancellationToken.None);
    }

    /// <summary>
    /// Fetches the requested maps that the subscription does not deliver in time, until no request is outstanding.
    /// </summary>
    private async Task FetchRequestedMapsAsync()
    {
        while (true)
        {
            // The subscription usually delivers the maps during this delay, and the loop then ends without a fetch.
            await Task.Delay(SubscriptionTimeout, time);
            OsdMap newest = mapCache.Newest;
            lock (_lock)
            {
                if (_highestRequestedEpoch <= newest.Epoch)
                {
                    _isFetchLoopRunning = false;
                    return;
                }
            }

            await FetchAndDistributeAsync(newest);
        }
    }

    /// <summary>
    /// Fetches the maps up to the highest requested epoch, and distributes them. A failure is only logged.
    /// </summary>
    private async Task FetchAndDistributeAsync(OsdMap newest)
    {
        try
        {
            IReadOnlyList<OsdMap> maps = await fetcher.FetchRangeAsync(
                first: newest.Epoch,
                last: _highestRequestedEpoch,
                local: newest,
                CancellationToken.None
            );
            foreach (OsdMap map in maps)
            {
                OnMap(map);
            }

            CompleteMapRequest();
        }
        catch (Exception e) when (e is MonitorException or DivergentMapException)
        {
            LogFetchFailure(e);
        }
    }

    private void LogFetchFailure(Exception failure)
    {
        if (_failureLogThrottle.ShouldLog(time))
        {
            logger.MapFetchFailed(failure.Message);
        }
    }

    /// <summary>
    /// Notifies the shards that the monitors have no newer map. Remaining waiters request it again or give up, since a
    /// client may have sent an epoch that will never exist.
    /// </summary>
    private void CompleteMapRequest()
    {
        lock (_lock)
        {
            _highestRequestedEpoch = Epoch.None;
        }

        shards.PostToAllShards(new MapFetchCompletedWorkItem());
    }
}
