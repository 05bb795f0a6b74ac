using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Locking;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Recovers objects chunk by chunk, by pulling them to the primary and pushing them to replicas. Also serves pull
/// requests.
/// </summary>
/// <remarks>
/// An object has at most one transfer (<see cref="RecoveryOp"/>), and a transfer has one chunk in flight. The primary
/// drives both directions: it requests or sends the next chunk when the previous one is answered, and repeats a message
/// that gets no answer. This class keeps no durable state. <see cref="PushReceiver"/> applies the chunks so that an
/// interrupted transfer can be repeated in the next interval.
/// </remarks>
internal sealed class RecoveryManager(
    PgContext pg,
    ObjectLockTable locks,
    WriteReplicator writeReplicator,
    PushReceiver receiver
)
{
    /// <summary>
    /// How many times a chunk is resent before the transfer restarts. The reply may only be late, and the object may be
    /// large.
    /// </summary>
    private const int MaxResends = 2;

    /// <summary>How long a chunk may stay unanswered, as a multiple of <see cref="PgOptions.ResendMs"/>.</summary>
    private const int ChunkTimeoutFactor = 3;

    private readonly SortedDictionary<ObjectId, RecoveryOp> _active = [];

    /// <summary>
    /// The chunks that are being read for the primary, so that a repeated pull does not start a second read.
    /// </summary>
    private readonly HashSet<(ObjectId Object, TransferCursor From)> _pullsInProgress = [];

    /// <summary>
    /// The objects that have an unreadable clone. Their clones are no longer pushed ahead of the head.
    /// </summary>
    private readonly HashSet<ObjectId> _objectsWithUnreadableClones = [];

    /// <summary>The number of running transfers.</summary>
    public int Count => _active.Count;

    public long RecoveredObjects { get; private set; }

    public long RecoveredBytes { get; private set; }

    public void EndInterval()
    {
        _active.Clear();
        _pullsInProgress.Clear();
        _objectsWithUnreadableClones.Clear();
    }

    public bool IsActive(ObjectId id) => _active.ContainsKey(id);

    /// <summary>Whether writes to the object must wait until it is recovered.</summary>
    public bool BlocksWrites(ObjectId id)
    {
        if (_active.Count == 0 || !_active.TryGetValue(id, out RecoveryOp? recovery))
        {
            return false;
        }

        return recovery.Source is not null || recovery.IsBlockingWrites;
    }

    /// <summary>Whether the object's clones are being pushed. None of them may be trimmed in the meantime.</summary>
    public bool IsPushingClones(ObjectId id) =>
        _active.TryGetValue(id, out RecoveryOp? recovery) && recovery.NewestClone is not null;

    /// <summary>Starts pulling an object that the primary is missing, as a delta if it has an older version.</summary>
    /// <param name="isUrgent">Whether a client is waiting for the object.</param>
    /// <param name="onComplete">
    /// Called with true when the object has been recovered, or with false if the source does not have it.
    /// </param>
    public void StartPull(MissingItem item, PeerId source, bool isUrgent, Action<bool> onComplete)
    {
        ObjectId id = item.Object;
        bool hasOlderVersion = pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) && stat.Version == item.Have;
        var pull = new RecoveryOp(id, item.Need)
        {
            Source = source,
            Since = hasOlderVersion ? item.Have : Eversion.Zero,
            KeepsOlderCopy = SoleCopyRisk.AppliesToPull(pg, id, item.Need),
            IsUrgent = isUrgent,
            OnComplete = onComplete,
        };
        _active.Add(id, pull);
        SendPull(pull);
    }

    /// <summary>Reads a copy of the object completely, without storing it.</summary>
    /// <param name="holder">This OSD or a peer.</param>
    /// <param name="onComplete">
    /// Called in a later input, with true if the holder has that version and can read all of it.
    /// </param>
    public void StartCheck(ObjectId id, Eversion version, PeerId holder, Action<bool> onComplete)
    {
        PeerId? source = holder == pg.Whoami ? null : holder;
        var check = new RecoveryOp(id, version)
        {
            Source = source,
            IsCheck = true,
            OnComplete = onComplete,
        };
        _active.Add(id, check);
        RequestChunkForCheck(check);
    }

    /// <summary>Raises the priority of a running pull because a client is waiting, and notifies the source.</summary>
    public void Prioritize(ObjectId id)
    {
        if (!_active.TryGetValue(id, out RecoveryOp? pull) || pull.Source is null)
        {
            return;
        }

        pull.IsUrgent = true;
        if (pull.IsAwaitingReply)
        {
            SendPull(pull);
        }
    }

    /// <summary>Cancels a pull because that version of the object is no longer wanted.</summary>
    public void CancelPull(ObjectId id)
    {
        if (_active.TryGetValue(id, out RecoveryOp? pull) && pull.Source is not null)
        {
            _active.Remove(id);
        }
    }

    /// <summary>
    /// Cancels pulls from OSDs that are down or have restarted. An OSD outside the acting set can go down without
    /// starting a new interval.
    /// </summary>
    /// <returns>Whether any pulls were canceled.</returns>
    public bool CancelPullsFromDownOsds()
    {
        RecoveryOp[] canceled = [.. _active.Values.Where(IsWaitingForDownOsd)];
        foreach (RecoveryOp pull in canceled)
        {
            _active.Remove(pull.Object);
        }

        return canceled.Length > 0;
    }

    /// <summary>
    /// Starts pushing an object. The changes since the targets' version are first read while writes continue. Writes
    /// are then blocked only until the changes made in the meantime have been read and the push is complete.
    /// </summary>
    /// <param name="since">
    /// The version that all targets have. If zero, they need the entire object, and writes are blocked for the entire
    /// transfer.
    /// </param>
    /// <param name="onComplete">
    /// Called with true when all targets have the object, or with false if it cannot be read locally.
    /// </param>
    public void StartPush(ObjectId id, Eversion since, SortedSet<PeerId> targets, Action<bool> onComplete)
    {
        var push = new RecoveryOp(id, Eversion.Zero)
        {
            Since = since,
            KeepsOlderCopy = SoleCopyRisk.AppliesToPush(pg, id, targets),
            Targets = targets,
            OnComplete = onComplete,
            SentAtMs = RecoveryOp.NotSent,
        };
        _active.Add(id, push);

        if (!TryReadAhead(push))
        {
            BlockWritesAndPush(push);
        }
    }

    /// <summary>
    /// Starts replacing a shard that has bad blocks. The shard stays readable until its replacement is complete, so an
    /// interrupted repair loses none of its good blocks. Writes are blocked for the entire transfer, so it is abandoned
    /// if its target is full or does not answer.
    /// </summary>
    /// <param name="holder">This OSD or a replica.</param>
    /// <param name="onComplete">Called with true when the shard has been replaced.</param>
    public void StartRepair(ObjectId id, PeerId holder, Action<bool> onComplete)
    {
        var repair = new RecoveryOp(id, Eversion.Zero)
        {
            IsRepair = true,
            KeepsOlderCopy = true,
            Targets = [holder],
            OnComplete = onComplete,
            SentAtMs = RecoveryOp.NotSent,
        };
        _active.Add(id, repair);
        BlockWritesAndPush(repair);
    }

    /// <summary>
    /// Starts pushing only an object's snapshot clones, if the targets lack many. Clones never change, so unlike
    /// <see cref="StartPush"/> this does not block writes. The head (the current contents) follows in a later push.
    /// </summary>
    /// <param name="since">The version that all targets have; zero if they have none.</param>
    /// <param name="targets">The receivers. The caller ensures that they log writes without applying them.</param>
    /// <param name="onComplete">Receives the version that the targets have now, or zero if the push failed.</param>
    /// <returns>False if nothing was started, and the clones are to be sent together with the head.</returns>
    public bool TryStartClonePush(ObjectId id, Eversion since, SortedSet<PeerId> targets, Action<Eversion> onComplete)
    {
        // The result is null if the targets lack only a few clones, or if the clones cannot be sent ahead.
        (ObjectId Id, ObjectStat Stat)? newestClone = ChooseLastClone(id, since, targets);
        if (newestClone is null)
        {
            return false;
        }

        // The targets end up with the object as it was at the newest clone.
        (ObjectId cloneId, ObjectStat cloneStat) = newestClone.Value;
        var clonePush = new RecoveryOp(id, cloneStat.Version)
        {
            Since = since,
            Targets = targets,
            NewestClone = cloneId.Snapshot,
            OnComplete = succeeded => OnClonesSent(id, cloneStat.Version, succeeded, onComplete),
        };
        _active.Add(id, clonePush);
        SendChunk(clonePush);
        return true;
    }

    /// <summary>Returns the clone at which a push of only the clones ends, or null if none is to be made.</summary>
    private (ObjectId Id, ObjectStat Stat)? ChooseLastClone(ObjectId id, Eversion since, SortedSet<PeerId> targets)
    {
        bool isErasureCoded = !pg.Backend.HasWholeCopies;
        if (isErasureCoded || _objectsWithUnreadableClones.Contains(id))
        {
            return null;
        }

        (ObjectId Id, ObjectStat Stat)? newestClone = ClonePushBuilder.FindCloneToPushAhead(pg, id, since);
        if (newestClone is null)
        {
            return null; // The targets lack only a few clones, or none.
        }

        // The push overwrites the targets' old copies. If only this OSD has the newest version, they are the fallback.
        bool mustKeepOldCopies = SoleCopyRisk.AppliesToPush(pg, id, targets);
        return mustKeepOldCopies ? null : newestClone;
    }

    /// <summary>Reports the version that the targets have after a push of only the clones; zero if it failed.</summary>
    private void OnClonesSent(ObjectId id, Eversion sentVersion, bool succeeded, Action<Eversion> onComplete)
    {
        if (!succeeded)
        {
            _objectsWithUnreadableClones.Add(id);
        }

        onComplete(succeeded ? sentVersion : Eversion.Zero);
    }

    /// <summary>Called when all writes to the object are committed.</summary>
    public void OnQuiesced(ObjectId id)
    {
        if (_active.TryGetValue(id, out RecoveryOp? push) && push.IsWaitingForQuiesce)
        {
            BlockWritesAndPush(push);
        }
    }

    /// <summary>Answers the primary's request for a chunk of an object that this OSD has.</summary>
    public void OnPull(PeerId from, Pull pull)
    {
        // Only the primary may pull. The state of an active replica derives from Stray, so it passes this check too.
        if (from != pg.Interval.Primary || pg.State is not Stray)
        {
            return;
        }

        // The primary repeats a pull that is not answered in time, which must not start a second read of the chunk.
        bool isNewRequest = _pullsInProgress.Add((pull.Object, pull.From));
        if (!isNewRequest)
        {
            return;
        }

        // pull.From is the chunk's position in the object. No data has been read ahead for a pull.
        pg.Backend.BuildPush(pull.Object, pull.Version, pull.Since, ahead: null, pull.From, (chunk, error) =>
        {
            _pullsInProgress.Remove((pull.Object, pull.From));
            if (chunk is null)
            {
                pg.Send(from, new PullRefused(pull.Object, pull.Version, error) { Pg = pg.Id, Epoch = pg.Map.Epoch });
                return;
            }

            pg.Send(from, chunk);
        });
    }

    /// <summary>
    /// Handles a chunk of an object that the primary has requested from a peer, either to recover its own copy (a pull)
    /// or only to prove that the peer's copy is readable (a check).
    /// </summary>
    public void OnPush(PeerId from, Push push)
    {
        if (!_active.TryGetValue(push.Object, out RecoveryOp? transfer) || !IsAwaitedChunk(transfer, from, push))
        {
            return;
        }

        if (transfer.IsCheck)
        {
            OnChunkChecked(transfer, push);
            return;
        }

        CompleteAndApplyChunk(transfer, push);
    }

    /// <summary>Whether a chunk is the one that was requested last, and is neither late nor a duplicate.</summary>
    private static bool IsAwaitedChunk(RecoveryOp transfer, PeerId sender, Push chunk)
    {
        bool isCurrent = transfer.Source == sender && transfer.Version == chunk.Version && transfer.From == chunk.From;
        bool hasAlreadyArrived = transfer.IsCompleting;
        return isCurrent && !hasAlreadyArrived;
    }

    /// <summary>
    /// Has the backend complete a pulled chunk, and then applies it. In an erasure-coded pool, a chunk arrives without
    /// data, and the backend decodes this OSD's shard from the others. A replicated pool's chunk is already complete.
    /// </summary>
    private void CompleteAndApplyChunk(RecoveryOp pull, Push received)
    {
        pull.IsCompleting = true;
        pg.Backend.CompletePush(pull, received, pg.Whoami, (chunk, error) =>
            OnPulledChunkCompleted(pull, chunk, error)
        );
    }

    public void OnPullRefused(PeerId from, PullRefused message)
    {
        if (!_active.TryGetValue(message.Object, out RecoveryOp? pull))
        {
            return;
        }

        if (pull.Source != from || pull.Version != message.Version)
        {
            return;
        }

        pg.LogEvent(PgEventLevel.Warning, $"cannot pull {message.Object} from {from}: {message.Reason}");
        _active.Remove(message.Object);
        pull.OnComplete(false);
    }

    /// <summary>Records a target's acknowledgment, and continues the push once all targets have the chunk.</summary>
    public void OnPushReply(PeerId from, PushReply message)
    {
        if (!_active.TryGetValue(message.Object, out RecoveryOp? push))
        {
            return;
        }

        // A chunk is identified by the object's version and by the position at which the chunk starts (From).
        bool isForCurrentChunk = push.Version == message.Version && push.From == message.From;
        if (!isForCurrentChunk)
        {
            return;
        }

        bool wasAwaited = push.AwaitingAck.Remove(from);
        if (!wasAwaited)
        {
            return;
        }

        // A target that has the last chunk is skipped if the transfer restarts for the others.
        bool isLastChunk = push.Next is null;
        if (isLastChunk)
        {
            push.Finished.Add(from);
        }

        if (push.AwaitingAck.Count == 0)
        {
            OnChunkAcknowledged(push);
        }
    }

    /// <summary>
    /// Continues the transfers that wait for a tick, and repeats the requests and chunks that have timed out.
    /// </summary>
    public void OnTick()
    {
        // The transfers are copied, because a step may end one or start another.
        foreach (RecoveryOp recovery in _active.Values.ToArray())
        {
            // A push waits until the object's earlier writes are committed. This call checks again, and sends it if so.
            if (recovery.IsWaitingForQuiesce)
            {
                BlockWritesAndPush(recovery);
            }

            // A check of the local copy sets this flag to have its next chunk read at the next tick.
            if (recovery.IsLocalReadDue)
            {
                ReadLocalChunk(recovery);
            }

            if (!HasTimedOut(recovery))
            {
                continue;
            }

            bool isPull = recovery.Source is not null;
            if (isPull)
            {
                ResendPull(recovery);
            }
            else
            {
                ResendChunk(recovery);
            }
        }
    }

    /// <summary>Whether the transfer has not ended or been canceled, which may happen during a read.</summary>
    private bool IsRunning(RecoveryOp recovery) => _active.GetValueOrDefault(recovery.Object) == recovery;

    private bool IsWaitingForDownOsd(RecoveryOp recovery) =>
        recovery.Source is PeerId source && recovery.IsAwaitingReply && !pg.Peers.Contains(source);

    /// <summary>Whether the message for the current chunk, or the reply to it, was lost or is late.</summary>
    private bool HasTimedOut(RecoveryOp recovery)
    {
        if (!recovery.IsAwaitingReply || recovery.IsCompleting)
        {
            return false;
        }

        return pg.NowMs - recovery.SentAtMs >= ChunkTimeoutFactor * pg.Options.ResendMs;
    }

    private void FailUnreadable(RecoveryOp recovery, string error)
    {
        _active.Remove(recovery.Object);
        pg.LogEvent(PgEventLevel.Error, $"cannot read {recovery.Object} for recovery: {error}");
        recovery.OnComplete(false);
    }

    private void SendPull(RecoveryOp pull)
    {
        pull.SentAtMs = pg.NowMs;
        var request = new Pull(pull.Object, pull.Version, pull.From, pull.IsUrgent)
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            Since = pull.Since,
        };
        pg.Send(pull.Source!.Value, request);
    }

    /// <summary>Requests the current chunk again. After too many attempts, it no longer asks for a delta.</summary>
    private void ResendPull(RecoveryOp pull)
    {
        pull.Resends++;
        if (pull.Resends > MaxResends)
        {
            pull.Since = Eversion.Zero;
        }

        SendPull(pull);
    }

    /// <summary>
    /// Called when the backend has turned the source's chunk into one for this OSD, or has failed to.
    /// </summary>
    private void OnPulledChunkCompleted(RecoveryOp pull, Push? chunk, string error)
    {
        pull.IsCompleting = false;
        if (!IsRunning(pull))
        {
            return;
        }

        if (chunk is null)
        {
            pg.LogEvent(PgEventLevel.Warning, $"cannot rebuild {pull.Object}: {error}");
            _active.Remove(pull.Object);
            pg.ReevaluateRecovery();
            return;
        }

        ApplyPulledChunk(pull, chunk);
    }

    /// <summary>
    /// Writes a chunk that was pulled from a peer to the store, and requests the next one. The peer sends either the
    /// entire object or a delta, which has only the changes since the version of the local copy.
    /// </summary>
    private void ApplyPulledChunk(RecoveryOp pull, Push chunk)
    {
        // A delta of several chunks is written over the local copy. If that copy must survive a failure of the peer,
        // the pull restarts and asks for the entire object, which is collected in a temporary copy.
        if (pull.WouldOverwriteKeptCopy(chunk))
        {
            pull.RestartWithEntireObject();
            SendPull(pull);
            return;
        }

        // Since is zero if the peer has sent the entire object instead of a delta. Further requests follow its choice.
        pull.Since = chunk.Since;
        RecoveredBytes += chunk.DataBytes;

        // The chunk is marked with whether the old copy must stay intact until the transfer is complete.
        bool isLast = chunk.Next is null;
        Push chunkToApply = pull.WithKeepsOlderCopy(chunk);
        bool isApplied = receiver.TryApply(chunkToApply, onDurable: () => OnPullChunkDurable(pull, isLast));

        // If the chunk does not fit the local copy, its request times out and is repeated.
        if (isApplied)
        {
            RequestChunkAfter(pull, chunk);
        }
    }

    /// <summary>Requests the next chunk of a pull, if there is one.</summary>
    private void RequestChunkAfter(RecoveryOp pull, Push applied)
    {
        if (applied.Next is null)
        {
            // The pull ends when this last chunk is durable. No reply is outstanding, so it must not time out.
            pull.SentAtMs = RecoveryOp.NotSent;
            return;
        }

        pull.StartChunk(applied.Next);
        SendPull(pull);
    }

    private void OnPullChunkDurable(RecoveryOp pull, bool isLast)
    {
        if (isLast)
        {
            RecoveredObjects++;
            _active.Remove(pull.Object);
            pg.Damage.EndDelay(pull.Object);
            pull.OnComplete(true);
        }
    }

    private void RequestChunkForCheck(RecoveryOp check)
    {
        if (check.Source is not null)
        {
            SendPull(check);
            return;
        }

        // Each local chunk gets its own input, because an omap is read without waiting. A local read needs no timeout.
        check.IsLocalReadDue = true;
        check.SentAtMs = RecoveryOp.NotSent;
        pg.WakeAt(pg.NowMs);
    }

    private void ReadLocalChunk(RecoveryOp check)
    {
        check.IsLocalReadDue = false;
        pg.Backend.BuildPush(check.Object, check.Version, Eversion.Zero, ahead: null, check.From, (chunk, error) =>
            OnLocalChunkRead(check, chunk, error)
        );
    }

    private void OnLocalChunkRead(RecoveryOp check, Push? chunk, string error)
    {
        if (!IsRunning(check))
        {
            return;
        }

        if (chunk is null)
        {
            FailUnreadable(check, error);
            return;
        }

        OnChunkChecked(check, chunk);
    }

    private void OnChunkChecked(RecoveryOp check, Push chunk)
    {
        if (chunk.Next is not null)
        {
            check.StartChunk(chunk.Next);
            RequestChunkForCheck(check);
            return;
        }

        _active.Remove(check.Object);
        check.OnComplete(true);
    }

    /// <summary>Reads the changes for a push while writes continue, and then continues the push.</summary>
    /// <returns>False if the changes cannot be read ahead, in which case nothing was started.</returns>
    private bool TryReadAhead(RecoveryOp push)
    {
        if (!pg.Backend.HasWholeCopies)
        {
            return false;
        }

        return DeltaPushBuilder.TryReadAhead(pg, push.Object, push.Since, ahead =>
        {
            // A failed read yields null. The data is then read again later, when a failure can only mean that the copy
            // is corrupt.
            push.ReadAhead = ahead;
            BlockWritesAndPush(push);
        });
    }

    /// <summary>Blocks new writes to the object, and sends it once all earlier writes are committed.</summary>
    private void BlockWritesAndPush(RecoveryOp push)
    {
        push.IsBlockingWrites = true;
        if (!locks.IsQuiesced(push.Object))
        {
            return;
        }

        if (!pg.Catalog.TryStat(pg.Id, push.Object, out ObjectStat stat))
        {
            // The object was removed in the meantime, on the targets too.
            _active.Remove(push.Object);
            push.OnComplete(true);
            return;
        }

        push.Version = stat.Version;
        SendChunk(push);
    }

    /// <summary>Reads the current chunk of a push, and then sends it to the targets.</summary>
    private void SendChunk(RecoveryOp push)
    {
        // The push must not time out while it waits for the disk, because a second read would only slow it down
        // further.
        push.SentAtMs = RecoveryOp.NotSent;

        TransferCursor from = push.From;
        Action<Push?, string> onBuilt = (chunk, error) => OnChunkBuilt(push, from, chunk, error);

        // A push that names a newest clone sends only the clones up to it, ahead of the head.
        if (push.NewestClone is ulong newestClone)
        {
            ClonePushBuilder.Build(pg, push.Object, push.Since, from, onBuilt, newestClone);
            return;
        }

        BuildChunkForTargets(push, from, onBuilt);
    }

    /// <summary>Builds a chunk from the local copy, and has the backend complete it for the targets.</summary>
    /// <param name="onBuilt">Receives the chunk, or null and the reason why it cannot be built.</param>
    private void BuildChunkForTargets(RecoveryOp push, TransferCursor from, Action<Push?, string> onBuilt)
    {
        pg.Backend.BuildPush(push.Object, push.Version, push.Since, push.ReadAhead, from, (localChunk, error) =>
        {
            if (localChunk is null)
            {
                onBuilt(null, error);
                return;
            }

            // All targets hold the same shard, so any of them can stand for the others.
            pg.Backend.CompletePush(push, localChunk, target: push.Targets.Min, onBuilt);
        });
    }

    /// <summary>
    /// Sends a chunk that has been read from the local copy to the replicas that are being recovered (the targets). It
    /// is part of either the entire object or a delta, which has only the changes since the version that they have.
    /// </summary>
    private void OnChunkBuilt(RecoveryOp transfer, TransferCursor chunkStart, Push? chunk, string error)
    {
        // The transfer may have ended or moved to another chunk during the read.
        if (!IsRunning(transfer) || transfer.From != chunkStart)
        {
            return;
        }

        if (chunk is null && transfer.IsRepair)
        {
            AbandonRepair(transfer, error);
            return;
        }

        if (chunk is null)
        {
            FailUnreadable(transfer, error);
            return;
        }

        if (transfer.IsRepair && IsFull(transfer.Targets.Min))
        {
            AbandonRepair(transfer, "its OSD is full");
            return;
        }

        // A delta of several chunks is written over the targets' copies. If those must survive a failure of this OSD,
        // the transfer restarts with the entire object, which the targets collect in a temporary copy.
        if (transfer.WouldOverwriteKeptCopy(chunk))
        {
            transfer.RestartWithEntireObject();
            SendChunk(transfer);
            return;
        }

        RecordChunkAsSent(transfer, chunk);
        SendToUnfinishedTargets(transfer, chunk);
    }

    private bool IsFull(PeerId target) =>
        target == pg.Whoami ? pg.Fullness == StoreFullness.Full : writeReplicator.IsFull(target);

    /// <summary>Ends a repair. The target keeps its shard, and discards the chunks that it has received.</summary>
    private void AbandonRepair(RecoveryOp repair, string reason)
    {
        PeerId target = repair.Targets.Min;
        if (target == pg.Whoami)
        {
            receiver.DiscardTempCopy(repair.Object);
        }
        else
        {
            pg.Send(target, new PushCancel(repair.Object) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }

        _active.Remove(repair.Object);
        pg.LogEvent(PgEventLevel.Warning, $"cannot repair {repair.Object} on {target}: {reason}");
        repair.OnComplete(false);
    }

    private void RecordChunkAsSent(RecoveryOp push, Push chunk)
    {
        // The chunk may be of the entire object although a delta was wanted. Further chunks must be of the same kind.
        push.Since = chunk.Since;
        push.Next = chunk.Next;
        push.SentAtMs = pg.NowMs;
        RecoveredBytes += chunk.DataBytes;
    }

    private void SendToUnfinishedTargets(RecoveryOp push, Push chunk)
    {
        foreach (PeerId osd in push.Targets)
        {
            if (!push.Finished.Contains(osd))
            {
                push.AwaitingAck.Add(osd);
                SendToTarget(osd, push.WithKeepsOlderCopy(chunk));
            }
        }
    }

    /// <summary>The primary is a target itself when it repairs its own shard.</summary>
    private void SendToTarget(PeerId target, Push chunk)
    {
        if (target == pg.Whoami)
        {
            receiver.Receive(chunk, reply => OnPushReply(target, reply));
        }
        else
        {
            pg.Send(target, chunk);
        }
    }

    /// <summary>Sends the current chunk again. After too many attempts, it restarts with the entire object.</summary>
    private void ResendChunk(RecoveryOp push)
    {
        push.Resends++;
        if (push.Resends > MaxResends && push.IsRepair)
        {
            AbandonRepair(push, "its OSD does not accept the data");
            return;
        }

        if (push.Resends > MaxResends)
        {
            // The targets may have discarded the earlier chunks, or may not have the older version.
            push.RestartWithEntireObject();
        }

        SendChunk(push);
    }

    /// <summary>Called when all targets have the current chunk. Sends the next one, or ends the push.</summary>
    private void OnChunkAcknowledged(RecoveryOp push)
    {
        if (push.Next is not null)
        {
            push.StartChunk(push.Next);
            SendChunk(push);
            return;
        }

        // An object whose clones were pushed ahead counts as recovered only once its head has followed.
        if (push.NewestClone is null)
        {
            RecoveredObjects++;
        }

        _active.Remove(push.Object);
        if (!push.IsRepair)
        {
            pg.Damage.EndDelay(push.Object);
        }

        push.OnComplete(true);
    }
}
