using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.RecoveryControl;
using Cairn.Pg.Scrub;
using Cairn.Pg.Storage;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Admin;

/// <summary>Executes administrative commands on the primary.</summary>
internal sealed class AdminCommandHandler(
    PgContext pg,
    ObjectLockTable locks,
    WriteReplicator writeReplicator,
    MissingLocator missingLocator,
    RecoveryManager recoveryManager,
    RecoveryCoordinator coordinator,
    Scrubber scrubber)
{
    public void OnCommand(AdminCommand command)
    {
        bool canWait = command is ScrubCommand && pg.IsPrimary; // A scrub waits until the PG is clean.
        if (!pg.IsActive && !canWait)
        {
            pg.LogEvent(PgEventLevel.Warning, $"cannot execute {command.GetType().Name}: this OSD is not the active primary");
            return;
        }

        switch (command)
        {
            case ForceRecovery force:
                coordinator.IsForced = force.Force;
                pg.MarkStatsDirty();
                break;
            case MarkUnfoundLost lost:
                MarkUnfoundAsLost(lost.Delete);
                break;
            default:
                scrubber.OnCommand(command);
                break;
        }
    }

    private void MarkUnfoundAsLost(bool delete)
    {
        if (!delete && !pg.Backend.HasWholeCopies)
        {
            pg.LogEvent(PgEventLevel.Warning, "cannot revert objects in an erasure-coded pool; they can only be deleted");
            return;
        }

        MissingItem[] unfound = [.. missingLocator.Unfound];
        if (unfound.Length > 0)
        {
            pg.History = pg.History with { LastEpochMiscounted = pg.Map.Epoch };
            pg.ShareHistory();
        }

        foreach (MissingItem item in unfound)
        {
            if (delete || item.Have == Eversion.Zero)
            {
                DeleteUnfoundObject(item);
            }
            else
            {
                RevertUnfoundObject(item);
            }
        }

        pg.Recount = null;
        writeReplicator.DeferCleanUntilCommitted(pg.Log.Head);
        pg.LogEvent(PgEventLevel.Warning, $"marked {unfound.Length} unfound object(s) as lost ({(delete ? "delete" : "revert")})");
        pg.ReevaluateRecovery();
    }

    private void DeleteUnfoundObject(MissingItem item)
    {
        var entry = new LogEntry(LogEntryKind.LostDelete, item.Object, writeReplicator.NextVersion, item.Need, default, pg.Now.UnixMs);
        var changes = new StoreTransaction().Add(new RemoveObject(item.Object));
        StoreTransaction missingUpdate = RemoveFromMissing(item.Object);
        foreach (PeerId osd in pg.Replicas)
        {
            pg.Peers[osd].Missing?.Remove(item.Object);
        }

        Submit(entry, changes, -1, missingUpdate);
    }

    /// <summary>Reverts the object to the local copy. It gets a new version, because its old version is no longer in the log.</summary>
    private void RevertUnfoundObject(MissingItem item)
    {
        var entry = new LogEntry(LogEntryKind.LostRevert, item.Object, writeReplicator.NextVersion, item.Need, default, pg.Now.UnixMs);
        StoreTransaction missingUpdate = RemoveFromMissing(item.Object);
        foreach (PeerId osd in pg.Replicas)
        {
            Peer peer = pg.Peers[osd];
            if (peer.LastBackfillStarted.Covers(item.Object))
            {
                peer.Missing?.Set(new MissingItem(item.Object, entry.Version, Eversion.Zero));
            }
        }

        Submit(entry, new StoreTransaction().Add(new SetVersion(item.Object, entry.Version, pg.Now.UnixMs)), 0, missingUpdate);
    }

    /// <returns>
    /// The update of the missing set. It must be stored atomically with the change that replaces the object; otherwise a crash could leave
    /// the object neither present nor missing.
    /// </returns>
    private StoreTransaction RemoveFromMissing(ObjectId id)
    {
        recoveryManager.CancelPull(id);
        pg.Missing.Remove(id);
        var transaction = new StoreTransaction();
        PgStorage.AddMissingUpdate(transaction, pg.Missing, id);
        return transaction;
    }

    private void Submit(LogEntry entry, StoreTransaction changes, long objectDelta, StoreTransaction localChanges)
    {
        // The size is unknown; stats are recounted when the PG is clean.
        writeReplicator.SubmitInternal(entry, changes, objectDelta, byteDelta: 0, localChanges);
        locks.RetryWaiting(entry.Object);
    }
}
