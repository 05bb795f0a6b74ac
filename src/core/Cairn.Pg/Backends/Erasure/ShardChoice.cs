using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>Chooses the authoritative log and the acting set of an erasure-coded PG.</summary>
/// <remarks>
/// Among the shards of the latest activation, the oldest log wins. Each acknowledged write is in all of their logs. Any later write may be
/// on fewer than k shards, and has not been applied on any, so it can be discarded. Source: Ceph, <c>calc_ec_acting</c>.
/// </remarks>
internal static class ShardChoice
{
    /// <returns>Null if fewer than k shards can serve.</returns>
    public static ActingChoice? Calculate(IReadOnlyList<(PeerId Osd, PgInfo Info)> copies, PeerId whoami, Interval interval, Pool pool)
    {
        (Epoch Epoch, Epoch Interval) started = ActingChoice.GetMaxLastEpochStarted(copies);
        (PeerId authority, PgInfo? best) = copies.Where(c => !c.Info.IsIncomplete && c.Info.LastEpochStarted >= started.Epoch)
            .OrderBy(static c => c.Info.LastUpdate).ThenBy(static c => c.Info.LogTail).ThenBy(c => c.Osd != whoami)
            .ThenBy(static c => c.Osd)
            .FirstOrDefault();
        if (best is null)
        {
            return null;
        }

        // A shard outside the up set is only useful if it has data. It then serves until an empty successor has been backfilled.
        PeerId[] usable =
        [
            .. copies.Where(c => !c.Info.IsIncomplete && c.Info.IsContiguousWith(best.LogTail) && c.Info.LogTail <= best.LastUpdate)
                .Where(c => !c.Info.IsEmpty || interval.Up.Contains(c.Osd))
                .OrderBy(static c => c.Info.IsEmpty).ThenBy(c => !interval.Up.Contains(c.Osd)).ThenBy(c => !interval.Acting.Contains(c.Osd))
                .ThenByDescending(static c => c.Info.LastUpdate).ThenBy(static c => c.Osd).Select(static c => c.Osd),
        ];
        ImmutableArray<PeerId> acting =
        [
            .. Enumerable.Range(0, pool.Size).Select(static position => new ShardId(position))
                .Select(shard => usable.FirstOrDefault(copy => copy.Shard == shard, new PeerId(OsdId.None, shard))),
        ];
        return acting.Count(static copy => copy.IsValid) < pool.DataShards
            ? null
            : new ActingChoice(authority, acting, [.. interval.Up.Where(copy => copy.IsValid && !acting.Contains(copy))], started);
    }
}
