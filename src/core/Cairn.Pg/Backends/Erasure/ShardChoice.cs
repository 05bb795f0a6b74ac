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
    /// <summary>
    /// Decides how an erasure-coded PG resumes after its OSDs have changed: whose log of writes is authoritative, which
    /// copy serves each shard (the acting set), and which copies must be filled from scratch (backfilled).
    /// </summary>
    /// <param name="copies">The known copies of the PG, with their infos.</param>
    /// <param name="whoami">This copy, which is preferred among those with equal logs.</param>
    /// <param name="interval">The current period with an unchanged set of OSDs.</param>
    /// <param name="pool">The PG's pool.</param>
    /// <param name="applied">The newest write that any shard is known to have applied to its data.</param>
    /// <param name="commitPoint">The newest write that a primary is known to have committed, or null.</param>
    /// <returns>Null if no log can be authoritative, or if too few shards are left to decode the data.</returns>
    public static ActingChoice? Calculate(
        IReadOnlyList<(PeerId Osd, PgInfo Info)> copies,
        PeerId whoami,
        Interval interval,
        Pool pool,
        Eversion applied,
        CommitPoint? commitPoint
    )
    {
        // The authoritative log must be from the last time that the PG was active. It must reach newestToKeep, which
        // covers the durable writes that may have been acknowledged, and the applied ones if some log still has them.
        (Epoch activatedIn, Epoch activeIntervalStart) = ActingChoice.GetMaxLastEpochStarted(copies);
        List<(PeerId Osd, PgInfo Info)> lastActive = ListCompleteCopiesActiveIn(copies, activatedIn);
        Eversion acknowledgedLimit = GetAcknowledgedLimit(commitPoint, activeIntervalStart, interval);
        Eversion newestToKeep = FindNewestWriteToKeep(lastActive, pool.MinSize, applied, acknowledgedLimit);
        List<(PeerId Osd, PgInfo Info)> eligible = lastActive.FindAll(c => c.Info.LastUpdate >= newestToKeep);
        if (eligible.Count == 0)
        {
            return null;
        }

        // Every eligible log has those writes. The oldest wins, because later writes may be on too few shards to
        // decode.
        (PeerId authority, PgInfo authoritativeInfo) = FindOldestLog(eligible, whoami);

        List<(PeerId Osd, PgInfo Info)> usable = RankUsableCopies(copies, authoritativeInfo, interval);
        ImmutableArray<PeerId> acting = ChooseActingSet(usable, pool.Size);
        int availableShards = acting.Count(static copy => copy.IsValid);
        if (availableShards < pool.DataShards)
        {
            return null;
        }

        ImmutableSortedSet<PeerId> backfill = ChooseBackfillTargets(interval.Up, acting);
        return new ActingChoice(authority, acting, backfill, (activatedIn, activeIntervalStart));
    }

    /// <summary>Returns the copies of the up set that do not serve yet, unless filling them would be useless.</summary>
    private static ImmutableSortedSet<PeerId> ChooseBackfillTargets(
        ImmutableArray<PeerId> up,
        ImmutableArray<PeerId> acting
    )
    {
        // If too few OSDs remain, CRUSH may give them other positions. The PG cannot drop any shard before it has a
        // full set, so they would hold two shards each, which adds no redundancy.
        PeerId[] placed = [.. up.Where(static copy => copy.IsValid)];
        bool hasVacancy = placed.Length < up.Length;
        bool addsOsd = placed.Any(copy => !acting.Any(member => member.Osd == copy.Osd));
        if (hasVacancy && !addsOsd)
        {
            return [];
        }

        return [.. placed.Except(acting)];
    }

    /// <summary>Lists the copies that are complete, and took part when the PG became active in an epoch.</summary>
    private static List<(PeerId Osd, PgInfo Info)> ListCompleteCopiesActiveIn(
        IReadOnlyList<(PeerId Osd, PgInfo Info)> copies,
        Epoch activatedIn
    ) => [.. copies.Where(c => !c.Info.IsIncomplete && c.Info.LastEpochStarted >= activatedIn)];

    /// <summary>
    /// Returns the newest write that the latest activation can have acknowledged. That may be any write, unless a
    /// commit point belongs to that activation and is final, because its interval has ended.
    /// </summary>
    public static Eversion GetAcknowledgedLimit(CommitPoint? commitPoint, Epoch activeIntervalStart, Interval current)
    {
        if (commitPoint is { } point && point.Interval == activeIntervalStart && point.Interval < current.Since)
        {
            return point.Version;
        }

        return Eversion.Max;
    }

    /// <summary>Picks a copy for each position from the usable ones, which are ranked best first.</summary>
    private static ImmutableArray<PeerId> ChooseActingSet(List<(PeerId Osd, PgInfo Info)> usable, int poolSize)
    {
        var candidates = new PeerId[poolSize][];
        for (int position = 0; position < poolSize; position++)
        {
            candidates[position] = ListCandidates(usable, new ShardId(position));
        }

        return Spread(candidates);
    }

    /// <summary>
    /// Returns the newest write that must survive when the shards agree on one log. A shard first logs a write, which
    /// can then still be discarded, and later applies it to its data, which cannot be undone.
    /// </summary>
    /// <param name="copies">The complete copies from the last time that the PG was active.</param>
    /// <param name="minSize">The number of shards on which a write counts as durable.</param>
    /// <param name="applied">The newest write that any shard is known to have applied.</param>
    /// <param name="acknowledgedLimit">No write after this one has been acknowledged to a client.</param>
    private static Eversion FindNewestWriteToKeep(
        List<(PeerId Osd, PgInfo Info)> copies,
        int minSize,
        Eversion applied,
        Eversion acknowledgedLimit
    )
    {
        // A durable write is kept only if a client may rely on it, because the shards that lack it must be recovered.
        Eversion durable = FindNewestWriteOnEnoughShards(copies, minSize);
        Eversion neededByClients = Older(durable, acknowledgedLimit);

        // An applied write is kept as well, provided that some log still has it.
        bool isAppliedWriteLogged = copies.Exists(c => c.Info.LastUpdate >= applied);
        return isAppliedWriteLogged ? Newer(neededByClients, applied) : neededByClients;
    }

    private static Eversion Older(Eversion a, Eversion b) => b < a ? b : a;

    private static Eversion Newer(Eversion a, Eversion b) => b > a ? b : a;

    /// <summary>Returns the newest write that at least min_size shards have, or zero if there is none.</summary>
    private static Eversion FindNewestWriteOnEnoughShards(List<(PeerId Osd, PgInfo Info)> copies, int minSize)
    {
        // A write that min_size shards have is as durable as one that a degraded PG acknowledges, and keeping it has
        // the same result as if the other shards had started later.
        Eversion kept = Eversion.Zero;
        foreach ((_, PgInfo info) in copies)
        {
            if (info.LastUpdate > kept && CountIndependentShards(copies, info.LastUpdate) >= minSize)
            {
                kept = info.LastUpdate;
            }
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

    /// <summary>
    /// Gives a shard position an OSD of its own, and moves other positions to other OSDs if necessary. This is the
    /// augmenting-path search of bipartite matching.
    /// </summary>
    /// <param name="candidates">For each position, its copies, best first.</param>
    /// <param name="position">The position to fill. It equals the number of its shard.</param>
    /// <param name="matched">The copy that each OSD has been chosen for so far. It is updated on success.</param>
    /// <param name="tried">The OSDs that this search has visited, which keeps it from running in circles.</param>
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

            // If the OSD already serves another position (the occupant's shard number), that position must get another
            // OSD.
            if (matched.TryGetValue(copy.Osd, out PeerId occupant))
            {
                bool hasMoved = TryMatch(candidates, occupant.Shard.Value, matched, tried);
                if (!hasMoved)
                {
                    continue;
                }
            }

            // Any previous occupant now has another OSD, so its entry can be overwritten.
            matched[copy.Osd] = copy;
            return true;
        }

        return false;
    }
}
