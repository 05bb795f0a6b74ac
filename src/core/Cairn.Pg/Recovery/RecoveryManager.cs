using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Locking;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Recovers objects chunk by chunk, by pulling them to the primary and pushing them to replicas. Also serves pull
/// requests.
/// </summary>
internal sealed class RecoveryManager(PgContext pg, ObjectLockTable locks, PushReceiver receiver)
{
    /// <summary>
    /// How many times a chunk is resent before the transfer restarts. The reply may only be late, and the object may be
    /// large.
    /// </summary>
    private const int MaxResends = 2;

    private readonly SortedDictionary<ObjectId, RecoveryOp> _active = [];

    /// <summary>
    /// The chunks that are being read for the primary, so that a repeated pull does not start a second read.
    /// </summary>
    private readonly HashSet<(ObjectId Object, TransferCursor From)> _pullsInProgress = [];

    /// <summary>
    /// The objects that have an unreadable clone. Their clones are no longer pushed ahead of the head.
    /// </summary>
    private readonly HashSet<ObjectId> _unreadable = [];

    public int Count => _active.Count;

    public long RecoveredObjects { get; private set; }

    public long RecoveredBytes { get; private set; }

    public void EndInterval()
    {
        _active.Clear();
        _pullsInProgress.Clear();
        _unreadable.Clear();
    }

    public bool IsActive(ObjectId id) => _active.ContainsKey(id);

    /// <summary>Whether writes to the object must wait until it is recovered.</summary>
    public bool BlocksWrites(ObjectId id) =>
        _active.Count > 0
        && _active.TryGetValue(id, out RecoveryOp? recovery)
        && (recovery.Source is not null || recovery.IsBlockingWrites);

    /// <summary>Whether the object's clones are being pushed. None of them may be trimmed in the meantime.</summary>
    public bool IsPushingClones(ObjectId id) =>
        _active.TryGetValue(id, out RecoveryOp? recovery) && recovery.NewestClone is not null;

    /// <param name="isUrgent">Whether a client is waiting for the object.</param>
    /// <param name="onComplete">
    /// Called with true when the object has been recovered, or with false if the source does not have it.
    /// </param>
    public void StartPull(MissingItem item, PeerId source, bool isUrgent, Action<bool> onComplete)
    {
        ObjectId id = item.Object;
        bool hasOlder = pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) && stat.Version == item.Have;
        var pull = new RecoveryOp(id, item.Need)
        {
            Source = source,
            Since = hasOlder ? item.Have : Eversion.Zero,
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
        if (_active.TryGetValue(id, out RecoveryOp? pull) && pull.Source is not null)
        {
            pull.IsUrgent = true;
            if (pull.SentAtMs != long.MaxValue)
            {
                SendPull(pull);
            }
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
        RecoveryOp[] gone =
        [
            .. _active.Values.Where(r => r.Source is { } osd && r.SentAtMs != long.MaxValue && !pg.Peers.Contains(osd)),
        ];
        Array.ForEach(gone, r => _active.Remove(r.Object));
        return gone.Length > 0;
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
            Targets = targets,
            OnComplete = onComplete,
            SentAtMs = long.MaxValue,
        };
        _active.Add(id, push);
        void OnRead(ReadAhead? ahead)
        {
            // Null if the read failed. It is retried later, when a failure can only mean a corrupt copy.
            push.ReadAhead = ahead;
            BlockWritesAndPush(push);
        }

        if (!pg.Backend.HasWholeCopies || !DeltaPushBuilder.TryReadAhead(pg, id, since, OnRead))
        {
            BlockWritesAndPush(push);
        }
    }

    /// <summary>
    /// Pushes an object's clones ahead of its head, if the targets are missing too many of them to block writes for.
    /// Writes to the object continue, so every target must be one that only logs them.
    /// </summary>
    /// <param name="since">The version that all targets have; zero if they have none.</param>
    /// <param name="onComplete">
    /// Receives the version that the targets have afterwards, or zero if they have no usable version.
    /// </param>
    /// <returns>
    /// False if the clones are not pushed ahead, usually because there are few. <see cref="StartPush"/> then sends them
    /// with the head.
    /// </returns>
    public bool TryStartClonePush(ObjectId id, Eversion since, SortedSet<PeerId> targets, Action<Eversion> onComplete)
    {
        if (
            !pg.Backend.HasWholeCopies
            || _unreadable.Contains(id)
            || ClonePushBuilder.FindCloneToPushAhead(pg, id, since) is not { } newest
        )
        {
            return false;
        }

        void OnSent(bool done)
        {
            if (!done)
            {
                _unreadable.Add(id);
            }

            onComplete(done ? newest.Stat.Version : Eversion.Zero);
        }

        var clonePush = new RecoveryOp(id, newest.Stat.Version)
        {
            Since = since,
            Targets = targets,
            NewestClone = newest.Id.Snapshot,
            OnComplete = OnSent,
        };
        _active.Add(id, clonePush);
        SendChunk(clonePush);
        return true;
    }

