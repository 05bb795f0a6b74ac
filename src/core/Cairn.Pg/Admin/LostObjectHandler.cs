using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.Storage;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Admin;

/// <summary>
/// Deletes unfound objects, or reverts them to their newest surviving versions, when an administrator marks them lost.
/// </summary>
/// <remarks>
/// A revert reads the newest older copy completely, and continues with the next if that fails. It pulls a readable copy
/// to the primary, and gives it a new version. The object stays unfound until that last step, so an interrupted revert
/// can be repeated.
/// </remarks>
internal sealed class LostObjectHandler(
    PgContext pg,
    ObjectLockTable locks,
    WriteReplicator writeReplicator,
    MissingLocator missingLocator,
    RecoveryManager recoveryManager
)
{
    /// <summary>The objects that are waiting to be reverted, each with the version that was marked lost.</summary>
    private readonly SortedDictionary<ObjectId, Eversion> _lostVersions = [];

    /// <summary>The copies that have been read, and whether that succeeded.</summary>
    private readonly Dictionary<OlderCopy, bool> _isReadable = [];

    /// <summary>The peers that have been up at some time during the revert.</summary>
    private readonly HashSet<PeerId> _expectedPeers = [];

    private bool HasObjectsToRevert => _lostVersions.Count > 0;

    public void EndInterval() => CancelRevert("the PG is peering again");

    public void OnTick() => ContinueRevert();

    /// <summary>Deletes the unfound objects. One that lacks only some blocks is kept, and loses only those.</summary>
    public void DeleteUnfound()
    {
        MissingItem[] damaged = [.. missingLocator.Unfound.Where(pg.Backend.LacksOnlyBlocks)];
        MissingItem[] unfound = [.. missingLocator.Unfound.Except(damaged)];
        foreach (MissingItem item in damaged)
        {
            pg.Damage.MarkBlocksLost(item.Object, item.Need);
            pg.LogEvent(PgEventLevel.Warning, $"gives up the blocks of {item.Object} that cannot be decoded");
        }

        RecordLoss(unfound.Length, "delete");
        ClearRevertState();
        foreach (MissingItem item in unfound)
        {
            Delete(item);
        }

        pg.ReevaluateRecovery();
    }

    /// <summary>
    /// Starts reverting each unfound object, whose required version no known OSD has, to its newest surviving version.
    /// This replaces any revert that is running.
    /// </summary>
    public void RevertUnfound()
    {
        if (!pg.Backend.HasWholeCopies)
        {
            pg.LogEvent(
                PgEventLevel.Warning,
                "cannot revert objects in an erasure-coded pool; they can only be deleted"
            );
            return;
        }

        MissingItem[] unfound = [.. missingLocator.Unfound];
        RecordLoss(unfound.Length, "revert");
        ClearRevertState();
        foreach (MissingItem item in unfound)
        {
            _lostVersions.Add(item.Object, item.Need);
        }

        ContinueRevert();
    }

    /// <summary>
    /// Logs the command, and invalidates the PG's counts, because the sizes of the lost versions are unknown.
    /// </summary>
    private void RecordLoss(int objectCount, string action)
    {
        if (objectCount > 0)
        {
            pg.History = pg.History with { LastEpochMiscounted = pg.Map.Epoch };
            pg.ShareHistory();
        }

        pg.LogEvent(PgEventLevel.Warning, $"marked {objectCount} unfound object(s) as lost ({action})");
    }

    /// <summary>
    /// Continues a running revert, which returns objects whose newest version is lost to the newest one that survives.
    /// Any peer may have that version, so the revert needs an answer from all of them.
    /// </summary>
    private void ContinueRevert()
    {
        if (!HasObjectsToRevert)
        {
            return;
        }

        // This method runs repeatedly during a revert, and _expectedPeers collects all peers that it has seen so far.
        bool hasPeerGoneDown = !_expectedPeers.All(pg.Peers.Contains);
        if (hasPeerGoneDown)
        {
            CancelRevert("an OSD that may have older versions went down");
            return;
        }

        // From now on, the peers that have appeared since the last call must stay up too.
        _expectedPeers.UnionWith(pg.Peers.All.Select(static peer => peer.Id));

        // The peers that have not reported their versions yet are asked for them.
        if (missingLocator.IsWaitingForPeers)
        {
            missingLocator.DiscoverUnfound();
            return;
        }

        RevertNextObjects();
        if (!HasObjectsToRevert)
        {
            ClearRevertState();
        }

        pg.ReevaluateRecovery();
    }

    /// <summary>
    /// Takes the next step for batches of objects until no further one can start. An object that needs no read is
    /// finished at once, which makes room for another batch.
    /// </summary>
    private void RevertNextObjects()
    {
        RevertBatch batch;
        do
        {
            batch = SelectNextBatch();
            foreach (ObjectId id in batch.Resolved)
            {
                _lostVersions.Remove(id);
            }

            foreach (MissingItem item in batch.StillUnfound)
            {
                TakeNextStep(item);
            }
        } while (batch.StillUnfound.Count > 0);
    }

    /// <summary>
    /// Selects the next objects to revert, so that they and the running transfers stay within the recovery limit.
    /// Objects that no longer need their lost version are returned separately, as resolved.
    /// </summary>
    private RevertBatch SelectNextBatch()
    {
        List<MissingItem> stillUnfound = [];
        List<ObjectId> resolved = [];
        int runningTransfers = 0;
        foreach ((ObjectId id, Eversion lostVersion) in _lostVersions)
        {
            if (stillUnfound.Count + runningTransfers >= pg.Options.RecoveryMaxActive)
            {
                break;
            }

            // Need is the version that recovery is trying to obtain for a missing object.
            bool needsLostVersion = pg.Missing.TryGet(id, out MissingItem item) && item.Need == lostVersion;
            if (!needsLostVersion)
            {
                resolved.Add(id);
                continue;
            }

            if (recoveryManager.IsActive(id))
            {
                runningTransfers++;
                continue;
            }

            // An object is unfound if no peer is known to have that version. Any other is left to ordinary recovery.
            bool isUnfound = missingLocator.FindSource(id, lostVersion) is null;
            if (isUnfound)
            {
                stillUnfound.Add(item);
            }
        }

        return new RevertBatch(stillUnfound, resolved);
    }

    private void CancelRevert(string reason)
    {
        int remaining = _lostVersions.Keys.Count(pg.Missing.Contains);
        if (remaining > 0)
        {
            pg.LogEvent(
                PgEventLevel.Warning,
                $"canceled the revert of {remaining} unfound object(s), because {reason}"
            );
        }

        ClearRevertState();
    }

    private void ClearRevertState()
    {
        _lostVersions.Clear();
        _isReadable.Clear();
        _expectedPeers.Clear();
    }

    /// <summary>
    /// Takes one step in the revert of an object, and is called again for the next. The newest older copy is first
    /// read, then pulled to the primary, and finally given a new version. An object without older copies is deleted.
    /// </summary>
    private void TakeNextStep(MissingItem item)
    {
        OlderCopy[] copies = [.. ListOlderCopies(item)];
        if (copies.Length == 0)
        {
            Delete(item);
            return;
        }

        OlderCopy? newestCopy = copies.Where(MayBeReadable).MaxBy(static copy => copy.Version);
        if (newestCopy is null)
        {
            LeaveUnfound(item.Object, "none of its older copies is readable");
            return;
        }

        // The copy is read completely before anything is overwritten. Copies whose read failed were filtered out above,
        // so an entry here means that the read succeeded.
        bool hasBeenRead = _isReadable.ContainsKey(newestCopy);
        if (!hasBeenRead)
        {
            recoveryManager.StartCheck(newestCopy.Object, newestCopy.Version, newestCopy.Holder, isReadable =>
                OnCopyRead(newestCopy, isReadable)
            );
            return;
        }

        if (newestCopy.Holder == pg.Whoami)
        {
            RevertToLocalCopy(item);
            return;
        }

        PullFromPeer(item, newestCopy);
    }

    /// <summary>
    /// Starts pulling a peer's older copy to the primary, unless the primary's store is full. The next step of the
    /// revert then finds the copy on the primary, and reverts to it.
    /// </summary>
    private void PullFromPeer(MissingItem item, OlderCopy copy)
    {
        if (pg.Fullness == StoreFullness.Full)
        {
            LeaveUnfound(item.Object, "the primary's store is full");
            return;
        }

        var wholeCopy = new MissingItem(copy.Object, Need: copy.Version, Have: Eversion.Zero);
        recoveryManager.StartPull(wholeCopy, copy.Holder, isUrgent: false, succeeded => OnPulled(copy, succeeded));
    }

    private void LeaveUnfound(ObjectId id, string reason)
    {
        _lostVersions.Remove(id);
        pg.LogEvent(PgEventLevel.Warning, $"cannot revert {id}: {reason}");
    }

    /// <summary>Lists the copies of an unfound object, starting with the primary's.</summary>
    private IEnumerable<OlderCopy> ListOlderCopies(MissingItem item)
    {
        if (item.Have != Eversion.Zero)
        {
            yield return new OlderCopy(item.Object, item.Have, pg.Whoami);
        }

        foreach (Peer peer in pg.Peers.All)
        {
            if (peer.Missing is null || !peer.Missing.TryGet(item.Object, out MissingItem onPeer))
            {
                continue;
            }

            if (onPeer.Have != Eversion.Zero && onPeer.Have < item.Need)
            {
                yield return new OlderCopy(item.Object, onPeer.Have, peer.Id);
            }
        }
    }

    private bool MayBeReadable(OlderCopy copy) => _isReadable.GetValueOrDefault(copy, defaultValue: true);

    private void OnPulled(OlderCopy copy, bool succeeded)
    {
        if (succeeded)
        {
            _isReadable[copy with { Holder = pg.Whoami }] = true;
        }

        OnCopyRead(copy, succeeded);
    }

    private void OnCopyRead(OlderCopy copy, bool isReadable)
    {
        _isReadable[copy] = isReadable;

        // If the newest version has been found in the meantime, the waiting requests start its recovery.
        locks.RetryWaiting(copy.Object);
        ContinueRevert();
    }

    private void Delete(MissingItem item)
    {
        LogEntry entry = CreateLogEntry(LogEntryKind.LostDelete, item);
        foreach (PeerId osd in pg.Replicas)
        {
            pg.Peers[osd].Missing?.Remove(item.Object);
        }

        Submit(entry, new RemoveObject(item.Object), objectDelta: -1);
    }

    /// <summary>Gives the primary's copy a new version, because its old version is no longer in the log.</summary>
    private void RevertToLocalCopy(MissingItem item)
    {
        LogEntry entry = CreateLogEntry(LogEntryKind.LostRevert, item);
        foreach (PeerId osd in pg.Replicas)
        {
            Peer peer = pg.Peers[osd];
            if (peer.LastBackfillStarted.Covers(item.Object))
            {
                peer.Missing?.Set(new MissingItem(item.Object, entry.Version, Eversion.Zero));
            }
        }

        Submit(entry, new SetVersion(item.Object, entry.Version, pg.Now.UnixMs), objectDelta: 0);
    }

    private LogEntry CreateLogEntry(LogEntryKind kind, MissingItem item) =>
        new(kind, item.Object, writeReplicator.NextVersion, PriorVersion: item.Need, default, pg.Now.UnixMs);

    private void Submit(LogEntry entry, StoreOp change, long objectDelta)
    {
        // The missing set is stored atomically with the change. Otherwise a crash could leave the object neither
        // present nor missing.
        recoveryManager.CancelPull(entry.Object);
        pg.Missing.Remove(entry.Object);
        var missingUpdate = new StoreTransaction();
        PgStorage.AddMissingUpdate(missingUpdate, pg.Missing, entry.Object);

        var changes = new StoreTransaction();
        changes.Add(change);
        writeReplicator.SubmitInternal(entry, changes, objectDelta, byteDelta: 0, missingUpdate);

        pg.Recount = null;
        writeReplicator.DeferCleanUntilCommitted(entry.Version);
        locks.RetryWaiting(entry.Object);
    }

    /// <summary>The objects that a revert deals with next.</summary>
    /// <param name="StillUnfound">The objects whose next step can start now.</param>
    /// <param name="Resolved">The objects that no longer need their lost version.</param>
    private readonly record struct RevertBatch(List<MissingItem> StillUnfound, List<ObjectId> Resolved);

    /// <summary>An OSD's copy of an unfound object, at a version before the lost one.</summary>
    private sealed record OlderCopy(ObjectId Object, Eversion Version, PeerId Holder);
}
