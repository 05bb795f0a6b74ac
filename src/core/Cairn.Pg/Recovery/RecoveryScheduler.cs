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
/// replicas'.
/// </summary>
/// <remarks>Source: Ceph, <c>PrimaryLogPG::start_recovery_ops</c> and <c>maybe_kick_recovery</c>.</remarks>
internal sealed class RecoveryScheduler(
    PgContext pg,
    ObjectLockTable locks,
    WriteReplicator writeReplicator,
    MissingLocator missingLocator,
    RecoveryManager recoveryManager
)
{
    private readonly SortedSet<ObjectId> _urgent = [];

    public bool HasCandidates => GetCandidates().Any();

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

            // Then the operation waits for a stray. Otherwise all shards have been tried.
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
        if (
            pg.Backend.HasWholeCopies
            && locks.IsQuiesced(id)
            && !pg.Missing.Contains(id)
            && pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat)
        )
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
        foreach (ObjectId id in GetCandidates().Take(2 * pg.Options.RecoveryMaxActive).ToArray())
        {
            if (recoveryManager.Count >= pg.Options.RecoveryMaxActive)
            {
                return;
            }

            TryRecover(id);
        }
    }

    /// <summary>Returns the objects that can be recovered now, to OSDs that are not full.</summary>
    private IEnumerable<ObjectId> GetCandidates()
    {
        foreach (ObjectId id in pg.Fullness == StoreFullness.Full ? [] : pg.Missing.InLogOrder)
        {
            if (
                pg.Missing.TryGet(id, out MissingItem item)
                && !recoveryManager.IsActive(id)
                && missingLocator.FindSource(id, item.Need) is not null
            )
            {
                yield return id;
            }
        }

        foreach (PeerId osd in pg.Replicas.Where(o => !writeReplicator.IsFull(o)))
        {
            foreach (ObjectId id in pg.Peers[osd].Missing?.InLogOrder ?? [])
            {
                if (!pg.Missing.Contains(id) && !recoveryManager.IsActive(id) && pg.Backend.IsRecoverable(id))
                {
                    yield return id;
                }
            }
        }
    }

    /// <returns>Whether the object is now being recovered.</returns>
    private bool TryRecover(ObjectId id)
    {
        if (recoveryManager.IsActive(id))
        {
            return true;
        }

        if (pg.Missing.TryGet(id, out MissingItem item))
        {
            if (missingLocator.FindSource(id, item.Need) is not { } source)
            {
                return false;
            }

            recoveryManager.StartPull(item, source, _urgent.Contains(id), done => OnPulled(item, source, done));
            return true;
        }

        // Urgent objects are also pushed to full OSDs, because a client may need the object to be recovered in order to
        // remove it.
        var targets = new SortedSet<PeerId>(
            pg.Replicas.Where(o =>
                pg.Peers[o].Missing!.Contains(id) && (_urgent.Contains(id) || !writeReplicator.IsFull(o))
            )
        );
        if (targets.Count == 0 || !pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) || !pg.Backend.IsRecoverable(id))
        {
            return false;
        }

        // A transfer of several chunks overwrites the target's copy in place. If the only complete copy failed in the
        // meantime, the other targets would have the only versions left to revert to. They therefore wait, and the
        // target with the oldest version goes first.
        bool hasOlderCopies = targets.Any(osd => GetPeerObjectVersion(osd, id) != Eversion.Zero);
        if (hasOlderCopies && IsOnlyCopy(id, stat.Version))
        {
            targets = [targets.MinBy(osd => GetPeerObjectVersion(osd, id))];
        }

        // A delta only serves the targets that have its base version. Targets with another version are served
        // afterwards.
        Eversion since = GetPeerObjectVersion(targets.Min, id);
        ShardId shard = targets.Min.Shard;
        targets.RemoveWhere(o => GetPeerObjectVersion(o, id) != since || o.Shard != shard);
        if (recoveryManager.TryStartClonePush(id, since, targets, has => OnClonesPushed(id, targets, has)))
        {
            ReviseHave(id, targets, Eversion.Zero); // They have no usable version until the transfer ends.
        }
        else
        {
            recoveryManager.StartPush(id, since, targets, done => OnPushed(id, targets, done));
        }

        return true;
    }

    private bool IsOnlyCopy(ObjectId id, Eversion version) =>
        pg.Backend.HasWholeCopies && pg.Backend.FindSource(id, version, mayGuess: false) is null;

    /// <summary>
    /// Returns the version that a peer has of a missing object, or zero if the entire object must be sent.
    /// </summary>
    private Eversion GetPeerObjectVersion(PeerId osd, ObjectId id)
    {
        Peer peer = pg.Peers[osd];
        return peer.Missing!.TryGet(id, out MissingItem item) ? item.Have : Eversion.Zero;
    }

    private void OnPulled(MissingItem item, PeerId source, bool done)
    {
        ObjectId id = item.Object;
        if (!done)
        {
            missingLocator.RecordMissingOnPeer(source, id, item.Need);
            PrioritizeObject(id);
        }
        else
        {
            locks.RetryWaiting(id);
            if (_urgent.Contains(id) && !TryRecover(id))
            {
                _urgent.Remove(id);
            }
        }

        pg.ReevaluateRecovery();
    }

    /// <summary>Called when the targets have received the clones and still need the head.</summary>
    private void OnClonesPushed(ObjectId id, SortedSet<PeerId> targets, Eversion has)
    {
        ReviseHave(id, targets, has);
        if (!TryRecover(id))
        {
            _urgent.Remove(id);
            locks.RetryWaiting(id);
        }

        pg.ReevaluateRecovery();
    }

    private void ReviseHave(ObjectId id, SortedSet<PeerId> targets, Eversion has)
    {
        foreach (PeerId osd in targets)
        {
            pg.Peers[osd].Missing!.ReviseHave(id, has);
        }
    }

    private void OnPushed(ObjectId id, SortedSet<PeerId> targets, bool done)
    {
        if (!done)
        {
            MarkLocalCopyMissing(id);
            return;
        }

        foreach (PeerId osd in targets)
        {
            pg.Peers[osd].Missing!.Remove(id);
        }

        if (!_urgent.Contains(id) || !TryRecover(id))
        {
            _urgent.Remove(id);
            locks.RetryWaiting(id);
        }

        pg.ReevaluateRecovery();
    }
}