    /// <summary>Called when all writes to the object are committed.</summary>
    public void OnQuiesced(ObjectId id)
    {
        if (_active.TryGetValue(id, out RecoveryOp? push) && push.IsWaitingForQuiesce)
        {
            BlockWritesAndPush(push);
        }
    }

    public void OnPull(PeerId from, Pull pull)
    {
        if (from != pg.Interval.Primary || pg.State is not Stray || !_pullsInProgress.Add((pull.Object, pull.From)))
        {
            return;
        }

        pg.Backend.BuildPush(pull.Object, pull.Version, pull.Since, null, pull.From, (push, error) =>
        {
            _pullsInProgress.Remove((pull.Object, pull.From));
            pg.Send(
                from,
                push is not null
                    ? push
                    : new PullRefused(pull.Object, pull.Version, error) { Pg = pg.Id, Epoch = pg.Map.Epoch }
            );
        });
    }

    public void OnPush(PeerId from, Push push)
    {
        if (
            !_active.TryGetValue(push.Object, out RecoveryOp? pull)
            || pull.Source != from
            || pull.Version != push.Version
            || pull.From != push.From
            || pull.IsCompleting
        )
        {
            return;
        }

        if (pull.IsCheck)
        {
            OnChunkChecked(pull, push);
            return;
        }

        pull.IsCompleting = true;
        pg.Backend.CompletePush(push, pg.Whoami, (chunk, error) =>
        {
            pull.IsCompleting = false;
            if (_active.GetValueOrDefault(pull.Object) != pull)
            {
                return;
            }

            if (chunk is not null)
            {
                ApplyPulledChunk(pull, chunk);
                return;
            }

            pg.LogEvent(PgEventLevel.Warning, $"cannot rebuild {pull.Object}: {error}");
            _active.Remove(pull.Object);
            pg.ReevaluateRecovery();
        });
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
        check.SentAtMs = long.MaxValue;
        pg.WakeAt(pg.NowMs);
    }

    private void ReadLocalChunk(RecoveryOp check)
    {
        check.IsLocalReadDue = false;
        pg.Backend.BuildPush(check.Object, check.Version, Eversion.Zero, ahead: null, check.From, (chunk, error) =>
        {
            if (_active.GetValueOrDefault(check.Object) != check)
            {
                return;
            }

            if (chunk is null)
            {
                FailUnreadable(check, error);
                return;
            }

            OnChunkChecked(check, chunk);
        });
    }

    private void OnChunkChecked(RecoveryOp check, Push chunk)
    {
        if (chunk.Next is { } next)
        {
            StartChunk(check, next);
            RequestChunkForCheck(check);
            return;
        }

        _active.Remove(check.Object);
        check.OnComplete(true);
    }

    private void ApplyPulledChunk(RecoveryOp pull, Push push)
    {
        bool isLast = push.Next is null;
        pull.Since = push.Since; // Zero if the source cannot determine the changes and sends the entire object.
        RecoveredBytes += push.DataBytes;
        if (!receiver.TryApply(push, () => OnPullChunkDurable(pull, isLast)))
        {
            return;
        }

        if (push.Next is { } next)
        {
            StartChunk(pull, next);
            SendPull(pull);
        }
        else
        {
            pull.SentAtMs = long.MaxValue; // All chunks have arrived, and only the disk write remains.
        }
    }

    public void OnPullRefused(PeerId from, PullRefused message)
    {
        if (
            _active.TryGetValue(message.Object, out RecoveryOp? pull)
            && pull.Source == from
            && pull.Version == message.Version
        )
        {
            pg.LogEvent(PgEventLevel.Warning, $"cannot pull {message.Object} from {from}: {message.Reason}");
            _active.Remove(message.Object);
            pull.OnComplete(false);
        }
    }

