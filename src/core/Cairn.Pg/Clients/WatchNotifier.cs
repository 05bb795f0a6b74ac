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

    /// <summary>The reply to a poll takes no further notifications once it has reached this size.</summary>
    private const int MaxPollBytes = 256 << 10;

    private const long NoDeadline = long.MaxValue;

    private readonly Dictionary<LeaseState, Watcher> _watchers = [];
    private readonly Dictionary<string, Notification> _notifications = [];
    private long _nextDeadlineMs = NoDeadline;

    /// <summary>Handles a poll that has renewed its watch.</summary>
    public void OnPoll(WaitingOp op, ObjectId id, PollWatchOp poll)
    {
        LeaseState watch = leases.Find(id, poll.Id)!;
        Watcher watcher = GetOrAddWatcher(watch);
        foreach ((string notificationId, ReadOnlyMemory<byte> payload) in poll.Acknowledgements)
        {
            Acknowledge(watcher, notificationId, payload.Span);
        }

        // The new poll replaces the waiting one, if there is one.
        AnswerPoll(watcher);
        watcher.Poll = op;
        watcher.PollDeadlineMs = pg.NowMs + (watcher.Lease.DurationMs / PollsPerLease);

        AnswerPollIfBehind(watcher);
        if (watcher.Poll is not null)
        {
            DeferReplyUntil(op, watcher.PollDeadlineMs);
        }
    }

    /// <summary>
    /// Passes a notification to the object's watchers. The operation is answered when all of them have acknowledged it,
    /// or when it times out.
    /// </summary>
    /// <param name="live">The object's current leases, which are its locks and watches.</param>
    public void OnNotify(WaitingOp op, ObjectId id, NotifyOp notify, LeaseList live)
    {
        string entity = op.Client.Entity;
        string notificationId = $"{entity}/{op.Id.Client:x16}/{op.Id.Sequence}";
        if (_notifications.TryGetValue(notificationId, out Notification? original))
        {
            // The resend replaces the original operation, whose connection may be closed.
            replies.Drop(original.Op);
            original.Op = op;
            DeferReplyUntil(op, original.DeadlineMs);
            return;
        }

        Lease[] watches = [.. live.Leases.Where(static lease => lease.Kind == LeaseKind.Watch)];
        StartNotification(op, id, notify, notificationId, watches);
    }

    /// <summary>
    /// Sends a new notification to the clients that watch an object, or refuses it if it exceeds the sender's memory
    /// budget. The sender gets its reply later, when all watchers have acknowledged the notification or it times out.
    /// That also refunds the budget.
    /// </summary>
    /// <param name="op">The sender's request.</param>
    /// <param name="watches">
    /// The object's watches. Each is a lease: a client's subscription that expires unless renewed.
    /// </param>
    private void StartNotification(WaitingOp op, ObjectId id, NotifyOp notify, string notificationId, Lease[] watches)
    {
        string sender = op.Client.Entity;

        // The sender's memory budget (LeaseBudget) is charged a fixed overhead (LeaseBytes), the payload, and the
        // largest possible replies of the watchers.
        int maxReplyBytes = watches.Length * ObjectLimits.MaxNotifyReplyBytes;
        long chargedBytes = LeaseBudget.LeaseBytes + notify.Payload.Length + maxReplyBytes;
        if (watches.Length > 0 && !pg.Environment.LeaseBudget.HasRoom(sender, chargedBytes))
        {
            replies.SendError(op, OpStatus.TooLarge, $"{sender} has too many notifications in progress on this OSD");
            return;
        }

        long deadlineMs = pg.NowMs + (long)notify.TimeoutMs;
        var notification = new Notification(notificationId, notify.Payload.ToArray(), deadlineMs, chargedBytes)
        {
            Op = op,
        };
        pg.Environment.LeaseBudget.Charge(sender, chargedBytes);
        _notifications.Add(notificationId, notification);
        DeferReplyUntil(op, deadlineMs);

        foreach (Lease watch in watches)
        {
            Deliver(notification, id, watch);
        }

        // Without watchers, there is no acknowledgement to wait for.
        if (watches.Length == 0)
        {
            FinishAndReplyToSender(notification);
        }
    }

    public void OnTick()
    {
        if (pg.NowMs >= _nextDeadlineMs)
        {
            HandleTimeouts();
            _nextDeadlineMs = FindNextDeadline();
        }

        if (_nextDeadlineMs != NoDeadline)
        {
            pg.WakeAt(_nextDeadlineMs);
        }
    }

    /// <summary>
    /// Drops all waiting notifications and polls when the PG's interval (a period with unchanged OSDs) ends. Their
    /// clients must resend them.
    /// </summary>
    public void EndInterval()
    {
        foreach (Notification notification in _notifications.Values)
        {
            // A negative charge returns the notification's memory to the client's budget.
            pg.Environment.LeaseBudget.Charge(notification.Op.Client.Entity, -notification.Bytes);
            replies.Drop(notification.Op);
        }

        foreach ((LeaseState state, Watcher watcher) in _watchers)
        {
            // The watcher is discarded below, so the end of its watch must no longer call back into this class.
            state.OnEnded = null;
            if (watcher.Poll is not null)
            {
                replies.Drop(watcher.Poll);
            }
        }

        _notifications.Clear();
        _watchers.Clear();
        _nextDeadlineMs = NoDeadline;
    }

    private Watcher GetOrAddWatcher(LeaseState watch)
    {
        if (_watchers.TryGetValue(watch, out Watcher? existing))
        {
            return existing;
        }

        var watcher = new Watcher(watch.Lease);
        _watchers.Add(watch, watcher);
        watch.OnEnded = () => OnWatchEnded(watch, watcher);
        return watcher;
    }

    private void OnWatchEnded(LeaseState watch, Watcher watcher)
    {
        _watchers.Remove(watch);

        List<Notification> unacknowledged = [.. watcher.Queue.Values];
        foreach (Notification notification in unacknowledged)
        {
            StopWaitingFor(notification, watcher);
        }

        // The client learns that the watch has ended when its next poll fails.
        AnswerPoll(watcher);
    }

    /// <summary>Queues a notification for one watcher, and answers that watcher's poll.</summary>
    private void Deliver(Notification notification, ObjectId id, Lease watch)
    {
        LeaseState state = leases.Track(id, watch);
        Watcher watcher = GetOrAddWatcher(state);

        WatcherReply reply = new()
        {
            Watch = watch.Id,
            Entity = watch.Entity,
            Client = watch.Client,
        };
        notification.Result.Replies.Add(reply);

        watcher.Sequence++;
        notification.Pending.Add(watcher, new Delivery(watcher.Sequence, reply));
        watcher.Queue.Add(watcher.Sequence, notification);
        AnswerPollIfBehind(watcher);
    }

    /// <summary>Records a watcher's reply, if the notification is still waiting for it.</summary>
    private void Acknowledge(Watcher watcher, string notificationId, ReadOnlySpan<byte> payload)
    {
        if (!_notifications.TryGetValue(notificationId, out Notification? notification))
        {
            return;
        }

        if (!notification.Pending.TryGetValue(watcher, out Delivery delivery))
        {
            return;
        }

        delivery.Reply.Acknowledged = true;
        delivery.Reply.Payload = ByteString.CopyFrom(payload);
        StopWaitingFor(notification, watcher);
    }

    private void HandleTimeouts()
    {
        List<Notification> expired = [.. _notifications.Values.Where(n => n.DeadlineMs <= pg.NowMs)];
        foreach (Notification notification in expired)
        {
            FinishAndReplyToSender(notification);
        }

        List<Watcher> overdue = [.. _watchers.Values.Where(w => w.PollDeadlineMs <= pg.NowMs)];
        foreach (Watcher watcher in overdue)
        {
            AnswerPoll(watcher);
        }
    }

    private long FindNextDeadline()
    {
        long deadlineMs = NoDeadline;
        foreach (Notification notification in _notifications.Values)
        {
            deadlineMs = Math.Min(deadlineMs, notification.DeadlineMs);
        }

        foreach (Watcher watcher in _watchers.Values)
        {
            if (watcher.Poll is not null)
            {
                deadlineMs = Math.Min(deadlineMs, watcher.PollDeadlineMs);
            }
        }

        return deadlineMs;
    }

    /// <summary>
    /// Keeps an operation waiting until a deadline. The shell can then reuse the operation's payload.
    /// </summary>
    private void DeferReplyUntil(WaitingOp op, long deadlineMs)
    {
        pg.Effects.Add(new ParkClientOp(op.ConnectionToken));
        if (deadlineMs < _nextDeadlineMs)
        {
            _nextDeadlineMs = deadlineMs;
            pg.WakeAt(deadlineMs);
        }
    }

    /// <summary>
    /// Answers the watcher's waiting poll if the client has not seen this interval yet, or wants notifications that it
    /// has not received.
    /// </summary>
    private void AnswerPollIfBehind(Watcher watcher)
    {
        PollWatchOp? poll = watcher.PollStep;
        if (poll is null)
        {
            return;
        }

        bool isNewInterval = poll.Received.Epoch != pg.Interval.Since;
        bool wantsNotifications = poll.Max != 0 && poll.Received.Version < watcher.Sequence;
        if (isNewInterval || wantsNotifications)
        {
            AnswerPoll(watcher);
        }
    }

    /// <summary>Answers the watcher's waiting poll, if it has one, even if there is nothing new.</summary>
    private void AnswerPoll(Watcher watcher)
    {
        WaitingOp? op = watcher.Poll;
        PollWatchOp? poll = watcher.PollStep;
        if (op is null || poll is null)
        {
            return;
        }

        // PollStep is computed from Poll, the waiting request, so this clears both.
        watcher.Poll = null;

        List<KeyValuePair<string, ReadOnlyMemory<byte>>> notifications = [];
        ulong coveredSequence = CollectNotifications(watcher, poll, notifications);

        // The client may have lost its access while the poll was waiting.
        if (replies.TryReject(op))
        {
            return;
        }

        // The reply's version field is reused as a cursor, which the client sends back in its next poll.
        var version = new Eversion(pg.Interval.Since, coveredSequence);
        var result = new StepResult(OpStatus.Ok) { Values = notifications };
        replies.Send(op, OpStatus.Ok, version, [result], message: "");
    }

    /// <summary>
    /// Adds the notifications that the client has not received to a list, as many as fit in one reply.
    /// </summary>
    /// <returns>The number up to which the reply covers the watcher's notifications.</returns>
    private ulong CollectNotifications(
        Watcher watcher,
        PollWatchOp poll,
        List<KeyValuePair<string, ReadOnlyMemory<byte>>> notifications
    )
    {
        // Received is not an object version: it holds the last sequence number that the client received, and the first
        // epoch of the interval that assigned it. A number from another interval is ignored, and one that is too high
        // is capped.
        bool isSameInterval = poll.Received.Epoch == pg.Interval.Since;
        ulong coveredSequence = isSameInterval ? Math.Min(poll.Received.Version, watcher.Sequence) : 0;

        // From here on, coveredSequence advances with each notification that is added to the reply.
        long bytes = 0;
        foreach ((ulong sequence, Notification notification) in watcher.Queue)
        {
            bool wasReceived = sequence <= coveredSequence;
            if (wasReceived)
            {
                continue;
            }

            bool isReplyFull = notifications.Count >= poll.Max || bytes >= MaxPollBytes;
            if (isReplyFull)
            {
                return coveredSequence;
            }

            string key = $"{sequence}/{notification.Id}";
            notifications.Add(new(key, notification.Payload));
            bytes += notification.Payload.Length + key.Length;
            coveredSequence = sequence;
        }

        // The reply has all remaining notifications, so it also covers the numbers that have left the queue.
        return watcher.Sequence;
    }

    private void StopWaitingFor(Notification notification, Watcher watcher)
    {
        notification.Pending.Remove(watcher, out Delivery delivery);
        watcher.Queue.Remove(delivery.Sequence);
        if (notification.Pending.Count == 0)
        {
            FinishAndReplyToSender(notification);
        }
    }

    /// <summary>Ends a notification, and sends the replies that have arrived to the notifier.</summary>
    private void FinishAndReplyToSender(Notification notification)
    {
        foreach ((Watcher watcher, Delivery delivery) in notification.Pending)
        {
            watcher.Queue.Remove(delivery.Sequence);
        }

        _notifications.Remove(notification.Id);
        pg.Environment.LeaseBudget.Charge(notification.Op.Client.Entity, -notification.Bytes);
        if (replies.TryReject(notification.Op))
        {
            return;
        }

        var result = new StepResult(OpStatus.Ok) { Data = notification.Result.ToByteArray() };
        replies.Send(notification.Op, OpStatus.Ok, Eversion.Zero, [result], "");
    }

    private sealed class Watcher(Lease lease)
    {
        public Lease Lease => lease;

        /// <summary>The number of the watcher's newest notification.</summary>
        public ulong Sequence { get; set; }

        /// <summary>The notifications that wait for the watcher's acknowledgement, by number.</summary>
        public SortedDictionary<ulong, Notification> Queue { get; } = [];

        /// <summary>The poll that is waiting for an answer, if any.</summary>
        public WaitingOp? Poll { get; set; }

        /// <summary>The only step of <see cref="Poll"/>, or null if no poll is waiting.</summary>
        public PollWatchOp? PollStep => Poll?.Op.Steps is [PollWatchOp step] ? step : null;

        public long PollDeadlineMs { get; set; }
    }

    /// <param name="Bytes">The notification's charge in the <see cref="LeaseBudget"/>.</param>
    private sealed record Notification(string Id, byte[] Payload, long DeadlineMs, long Bytes)
    {
        public required WaitingOp Op { get; set; }

        public NotifyResult Result { get; } = new();

        /// <summary>The watchers that have not acknowledged the notification yet.</summary>
        public Dictionary<Watcher, Delivery> Pending { get; } = [];
    }

    /// <summary>The state of a notification for one watcher.</summary>
    /// <param name="Sequence">The notification's number in the watcher's queue.</param>
    /// <param name="Reply">The watcher's entry in the notification's result.</param>
    private readonly record struct Delivery(ulong Sequence, WatcherReply Reply);
}
