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
    /// <param name="copies">The known copies of the PG, with their infos.</param>
    /// <param name="whoami">This copy, which is preferred among those with equal logs.</param>
    /// <param name="interval">The current interval.</param>
    /// <param name="pool">The PG's pool.</param>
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
        List<(PeerId Osd, PgInfo Info)> current = copies
            .Where(c => !c.Info.IsIncomplete && c.Info.LastEpochStarted >= started.Epoch)
            .ToList();

        // A commit point counts only if it belongs to the latest activation, and is final only once that interval has
        // ended.
        Eversion? lastAcknowledged = null;
        if (commitPoint is { } point && point.Interval == started.Interval && point.Interval < interval.Since)
        {
            lastAcknowledged = point.Version;
        }

        Eversion kept = FindNewestWriteToKeep(current, pool.MinSize, applied, lastAcknowledged);
        List<(PeerId Osd, PgInfo Info)> eligible = current.FindAll(c => c.Info.LastUpdate >= kept);
        if (eligible.Count == 0)
        {
            return null;
        }

        (PeerId authority, PgInfo authoritativeInfo) = FindOldestLog(eligible, whoami);
        List<(PeerId Osd, PgInfo Info)> usable = RankUsableCopies(copies, authoritativeInfo, interval);
        var candidates = new PeerId[pool.Size][];
        for (int position = 0; position < pool.Size; position++)
        {
            candidates[position] = ListCandidates(usable, new ShardId(position));
        }

        ImmutableArray<PeerId> acting = Spread(candidates);
        if (acting.Count(static copy => copy.IsValid) < pool.DataShards)
        {
            return null;
        }

        ImmutableSortedSet<PeerId> backfill = [.. interval.Up.Where(copy => copy.IsValid && !acting.Contains(copy))];
        return new ActingChoice(authority, acting, backfill, started);
    }

    /// <summary>
    /// An applied write cannot be discarded. A write that min_size shards have is as durable as one that a degraded PG
    /// acknowledges, and keeping it has the same result as if the other shards had started later. But its object then
    /// has less redundancy until those shards are recovered, so it is kept only if it may have been acknowledged.
    /// </summary>
    private static Eversion FindNewestWriteToKeep(
        List<(PeerId Osd, PgInfo Info)> current,
        int minSize,
        Eversion applied,
        Eversion? lastAcknowledged
    )
    {
        Eversion kept = Eversion.Zero;
        foreach ((_, PgInfo info) in current)
        {
            if (info.LastUpdate > kept && CountIndependentShards(current, info.LastUpdate) >= minSize)
            {
                kept = info.LastUpdate;
            }
        }

        if (lastAcknowledged is { } limit && limit < kept)
        {
            kept = limit;
        }

        if (applied > kept && current.Exists(c => c.Info.LastUpdate >= applied))
        {
            return applied;
        }

        return kept;
    }

    /// <summary>
    /// Counts the copies that are complete up to a version: their different shards or their different OSDs, whichever
    /// are fewer.
    /// </summary>
    private static int CountIndependentShards(List<(PeerId Osd, PgInfo Info)> copies, Eversion version)
    {
        HashSet<ShardId> shards = [];
        HashSet<OsdId> osds = [];
        foreach ((PeerId copy, PgInfo info) in copies)
        {
            if (info.LastComplete >= version)
            {
                shards.Add(copy.Shard);
                osds.Add(copy.Osd);
            }
        }

        return Math.Min(shards.Count, osds.Count);
    }

    /// <summary>Finds the log that ends first. Among equals, it prefers the longer log, and then this copy.</summary>
    private static (PeerId Osd, PgInfo Info) FindOldestLog(List<(PeerId Osd, PgInfo Info)> copies, PeerId whoami)
    {
        return copies
            .OrderBy(static c => c.Info.LastUpdate)
            .ThenBy(static c => c.Info.LogTail)
            .ThenByDescending(c => c.Osd == whoami)
            .ThenBy(static c => c.Osd)
            .First();
    }

    /// <summary>
    /// Lists the copies that can join the acting set, best first. It prefers those with data, then members of the up
    /// set, then members of the current acting set, and then newer logs.
    /// </summary>
    private static List<(PeerId Osd, PgInfo Info)> RankUsableCopies(
        IReadOnlyList<(PeerId Osd, PgInfo Info)> copies,
        PgInfo authoritative,
        Interval interval
    )
    {
        return copies
            .Where(c => IsUsable(c.Osd, c.Info, authoritative, interval))
            .OrderBy(static c => c.Info.IsEmpty)
            .ThenByDescending(c => interval.Up.Contains(c.Osd))
            .ThenByDescending(c => interval.Acting.Contains(c.Osd))
            .ThenByDescending(static c => c.Info.LastUpdate)
            .ThenBy(static c => c.Osd)
            .ToList();
    }

    private static bool IsUsable(PeerId copy, PgInfo info, PgInfo authoritative, Interval interval)
    {
        if (info.IsIncomplete)
        {
            return false;
        }

        bool logsOverlap = info.IsContiguousWith(authoritative.LogTail) && info.LogTail <= authoritative.LastUpdate;
        if (!logsOverlap)
        {
            return false;
        }

        // A shard outside the up set is only useful if it has data. It then serves until an empty successor has been
        // backfilled.
        return !info.IsEmpty || interval.Up.Contains(copy);
    }

    /// <summary>Lists the copies of one shard, best first. Empty copies are left out if any copy has data.</summary>
    private static PeerId[] ListCandidates(List<(PeerId Osd, PgInfo Info)> usable, ShardId shard)
    {
        List<(PeerId Osd, PgInfo Info)> copies = usable.FindAll(c => c.Osd.Shard == shard);
        if (copies.Exists(static c => !c.Info.IsEmpty))
        {
            copies.RemoveAll(static c => c.Info.IsEmpty);
        }

        return [.. copies.Select(static c => c.Osd)];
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
        for (int position = 0; position < candidates.Length; position++)
        {
            TryMatch(candidates, position, matched, tried: []);
        }

        var acting = new PeerId[candidates.Length];
        for (int position = 0; position < candidates.Length; position++)
        {
            // A position without an OSD of its own gets its best copy, or stays vacant if it has no copy.
            PeerId vacant = new(OsdId.None, new ShardId(position));
            PeerId fallback = candidates[position].FirstOrDefault(vacant);
            acting[position] = candidates[position].FirstOrDefault(matched.ContainsValue, fallback);
        }

        return [.. acting];
    }

    /// <summary>Gives a position an OSD of its own, and moves other positions to other OSDs if necessary.</summary>
    /// <returns>False if that is impossible.</returns>
    private static bool TryMatch(
        PeerId[][] candidates,
        int position,
        Dictionary<OsdId, PeerId> matched,
        HashSet<OsdId> tried
    )
    {
        foreach (PeerId copy in candidates[position])
        {
            if (!tried.Add(copy.Osd))
            {
                continue;
            }

            if (matched.TryGetValue(copy.Osd, out PeerId occupant))
            {
                bool hasMoved = TryMatch(candidates, occupant.Shard.Value, matched, tried);
                if (!hasMoved)
                {
                    continue;
                }
            }

            matched[copy.Osd] = copy;
            return true;
        }

        return false;
    }
}
