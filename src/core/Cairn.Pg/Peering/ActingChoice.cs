using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;

namespace Cairn.Pg.Peering;

/// <summary>The result of choosing the authoritative log and the acting set.</summary>
/// <param name="Authority">The OSD with the authoritative log, which all others adopt.</param>
/// <param name="Acting">The OSDs that can be recovered from the log, with the primary first.</param>
/// <param name="Backfill">The members of the up set that must be backfilled first, sorted.</param>
/// <param name="Started">
/// The newest known activation and its interval. A replica that adopts the log has every write that was acknowledged up
/// to then.
/// </param>
internal sealed record ActingChoice(
    PeerId Authority,
    ImmutableArray<PeerId> Acting,
    ImmutableSortedSet<PeerId> Backfill,
    (Epoch Epoch, Epoch Interval) Started
)
{
    /// <summary>
    /// Finds the replica with the authoritative log, which all others will adopt. It must be completely backfilled and
    /// have every acknowledged write. LastEpochStarted is the epoch in which a replica was last activated.
    /// </summary>
    /// <remarks>
    /// Source: Ceph, <c>find_best_info</c>. Unlike in Ceph, a replica with missing objects ranks below those of the
    /// same activation that have none. It may have only the log entry of a write, and if no replica has the data, that
    /// write was never acknowledged.
    /// </remarks>
    /// <returns>Null if no replica is eligible.</returns>
    public static PeerId? FindBestInfo(IReadOnlyList<(PeerId Osd, PgInfo Info)> copies, PeerId whoami)
    {
        // Only the replicas of the last activation show which writes may have been acknowledged.
        Epoch lastEpochStarted = GetMaxLastEpochStarted(copies).Epoch;
        var latestActivated = copies.Where(c => c.Info.LastEpochStarted >= lastEpochStarted).ToList();
        if (latestActivated.Count == 0)
        {
            return null;
        }

        // Each of them has every acknowledged write, so a log that ends before all of theirs may lack one.
        Eversion minLastUpdate = latestActivated.Min(static c => c.Info.LastUpdate);
        var eligible = copies.Where(c => !c.Info.IsIncomplete && c.Info.LastUpdate >= minLastUpdate).ToList();
        if (eligible.Count == 0)
        {
            return null;
        }

        var bestFirst = eligible
            .OrderByDescending(static c => c.Info.LastEpochStarted)
            .ThenByDescending(static c => c.Info.HasNoMissing)
            .ThenByDescending(static c => c.Info.LastUpdate)
            .ThenBy(static c => c.Info.LogTail)
            .ThenByDescending(c => c.Osd == whoami)
            .ThenBy(static c => c.Osd);
        return bestFirst.First().Osd;
    }

    /// <summary>
    /// Chooses the OSDs that serve a replicated PG (the acting set), and those that need a full copy (the backfill
    /// targets). The up set is where the map wants the PG to be.
    /// </summary>
    /// <param name="maxBehind">
    /// A replica that is behind by more changes than this does not become the primary yet, because clients would wait
    /// for each missing object.
    /// </param>
    /// <remarks>
    /// Source: Ceph, <c>calc_replicated_acting</c>. The primary is the up primary if it can serve, and otherwise the
    /// OSD with the authoritative log. The other members come from the up set, then the current acting set, then
    /// strays.
    /// </remarks>
    public static ActingChoice Calculate(
        PeerId authority,
        IReadOnlyList<(PeerId Osd, PgInfo Info)> copies,
        Interval interval,
        int size,
        int maxBehind = int.MaxValue
    )
    {
        var infos = copies.ToDictionary(static c => c.Osd, static c => c.Info);
        PgInfo best = infos[authority];
        HashSet<PeerId> withData = [.. copies.Where(static c => !c.Info.IsEmpty).Select(static c => c.Osd)];
        HashSet<PeerId> recoverable = [.. copies.Where(c => CanRecoverFromLog(c.Info, best)).Select(static c => c.Osd)];

        // The up primary is preferred, if it can serve.
        PgInfo? upPrimaryInfo = infos.GetValueOrDefault(interval.UpPrimary);
        PeerId primary = CanBePrimary(upPrimaryInfo, best, maxBehind) ? interval.UpPrimary : authority;
        var acting = new List<PeerId> { primary };

        // Empty replicas come last. If an OSD outside the up set is the primary, the up set has one member too many,
        // and an empty replica loses least by being backfilled outside the acting set.
        var upReplicas = interval.Up.Where(o => o.IsValid && o != primary).OrderByDescending(withData.Contains);
        ImmutableSortedSet<PeerId> backfill = AddToActingOrBackfill(acting, size, upReplicas, recoverable);

        // Any remaining places go to OSDs outside the up set that have a usable copy.
        foreach (PeerId osd in ListCandidatesOutsideUpSet(copies, interval))
        {
            bool isUsable = recoverable.Contains(osd) && withData.Contains(osd);
            if (isUsable && acting.Count < size && !acting.Contains(osd))
            {
                acting.Add(osd);
            }
        }

        return new ActingChoice(authority, [.. acting], backfill, GetMaxLastEpochStarted(copies));
    }

    /// <summary>Adds the replicas that can be recovered from the log to the acting set, while it has room.</summary>
    /// <returns>The other replicas, which must be backfilled.</returns>
    private static ImmutableSortedSet<PeerId> AddToActingOrBackfill(
        List<PeerId> acting,
        int size,
        IEnumerable<PeerId> replicas,
        HashSet<PeerId> recoverable
    )
    {
        var backfill = ImmutableSortedSet.CreateBuilder<PeerId>();
        foreach (PeerId osd in replicas)
        {
            if (acting.Count < size && recoverable.Contains(osd))
            {
                acting.Add(osd);
            }
            else
            {
                backfill.Add(osd);
            }
        }

        return backfill.ToImmutable();
    }

    /// <summary>Whether the chosen acting set is the one that the interval already has.</summary>
    public bool MatchesActingSet(Interval interval) => Matches(interval.Acting, interval.Primary);

    /// <summary>
    /// Returns the pg_temp to request from the monitor, which is empty if the up set can serve as it is.
    /// </summary>
    public ImmutableArray<PeerId> GetPgTemp(Interval interval) =>
        Matches(interval.Up, interval.UpPrimary) ? [] : Acting;

    /// <summary>Whether the chosen acting set is equivalent to an up or acting set with this primary.</summary>
    private bool Matches(ImmutableArray<PeerId> set, PeerId primary)
    {
        IEnumerable<PeerId> members = set.Where(static o => o.IsValid);

        // Each shard has its position, and any of them can be the primary.
        bool isSharded = Acting[0].Shard.IsValid;
        if (isSharded)
        {
            return Acting.Where(static o => o.IsValid).SequenceEqual(members);
        }

        // The order of replicas matters only for the primary.
        return primary == Acting[0] && Acting.Order().SequenceEqual(members.Order());
    }

    /// <param name="info">The replica's info, or null if it has not sent one.</param>
    private static bool CanBePrimary(PgInfo? info, PgInfo best, int maxBehind)
    {
        if (info is null || !CanRecoverFromLog(info, best))
        {
            return false;
        }

        if (info.IsEmpty && !best.IsEmpty)
        {
            return false;
        }

        return CountChangesBehind(info, best) <= maxBehind;
    }

    /// <summary>
    /// Lists the OSDs that could fill the rest of the acting set: its current members, then all copies with the newest
    /// first. An OSD can appear twice.
    /// </summary>
    private static IEnumerable<PeerId> ListCandidatesOutsideUpSet(
        IReadOnlyList<(PeerId Osd, PgInfo Info)> copies,
        Interval interval
    )
    {
        IEnumerable<PeerId> currentMembers = interval.Acting.Where(static o => o.IsValid);
        IEnumerable<PeerId> newestFirst = copies
            .OrderByDescending(static c => c.Info.LastUpdate)
            .ThenBy(static c => c.Osd)
            .Select(static c => c.Osd);
        return currentMembers.Concat(newestFirst).Where(o => !interval.Up.Contains(o));
    }

    /// <summary>
    /// Whether the replica's log overlaps the authoritative log, so that it can catch up by log-based recovery.
    /// </summary>
    private static bool CanRecoverFromLog(PgInfo info, PgInfo best) =>
        !info.IsIncomplete && info.IsContiguousWith(best.LogTail);

    private static long CountChangesBehind(PgInfo info, PgInfo best)
    {
        ulong appliedThrough = Math.Min(info.LastUpdate.Version, info.LastComplete.Version);
        return (long)best.LastUpdate.Version - (long)appliedThrough;
    }

    /// <summary>
    /// Returns the newest activation that any history records or that any fully backfilled copy has stored, and the
    /// first epoch of its interval.
    /// </summary>
    public static (Epoch Epoch, Epoch Interval) GetMaxLastEpochStarted(IReadOnlyList<(PeerId Osd, PgInfo Info)> copies)
    {
        List<(Epoch Epoch, Epoch Interval)> activations = [];
        foreach ((_, PgInfo info) in copies)
        {
            activations.Add((info.History.LastEpochStarted, info.History.LastIntervalStarted));
            if (!info.IsIncomplete)
            {
                activations.Add((info.LastEpochStarted, info.LastIntervalStarted));
            }
        }

        return activations.Max();
    }
}
