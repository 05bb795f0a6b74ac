using Cairn.Maps;
using Cairn.Pg.Info;

namespace Cairn.Pg.Peering;

/// <summary>Chooses outdated copies for a PG whose last activation has left too few complete ones.</summary>
/// <remarks>
/// The choice is made as if the PG had last been active in an earlier epoch. Copies from later activations may have
/// writes that the chosen ones lack, so they are backfilled from the start. <see cref="LossDetector"/> keeps the PG
/// from acting on the choice until the loss of those writes has been accepted.
/// </remarks>
internal static class RollbackChoice
{
    /// <returns>The choice for the newest activation that has left enough complete copies, or null.</returns>
    public static ActingChoice? Calculate(PgContext pg)
    {
        List<(PeerId Osd, PgInfo Info)> copies = pg.ListCopies();
        IEnumerable<PgInfo> witnesses = copies
            .Select(static copy => copy.Info)
            .Where(static info => !info.IsIncomplete && !info.IsEmpty)
            .OrderByDescending(static info => info.LastEpochStarted)
            .DistinctBy(static info => info.LastEpochStarted);
        foreach (PgInfo witness in witnesses)
        {
            List<(PeerId Osd, PgInfo Info)> rolledBack = copies.ConvertAll(copy =>
                (copy.Osd, RollBack(pg, copy.Osd, copy.Info, witness))
            );
            ActingChoice? choice = pg.Backend.ChooseActing(rolledBack);
            if (choice is null)
            {
                continue;
            }

            // An empty shard can join an acting set, but it contributes nothing to decoding.
            int membersWithData = copies.Count(copy => !copy.Info.IsEmpty && choice.Acting.Contains(copy.Osd));
            if (membersWithData >= pg.Pool.DataShards)
            {
                return choice with { IsRollback = true };
            }
        }

        return null;
    }

    /// <summary>Whether a peer can catch up from the log of an earlier activation, without a backfill.</summary>
    public static bool CanRecoverFromLog(PgContext pg, Peer peer, Epoch activation) =>
        pg.HasOverlappingLog(peer) && !IsAbandoned(pg, peer.Id, peer.Info, activation);

    /// <summary>Whether a copy may have writes that are given up if the PG continues from an earlier activation.</summary>
    private static bool IsAbandoned(PgContext pg, PeerId osd, PgInfo info, Epoch activation)
    {
        if (info.LastEpochStarted < activation)
        {
            return pg.MayHaveAbandonedWrites(osd, info);
        }

        return info.LastEpochStarted > activation;
    }

    /// <summary>Returns a copy's info without any trace of the activations after that of the witness.</summary>
    private static PgInfo RollBack(PgContext pg, PeerId osd, PgInfo info, PgInfo witness)
    {
        PgHistory history = info.History with
        {
            LastEpochStarted = witness.LastEpochStarted,
            LastIntervalStarted = witness.LastIntervalStarted,
        };
        if (IsAbandoned(pg, osd, info, witness.LastEpochStarted))
        {
            return info with { History = history, LastEpochStarted = Epoch.None, LastBackfill = BackfillCursor.Start };
        }

        return info with
        {
            History = history,
        };
    }
}
