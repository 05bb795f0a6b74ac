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
    /// Waits, without a timeout, until the monitors have the maps that this OSD has seen and continue that history.
    /// </summary>
    /// <param name="known">The newest map that this OSD had.</param>
    public async Task<LoadResult> LoadPgsAndMapsAsync(OsdMap? known, CancellationToken stopping)
    {
        StoredPgIndex pgs = StoredPgIndex.Load(store);
        Epoch needed = pgs.Newest;
        if (known is not null && known.Epoch > needed)
        {
            needed = known.Epoch;
        }

        while (true)
        {
            try
            {
                await VerifyHistoryWithLeaderAsync(stopping);

                (OsdMap newest, Epoch oldestAvailable) = await fetcher.FetchNewestAsync(known, stopping);
                if (newest.Epoch >= needed)
                {
                    return await FetchRequiredMapsAsync(pgs, known, newest, oldestAvailable, stopping);
                }

                // A monitor that has just started does not know yet how much of its log is committed. If it stays
                // behind, it has lost data.
                LogThrottled(() => logger.MonitorMapsOutdated(newest.Epoch, needed));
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

            await Task.Delay(RetryDelay, time, stopping);
        }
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
        OsdMap? known,
        OsdMap newest,
        Epoch oldestAvailable,
        CancellationToken stopping
    )
    {
        Epoch first = pgs.GetFirstNeededEpoch(newest.Epoch);
        if (first < oldestAvailable)
        {
            logger.TrimmedMapsSkipped(first, oldestAvailable);
            first = oldestAvailable;
        }

        IReadOnlyList<OsdMap> maps = [newest];
        if (first < newest.Epoch)
        {
            maps = await fetcher.FetchRangeAsync(first, newest.Epoch, known, stopping);
        }

        var byEpoch = maps.ToDictionary(static map => map.Epoch);
        foreach ((PgId pg, Epoch epoch) in pgs.GetLoadEpochs(first))
        {
            // The stored map cannot reveal this mismatch if the PG was imported into a new store.
            bool isStoredEpochAvailable = pgs[pg] >= first;
            if (isStoredEpochAvailable && !byEpoch[epoch].Pools.ContainsKey(pg.Pool))
            {
                throw new DivergentMapException(
                    $"pg {pg} was stored at epoch {epoch}, but the monitors' map {epoch} has no pool {pg.Pool}"
                );
            }
        }

        List<(PgId Pg, OsdMap Map)> stored = [];
        foreach ((PgId pg, Epoch epoch) in pgs.GetLoadEpochs(first))
        {
            stored.Add((pg, byEpoch[epoch]));
        }

        return new LoadResult(maps, stored);
    }

    /// <summary>The maps and PGs with which an OSD starts.</summary>
    /// <param name="Maps">All required maps, in order.</param>
    /// <param name="Stored">Each PG with the map at which it was stored, or the oldest available one after it.</param>
    public readonly record struct LoadResult(IReadOnlyList<OsdMap> Maps, IReadOnlyList<(PgId Pg, OsdMap Map)> Stored);
}