    public void OnPushReply(PeerId from, PushReply message)
    {
        if (
            !_active.TryGetValue(message.Object, out RecoveryOp? push)
            || push.Version != message.Version
            || push.From != message.From
            || !push.AwaitingAck.Remove(from)
        )
        {
            return;
        }

        if (push.Next is null)
        {
            push.Finished.Add(from);
        }

        if (push.AwaitingAck.Count > 0)
        {
            return;
        }

        if (push.Next is { } next)
        {
            StartChunk(push, next);
            SendChunk(push);
        }
        else
        {
            RecoveredObjects += push.NewestClone is null ? 1 : 0;
            _active.Remove(push.Object);
            push.OnComplete(true);
        }
    }

    public void OnTick()
    {
        foreach (RecoveryOp recovery in _active.Values.ToArray())
        {
            if (recovery.IsWaitingForQuiesce)
            {
                BlockWritesAndPush(recovery);
            }

            if (recovery.IsLocalReadDue)
            {
                ReadLocalChunk(recovery);
            }

            if (
                recovery.SentAtMs == long.MaxValue
                || recovery.IsCompleting
                || pg.NowMs - recovery.SentAtMs < 3 * pg.Options.ResendMs
            )
            {
                continue;
            }

            // A message was lost, or is late.
            if (recovery.Source is not null)
            {
                recovery.Since = ++recovery.Resends > MaxResends ? Eversion.Zero : recovery.Since;
                SendPull(recovery);
            }
            else
            {
                if (++recovery.Resends > MaxResends)
                {
                    // The targets may have discarded the earlier chunks, or may not have the older version.
                    StartChunk(recovery, TransferCursor.Start);
                    recovery.Since = Eversion.Zero;
                    recovery.ReadAhead = null;
                }

                SendChunk(recovery);
            }
        }
    }

    /// <summary>Blocks new writes to the object, and sends it once all earlier writes are committed.</summary>
    private void BlockWritesAndPush(RecoveryOp push)
    {
        push.IsBlockingWrites = true;
        if (!locks.IsQuiesced(push.Object))
        {
            return;
        }

        if (pg.Catalog.TryStat(pg.Id, push.Object, out ObjectStat stat))
        {
            push.Version = stat.Version;
            SendChunk(push);
        }
        else
        {
            _active.Remove(push.Object); // The object was removed in the meantime, on the targets too.
            push.OnComplete(true);
        }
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
        pg.Send(
            pull.Source!.Value,
            new Pull(pull.Object, pull.Version, pull.From, pull.IsUrgent)
            {
                Pg = pg.Id,
                Epoch = pg.Map.Epoch,
                Since = pull.Since,
            }
        );
    }

    private static void StartChunk(RecoveryOp recovery, TransferCursor from)
    {
        recovery.From = from;
        recovery.Resends = 0;
    }

    private void SendChunk(RecoveryOp push)
    {
        // Do not time out while waiting for the disk: a second read would only slow it down further.
        push.SentAtMs = long.MaxValue;
        TransferCursor from = push.From;
        if (push.NewestClone is { } newest)
        {
            ClonePushBuilder.Build(pg, push.Object, push.Since, from, OnBuilt, newest);
        }
        else
        {
            pg.Backend.BuildPush(push.Object, push.Version, push.Since, push.ReadAhead, from, OnOutlined);
        }

        void OnOutlined(Push? chunk, string error)
        {
            if (chunk is null)
            {
                OnBuilt(null, error);
                return;
            }

            pg.Backend.CompletePush(chunk, push.Targets.Min, OnBuilt);
        }

        void OnBuilt(Push? chunk, string error)
        {
            if (!_active.TryGetValue(push.Object, out RecoveryOp? active) || active != push || push.From != from)
            {
                return;
            }

            if (chunk is null)
            {
                FailUnreadable(push, error);
                return;
            }

            push.SentAtMs = pg.NowMs;
            push.Since = chunk.Since; // Zero if the changes are unknown, and everything is sent.
            push.Next = chunk.Next;
            RecoveredBytes += chunk.DataBytes;
            foreach (PeerId osd in push.Targets.Where(o => !push.Finished.Contains(o)))
            {
                push.AwaitingAck.Add(osd);
                pg.Send(osd, chunk);
            }
        }
    }

    private void OnPullChunkDurable(RecoveryOp pull, bool isLast)
    {
        if (isLast)
        {
            RecoveredObjects++;
            _active.Remove(pull.Object);
            pull.OnComplete(true);
        }
    }
}
