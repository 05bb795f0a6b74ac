using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Gates;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Recovery;

/// <summary>Recovers objects piece by piece: it pulls them to the primary, and pushes them to replicas. It also answers pulls.</summary>
internal sealed class ObjectRecoveries(PgContext pg, ObjectGates gates, PushReceiver receiver)
{
    /// <summary>
    /// How often a piece is resent before the transfer starts over. Its answer may only be late, and the object may be large.
    /// </summary>
    private const int RepeatsMax = 2;

    private readonly SortedDictionary<ObjectId, ObjectRecovery> _active = [];

    /// <summary>
    /// Pieces that are being read for the primary. Asked for one again, this copy must not read it once more beside that.
    /// </summary>
    private readonly HashSet<(ObjectId Object, TransferCursor From)> _answering = [];

    /// <summary>Objects with an older state that could not be read. Their older states are no longer sent ahead of the rest.</summary>
    private readonly HashSet<ObjectId> _unreadable = [];

    public int Count => _active.Count;

    public long RecoveredObjects { get; private set; }

    public long RecoveredBytes { get; private set; }

    public void EndInterval()
    {
        _active.Clear();
        _answering.Clear();
        _unreadable.Clear();
    }

    public bool IsActive(ObjectId id) => _active.ContainsKey(id);

    /// <summary>Whether writes to the object must wait until it is copied.</summary>
    public bool Holds(ObjectId id) =>
        _active.Count > 0 && _active.TryGetValue(id, out ObjectRecovery? recovery) && (recovery.Source is not null || recovery.IsHolding);

    /// <summary>Whether older states of the object are being sent. None of them may be trimmed meanwhile.</summary>
    public bool IsSendingPast(ObjectId id) => _active.TryGetValue(id, out ObjectRecovery? recovery) && recovery.PastTo is not null;

