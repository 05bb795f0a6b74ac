using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Locking;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Scrub;

/// <summary>
/// Repairs inconsistent replicas by marking them missing, so that recovery replaces them with the authoritative copy.
/// Shards whose readable blocks are right are marked as damaged instead, because those blocks may be needed.
/// </summary>
internal static class ScrubRepairer
{
    /// <summary>
    /// Starts repairing an object whose copies a scrub has found to differ. Bad copies are marked missing, so that
    /// recovery replaces them, and copies that should not exist are removed.
    /// </summary>
    /// <param name="wasWrittenSinceScrub">Whether the object was written since the inconsistency was found.</param>
    /// <returns>
    /// True if the inconsistency is being resolved, or already is. False if there is no good copy, or if the object
    /// must be scrubbed again.
    /// </returns>
    public static bool TryStartRepair(
        PgContext pg,
        ObjectLockTable locks,
        MissingLocator missingLocator,
        InconsistentObject found,
        bool wasWrittenSinceScrub
    )
    {
        // The repair of bad blocks keeps whatever a shard can read, so it is safe regardless of later writes.
        if (found.UsableShards.Count == found.ErrorsByOsd.Count)
        {
            MarkUsableShardsDamaged(pg, found);
            return true;
        }

        // A write in flight makes the scrub's findings out of date.
        bool hasWriteInFlight = !locks.IsQuiesced(found.Object);
        if (hasWriteInFlight)
        {
            return false;
        }

        if (wasWrittenSinceScrub)
        {
            // This succeeds only if the write removed the object. A newer version must be scrubbed again.
            return TryResolveWrittenObject(pg, found);
        }

        if (found.ShouldNotExist)
        {
            RemoveUnexpectedCopies(pg, found);
            return true;
        }

        bool hasGoodCopy = found.AuthoritativeOsd is not null && found.Version != Eversion.Zero;
        if (!hasGoodCopy)
        {
            return false;
        }

        MarkBadCopiesMissing(pg, missingLocator, found);
        MarkUsableShardsDamaged(pg, found);
        return true;
    }

    /// <summary>Handles an inconsistent object that has been written since the scrub.</summary>
    /// <returns>False if it exists, in which case it has a newer version and must be scrubbed again.</returns>
    private static bool TryResolveWrittenObject(PgContext pg, InconsistentObject found)
    {
        if (pg.Catalog.TryStat(pg.Id, found.Object, out _))
        {
            return false;
        }

        // The write removed the object, so at most the copies that should never have existed are left to repair.
        if (found.ShouldNotExist)
        {
            RemoveUnexpectedCopies(pg, found);
        }

        return true;
    }

    private static void MarkUsableShardsDamaged(PgContext pg, InconsistentObject found)
    {
        // The object may have been written since the scrub, or be missing from the primary.
        bool isStored = pg.Catalog.TryStat(pg.Id, found.Object, out ObjectStat stat);
        Eversion version = isStored ? stat.Version : found.Version;
        foreach (PeerId shard in found.UsableShards)
        {
            pg.Damage.GetOrAdd(found.Object, version).ShardsToRepair.Add(shard);
        }
    }

    private static void MarkBadCopiesMissing(PgContext pg, MissingLocator missingLocator, InconsistentObject found)
    {
        foreach (PeerId osd in found.ErrorsByOsd.Keys.Except(found.UsableShards))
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
