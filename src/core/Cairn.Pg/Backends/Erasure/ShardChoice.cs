using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>Chooses the authoritative log and the acting set of an erasure-coded PG.</summary>
/// <remarks>
/// Among the shards of the latest activation, the oldest log wins. Each acknowledged write is in all of their logs. Any
/// later write may be on fewer than k shards, and has not been applied on any, so it can be discarded. Source: Ceph,
/// <c>calc_ec_acting</c>. Unlike in Ceph, a log is passed over if it ends before a write that must be kept, because its
/// disk may have lost acknowledged writes.
/// </remarks>
internal static class ShardChoice
{
    /// <param name="applied">The newest write that any shard is known to have applied.</param>
    /// <param name="commitPoint">The commit point of the latest interval for which it is known, if any.</param>
    /// <returns>Null if fewer than k shards can serve.</returns>
    public static ActingChoice? Calculate(
        IReadOnlyList<(PeerId Osd, PgInfo Info)> copies,
        PeerId whoami,
        Interval interval,
        Pool pool,
        Eversion applied,
        CommitPoint? commitPoint
    )
    {
        (Epoch Epoch, Epoch Interval) started = ActingChoice.GetMaxLastEpochStarted(copies);
        (PeerId Osd, PgInfo Info)[] current =
        [
            .. copies.Where(c => !c.Info.IsIncomplete && c.Info.LastEpochStarted >= started.Epoch),
        ];

        // A commit point counts only if it belongs to the latest activation, and is final only once that interval has
        // ended.
        Eversion? lastAcknowledged = null;
        if (commitPoint is { } point && point.Interval == started.Interval && point.Interval < interval.Since)
        {
            lastAcknowledged = point.Version;
        }

        Eversion kept = FindNewestWriteToKeep(current, pool.MinSize, applied, lastAcknowledged);
        (PeerId authority, PgInfo? best) = current
            .Where(c => c.Info.LastUpdate >= kept)
            .OrderBy(static c => c.Info.LastUpdate)
            .ThenBy(static c => c.Info.LogTail)
            .ThenBy(c => c.Osd != whoami)
            .ThenBy(static c => c.Osd)
            .FirstOrDefault();
        if (best is null)
        {
            return null;
        }

        // A shard outside the up set is only useful if it has data. It then serves until an empty successor has been
        // backfilled.
        ILookup<ShardId, (PeerId Osd, PgInfo Info)> usable = copies
            .Where(c =>
                !c.Info.IsIncomplete && c.Info.IsContiguousWith(best.LogTail) && c.Info.LogTail <= best.LastUpdate
            )
            .Where(c => !c.Info.IsEmpty || interval.Up.Contains(c.Osd))
            .OrderBy(static c => c.Info.IsEmpty)
            .ThenBy(c => !interval.Up.Contains(c.Osd))
            .ThenBy(c => !interval.Acting.Contains(c.Osd))
            .ThenByDescending(static c => c.Info.LastUpdate)
            .ThenBy(static c => c.Osd)
            .ToLookup(static c => c.Osd.Shard);
        ImmutableArray<PeerId> acting = Spread([
            .. Enumerable
                .Range(0, pool.Size)
                .Select(position => usable[new ShardId(position)].ToArray())
                .Select(static own =>
                    own.Where(c => c.Info.IsEmpty == own[0].Info.IsEmpty).Select(static c => c.Osd).ToArray()
                ),
        ]);
        return acting.Count(static copy => copy.IsValid) < pool.DataShards
            ? null
            : new ActingChoice(
                authority,
                acting,
                [.. interval.Up.Where(copy => copy.IsValid && !acting.Contains(copy))],
                started
            );
    }

    /// <summary>
    /// An applied write cannot be discarded. A write that min_size shards have is as durable as one that a degraded PG
    /// acknowledges, and keeping it has the same result as if the other shards had started later. But its object then
    /// has less redundancy until those shards are recovered, so it is kept only if it may have been acknowledged.
    /// </summary>
    private static Eversion FindNewestWriteToKeep(
        (PeerId Osd, PgInfo Info)[] current,
        int minSize,
        Eversion applied,
        Eversion? lastAcknowledged
    )
    {
        bool IsDurable(Eversion version) =>
            current.Where(c => c.Info.LastComplete >= version).Select(static c => c.Osd).ToList() is var all
            && Math.Min(all.DistinctBy(static c => c.Shard).Count(), all.DistinctBy(static c => c.Osd).Count())
                >= minSize;

        Eversion kept = current.Select(static c => c.Info.LastUpdate).Where(IsDurable).Append(Eversion.Zero).Max();
        if (lastAcknowledged is { } limit && limit < kept)
        {
            kept = limit;
        }

        if (applied > kept && current.Any(c => c.Info.LastUpdate >= applied))
        {
            return applied;
        }

        return kept;
    }

    /// <summary>
    /// Picks a copy of each shard, on as many different OSDs as possible. When CRUSH gives an OSD another position,
    /// that OSD has two shards for a while, and would take both with it if it failed. This is a maximum bipartite
    /// matching, found by augmenting paths.
    /// </summary>
    /// <param name="candidates">For each position, its copies, best first.</param>
    private static ImmutableArray<PeerId> Spread(PeerId[][] candidates)
    {
        Dictionary<OsdId, PeerId> matched = [];
        bool TryMatch(int position, HashSet<OsdId> tried)
        {
            foreach (PeerId copy in candidates[position])
            {
                if (
                    tried.Add(copy.Osd)
                    && (!matched.TryGetValue(copy.Osd, out PeerId other) || TryMatch(other.Shard.Value, tried))
                )
                {
                    matched[copy.Osd] = copy;
                    return true;
                }
            }

            return false;
        }

        for (int position = 0; position < candidates.Length; position++)
        {
            TryMatch(position, []);
        }

        return
        [
            .. candidates.Select(
                (own, position) =>
                    own.OrderBy(copy => !matched.ContainsValue(copy))
                        .FirstOrDefault(new PeerId(OsdId.None, new ShardId(position)))
            ),
        ];
    }
}
