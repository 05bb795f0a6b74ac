using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Messaging.ControlPlane;
using Cairn.Osd.Maps;
using Cairn.Pg;
using Cairn.Pg.Hosting;
using Cairn.Store;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Shards;

/// <summary>Discovers the PGs in the store at startup, and fetches the maps that they have missed.</summary>
/// <param name="checkWithLeader">
/// Reports this OSD's map to the leader, and returns the reason, if any, not to trust the monitors' maps. Without this
/// check, an OSD that was down could follow monitors restored from an old backup, and its history would permanently
/// diverge from that of the other OSDs.
/// </param>
internal sealed class PgLoader(
    IObjectStore store,
    MapFetcher fetcher,
    Func<CancellationToken, Task<string>> checkWithLeader,
    TimeProvider time,
    ILogger logger
)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    private readonly LogThrottle _logThrottle = new();

    /// <summary>
    /// Finds the stored PGs, and fetches the cluster maps that they need. It retries, without a timeout, while the
    /// monitors are unavailable, or their maps are older than or contradict those that this OSD has seen.
    /// </summary>
    /// <param name="storedMap">The map in the store, or null if the OSD has never had one.</param>
    public async Task<LoadResult> LoadPgsAndMapsAsync(OsdMap? storedMap, CancellationToken stopping)
    {
        StoredPgIndex pgs = StoredPgIndex.Load(store);

        // The monitors must have reached the epoch of every stored PG, and that of the stored map.
        Epoch newestSeenEpoch = pgs.Newest;
        if (storedMap is not null && storedMap.Epoch > newestSeenEpoch)
        {
            newestSeenEpoch = storedMap.Epoch;
        }

        while (true)
        {
            LoadResult? loaded = await TryFetchMapsAsync(pgs, storedMap, newestSeenEpoch, stopping);
            if (loaded is not null)
            {
                return loaded.Value;
            }

            await Task.Delay(RetryDelay, time, stopping);
        }
    }

    /// <summary>
    /// Makes one attempt to fetch the maps. If the monitors are unavailable, are behind this OSD, or have a different
    /// history, it logs the reason and returns null.
    /// </summary>
    private async Task<LoadResult?> TryFetchMapsAsync(
        StoredPgIndex pgs,
        OsdMap? storedMap,
        Epoch newestSeenEpoch,
        CancellationToken stopping
    )
    {
        try
        {
            await VerifyHistoryWithLeaderAsync(stopping);

            (OsdMap newest, Epoch oldestAvailable) = await fetcher.FetchNewestAsync(storedMap, stopping);
            if (newest.Epoch >= newestSeenEpoch)
            {
                return await FetchRequiredMapsAsync(pgs, storedMap, newest, oldestAvailable, stopping);
            }

            // A monitor that has just started does not know yet how much of its log is committed. If it stays
            // behind, it has lost data.
            LogThrottled(() => logger.MonitorMapsOutdated(newest.Epoch, newestSeenEpoch));
        }
        catch (DivergentMapException e)
        {
            LogThrottled(() => logger.MapHistoryDiverged(e.Message));
        }
        catch (MonitorException e)
            when (e.Status is StatusCode.Unavailable or StatusCode.NotFound or StatusCode.PermissionDenied)
        {
            // There is no leader, the maps were just trimmed, or the monitors do not know this OSD yet or any
            // longer.
            LogThrottled(() => logger.WaitingForMonitors(e.Message));
        }

        return null;
    }

    /// <exception cref="DivergentMapException">The leader's maps do not continue this OSD's history.</exception>
    private async Task VerifyHistoryWithLeaderAsync(CancellationToken stopping)
    {
        string reason = await checkWithLeader(stopping);
        if (!string.IsNullOrEmpty(reason))
        {
            fetcher.SwitchMonitor(); // There may be two leaders if a monitor was promoted.
            throw new DivergentMapException(reason);
        }
    }

    private void LogThrottled(Action log)
    {
        if (_logThrottle.ShouldLog(time))
        {
            log();
        }
    }

    /// <summary>Fetches the maps from the epoch of the oldest PG to the newest, and finds the map of each PG.</summary>
    private async Task<LoadResult> FetchRequiredMapsAsync(
        StoredPgIndex pgs,
        OsdMap? storedMap,
        OsdMap newest,
        Epoch oldestAvailable,
        CancellationToken stopping
    )
    {
        // A PG whose map has been trimmed continues from the oldest map that is still available.
        Epoch firstEpoch = pgs.GetFirstNeededEpoch(newest.Epoch);
        if (firstEpoch < oldestAvailable)
        {
            logger.TrimmedMapsSkipped(firstEpoch, oldestAvailable);
            firstEpoch = oldestAvailable;
        }

        IReadOnlyList<OsdMap> maps = [newest];
        if (firstEpoch < newest.Epoch)
        {
            maps = await fetcher.FetchRangeAsync(firstEpoch, newest.Epoch, storedMap, stopping);
        }

        var mapsByEpoch = maps.ToDictionary(static map => map.Epoch);
        ThrowIfPoolIsMissing(pgs, mapsByEpoch, firstEpoch);

        List<(PgId Pg, OsdMap Map)> pgsWithMaps = [];
        foreach ((PgId pg, Epoch epoch) in pgs.GetLoadEpochs(firstEpoch))
        {
            pgsWithMaps.Add((pg, mapsByEpoch[epoch]));
        }

        return new LoadResult(maps, pgsWithMaps);
    }

    /// <summary>
    /// Checks that the monitors' map of each PG's epoch contains the PG's pool. The OSD's stored map cannot reveal a
    /// divergent history if the PG was imported into a new store.
    /// </summary>
    private static void ThrowIfPoolIsMissing(StoredPgIndex pgs, Dictionary<Epoch, OsdMap> mapsByEpoch, Epoch first)
    {
        foreach ((PgId pg, Epoch epoch) in pgs.GetLoadEpochs(first))
        {
            bool isStoredEpochAvailable = pgs[pg] >= first;
            if (isStoredEpochAvailable && !mapsByEpoch[epoch].Pools.ContainsKey(pg.Pool))
            {
                throw new DivergentMapException(
                    $"pg {pg} was stored at epoch {epoch}, but the monitors' map {epoch} has no pool {pg.Pool}"
                );
            }
        }
    }

    /// <summary>The maps and PGs with which an OSD starts.</summary>
    /// <param name="Maps">All required maps, in order.</param>
    /// <param name="Stored">Each PG with the map at which it was stored, or the oldest available one after it.</param>
    public readonly record struct LoadResult(IReadOnlyList<OsdMap> Maps, IReadOnlyList<(PgId Pg, OsdMap Map)> Stored);
}
