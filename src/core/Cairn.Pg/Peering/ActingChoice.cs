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
    /// <summary>Whether the choice gives up the activations after <see cref="Started"/>.</summary>
    public bool IsRollback { get; init; }

    /// <summary>Finds the replica with the authoritative log, which all others will adopt.</summary>
    /// <remarks>Source: Ceph, <c>find_best_info</c>, which uses missing objects only to break ties.</remarks>
    /// <returns>Null if no replica is eligible.</returns>
    public static PeerId? FindBestInfo(IReadOnlyList<(PeerId Osd, PgInfo Info)> copies, PeerId whoami)
    {
        List<(PeerId Osd, PgInfo Info)> eligible = ListEligibleAuthorities(copies);
        if (eligible.Count == 0)
        {
            return null;
        }

        var bestFirst = eligible
            // The replica that was activated last is preferred.
            .OrderByDescending(static c => c.Info.LastEpochStarted)
            // A replica with missing objects may have logged a write whose data no replica has.
            .ThenByDescending(static c => c.Info.HasNoMissing)
            .ThenByDescending(static c => c.Info.LastUpdate)
            // A log that reaches further back lets more replicas catch up without a full copy.
            .ThenBy(static c => c.Info.LogTail)
            // This OSD need not fetch its own log, and the ID breaks any remaining tie.
            .ThenByDescending(c => c.Osd == whoami)
            .ThenBy(static c => c.Osd);
        return bestFirst.First().Osd;
    }

    /// <summary>Lists the replicas that are completely backfilled and have every acknowledged write.</summary>
    private static List<(PeerId Osd, PgInfo Info)> ListEligibleAuthorities(
        IReadOnlyList<(PeerId Osd, PgInfo Info)> copies
    )
    {
        // Only the replicas of the last activation show which writes may have been acknowledged.
        Epoch lastEpochStarted = GetMaxLastEpochStarted(copies).Epoch;
        var latestActivated = copies.Where(c => c.Info.LastEpochStarted >= lastEpochStarted).ToList();
        if (latestActivated.Count == 0)
        {
            return [];
        }

        // Each of them has every acknowledged write, so any replica whose log ends before all of theirs may lack one.
        Eversion minLastUpdate = latestActivated.Min(static c => c.Info.LastUpdate);
        return copies.Where(c => !c.Info.IsIncomplete && c.Info.LastUpdate >= minLastUpdate).ToList();
    }

    /// <summary>
    /// Chooses the OSDs that serve a replicated PG (the acting set), and those that need a full copy (the backfill
    /// targets). The up set is where the map wants the PG to be, so its OSDs are preferred.
    /// </summary>
    /// <param name="authority">The OSD with the authoritative log.</param>
    /// <param name="maxBehind">
    /// A replica that is behind by more changes than this does not become the primary yet, because clients would wait
    /// for each missing object.
    /// </param>
    /// <remarks>Source: Ceph, <c>calc_replicated_acting</c>.</remarks>
    public static ActingChoice Calculate(
        PeerId authority,
        IReadOnlyList<(PeerId Osd, PgInfo Info)> copies,
        Interval interval,
        int size,
        int maxBehind = int.MaxValue
    )
    {
        var known = new KnownCopies(copies, authority);

        // The map's preferred primary is chosen only if it can catch up from the log and is not too far behind.
        PeerId primary = known.CanBePrimary(interval.UpPrimary, maxBehind) ? interval.UpPrimary : authority;
        List<PeerId> acting = [primary];

        // Each other OSD of the up set serves now if there is room and it can catch up from the log, or else is
        // backfilled.
        var backfill = ImmutableSortedSet.CreateBuilder<PeerId>();
        foreach (PeerId osd in ListUpReplicas(interval, primary, known))
        {
            if (acting.Count < size && known.CanRecoverFromLog(osd))
            {
                acting.Add(osd);
            }
            else
            {
                backfill.Add(osd);
            }
        }

        // Any remaining places go to OSDs outside the up set that have data and can catch up from the log.
        IEnumerable<PeerId> usable = ListCandidatesOutsideUpSet(copies, interval).Where(known.IsUsable);
        PeerId[] substitutes = [.. usable.Except(acting).Take(size - acting.Count)];
        acting.AddRange(substitutes);

        return new ActingChoice(authority, [.. acting], backfill.ToImmutable(), GetMaxLastEpochStarted(copies));
    }

    /// <summary>
    /// Lists the up set without the primary, with the empty replicas last. A primary from outside the up set takes the
    /// place of one of them in the acting set, and an empty replica loses least by being backfilled instead.
    /// </summary>
    private static IEnumerable<PeerId> ListUpReplicas(Interval interval, PeerId primary, KnownCopies known) =>
        interval.Up.Where(o => o.IsValid && o != primary).OrderByDescending(known.HasData);

    /// <summary>
    /// Replaces a slow primary with a replica that is not slow, and that is up to date if possible. The map passes over
    /// a slow OSD in a <c>pg_temp</c> entry, so a PG that asked for one as its primary would wait forever.
    /// </summary>
    /// <remarks>Every member can catch up from the log, so one that is far behind only delays requests.</remarks>
    public ActingChoice AvoidSlowPrimary(OsdMap map, IReadOnlyList<(PeerId Osd, PgInfo Info)> copies, int maxBehind)
    {
        if (!map.IsSlow(Acting[0].Osd))
        {
            return this;
        }

        var known = new KnownCopies(copies, Authority);
        PeerId primary = Acting
            .Where(replica => !map.IsSlow(replica.Osd))
            .OrderByDescending(replica => known.CanBePrimary(replica, maxBehind))
            .FirstOrDefault(Acting[0]);
        return this with { Acting = [primary, .. Acting.Remove(primary)] };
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

    /// <summary>Compares the copies with the authoritative one. An OSD that has sent no info has no copy.</summary>
    private sealed class KnownCopies
    {
        private readonly Dictionary<PeerId, PgInfo> _infos;
        private readonly PgInfo _best;

        public KnownCopies(IReadOnlyList<(PeerId Osd, PgInfo Info)> copies, PeerId authority)
        {
            _infos = copies.ToDictionary(static c => c.Osd, static c => c.Info);
            _best = _infos[authority];
        }

        public bool HasData(PeerId osd) => _infos.TryGetValue(osd, out PgInfo? info) && !info.IsEmpty;

        /// <summary>
        /// Whether the replica's log overlaps the authoritative log, so that it can catch up by log-based recovery.
        /// </summary>
        public bool CanRecoverFromLog(PeerId osd) =>
            _infos.TryGetValue(osd, out PgInfo? info) && !info.IsIncomplete && info.IsContiguousWith(_best.LogTail);

        public bool IsUsable(PeerId osd) => CanRecoverFromLog(osd) && HasData(osd);

        public bool CanBePrimary(PeerId osd, int maxBehind)
        {
            if (!CanRecoverFromLog(osd))
            {
                return false;
            }

            PgInfo info = _infos[osd];
            if (info.IsEmpty && !_best.IsEmpty)
            {
                return false;
            }

            return CountChangesBehind(info) <= maxBehind;
        }

        private long CountChangesBehind(PgInfo info)
        {
            ulong appliedThrough = Math.Min(info.LastUpdate.Version, info.LastComplete.Version);
            return (long)_best.LastUpdate.Version - (long)appliedThrough;
        }
    }
}
