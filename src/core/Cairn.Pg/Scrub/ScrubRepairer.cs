using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Locking;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Scrub;

/// <summary>
/// Repairs inconsistent replicas by marking them missing, so that recovery replaces them with the authoritative copy.
/// </summary>
internal static class ScrubRepairer
{
    /// <summary>
    /// Starts repairing an inconsistent object. Bad copies are marked missing, so that recovery replaces them, and
    /// copies that should not exist are removed.
    /// </summary>
    /// <param name="wasWrittenSinceScrub">Whether the object was written since the inconsistency was found.</param>
    /// <returns>
    /// Whether the object will be repaired. False if it has no authoritative copy, or if it was written since and must
    /// be scrubbed again.
    /// </returns>
    public static bool TryStartRepair(
        PgContext pg,
        ObjectLockTable locks,
        MissingLocator missingLocator,
        InconsistentObject found,
        bool wasWrittenSinceScrub
    )
    {
        // A write that is in flight, or has left a newer version, makes the scrub's findings out of date.
        if (!locks.IsQuiesced(found.Object))
        {
            return false;
        }

        bool hasNewerVersion = wasWrittenSinceScrub && pg.Catalog.TryStat(pg.Id, found.Object, out _);
        if (hasNewerVersion)
        {
            return false;
        }

        bool shouldNotExist = found.ErrorsByOsd.Values.All(static e => e == ScrubErrors.Unexpected);
        if (shouldNotExist)
        {
            RemoveUnexpectedCopies(pg, found);
            return true;
        }

        if (wasWrittenSinceScrub)
        {
            // The write has left no newer version, so it removed the object, and there is nothing left to repair.
            return true;
        }

        bool hasGoodCopy = found.AuthoritativeOsd is not null && found.Version != Eversion.Zero;
        if (!hasGoodCopy)
        {
            return false;
        }

        MarkBadCopiesMissing(pg, missingLocator, found);
        return true;
    }

    private static void MarkBadCopiesMissing(PgContext pg, MissingLocator missingLocator, InconsistentObject found)
    {
        foreach (PeerId osd in found.ErrorsByOsd.Keys)
        {
            if (osd == pg.Whoami)
            {
                missingLocator.MarkMissing(found.Object, found.Version);
            }
            else
            {
                pg.Peers[osd].Missing?.Set(new MissingItem(found.Object, Need: found.Version, Have: Eversion.Zero));
            }
        }
    }

    private static void RemoveUnexpectedCopies(PgContext pg, InconsistentObject found)
    {
        foreach (PeerId osd in found.ErrorsByOsd.Keys)
        {
            if (osd == pg.Whoami)
            {
                var transaction = new StoreTransaction();
                transaction.Add(new RemoveObject(found.Object));
                pg.Save(transaction);
            }
            else
            {
                pg.Send(osd, new BackfillRemove([found.Object], Sequence: 0) { Pg = pg.Id, Epoch = pg.Map.Epoch });
            }
        }
    }
}
