using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Peering;

/// <summary>Determines what a PG would lose if it continued with the copies that have reported to its primary.</summary>
/// <remarks>
/// Peering stops waiting for an OSD that was marked lost, destroyed or removed. That is a decision about a disk, whose
/// consequences for each PG nobody has seen yet. The PG therefore stays incomplete until the map records its loss.
/// </remarks>
internal static class LossDetector
{
    /// <param name="choice">The best that the copies allow, or null if they are not enough to continue.</param>
    public static LossKind Detect(PgContext pg, ActingChoice? choice)
    {
        List<(PeerId Osd, PgInfo Info)> copies = pg.ListCopies();
        if (copies.TrueForAll(static copy => copy.Info.IsEmpty))
        {
            // A new PG has only empty copies too.
            return MayHaveHadData(pg, copies) ? LossKind.AllObjects : LossKind.None;
        }

        if (choice is null)
        {
            return LossKind.AllObjects;
        }

        if (choice.IsRollback && !MayRollBack(pg, copies))
        {
            return LossKind.RecentWrites;
        }

        bool mayLackWrites = HasLostInterval(pg, copies) || MayHaveLostUnknownWrites(pg, copies);
        return mayLackWrites ? LossKind.RecentWrites : LossKind.None;
    }

    /// <summary>
    /// Whether nothing shows that the PG has lost writes, but the maps that could rule it out have been trimmed.
    /// </summary>
    public static bool IsLossOnlyPossible(PgContext pg)
    {
        List<(PeerId Osd, PgInfo Info)> copies = pg.ListCopies();
        bool hasData = copies.Exists(static copy => !copy.Info.IsEmpty);
        bool hasLastActivation = hasData && pg.ChooseActing() is { IsRollback: false };
        return hasLastActivation && !HasLostInterval(pg, copies) && MayHaveLostUnknownWrites(pg, copies);
    }

    /// <summary>Lists the OSDs that may have a copy of the PG, and that are down but have not been marked lost.</summary>
    public static ImmutableSortedSet<PeerId> ListAwaitedHolders(PgContext pg)
    {
        var awaited = ImmutableSortedSet.CreateBuilder<PeerId>();
        foreach (PastInterval interval in pg.PastIntervals.Intervals)
        {
            foreach (OsdId osd in interval.Acting.Concat(interval.Up))
            {
                if (FindMember(pg.Map, interval, osd) is { Up: false, IsMarkedLost: false })
                {
                    awaited.Add(osd);
                }
            }
        }

        return awaited.ToImmutable();
    }

    /// <summary>Whether a PG whose known copies are all empty may have had objects.</summary>
    private static bool MayHaveHadData(PgContext pg, List<(PeerId Osd, PgInfo Info)> copies)
    {
        // The latest writes are given up only in favor of an outdated copy, whose own loss has not been accepted.
        if (pg.Map.Losses.GetAcceptedIn(pg.Id, LossKind.RecentWrites) > pg.History.EpochCreated)
        {
            return true;
        }

        if (HasLostLastActivation(copies) || HasLostInterval(pg, copies))
        {
            return true;
        }

        PastInterval? unknown = pg.PastIntervals.Intervals.FirstOrDefault(static interval => interval.IsUnknown);
        return unknown is not null && CountLostOsds(pg.Map, since: unknown.First) > 0;
    }

    /// <summary>Whether the last activation has been given up, and no OSD that is down may have a better copy.</summary>
    public static bool MayRollBack(PgContext pg, List<(PeerId Osd, PgInfo Info)> copies)
    {
        Epoch lastStarted = ActingChoice.GetMaxLastEpochStarted(copies).Epoch;
        bool isGivenUp = lastStarted < pg.Map.Losses.GetAcceptedIn(pg.Id, LossKind.RecentWrites);
        return isGivenUp && ListAwaitedHolders(pg).IsEmpty;
    }

    /// <summary>Whether the copies have heard of an activation in which none of them took part.</summary>
    private static bool HasLostLastActivation(List<(PeerId Osd, PgInfo Info)> copies)
    {
        Epoch lastStarted = ActingChoice.GetMaxLastEpochStarted(copies).Epoch;
        return copies.TrueForAll(copy => copy.Info.LastEpochStarted < lastStarted);
    }

    /// <summary>Whether an interval may have accepted writes that no copy knows of, and that were not given up.</summary>
    private static bool HasLostInterval(PgContext pg, List<(PeerId Osd, PgInfo Info)> copies)
    {
        Epoch lastStarted = ActingChoice.GetMaxLastEpochStarted(copies).Epoch;
        Epoch acceptedIn = pg.Map.Losses.GetAcceptedIn(pg.Id, LossKind.RecentWrites);
        foreach (PastInterval interval in pg.PastIntervals.Intervals)
        {
            // The choice of the authoritative log accounts for the last known activation and everything before it.
            bool isAccountedFor = interval.First <= lastStarted || interval.Last < acceptedIn;
            if (isAccountedFor || !interval.MaybeWentRw || interval.IsUnknown)
            {
                continue;
            }

            // Every member stores an activation. One that is up and knows of none proves that there were no writes.
            bool hasSurvivor = interval.Acting.Any(osd => FindMember(pg.Map, interval, osd) is { Up: true });
            if (!hasSurvivor)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Whether the PG may have been active on OSDs that are lost, in epochs whose maps have been trimmed.</summary>
    private static bool MayHaveLostUnknownWrites(PgContext pg, List<(PeerId Osd, PgInfo Info)> copies)
    {
        Epoch lastStarted = ActingChoice.GetMaxLastEpochStarted(copies).Epoch;
        Epoch acceptedIn = pg.Map.Losses.GetAcceptedIn(pg.Id, LossKind.RecentWrites);
        bool hasGap = pg.PastIntervals.Intervals.Any(interval =>
            interval.IsUnknown && interval.Last >= lastStarted && interval.Last >= acceptedIn
        );
        if (!hasGap)
        {
            return false;
        }

        // A later activation would have needed one of the members of the last known one.
        int members = copies.Count(copy => !copy.Info.IsIncomplete && copy.Info.LastEpochStarted == lastStarted);
        if (members >= pg.Pool.Size)
        {
            return false;
        }

        // It would also have needed min_size OSDs to accept writes, and any of them that is left would know of it.
        int fewestWriters = pg.Pool.LastChange <= lastStarted ? pg.Pool.MinSize : 1;
        return CountLostOsds(pg.Map, since: lastStarted) >= fewestWriters;
    }

    /// <summary>Counts the OSDs that may have been marked lost, removed or given a new disk since an epoch.</summary>
    private static int CountLostOsds(OsdMap map, Epoch since) =>
        map.Osds.Count(osd => osd is null || osd.Destroyed || osd.IsMarkedLost || osd.CreatedIn > since);

    /// <summary>Returns the state of an interval's member, or null if the OSD no longer has the disk of that time.</summary>
    private static OsdState? FindMember(OsdMap map, PastInterval interval, OsdId osd)
    {
        OsdState? state = map.GetOsd(osd);
        bool hasSameDisk = state is not null && !state.Destroyed && state.CreatedIn <= interval.First;
        return hasSameDisk ? state : null;
    }
}
