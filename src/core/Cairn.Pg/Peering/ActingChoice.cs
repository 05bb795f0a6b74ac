using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;

namespace Cairn.Pg.Peering;

/// <summary>Whose log is authoritative, and who should serve the PG.</summary>
/// <param name="Authority">The copy whose log all others adopt.</param>
/// <param name="Acting">The copies that can be recovered from the log, with the primary first.</param>
/// <param name="Backfill">Members of the up set that must be filled by scan first. Sorted.</param>
/// <param name="Started">
/// The newest known activation, and its interval. A copy that adopts the log has every write that was acknowledged up to then.
/// </param>
internal sealed record ActingChoice(
    OsdId Authority, ImmutableArray<OsdId> Acting, ImmutableSortedSet<OsdId> Backfill, (Epoch Epoch, Epoch Interval) Started)
{
    /// <remarks>
    /// Source: Ceph, <c>find_best_info</c>. The copies of the last activation bound what may have been acknowledged. A copy behind that
    /// bound is not eligible, and neither is one whose backfill is incomplete. Among the rest we prefer the later activation, then the
    /// newer last_update, then the longer log, then this OSD. Unlike in Ceph, a copy with missing objects ranks below whole copies of the
    /// same activation. For a write to a missing object it has only the log entry. If that were the only trace of the write, no copy would
    /// have the data that the log describes, and no client was told that the write was done.
    /// </remarks>
    /// <param name="isWholeFirst">False to choose as older releases do.</param>
    /// <returns>Null if no copy is eligible.</returns>
    public static OsdId? FindAuthority(IReadOnlyList<(OsdId Osd, PgInfo Info)> copies, OsdId whoami, bool isWholeFirst = true)
    {
        Epoch lastStarted = LastStarted(copies).Epoch;
        var bounds = copies.Where(c => c.Info.LastEpochStarted >= lastStarted).Select(static c => c.Info.LastUpdate).ToList();
        if (bounds.Count == 0)
        {
            return null;
        }

        var eligible = copies.Where(c => !c.Info.IsIncomplete && c.Info.LastUpdate >= bounds.Min()).ToList();
        return eligible.Count == 0
            ? null
            : eligible
                .OrderByDescending(static c => c.Info.LastEpochStarted)
                .ThenByDescending(c => isWholeFirst && c.Info.IsWhole)
                .ThenByDescending(static c => c.Info.LastUpdate)
                .ThenBy(static c => c.Info.LogTail)
                .ThenBy(c => c.Osd == whoami ? 0 : 1)
                .ThenBy(static c => c.Osd)
                .First().Osd;
    }

    /// <param name="behindMax">
    /// A copy that lacks more changes than this does not become primary yet, because clients would wait for each missing object.
    /// </param>
    /// <remarks>
    /// Source: Ceph, <c>calc_replicated_acting</c>. The primary is the up primary if it can serve, otherwise the authority. The other
    /// members come from the up set, then the current acting set, then strays.
    /// </remarks>
    public static ActingChoice Make(
        OsdId authority, IReadOnlyList<(OsdId Osd, PgInfo Info)> copies, Interval interval, int size, int behindMax = int.MaxValue)
    {
        var infos = copies.ToDictionary(static c => c.Osd, static c => c.Info);
        PgInfo best = infos[authority];
        OsdId primary = infos.TryGetValue(interval.UpPrimary, out PgInfo? up) && CanContinue(up, best) && (!up.IsEmpty || best.IsEmpty)
            && ChangesLackedBy(up, best) <= behindMax
            ? interval.UpPrimary
            : authority;
        var acting = new List<OsdId> { primary };
        var backfill = ImmutableSortedSet.CreateBuilder<OsdId>();
        // Empty copies come last. If a stray is the primary, the up set has one member too many, and an empty copy loses least by being
        // backfilled outside the acting set.
        foreach (OsdId osd in interval.Up.Where(o => o.IsReal && o != primary)
            .OrderBy(o => infos.TryGetValue(o, out PgInfo? i) && !i.IsEmpty ? 0 : 1))
        {
            if (acting.Count < size && infos.TryGetValue(osd, out PgInfo? info) && CanContinue(info, best))
            {
                acting.Add(osd);
            }
            else
            {
                backfill.Add(osd);
            }
        }

        var others = interval.Acting.Where(static o => o.IsReal)
            .Concat(copies.OrderByDescending(static c => c.Info.LastUpdate).ThenBy(static c => c.Osd).Select(static c => c.Osd))
            .Where(o => !interval.Up.Contains(o));
        foreach (OsdId osd in others)
        {
            if (acting.Count < size && !acting.Contains(osd)
                && infos.TryGetValue(osd, out PgInfo? info) && CanContinue(info, best) && !info.IsEmpty)
            {
                acting.Add(osd);
            }
        }

        return new ActingChoice(authority, [.. acting], backfill.ToImmutable(), LastStarted(copies));
    }

    public bool IsServedBy(Interval interval) =>
        interval.Primary == Acting[0] && Acting.Order().SequenceEqual(interval.Acting.Where(static o => o.IsReal).Order());

    /// <summary>The pg_temp to ask the monitor for. It is empty if the up set can serve as it is.</summary>
    public ImmutableArray<OsdId> PgTempFor(Interval interval) =>
        interval.UpPrimary == Acting[0] && Acting.Order().SequenceEqual(interval.Up.Where(static o => o.IsReal).Order()) ? [] : Acting;

    /// <summary>Whether the copy's log overlaps the authority's, so that it can catch up by the log.</summary>
    private static bool CanContinue(PgInfo info, PgInfo best) => !info.IsIncomplete && info.CanGoOnFrom(best.LogTail);

    private static long ChangesLackedBy(PgInfo info, PgInfo best) =>
        (long)best.LastUpdate.Version - (long)Math.Min(info.LastUpdate.Version, info.LastComplete.Version);

    private static (Epoch Epoch, Epoch Interval) LastStarted(IReadOnlyList<(OsdId Osd, PgInfo Info)> copies) =>
        copies.Select(static c => (c.Info.History.LastEpochStarted, c.Info.History.LastIntervalStarted))
            .Concat(copies.Where(static c => !c.Info.IsIncomplete)
                .Select(static c => (c.Info.LastEpochStarted, c.Info.LastIntervalStarted)))
            .Max();
}
