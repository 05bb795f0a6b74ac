using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Gates;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Scrub;

/// <summary>Repairs bad copies by marking them missing, so that recovery replaces them with a good copy.</summary>
internal static class ScrubRepair
{
    /// <param name="isWritten">Somebody wrote to the object since it was found.</param>
    /// <returns>
    /// Whether the object will be whole again: false if there is no good copy, or it was written since and must be looked at again.
    /// </returns>
    public static bool TryStart(PgContext pg, ObjectGates gates, ObjectSources sources, InconsistentObject found, bool isWritten)
    {
        if (!gates.IsQuiet(found.Object) || (isWritten && pg.Catalog.TryStat(pg.Id, found.Object, out _)))
        {
            return false;
        }

        if (found.Bad.Values.All(static e => e == ScrubErrors.Unexpected))
        {
            Remove(pg, found);
            return true;
        }

        if (isWritten)
        {
            return true; // The object was removed since, so there is nothing left to repair.
        }

        if (found.Good is null || found.Version == Eversion.Zero)
        {
            return false;
        }

        foreach (OsdId osd in found.Bad.Keys)
        {
            if (osd == pg.Whoami)
            {
                sources.Miss(found.Object, found.Version);
            }
            else
            {
                pg.Peers[osd].Missing?.Set(new MissingItem(found.Object, found.Version, Eversion.Zero));
            }
        }

        return true;
    }

    private static void Remove(PgContext pg, InconsistentObject found)
    {
        foreach (OsdId osd in found.Bad.Keys)
        {
            if (osd == pg.Whoami)
            {
                pg.Save(new StoreTransaction().Add(new RemoveObject(found.Object)));
            }
            else
            {
                pg.Send(osd, new BackfillRemove([found.Object], Sequence: 0) { Pg = pg.Id, Epoch = pg.Map.Epoch });
            }
        }
    }
}
