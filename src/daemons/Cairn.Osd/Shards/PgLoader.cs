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
    /// <returns>
    /// All required maps in order, and each PG with the map at which it was stored, or the oldest available one after
    /// it.
    /// </returns>
    public async Task<(IReadOnlyList<OsdMap> Maps, IReadOnlyList<(PgId Pg, OsdMap Map)> Stored)> LoadPgsAndMapsAsync(
        OsdMap? known,
        CancellationToken stopping
    )
    {
        StoredPgIndex pgs = StoredPgIndex.Load(store);
        Epoch needed = known is null || pgs.Newest > known.Epoch ? pgs.Newest : known.Epoch;
        while (true)
        {
            try
            {
                if (await checkWithLeader(stopping) is { Length: > 0 } lost)
                {
                    fetcher.SwitchMonitor(); // There may be two leaders if a monitor was promoted.
                    throw new DivergentMapException(lost);
                }

                (OsdMap newest, Epoch oldestAvailable) = await fetcher.FetchNewestAsync(known, stopping);
                if (newest.Epoch >= needed)
                {
                    return await FetchRequiredMapsAsync(pgs, known, newest, oldestAvailable, stopping);
                }

                // A monitor that has just started does not know yet how much of its log is committed. If it stays
                // behind, it has lost data.
                if (_logThrottle.ShouldLog(time))
                {
                    logger.MonitorMapsOutdated(newest.Epoch, needed);
                }
            }
            catch (DivergentMapException e)
            {
                if (_logThrottle.ShouldLog(time))
                {
                    logger.MapHistoryDiverged(e.Message);
                }
            }
            catch (MonitorException e)
                when (e.Status is StatusCode.Unavailable or StatusCode.NotFound or StatusCode.PermissionDenied)
            {
                // There is no leader, the maps were just trimmed, or the monitors do not know this OSD yet or any
                // longer.
                if (_logThrottle.ShouldLog(time))
                {
                    logger.WaitingForMonitors(e.Message);
                }
            }

            await Task.Delay(RetryDelay, time, stopping);
        }
    }

    private async Task<(
        IReadOnlyList<OsdMap> Maps,
        IReadOnlyList<(PgId Pg, OsdMap Map)> Stored
    )> FetchRequiredMapsAsync(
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

        IReadOnlyList<OsdMap> maps =
            first >= newest.Epoch ? [newest] : await fetcher.FetchRangeAsync(first, newest.Epoch, known, stopping);
        var byEpoch = maps.ToDictionary(static m => m.Epoch);
        foreach ((PgId pg, Epoch at) in pgs.GetLoadEpochs(first))
        {
            // The stored map cannot reveal this mismatch if the PG was imported into a new store.
            if (pgs[pg] >= first && !byEpoch[at].Pools.ContainsKey(pg.Pool))
            {
                throw new DivergentMapException(
                    $"pg {pg} was stored at epoch {at}, but the monitors' map {at} has no pool {pg.Pool}"
                );
            }
        }

        return (maps, [.. pgs.GetLoadEpochs(first).Select(p => (p.Pg, byEpoch[p.At]))]);
    }
}
