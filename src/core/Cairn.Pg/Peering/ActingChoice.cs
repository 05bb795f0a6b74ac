using System.Collections.Immutable;
using Cairn.Maps;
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
    /// <remarks>
    /// Source: Ceph, <c>find_best_info</c>. The replicas of the last activation bound what may have been acknowledged.
    /// A replica behind that bound is not eligible, and neither is one whose backfill is incomplete. Among the rest we
    /// prefer the later activation, then the newer last_update, then the longer log, then this OSD. Unlike in Ceph, a
    /// replica with missing objects ranks below replicas of the same activation that have none, because for a write to
    /// a missing object it has only the log entry. If that were the only trace of the write, no replica would have the
    /// data that the log describes; such a write was never acknowledged.
    /// </remarks>
    /// <returns>Null if no replica is eligible.</returns>
    public static PeerId? FindBestInfo(IReadOnlyList<(PeerId Osd, PgInfo Info)> copies, PeerId whoami)
    {
        Epoch lastEpochStarted = GetMaxLastEpochStarted(copies).Epoch;
        var bounds = copies
            .Where(c => c.Info.LastEpochStarted >= lastEpochStarted)
            .Select(static c => c.Info.LastUpdate)
            .ToList();
        if (bounds.Count == 0)
        {
            return null;
        }

        var eligible = copies.Where(c => !c.Info.IsIncomplete && c.Info.LastUpdate >= bounds.Min()).ToList();
        return eligible.Count == 0
            ? null
            : eligible
                .OrderByDescending(static c => c.Info.LastEpochStarted)
                .ThenByDescending(static c => c.Info.HasNoMissing)
                .ThenByDescending(static c => c.Info.LastUpdate)
                .ThenBy(static c => c.Info.LogTail)
                .ThenBy(c => c.Osd == whoami ? 0 : 1)
                .ThenBy(static c => c.Osd)
                .First()
                .Osd;
    }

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
        PeerId primary =
            infos.TryGetValue(interval.UpPrimary, out PgInfo? up)
            && CanRecoverFromLog(up, best)
            && (!up.IsEmpty || best.IsEmpty)
            && CountChangesBehind(up, best) <= maxBehind
                ? interval.UpPrimary
                : authority;
        var acting = new List<PeerId> { primary };
        var backfill = ImmutableSortedSet.CreateBuilder<PeerId>();
        // Empty replicas come last. If a stray is the primary, the up set has one member too many, and an empty replica
        // loses least by being backfilled outside the acting set.
        foreach (
            PeerId osd in interval
                .Up.Where(o => o.IsValid && o != primary)
                .OrderBy(o => infos.TryGetValue(o, out PgInfo? i) && !i.IsEmpty ? 0 : 1)
        )
        {
            if (acting.Count < size && infos.TryGetValue(osd, out PgInfo? info) && CanRecoverFromLog(info, best))
            {
                acting.Add(osd);
            }
            else
            {
                backfill.Add(osd);
            }
        }

        var others = interval
            .Acting.Where(static o => o.IsValid)
            .Concat(
                copies
                    .OrderByDescending(static c => c.Info.LastUpdate)
                    .ThenBy(static c => c.Osd)
                    .Select(static c => c.Osd)
            )
            .Where(o => !interval.Up.Contains(o));
        foreach (PeerId osd in others)
        {
            if (
                acting.Count < size
                && !acting.Contains(osd)
                && infos.TryGetValue(osd, out PgInfo? info)
                && CanRecoverFromLog(info, best)
                && !info.IsEmpty
            )
            {
                acting.Add(osd);
            }
        }

        return new ActingChoice(authority, [.. acting], backfill.ToImmutable(), GetMaxLastEpochStarted(copies));
    }

    public bool MatchesActingSet(Interval interval) => Matches(interval.Acting, interval.Primary);

    /// <summary>
    /// Returns the pg_temp to request from the monitor, which is empty if the up set can serve as it is.
    /// </summary>
    public ImmutableArray<PeerId> GetPgTemp(Interval interval) =>
        Matches(interval.Up, interval.UpPrimary) ? [] : Acting;

    /// <summary>
    /// The order of replicas matters only for the primary. Shards have their positions, and any of them can be the
    /// primary.
    /// </summary>
    private bool Matches(ImmutableArray<PeerId> set, PeerId primary) =>
        Acting[0].Shard.IsValid
            ? Acting.Where(static o => o.IsValid).SequenceEqual(set.Where(static o => o.IsValid))
            : primary == Acting[0] && Acting.Order().SequenceEqual(set.Where(static o => o.IsValid).Order());

    /// <summary>
    /// Whether the replica's log overlaps the authoritative log, so that it can catch up by log-based recovery.
    /// </summary>
    private static bool CanRecoverFromLog(PgInfo info, PgInfo best) =>
        !info.IsIncomplete && info.IsContiguousWith(best.LogTail);

    private static long CountChangesBehind(PgInfo info, PgInfo best) =>
        (long)best.LastUpdate.Version - (long)Math.Min(info.LastUpdate.Version, info.LastComplete.Version);

    public static (Epoch Epoch, Epoch Interval) GetMaxLastEpochStarted(
        IReadOnlyList<(PeerId Osd, PgInfo Info)> copies
    ) =>
        copies
            .Select(static c => (c.Info.History.LastEpochStarted, c.Info.History.LastIntervalStarted))
            .Concat(
                copies
                    .Where(static c => !c.Info.IsIncomplete)
                    .Select(static c => (c.Info.LastEpochStarted, c.Info.LastIntervalStarted))
            )
            .Max();
}
