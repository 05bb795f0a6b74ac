using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Gates;
using Cairn.Pg.Healing;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.Scrub;
using Cairn.Pg.Storage;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Admin;

/// <summary>Carries out an admin's orders to the primary.</summary>
internal sealed class AdminCommands(
    PgContext pg,
    ObjectGates gates,
    Replication replication,
    ObjectSources sources,
    ObjectRecoveries recoveries,
    RecoveryProgress progress,
    Scrubber scrub)
{
    public void OnCommand(AdminCommand command)
    {
        bool canWait = command is ScrubCommand && pg.IsPrimary; // A scrub waits until the PG is clean.
        if (!pg.IsActive && !canWait)
        {
            pg.Tell(PgEventLevel.Warning, $"can't do {command.GetType().Name}: this OSD is not its active primary");
            return;
        }

        switch (command)
        {
            case ForceRecovery force:
                progress.IsForced = force.Force;
                pg.StatsChanged();
                break;
            case MarkUnfoundLost lost:
                GiveUpUnfound(lost.Delete);
                break;
            default:
                scrub.OnCommand(command);
                break;
        }
    }

    private void GiveUpUnfound(bool delete)
    {
        MissingItem[] unfound = [.. sources.Unfound];
        if (unfound.Length > 0)
        {
            pg.History = pg.History with { LastEpochMiscounted = pg.Map.Epoch };
            pg.ShareHistory();
        }

        foreach (MissingItem item in unfound)
        {
            if (delete || item.Have == Eversion.Zero)
            {
                Delete(item);
            }
            else
            {
                Revert(item);
            }
        }

        replication.AwaitCommitted(pg.Log.Head);
        pg.Tell(PgEventLevel.Warning, $"gave up on {unfound.Length} unfound objects ({(delete ? "delete" : "revert")})");
        pg.Reconsider();
    }

    private void Delete(MissingItem item)
    {
        var entry = new LogEntry(LogEntryKind.LostDelete, item.Object, replication.NextVersion, item.Need, default, pg.Now.UnixMs);
        var changes = new StoreTransaction().Add(new RemoveObject(item.Object));
        StoreTransaction forgotten = Forget(item.Object);
        foreach (OsdId osd in pg.Replicas)
        {
            pg.Peers[osd].Missing?.Remove(item.Object);
        }

        Submit(entry, changes, -1, forgotten);
    }

    /// <summary>
    /// Back to the version that is here, which becomes the newest: under a new version, since the old one is gone from the log.
    /// </summary>
    private void Revert(MissingItem item)
    {
        var entry = new LogEntry(LogEntryKind.LostRevert, item.Object, replication.NextVersion, item.Need, default, pg.Now.UnixMs);
        StoreTransaction forgotten = Forget(item.Object);
        foreach (OsdId osd in pg.Replicas)
        {
            Peer peer = pg.Peers[osd];
            if (peer.BackfillStarted.Covers(item.Object))
            {
                peer.Missing?.Set(new MissingItem(item.Object, entry.Version, Eversion.Zero));
            }
        }

        Submit(entry, new StoreTransaction().Add(new SetVersion(item.Object, entry.Version, pg.Now.UnixMs)), 0, forgotten);
    }

    /// <returns>
    /// The update of the missing set. It must be stored with the change that replaces the object: otherwise a crash could leave the object
    /// neither present nor missing.
    /// </returns>
    private StoreTransaction Forget(ObjectId id)
    {
        recoveries.CancelPull(id);
        pg.Missing.Remove(id);
        var transaction = new StoreTransaction();
        PgStorage.AddMissing(transaction, pg.Missing, id);
        return transaction;
    }

    private void Submit(LogEntry entry, StoreTransaction changes, long objectDelta, StoreTransaction here)
    {
        replication.SubmitInternal(entry, changes, objectDelta, byteDelta: 0, here); // The size is unknown: it is recounted when clean.
        gates.OnFree(entry.Object);
    }
}
