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
            bool mayHaveHadData =
                HasLostLastActivation(copies) || HasLostInterval(pg, copies) || MayHaveLostUnknownInterval(pg);
            return mayHaveHadData ? LossKind.AllObjects : LossKind.None;
        }

        if (choice is null)
        {
            return LossKind.AllObjects;
        }

        return HasLostInterval(pg, copies) ? LossKind.RecentWrites : LossKind.None;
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

    /// <summary>Whether the maps of some epochs have been trimmed, and an OSD of that time may have been lost.</summary>
    private static bool MayHaveLostUnknownInterval(PgContext pg)
    {
        PastInterval? unknown = pg.PastIntervals.Intervals.FirstOrDefault(static interval => interval.IsUnknown);
        if (unknown is null)
        {
            return false;
        }

        return pg.Map.Osds.Any(osd =>
            osd is null || osd.Destroyed || osd.IsMarkedLost || osd.CreatedIn > unknown.First
        );
    }

    /// <summary>Returns the state of an interval's member, or null if the OSD no longer has the disk of that time.</summary>
    private static OsdState? FindMember(OsdMap map, PastInterval interval, OsdId osd)
    {
        OsdState? state = map.GetOsd(osd);
        bool hasSameDisk = state is not null && !state.Destroyed && state.CreatedIn <= interval.First;
        return hasSameDisk ? state : null;
    }
}
