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
    /// <param name="isWritten">Whether the object was written since the inconsistency was found.</param>
    /// <returns>
    /// Whether the object will be repaired. False if it has no authoritative copy, or if it was written since and must
    /// be scrubbed again.
    /// </returns>
    public static bool TryStartRepair(
        PgContext pg,
        ObjectLockTable locks,
        MissingLocator missingLocator,
        InconsistentObject found,
        bool isWritten
    )
    {
        if (!locks.IsQuiesced(found.Object))
        {
            return false;
        }

        bool hasNewerVersion = isWritten && pg.Catalog.TryStat(pg.Id, found.Object, out _);
        if (hasNewerVersion)
        {
            return false;
        }

        if (found.ErrorsByOsd.Values.All(static e => e == ScrubErrors.Unexpected))
        {
            RemoveUnexpectedCopies(pg, found);
            return true;
        }

        if (isWritten)
        {
            // The object was removed after it was scrubbed, so there is nothing left to repair.
            return true;
        }

        if (found.AuthoritativeOsd is null || found.Version == Eversion.Zero)
        {
            return false;
        }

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

        return true;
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
