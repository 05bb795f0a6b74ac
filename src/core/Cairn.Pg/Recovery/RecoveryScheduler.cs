using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Locking;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Decides which object is recovered next. An object that a client is waiting for is recovered immediately, regardless
/// of other work and reservations. Otherwise the oldest change comes first, and the primary's copy before the
/// replicas'. Damaged shards come last, because no client waits for them.
/// </summary>
/// <remarks>Source: Ceph, <c>PrimaryLogPG::start_recovery_ops</c> and <c>maybe_kick_recovery</c>.</remarks>
internal sealed class RecoveryScheduler(
    PgContext pg,
    ObjectLockTable locks,
    WriteReplicator writeReplicator,
    MissingLocator missingLocator,
    RecoveryManager recoveryManager,
    Action<ObjectId> onRepairFailed
)
{
    /// <summary>The objects that are recovered ahead of all others.</summary>
    private readonly SortedSet<ObjectId> _urgent = [];

    /// <summary>Whether any object's recovery could be started now.</summary>
    public bool HasCandidates => GetCandidates().Any() || pg.Damage.Repairs.Any(CanRepair);

    /// <summary>
    /// Whether the PG will move away from its primary once it has been backfilled. Backfill needs a primary that has
    /// every object, so that primary recovers them even if it is full, in the space above the full ratio. The OSD drops
    /// the data that does not fit there.
    /// </summary>
    private bool IsLeavingAfterBackfill => !pg.BackfillTargets.IsEmpty && !pg.Interval.Up.Contains(pg.Whoami);

    public void EndInterval() => _urgent.Clear();

    /// <summary>Recovers the object ahead of all others, because a client is waiting for it.</summary>
    public void PrioritizeObject(ObjectId id)
    {
        bool isNew = _urgent.Add(id);
        if (!recoveryManager.IsActive(id))
        {
            TryRecover(id);
        }
        else if (isNew)
        {
            recoveryManager.Prioritize(id);
        }
    }

    /// <summary>Called when the object has no more uncommitted writes, so that it can be pushed.</summary>
    public void OnQuiesced(ObjectId id)
    {
        if (_urgent.Contains(id))
        {
            TryRecover(id);
        }
    }

    /// <summary>Marks the unreadable local copy as missing, if it can be recovered from a peer.</summary>
    /// <returns>Whether a peer may have the object.</returns>
    public bool TryRepairLocalCopy(ObjectId id)
    {
        if (!pg.Backend.HasWholeCopies)
        {
            missingLocator.DiscoverUnfound();

            // If too few known shards have the object, the operation waits for a stray that has another one. Otherwise
            // all shards have already been tried.
            return !pg.Backend.IsReadable(id);
        }

        if (!pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) || !missingLocator.MightExistOnPeer(id, stat.Version))
        {
            return false;
        }

        MarkLocalCopyMissing(id);
        return true;
    }

    /// <summary>
    /// Marks the local copy as missing because it is unreadable and replicas need it. The object becomes unfound if no
    /// peer has it.
    /// </summary>
    public void MarkLocalCopyMissing(ObjectId id)
    {
        bool canMark = pg.Backend.HasWholeCopies && locks.IsQuiesced(id) && !pg.Missing.Contains(id);
        if (canMark && pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat))
        {
            missingLocator.MarkMissing(id, stat.Version);
            pg.IsClean = false;
            pg.MarkStatsDirty();
            missingLocator.DiscoverUnfound();
        }

        PrioritizeObject(id);
        pg.ReevaluateRecovery();
    }

    public void RecoverUrgentObjects()
    {
        foreach (ObjectId id in _urgent.ToArray())
        {
            TryRecover(id);
        }
    }

    /// <summary>Starts as many recoveries as may run concurrently.</summary>
    public void StartRecoveryOps()
    {
        ObjectId[] candidates = GetCandidates().Take(2 * pg.Options.RecoveryMaxActive).ToArray();
        foreach (ObjectId id in candidates)
        {
            if (recoveryManager.Count >= pg.Options.RecoveryMaxActive)
            {
                return;
            }

            TryRecover(id);
        }

        StartRepairs();
    }

    private void StartRepairs()
    {
        while (recoveryManager.Count < pg.Options.RecoveryMaxActive && pg.Damage.Repairs.Any(CanRepair))
        {
            (ObjectId id, PeerId copy) = pg.Damage.Repairs.First(CanRepair);
            if (pg.Catalog.TryStat(pg.Id, id, out _))
            {
                recoveryManager.StartRepair(id, copy, succeeded => OnRepaired(id, copy, succeeded));
            }
            else
            {
                // The object has been removed. If it was the last one, the next tick ends the recovery.
                pg.Damage.EndRepair(id, copy);
                pg.WakeAt(pg.NowMs);
            }
        }
    }

    private bool CanRepair((ObjectId Object, PeerId Copy) shard)
    {
        if (pg.Missing.Contains(shard.Object) || recoveryManager.IsActive(shard.Object))
        {
            return false;
        }

        return shard.Copy == pg.Whoami || !pg.Peers[shard.Copy].Missing!.Contains(shard.Object);
    }

    /// <summary>Ends the repair of a shard. One that has failed is reported, and left to a scrub.</summary>
    private void OnRepaired(ObjectId id, PeerId copy, bool succeeded)
    {
        if (succeeded)
        {
            pg.Damage.OnRepaired(id, copy);
        }
        else
        {
            onRepairFailed(id);
            pg.Damage.OnRepairFailed(id, copy);
        }

        if (!TryContinueUrgent(id))
        {
            _urgent.Remove(id);
        }

        locks.RetryWaiting(id);
        pg.MarkStatsDirty();
        pg.ReevaluateRecovery();
    }

    /// <summary>
    /// Lists the objects that can be recovered now, to OSDs that are not full: first those that the primary must pull,
    /// and then those that it must push to each replica.
    /// </summary>
    private IEnumerable<ObjectId> GetCandidates()
    {
        if (pg.Fullness != StoreFullness.Full || IsLeavingAfterBackfill)
        {
            foreach (ObjectId id in pg.Missing.InLogOrder.Where(CanPull))
            {
                yield return id;
            }
        }

        foreach (PeerId osd in pg.Replicas)
        {
            if (writeReplicator.IsFull(osd))
            {
                continue;
            }

            IEnumerable<ObjectId> missingOnPeer = pg.Peers[osd].Missing?.InLogOrder ?? [];
            foreach (ObjectId id in missingOnPeer.Where(CanPush))
            {
                yield return id;
            }
        }
    }

    private bool CanPull(ObjectId id) =>
        pg.Missing.TryGet(id, out MissingItem item)
        && !recoveryManager.IsActive(id)
        && missingLocator.FindSource(id, item.Need) is not null;

    private bool CanPush(ObjectId id) =>
        !pg.Missing.Contains(id) && !recoveryManager.IsActive(id) && pg.Backend.IsRecoverable(id);

    /// <summary>Pulls the object if the primary is missing it, and otherwise pushes it to replicas that are.</summary>
    /// <returns>Whether the object is now being recovered.</returns>
    private bool TryRecover(ObjectId id)
    {
        if (recoveryManager.IsActive(id))
        {
            return true;
        }

        if (pg.Missing.TryGet(id, out MissingItem item))
        {
            return TryStartPull(item);
        }

        return TryStartPush(id);
    }

    /// <returns>False if the object is unfound.</returns>
    private bool TryStartPull(MissingItem item)
    {
        if (missingLocator.FindSource(item.Object, item.Need) is not PeerId source)
        {
            return false;
        }

        bool isUrgent = _urgent.Contains(item.Object);
        recoveryManager.StartPull(item, source, isUrgent, succeeded => OnPulled(item, source, succeeded));
        return true;
    }

    /// <summary>Starts pushing an object to some of the replicas that are missing it.</summary>
    /// <returns>False if no replica is to receive the object, or if it cannot be sent.</returns>
    private bool TryStartPush(ObjectId id)
    {
        var lackingReplicas = new SortedSet<PeerId>(pg.Replicas.Where(osd => NeedsPush(osd, id)));
        if (lackingReplicas.Count == 0)
        {
            return false;
        }

        if (!pg.Catalog.TryStat(pg.Id, id, out _) || !pg.Backend.IsRecoverable(id))
        {
            return false;
        }

        SortedSet<PeerId> targets = SelectPushTargets(id, lackingReplicas);
        StartPush(id, targets);
        return true;
    }

    /// <summary>
    /// Starts pushing an object. If the targets lack many of its snapshot clones, only those are pushed for now, which
    /// does not block writes. The object's current contents then follow in a later push.
    /// </summary>
    /// <param name="targets">Replicas that all have the same older version of the object, or none.</param>
    private void StartPush(ObjectId id, SortedSet<PeerId> targets)
    {
        Eversion since = GetPeerObjectVersion(targets.Min, id);
        bool isPushingClones = recoveryManager.TryStartClonePush(id, since, targets, version =>
            OnClonesPushed(id, targets, version)
        );
        if (isPushingClones)
        {
            // The clones are written over the targets' copies, which have no usable version until that is complete.
            RecordVersionOnTargets(id, targets, Eversion.Zero);
            return;
        }

        recoveryManager.StartPush(id, since, targets, succeeded => OnPushed(id, targets, succeeded));
    }

    /// <summary>
    /// Selects the replicas that the next push serves, from those that lack the object. The result is never empty, and
    /// all of its members have the same older version and the same shard. The others are served afterward.
    /// </summary>
    /// <param name="id">The object.</param>
    /// <param name="replicas">The replicas that lack the object. There is at least one.</param>
    private SortedSet<PeerId> SelectPushTargets(ObjectId id, SortedSet<PeerId> replicas)
    {
        // All targets get the same chunks, which fit only one shard and one base version.
        PeerId first = replicas.Min;
        Eversion since = GetPeerObjectVersion(first, id);
        return [.. replicas.Where(osd => GetPeerObjectVersion(osd, id) == since && osd.Shard == first.Shard)];
    }

    private bool NeedsPush(PeerId osd, ObjectId id)
    {
        if (!pg.Peers[osd].Missing!.Contains(id))
        {
            return false;
        }

        // Urgent objects are also pushed to full OSDs, because a client may need the object to be recovered in order to
        // remove it.
        return _urgent.Contains(id) || !writeReplicator.IsFull(osd);
    }

    /// <summary>
    /// Returns the version that a peer has of a missing object, or zero if the entire object must be sent.
    /// </summary>
    private Eversion GetPeerObjectVersion(PeerId osd, ObjectId id)
    {
        Peer peer = pg.Peers[osd];
        return peer.Missing!.TryGet(id, out MissingItem item) ? item.Have : Eversion.Zero;
    }

    private void OnPulled(MissingItem item, PeerId source, bool succeeded)
    {
        ObjectId id = item.Object;
        if (succeeded)
        {
            locks.RetryWaiting(id);
            if (!TryContinueUrgent(id))
            {
                _urgent.Remove(id);
            }
        }
        else
        {
            missingLocator.RecordMissingOnPeer(source, id, item.Need);
            PrioritizeObject(id);
        }

        pg.ReevaluateRecovery();
    }

    /// <summary>Called when the targets have received the clones and still need the head.</summary>
    /// <param name="pushedVersion">The version that the targets have now, or zero if they have no usable one.</param>
    private void OnClonesPushed(ObjectId id, SortedSet<PeerId> targets, Eversion pushedVersion)
    {
        RecordVersionOnTargets(id, targets, pushedVersion);
        if (!TryRecover(id))
        {
            _urgent.Remove(id);
            locks.RetryWaiting(id);
        }

        pg.ReevaluateRecovery();
    }

    /// <summary>
    /// Records the end of a push. On success, the targets no longer miss the object. A failure means that the local
    /// copy could not be read.
    /// </summary>
    private void OnPushed(ObjectId id, SortedSet<PeerId> targets, bool succeeded)
    {
        if (!succeeded)
        {
            MarkLocalCopyMissing(id);
            return;
        }

        foreach (PeerId osd in targets)
        {
            pg.Peers[osd].Missing!.Remove(id);
        }

        // An urgent object is recovered ahead of all others, and its next transfer starts at once if it needs one. The
        // requests that wait for the object are retried only if no such transfer has started.
        if (!TryContinueUrgent(id))
        {
            _urgent.Remove(id);
            locks.RetryWaiting(id);
        }

        pg.ReevaluateRecovery();
    }

    /// <summary>Starts the next transfer of an urgent object as soon as the previous one has ended.</summary>
    /// <returns>False if the object is not urgent, or if no further transfer can be started.</returns>
    private bool TryContinueUrgent(ObjectId id)
    {
        if (!_urgent.Contains(id))
        {
            return false;
        }

        return TryRecover(id);
    }

    /// <summary>Records which version the targets have of an object that they are missing; zero for none.</summary>
    private void RecordVersionOnTargets(ObjectId id, SortedSet<PeerId> targets, Eversion have)
    {
        foreach (PeerId osd in targets)
        {
            pg.Peers[osd].Missing!.ReviseHave(id, have);
        }
    }
}
