using Cairn.Maps.Leases;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;
using Cairn.Pg.Locking;
using Cairn.Pg.Ops;
using Google.Protobuf;

namespace Cairn.Pg.Clients;

/// <summary>
/// Passes notifications to watchers, and their replies back. A watcher always has a poll waiting here, so it needs
/// nothing but ordinary requests, which are resent and redirected like any other. Each watcher's notifications are
/// numbered within the interval. From a gap in the numbers, or a new interval, it learns that it may have missed some.
/// </summary>
/// <remarks>
/// Source of the semantics: Ceph, watch and notify. Nothing here is persisted: in a new interval, the notifiers resend.
/// </remarks>
internal sealed class WatchNotifier(PgContext pg, LeaseTable leases, OpReplySender replies)
{
    /// <summary>
    /// A poll is answered within this fraction of the watch's duration, so that the next one renews it in time.
    /// </summary>
    private const int PollsPerLease = 3;

    private const int MaxPollBytes = 256 << 10;

    private readonly Dictionary<LeaseState, Watcher> _watchers = [];
    private readonly Dictionary<string, Notification> _notifications = [];
    private long _nextDeadlineMs = long.MaxValue;

    /// <summary>Handles a poll that has renewed its watch.</summary>
    public void OnPoll(WaitingOp op, ObjectId id, PollWatchOp poll)
    {
        Watcher watcher = GetWatcher(leases.Find(id, poll.Id)!);
        foreach ((string key, ReadOnlyMemory<byte> payload) in poll.Acknowledgements)
        {
            if (
                _notifications.GetValueOrDefault(key) is { } notification
                && notification.Pending.TryGetValue(watcher, out var pending)
            )
            {
                (pending.Reply.Acknowledged, pending.Reply.Payload) = (true, ByteString.CopyFrom(payload.Span));
                StopWaitingFor(notification, watcher);
            }
        }

        AnswerPoll(watcher, isDue: true); // The new poll replaces the waiting one.
        (watcher.Poll, watcher.PollDeadlineMs) = (op, pg.NowMs + (watcher.Lease.DurationMs / PollsPerLease));
        AnswerPoll(watcher, isDue: false);
        if (watcher.Poll is not null)
        {
            Park(op, watcher.PollDeadlineMs);
        }
    }

    /// <param name="live">The object's leases.</param>
    public void OnNotify(WaitingOp op, ObjectId id, NotifyOp notify, LeaseList live)
    {
        string key = $"{op.Client.Entity}/{op.Id.Client:x16}/{op.Id.Sequence}";
        if (_notifications.TryGetValue(key, out Notification? resent))
        {
            replies.Drop(resent.Op); // Its connection may be closed.
            Park(resent.Op = op, resent.DeadlineMs);
            return;
        }

        Lease[] watches = [.. live.Leases.Where(static lease => lease.Kind == LeaseKind.Watch)];
        long bytes =
            LeaseBudget.LeaseBytes + notify.Payload.Length + (watches.Length * ObjectLimits.MaxNotifyReplyBytes);
        if (watches.Length > 0 && !pg.Environment.LeaseBudget.HasRoom(op.Client.Entity, bytes))
        {
            replies.Send(
                op,
                OpStatus.TooLarge,
                default,
                [],
                $"{op.Client.Entity} has too many notifications in progress on this OSD"
            );
            return;
        }

        Notification notification = new(key, notify.Payload.ToArray(), pg.NowMs + (long)notify.TimeoutMs, bytes)
        {
            Op = op,
        };
        pg.Environment.LeaseBudget.Charge(op.Client.Entity, bytes);
        _notifications.Add(key, notification);
        Park(op, notification.DeadlineMs);
        foreach (Lease watch in watches)
        {
            Watcher watcher = GetWatcher(leases.Track(id, watch));
            WatcherReply reply = new()
            {
                Watch = watch.Id,
                Entity = watch.Entity,
                Client = watch.Client,
            };
            notification.Result.Replies.Add(reply);
            notification.Pending.Add(watcher, (++watcher.Sequence, reply));
            watcher.Queue.Add(watcher.Sequence, notification);
            AnswerPoll(watcher, isDue: false);
        }

        if (watches.Length == 0)
        {
            Complete(notification);
        }
    }

    public void OnTick()
    {
        if (pg.NowMs >= _nextDeadlineMs)
        {
            _notifications.Values.Where(n => n.DeadlineMs <= pg.NowMs).ToList().ForEach(Complete);
            _watchers.Values.Where(w => w.PollDeadlineMs <= pg.NowMs).ToList().ForEach(w => AnswerPoll(w, isDue: true));
            _nextDeadlineMs = _notifications
                .Values.Select(static n => n.DeadlineMs)
                .Concat(_watchers.Values.Where(static w => w.Poll is not null).Select(static w => w.PollDeadlineMs))
                .Append(long.MaxValue)
                .Min();
        }

        if (_nextDeadlineMs != long.MaxValue)
        {
            pg.WakeAt(_nextDeadlineMs);
        }
    }

