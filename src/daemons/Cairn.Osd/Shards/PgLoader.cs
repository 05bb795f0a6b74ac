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

/// <summary>Finds out at startup which PGs the store holds, and fetches the maps that they have missed.</summary>
/// <param name="askLeader">
/// Tells the leading monitor which map this OSD has, and returns the reason, if any, not to trust the monitors' maps. Without this check,
/// an OSD that was away could follow monitors restored from an older copy. Its history would then diverge from that of the other OSDs for
/// good.
/// </param>
internal sealed class PgLoader(
    IObjectStore store, MapFetcher fetcher, Func<CancellationToken, Task<string>> askLeader, TimeProvider time, ILogger logger)
{
    private static readonly TimeSpan BehindDelay = TimeSpan.FromMilliseconds(200);

    private readonly Reminder _waiting = new();

    /// <summary>Waits until the monitors have the maps that this OSD has seen, and continue that history. There is no time limit.</summary>
    /// <param name="known">The newest map that this OSD had.</param>
    /// <returns>All maps needed, in order, and each PG with the map it was stored at, or the oldest kept since.</returns>
    public async Task<(IReadOnlyList<OsdMap> Maps, IReadOnlyList<(PgId Pg, OsdMap Map)> Stored)> FindAsync(
        OsdMap? known, CancellationToken stopping)
    {
        StoredPgs pgs = StoredPgs.Find(store);
        Epoch needed = known is null || pgs.Newest > known.Epoch ? pgs.Newest : known.Epoch;
        while (true)
        {
            try
            {
                if (await askLeader(stopping) is { Length: > 0 } lost)
                {
                    fetcher.AskAnother(); // Two monitors may be leading if one was promoted.
                    throw new ForeignMapException(lost);
                }

                (OsdMap newest, Epoch oldestKept) = await fetcher.FetchNewestAsync(known, stopping);
                if (newest.Epoch >= needed)
                {
                    return await LoadAsync(pgs, known, newest, oldestKept, stopping);
                }

                // A monitor that has just started does not know yet how much of its log is committed. If it stays behind, it has lost data.
                if (_waiting.IsDue(time))
                {
                    logger.MonitorsBehind(newest.Epoch, needed);
                }
            }
            catch (ForeignMapException e)
            {
                if (_waiting.IsDue(time))
                {
                    logger.MonitorsForeign(e.Message);
                }
            }
            catch (MonitorException e) when (e.Status is StatusCode.Unavailable or StatusCode.NotFound or StatusCode.PermissionDenied)
            {
                // There is no leader, maps were trimmed just now, or the monitors have not heard of this OSD yet, or not any more.
                if (_waiting.IsDue(time))
                {
                    logger.WaitingForMonitors(e.Message);
                }
            }

            await Task.Delay(BehindDelay, time, stopping);
        }
    }

    private async Task<(IReadOnlyList<OsdMap> Maps, IReadOnlyList<(PgId Pg, OsdMap Map)> Stored)> LoadAsync(
        StoredPgs pgs, OsdMap? known, OsdMap newest, Epoch oldestKept, CancellationToken stopping)
    {
        Epoch first = pgs.FirstNeeded(newest.Epoch);
        if (first < oldestKept)
        {
            logger.MapGap(first, oldestKept);
            first = oldestKept;
        }

        IReadOnlyList<OsdMap> maps = first >= newest.Epoch ? [newest] : await fetcher.FetchRangeAsync(first, newest.Epoch, known, stopping);
        var byEpoch = maps.ToDictionary(static m => m.Epoch);
        foreach ((PgId pg, Epoch at) in pgs.From(first))
        {
            // This only happens with a store from an older version, which has no stored map to reveal the mismatch earlier.
            if (pgs[pg] >= first && !byEpoch[at].Pools.ContainsKey(pg.Pool))
            {
                throw new ForeignMapException($"pg {pg} was stored in {at}, and map {at} of the monitors has no such pool");
            }
        }

        return (maps, [.. pgs.From(first).Select(p => (p.Pg, byEpoch[p.At]))]);
    }
}
