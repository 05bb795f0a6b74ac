using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Writes;

/// <summary>
/// Handles writes on a replica: logs and applies them in the primary's order, and acknowledges them when they are
/// durable.
/// </summary>
/// <remarks>
/// A write's changes, its log entry and its effect on the missing set are stored in one transaction, so they agree
/// after a crash at any point.
/// </remarks>
internal sealed class ReplicaWriteHandler(PgContext pg)
{
    /// <summary>
    /// How many times a change of fullness is resent to the primary. The connection may break at that moment, and no
    /// other message may follow.
    /// </summary>
    private const int FullnessRepeats = 5;

    /// <summary>The newest write of this interval that is durable here.</summary>
    private Eversion _newestDurable;

    private int _fullnessRepeats;
    private long _reportedAtMs;

    /// <summary>Applies a write from the primary if it is the next one in the log.</summary>
    public void OnRepOp(PeerId from, RepOp message)
    {
        if (pg.State is not ReplicaActive || from != pg.Interval.Primary)
        {
            return;
        }

        bool isAlreadyLogged = message.Entry.Version <= pg.Log.Head;
        if (isAlreadyLogged)
        {
            // The write was resent because our reply was lost. If it is not durable yet, the reply follows later.
            if (message.Entry.Version <= _newestDurable)
            {
                Reply();
            }

            return;
        }

        if (message.Previous != pg.Log.Head)
        {
            return; // An earlier write was lost. The primary will resend all of them in order.
        }

        Apply(message);
    }

    public void EndInterval()
    {
        _newestDurable = default;
        _fullnessRepeats = 0;
    }

    public void OnDurable(Eversion version)
    {
        Invariant.Require(
            version <= pg.Log.Head,
            $"pg {pg.Id} must not acknowledge write {version}, which it has not logged"
        );

        _newestDurable = version;
        Reply();
    }

    /// <summary>
    /// Notifies the primary immediately that the store's fullness has changed, even without a write to acknowledge.
    /// </summary>
    public void OnFullnessChanged()
    {
        _fullnessRepeats = FullnessRepeats;
        _reportedAtMs = pg.NowMs;
        Reply();
    }

    public void OnTick()
    {
        if (_fullnessRepeats > 0 && pg.NowMs - _reportedAtMs >= pg.Options.ResendMs)
        {
            _fullnessRepeats--;
            _reportedAtMs = pg.NowMs;
            Reply();
        }
    }

    /// <summary>
    /// Applies a write from the primary on this replica: appends it to the log, and submits it to the store. A log-only
    /// write has no changes to the object, because recovery or backfill will bring the object here later.
    /// </summary>
    private void Apply(RepOp message)
    {
        LogEntry entry = GetEntryWithOmapKeys(message);

        RequireValidIfLogOnly(message, entry);

        var transaction = new StoreTransaction();
        pg.Backend.BeginWrite(transaction);

        // The revert of a lost object refers to the primary's copy, which may differ from the local one. It is only
        // logged here, and the object is then recovered.
        if (entry.Kind != LogEntryKind.LostRevert)
        {
            pg.Backend.AddWrite(transaction, entry, message.Transaction);
        }

        // The primary's counts apply only to a replica that has all objects.
        if (pg.LastBackfill.IsComplete)
        {
            pg.ObjectCount = message.ObjectCount;
            pg.Bytes = message.Bytes;
        }

        // Trimming the log may drop old records for duplicate detection (dups), which the store must then drop too.
        Eversion? newestDroppedDup = pg.Log.TrimTo(message.TrimTo, pg.Options, pg.Map.Epoch);
        WriteReplicator.LogMergedWrites(pg, transaction, message.Merged);
        pg.Log.Append(entry);
        UpdateMissing(entry, message, transaction);
        WriteReplicator.AddLogUpdate(pg, transaction, entry, newestDroppedDup);
        pg.Durability.PersistWrite(transaction, entry.Version);
    }

    /// <summary>Checks a log-only write, which carries the log entry but not the changes to the object.</summary>
    private void RequireValidIfLogOnly(RepOp message, LogEntry entry)
    {
        // The primary may leave out the changes only if recovery or backfill will bring the object here later.
        bool isObjectMissing = message.Have is not null;
        bool arrivesLater = isObjectMissing || !pg.LastBackfill.Covers(entry.Object);
        Invariant.Require(
            !message.LogOnly || arrivesLater,
            $"pg {pg.Id} must not receive a log-only write for an object that is up to date on this replica"
        );
        Invariant.Require(
            !message.LogOnly || message.Transaction.IsEmpty,
            $"the log-only write {entry.Version} of pg {pg.Id} must not change {entry.Object}"
        );
    }

    /// <summary>
    /// Returns the write's log entry with the omap keys that it changes. The entry is sent without them, so they are
    /// taken from the transaction.
    /// </summary>
    private static LogEntry GetEntryWithOmapKeys(RepOp message)
    {
        LogEntry entry = message.Entry;
        if (entry.Changes.IsAll || !entry.Changes.HasOmap)
        {
            return entry;
        }

        ObjectChanges changes = entry.Changes.WithOmapKeysOf(message.Transaction);
        return entry with { Changes = changes };
    }

    /// <summary>
    /// Updates the missing set for a write from the primary. That set lists the objects that this replica must still
    /// recover, each with the version that it needs and the one that it has.
    /// </summary>
    private void UpdateMissing(LogEntry entry, RepOp message, StoreTransaction transaction)
    {
        if (!entry.ChangesObject)
        {
            return;
        }

        // The primary has left out the data because the object is missing here. Have is this replica's older version.
        if (message.Have is not null)
        {
            RaiseNeededVersion(entry, message.Have.Value, transaction);
            return;
        }

        // Otherwise, a write without data (log-only) is for an object that backfill, the full copy, has yet to reach.
        bool isLeftToBackfill = message.LogOnly;

        // An administrator has reverted a lost object to the primary's copy, so the object becomes missing here.
        if (entry.Kind == LogEntryKind.LostRevert && !isLeftToBackfill)
        {
            pg.Missing.AddNextEvent(entry);
            PgStorage.AddMissingUpdate(transaction, pg.Missing, entry.Object);
            return;
        }

        // The only other write that can reach a missing object is its deletion, which leaves nothing to recover.
        bool wasMissing = pg.Missing.Remove(entry.Object);
        if (wasMissing)
        {
            Invariant.Require(entry.IsDelete, "a write to a missing object must be a delete");
            PgStorage.AddMissingUpdate(transaction, pg.Missing, entry.Object);
        }
    }

    /// <summary>Records that a missing object must now be recovered to the version of this write.</summary>
    /// <param name="assumedHave">The version that the primary believes this replica to have.</param>
    private void RaiseNeededVersion(LogEntry entry, Eversion assumedHave, StoreTransaction transaction)
    {
        // Recovery may be further along than the primary knows, so the local record takes precedence.
        Eversion have = pg.Missing.TryGet(entry.Object, out MissingItem known) ? known.Have : assumedHave;
        pg.Missing.Set(new MissingItem(entry.Object, entry.Version, have));
        PgStorage.AddMissingUpdate(transaction, pg.Missing, entry.Object);
    }

    private void Reply()
    {
        if (pg.State is not ReplicaActive)
        {
            return;
        }

        bool isStoreFull = pg.Fullness == StoreFullness.Full;
        pg.Send(pg.Interval.Primary, new RepOpReply(_newestDurable, isStoreFull) { Pg = pg.Id, Epoch = pg.Map.Epoch });
    }
}