    /// <summary>Returns the waiting operations to their clients. The shell no longer has their payloads.</summary>
    public void EndInterval()
    {
        foreach (Notification notification in _notifications.Values)
        {
            pg.Environment.LeaseBudget.Charge(notification.Op.Client.Entity, -notification.Bytes);
            replies.Drop(notification.Op);
        }

        foreach ((LeaseState state, Watcher watcher) in _watchers)
        {
            state.OnEnded = null;
            if (watcher.Poll is { } poll)
            {
                replies.Drop(poll);
            }
        }

        _notifications.Clear();
        _watchers.Clear();
        _nextDeadlineMs = long.MaxValue;
    }

    private Watcher GetWatcher(LeaseState state)
    {
        if (!_watchers.TryGetValue(state, out Watcher? watcher))
        {
            _watchers.Add(state, watcher = new Watcher(state.Lease));
            state.OnEnded = () =>
            {
                _watchers.Remove(state);
                watcher.Queue.Values.ToList().ForEach(notification => StopWaitingFor(notification, watcher));
                AnswerPoll(watcher, isDue: true); // The next poll fails.
            };
        }

        return watcher;
    }

    private void Park(WaitingOp op, long deadlineMs)
    {
        pg.Effects.Add(new ParkClientOp(op.ConnectionToken));
        if (deadlineMs < _nextDeadlineMs)
        {
            pg.WakeAt(_nextDeadlineMs = deadlineMs);
        }
    }

    /// <param name="isDue">Whether to answer even if there is nothing new.</param>
    private void AnswerPoll(Watcher watcher, bool isDue)
    {
        if (watcher.Poll is not { Op.Steps: [PollWatchOp poll] } op)
        {
            return;
        }

        bool isCurrent = poll.Received.Epoch == pg.Interval.Since;
        ulong covered = isCurrent ? Math.Min(poll.Received.Version, watcher.Sequence) : 0;
        if (!isDue && isCurrent && (poll.Max == 0 || covered == watcher.Sequence))
        {
            return;
        }

        watcher.Poll = null;
        (List<KeyValuePair<string, ReadOnlyMemory<byte>>> found, long bytes, bool isComplete) = ([], 0, true);
        foreach ((ulong sequence, Notification notification) in watcher.Queue)
        {
            if (sequence > covered && (isComplete = found.Count < poll.Max && bytes < MaxPollBytes))
            {
                found.Add(new($"{sequence}/{notification.Id}", notification.Payload));
                (covered, bytes) = (sequence, bytes + notification.Payload.Length + found[^1].Key.Length);
            }
        }

        if (!replies.TryReject(op))
        {
            Eversion version = new(pg.Interval.Since, isComplete ? watcher.Sequence : covered);
            replies.Send(op, OpStatus.Ok, version, [new StepResult(OpStatus.Ok) { Values = found }], "");
        }
    }

    private void StopWaitingFor(Notification notification, Watcher watcher)
    {
        notification.Pending.Remove(watcher, out var pending);
        watcher.Queue.Remove(pending.Sequence);
        if (notification.Pending.Count == 0)
        {
            Complete(notification);
        }
    }

    private void Complete(Notification notification)
    {
        foreach ((Watcher watcher, var pending) in notification.Pending)
        {
            watcher.Queue.Remove(pending.Sequence);
        }

        _notifications.Remove(notification.Id);
        pg.Environment.LeaseBudget.Charge(notification.Op.Client.Entity, -notification.Bytes);
        if (!replies.TryReject(notification.Op))
        {
            StepResult result = new(OpStatus.Ok) { Data = notification.Result.ToByteArray() };
            replies.Send(notification.Op, OpStatus.Ok, default, [result], "");
        }
    }

    private sealed class Watcher(Lease lease)
    {
        public Lease Lease => lease;

        /// <summary>The number of its newest notification.</summary>
        public ulong Sequence { get; set; }

        /// <summary>The notifications that wait for its acknowledgement, by number.</summary>
        public SortedDictionary<ulong, Notification> Queue { get; } = [];

        public WaitingOp? Poll { get; set; }

        public long PollDeadlineMs { get; set; }
    }

    /// <param name="Bytes">Its charge in the <see cref="LeaseBudget"/>.</param>
    private sealed record Notification(string Id, byte[] Payload, long DeadlineMs, long Bytes)
    {
        public required WaitingOp Op { get; set; }

        public NotifyResult Result { get; } = new();

        public Dictionary<Watcher, (ulong Sequence, WatcherReply Reply)> Pending { get; } = [];
    }
}