    /// <param name="isUrgent">Whether a client is waiting for the object.</param>
    /// <param name="then">Called with true when the object is here, or with false if the source does not have it.</param>
    public void StartPull(MissingItem item, OsdId source, bool isUrgent, Action<bool> then)
    {
        ObjectId id = item.Object;
        bool hasOlder = pg.Peers[source].Knows >= PgProtocol.Changes
            && pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) && stat.Version == item.Have;
        var pull = new ObjectRecovery(id, item.Need) 
        {
            Source = source,
            Since = hasOlder ? item.Have : Eversion.Zero,
            IsUrgent = isUrgent,
            Then = then,
        };
        _active.Add(id, pull);
        SendPull(pull);
    }

    /// <summary>Raises the priority of a running pull because a client is waiting, and tells the source.</summary>
    public void Hurry(ObjectId id)
    {
        if (_active.TryGetValue(id, out ObjectRecovery? pull) && pull.Source is not null)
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
        if (_active.TryGetValue(id, out ObjectRecovery? pull) && pull.Source is not null)
        {
            _active.Remove(id);
        }
    }

    /// <summary>Cancels pulls from OSDs that are gone. An OSD outside the acting set can go down without starting a new interval.</summary>
    /// <returns>Whether there were any.</returns>
    public bool CancelPullsFromGone()
    {
        ObjectRecovery[] gone =
        [
            .. _active.Values.Where(r => r.Source is { } osd && r.SentAtMs != long.MaxValue && !pg.Peers.Contains(osd)),
        ];
        Array.ForEach(gone, r => _active.Remove(r.Object));
        return gone.Length > 0;
    }

    /// <summary>
    /// What changed since the version that the targets have is read while the object is written on. Only then do writes wait, until what
    /// they changed meanwhile is read as well, and all is there.
    /// </summary>
    /// <param name="since">
    /// The version that all targets have. If zero, they need the whole object, and writes wait for the whole transfer.
    /// </param>
    /// <param name="then">Called with true when all targets have the object, or with false if it can't be read here.</param>
    public void StartPush(ObjectId id, Eversion since, SortedSet<OsdId> targets, Action<bool> then)
    {
        var push = new ObjectRecovery(id, Eversion.Zero) { Since = since, Targets = targets, Then = then, SentAtMs = long.MaxValue };
        _active.Add(id, push);
        void OnRead(ReadAhead? ahead)
        {
            push.Ahead = ahead; // Null if the read failed. It is retried later, when a failure can only mean a bad copy.
            Hold(push);
        }

        if (!ChangesBuilder.TryReadAhead(pg, id, since, OnRead))
        {
            Hold(push);
        }
    }

    /// <summary>
    /// Sends what the object once was, if copies lack so much of it that nobody should wait for that. The object is written on: each copy
    /// must be one that only logs that.
    /// </summary>
    /// <param name="since">The version that all targets have; zero if they have none.</param>
    /// <param name="then">Gets the version that the targets have afterwards; zero if they have none that can be trusted.</param>
    /// <returns>
    /// False if the older states are not sent ahead, usually because there are few. <see cref="StartPush"/> then sends them with the rest.
    /// </returns>
    public bool TryStartPast(ObjectId id, Eversion since, SortedSet<OsdId> targets, Action<Eversion> then)
    {
        if (_unreadable.Contains(id) || targets.Any(o => pg.Peers[o].Knows < PgProtocol.Past)
            || StatesBuilder.FindLongPast(pg, id, since) is not { } newest)
        {
            return false;
        }

        void OnSent(bool done)
        {
            if (!done)
            {
                _unreadable.Add(id);
            }

            then(done ? newest.Stat.Version : Eversion.Zero);
        }

        var past = new ObjectRecovery(id, newest.Stat.Version)
        {
            Since = since, Targets = targets, PastTo = newest.Id.Snapshot, Then = OnSent,
        };
        _active.Add(id, past);
        SendPiece(past);
        return true;
    }

    /// <summary>Called when all writes to the object are committed.</summary>
    public void OnQuiet(ObjectId id)
    {
        if (_active.TryGetValue(id, out ObjectRecovery? push) && push.IsWaitingForQuiet)
        {
            Hold(push);
        }
    }

    public void OnPull(OsdId from, Pull pull)
    {
        if (from != pg.Interval.Primary || pg.State is not Stray || !_answering.Add((pull.Object, pull.From)))
        {
            return;
        }

        PushBuilder.Build(pg, pull.Object, pull.Version, pull.Since, null, pull.From, (push, error) =>
        {
            _answering.Remove((pull.Object, pull.From));
            pg.Send(from, push is not null ? push : new PullRefused(pull.Object, pull.Version, error) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        });
    }

    public void OnPush(OsdId from, Push push)
    {
        if (!_active.TryGetValue(push.Object, out ObjectRecovery? pull) || pull.Source != from || pull.Version != push.Version
            || pull.From != push.From)
        {
            return;
        }

        bool isLast = push.Next is null;
        pull.Since = push.Since; // Zero if the source can't tell what changed, and sends everything.
        RecoveredBytes += push.DataBytes;
        if (!receiver.TryApply(push, () => OnPulled(pull, isLast)))
        {
            return;
        }

        if (push.Next is { } next)
        {
            StartPiece(pull, next);
            SendPull(pull);
        }
        else
        {
            pull.SentAtMs = long.MaxValue; // All pieces have arrived, and only the disk write remains.
        }
    }

    public void OnPullRefused(OsdId from, PullRefused message)
    {
        if (_active.TryGetValue(message.Object, out ObjectRecovery? pull) && pull.Source == from && pull.Version == message.Version)
        {
            pg.Tell(PgEventLevel.Warning, $"{from} does not give {message.Object}: {message.Reason}");
            _active.Remove(message.Object);
            pull.Then(false);
        }
    }

    public void OnPushReply(OsdId from, PushReply message)
    {
        if (!_active.TryGetValue(message.Object, out ObjectRecovery? push) || push.Version != message.Version || push.From != message.From
            || !push.Unconfirmed.Remove(from))
        {
            return;
        }

        if (push.Next is null)
        {
            push.Finished.Add(from);
        }

        if (push.Unconfirmed.Count > 0)
        {
            return;
        }

        if (push.Next is { } next)
        {
            StartPiece(push, next);
            SendPiece(push);
        }
        else
        {
            RecoveredObjects += push.PastTo is null ? 1 : 0;
            _active.Remove(push.Object);
            push.Then(true);
        }
    }

    public void OnTick()
    {
        foreach (ObjectRecovery recovery in _active.Values.ToArray())
        {
            if (recovery.IsWaitingForQuiet)
            {
                Hold(recovery);
            }

            if (recovery.SentAtMs == long.MaxValue || pg.NowMs - recovery.SentAtMs < 3 * pg.Options.ResendMs)
            {
                continue;
            }

            // A message was lost, or is late.
            if (recovery.Source is not null)
            {
                recovery.Since = ++recovery.Repeats > RepeatsMax ? Eversion.Zero : recovery.Since;
                SendPull(recovery);
            }
            else
            {
                if (++recovery.Repeats > RepeatsMax)
                {
                    // The targets may have forgotten the earlier pieces, or may not have the older version.
                    StartPiece(recovery, TransferCursor.Start);
                    recovery.Since = Eversion.Zero;
                    recovery.Ahead = null;
                }

                SendPiece(recovery);
            }
        }
    }

    /// <summary>Blocks new writes to the object, and sends it once all earlier writes are committed.</summary>
    private void Hold(ObjectRecovery push)
    {
        push.IsHolding = true;
        if (!gates.IsQuiet(push.Object))
        {
            return;
        }

        if (pg.Catalog.TryStat(pg.Id, push.Object, out ObjectStat stat))
        {
            push.Version = stat.Version;
            SendPiece(push);
        }
        else
        {
            _active.Remove(push.Object); // The object was removed meanwhile, on the targets too.
            push.Then(true);
        }
    }

    private void Fail(ObjectRecovery push, string error)
    {
        _active.Remove(push.Object);
        pg.Tell(PgEventLevel.Error, $"can't read {push.Object} to recover it elsewhere: {error}");
        push.Then(false);
    }

    private void SendPull(ObjectRecovery pull)
    {
        pull.SentAtMs = pg.NowMs;
        pg.Send(pull.Source!.Value, new Pull(pull.Object, pull.Version, pull.From, pull.IsUrgent)
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            Since = pull.Since,
        });
    }

    private static void StartPiece(ObjectRecovery recovery, TransferCursor from)
    {
        recovery.From = from;
        recovery.Repeats = 0;
    }

    private void SendPiece(ObjectRecovery push)
    {
        push.SentAtMs = long.MaxValue; // Don't time out while waiting for the disk: a second read would only slow it down more.
        TransferCursor from = push.From;
        if (push.PastTo is { } newest)
        {
            StatesBuilder.Build(pg, push.Object, push.Since, from, OnBuilt, newest);
        }
        else
        {
            PushBuilder.Build(pg, push.Object, push.Version, push.Since, push.Ahead, from, OnBuilt);
        }

        void OnBuilt(Push? piece, string error)
        {
            if (!_active.TryGetValue(push.Object, out ObjectRecovery? active) || active != push || push.From != from)
            {
                return;
            }

            if (piece is null)
            {
                Fail(push, error);
                return;
            }

            push.SentAtMs = pg.NowMs;
            push.Since = piece.Since; // Zero if the changes are unknown, and everything is sent.
            push.Next = piece.Next;
            RecoveredBytes += piece.DataBytes;
            foreach (OsdId osd in push.Targets.Where(o => !push.Finished.Contains(o)))
            {
                push.Unconfirmed.Add(osd);
                pg.Send(osd, piece);
            }
        }
    }

    private void OnPulled(ObjectRecovery pull, bool isLast)
    {
        if (isLast)
        {
            RecoveredObjects++;
            _active.Remove(pull.Object);
            pull.Then(true);
        }
    }
}
