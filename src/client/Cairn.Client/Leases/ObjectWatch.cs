using System.Globalization;
using System.Runtime.ExceptionServices;
using Cairn.Maps;
using Cairn.Maps.Leases;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Leases;

/// <summary>
/// Receives an object's notifications by keeping a poll waiting at its primary (see <see cref="PollWatchOp"/>). A poll
/// also renews the watch, carries the acknowledgements, and replaces the poll that was waiting. The enumerator runs
/// before the next poll is sent, so a quick consumer costs one request per notification.
/// </summary>
/// <remarks>
/// The primary numbers the notifications. The application gets <see cref="WatchEvent.Missed"/> whenever one may have
/// been lost: if a number is skipped, if a new interval restarts the numbers, if the watch had to be registered again,
/// or if the OSD is silent for too long. If this client dies, the watch expires.
/// </remarks>
internal sealed class ObjectWatch : IObjectWatch
{
    /// <summary>
    /// The maximum number of events to queue for the application. Further notifications wait at the OSD.
    /// </summary>
    private const int MaxQueued = 256;

    /// <summary>
    /// The number of recent notifications that are remembered. A notification is sent again after a failover. If it is
    /// recognized, it gets the same reply as before.
    /// </summary>
    private const int MaxRemembered = 1024;

    /// <summary>The number of times that the timer fires within the watch's timeout.</summary>
    private const int TicksPerTimeout = 8;

    /// <summary>
    /// The number of ticks without a confirmation after which the OSD counts as silent. A poll is normally confirmed
    /// within two thirds of the timeout. With this limit, silence is reported one tick before the watch can expire.
    /// </summary>
    private const int SilentTicks = TicksPerTimeout - 2;

    private readonly PoolContext _pool;
    private readonly string _name;
    private readonly TimeSpan _timeout;
    private readonly Lock _lock = new();
    private readonly CancellationTokenSource _stop = new();

    /// <summary>The events that the application has not read yet.</summary>
    private readonly Queue<WatchEvent> _events = [];

    /// <summary>The replies that the next poll will carry, each with the ID of its notification.</summary>
    private readonly Queue<KeyValuePair<string, ReadOnlyMemory<byte>>> _acknowledgements = [];

    /// <summary>The reply to each recent notification, or null if it has none yet.</summary>
    private readonly OrderedDictionary<string, byte[]?> _recentReplies = [];

    private ITimer? _timer;
    private Registration _current;

    /// <summary>The timestamp at which the newest successful request was submitted.</summary>
    private long _confirmedAt;

    private bool _isSilenceReported;

    /// <summary>Whether the last event in the queue is <see cref="WatchEvent.Missed"/>.</summary>
    private bool _queueEndsWithMissed;

    /// <summary>Whether the watch has stopped polling, because it has failed or is disposed.</summary>
    private bool _isEnded;

    private bool _isDisposed;

    /// <summary>The error that ended the watch. The enumerator throws it after the queued events.</summary>
    private Exception? _error;

    /// <summary>What the enumerator awaits while the queue is empty.</summary>
    private TaskCompletionSource? _waiter;

    private ObjectWatch(PoolContext pool, string name, Lease lease, long submittedAt)
    {
        _pool = pool;
        _name = name;
        _timeout = LeaseClient.GetDuration(lease);
        _current = new Registration(lease);
        _confirmedAt = submittedAt;
    }

    public ulong Id => _current.Lease.Id;

    private TimeSpan TickInterval => _timeout / TicksPerTimeout;

    /// <summary>Registers a watch, and sends its first poll.</summary>
    public static async Task<ObjectWatch> StartAsync(
        PoolContext pool,
        string name,
        uint timeoutMs,
        CancellationToken cancellationToken
    )
    {
        long submittedAt = pool.Time.GetTimestamp();
        Lease request = new() { Kind = LeaseKind.Watch, DurationMs = timeoutMs };
        Lease lease = await LeaseClient.AcquireAsync(pool, name, request, cancellationToken).NoContext();

        ObjectWatch watch = new(pool, name, lease, submittedAt);
        TimeSpan tick = watch.TickInterval;
        watch._timer = pool.Time.CreateTimer(static state => ((ObjectWatch)state!).OnTick(), watch, tick, tick);
        watch.SendPollIfNeeded();
        return watch;
    }

    /// <summary>
    /// Yields the events as they arrive, and acknowledges each when the application asks for the next. It ends when the
    /// watch is disposed. If the watch fails, it throws after the events that were already queued.
    /// </summary>
    public async IAsyncEnumerator<WatchEvent> GetAsyncEnumerator(CancellationToken cancellationToken = default)
    {
        using CancellationTokenRegistration wakeOnCancel = cancellationToken.UnsafeRegister(
            _ => WakeEnumerator(),
            null
        );
        while (ContinueEnumeration(out WatchEvent? next, out Task wakeUp, cancellationToken))
        {
            // The queue was empty, so the loop waits for an event, a cancellation or the end of the watch.
            if (next is null)
            {
                await wakeUp.NoContext();
                continue;
            }

            yield return next;
            next.Acknowledge();
        }

        // A watch that has ended without being disposed has failed.
        if (!_isDisposed && _error is not null)
        {
            ExceptionDispatchInfo.Throw(_error);
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isDisposed, true))
        {
            return;
        }

        // A last poll sends the remaining acknowledgements before the watch is released.
        SendPollIfNeeded();
        End(error: null);
        await LeaseClient.TryReleaseAsync(_pool, _name, Id).NoContext();
        await _stop.CancelNoContext();
    }

    /// <summary>Takes the next event from the queue or, if the queue is empty, starts to wait for one.</summary>
    /// <param name="next">The event, or null if the queue is empty.</param>
    /// <param name="wakeUp">If the queue is empty, a task that completes when the caller should check again.</param>
    /// <returns>False if the watch is disposed, or has ended and has no events left.</returns>
    private bool ContinueEnumeration(out WatchEvent? next, out Task wakeUp, CancellationToken cancellationToken)
    {
        next = null;
        wakeUp = Task.CompletedTask;
        lock (_lock)
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (_isDisposed || (_isEnded && _events.Count == 0))
            {
                return false;
            }

            // The flag records that the last queued event is WatchEvent.Missed, so an empty queue clears it.
            bool hasEvent = _events.TryDequeue(out next);
            if (_events.Count == 0)
            {
                _queueEndsWithMissed = false;
            }

            if (!hasEvent)
            {
                wakeUp = RegisterWaiter();
            }

            return true;
        }
    }

    /// <summary>Returns a task that <see cref="WakeEnumerator"/> completes. The caller holds the lock.</summary>
    private Task RegisterWaiter()
    {
        if (_waiter is not null)
        {
            throw new InvalidOperationException("the watch is already being enumerated");
        }

        _waiter = new TaskCompletionSource();
        return _waiter.Task;
    }

    /// <summary>Reports an OSD that has become silent, and replaces a poll that has failed.</summary>
    private void OnTick()
    {
        lock (_lock)
        {
            TimeSpan silenceLimit = _timeout * SilentTicks / TicksPerTimeout;
            if (!_isSilenceReported && _pool.Time.GetElapsedTime(_confirmedAt) >= silenceLimit)
            {
                _isSilenceReported = true;
                EnqueueMissed();
            }
        }

        SendPollIfNeeded();
        WakeEnumerator();
    }

    /// <summary>
    /// Sends a poll if none is waiting, or if there are acknowledgements and it is not already being replaced.
    /// </summary>
    private void SendPollIfNeeded()
    {
        Registration registration;
        PollWatchOp step;
        lock (_lock)
        {
            registration = _current;
            if (_isEnded || registration.IsLost || registration.PollsInFlight >= GetMaxPollsInFlight())
            {
                return;
            }

            step = CreatePoll(registration);
            registration.PollsInFlight++;
        }

        _ = PollAsync(registration, step);
    }

    /// <summary>Returns how many polls may be in flight now. The caller holds the lock.</summary>
    private int GetMaxPollsInFlight()
    {
        if (_acknowledgements.Count == 0)
        {
            return 1;
        }

        // A second poll carries the acknowledgements and replaces the first. A disposed watch cannot send them later,
        // so it may send a third.
        return _isDisposed ? 3 : 2;
    }

    /// <summary>Creates a poll, and moves queued acknowledgements into it. The caller holds the lock.</summary>
    private PollWatchOp CreatePoll(Registration registration)
    {
        int count = Math.Min(_acknowledgements.Count, PollWatchOp.MaxAcknowledgements);
        List<KeyValuePair<string, ReadOnlyMemory<byte>>> acknowledgements = new(count);
        for (int i = 0; i < count; i++)
        {
            acknowledgements.Add(_acknowledgements.Dequeue());
        }

        int freeSlots = Math.Max(0, MaxQueued - _events.Count);
        Eversion received = new(registration.Interval, registration.LastNumber);
        return new PollWatchOp(registration.Lease.Id, received, freeSlots, acknowledgements);
    }

    /// <summary>
    /// Sends one poll, which is a request that waits at the OSD for notifications, and handles its outcome. After a
    /// reply, it starts the next poll.
    /// </summary>
    /// <param name="registration">The lease that the poll renews.</param>
    private async Task PollAsync(Registration registration, PollWatchOp step)
    {
        try
        {
            long submittedAt = _pool.Time.GetTimestamp();
            OsdOpReply reply = await _pool.ApplyAsync(_name, [step], _stop.Token).NoContext();
            OnReply(registration, reply, submittedAt);
            WakeEnumerator();
            SendPollIfNeeded();
        }
        catch (LockLostException)
        {
            // The OSD no longer has the watch's lease.
            await RegisterAgainAsync(registration).NoContext();
        }
        catch (CairnException e) when (e.IsTransient)
        {
            // The next tick sends another poll, which carries these acknowledgements again.
            OnPollFailed(registration, step);
        }
        catch (Exception e)
        {
            // Any other error is permanent. It ends the watch, and the enumerator throws it.
            End(e);
        }
    }

    /// <summary>Counts off a poll that has failed, and queues the acknowledgements that it carried again.</summary>
    private void OnPollFailed(Registration registration, PollWatchOp step)
    {
        lock (_lock)
        {
            registration.PollsInFlight--;
            foreach (KeyValuePair<string, ReadOnlyMemory<byte>> acknowledgement in step.Acknowledgements)
            {
                _acknowledgements.Enqueue(acknowledgement);
            }
        }
    }

    /// <summary>Handles the reply to a poll, which is a request that waits at the OSD for notifications.</summary>
    /// <param name="registration">The watch's registration at the OSD when the poll was sent.</param>
    /// <param name="submittedAt">The timestamp at which the poll was submitted.</param>
    private void OnReply(Registration registration, OsdOpReply reply, long submittedAt)
    {
        lock (_lock)
        {
            registration.PollsInFlight--;
            if (IsStale(registration, reply))
            {
                return;
            }

            // The reply shows that the OSD still had the watch when the poll was submitted.
            _confirmedAt = Math.Max(_confirmedAt, submittedAt);
            _isSilenceReported = false;

            ReceiveNotifications(registration, reply);
        }
    }

    /// <summary>Whether a reply is for an earlier registration or interval. The caller holds the lock.</summary>
    private bool IsStale(Registration registration, OsdOpReply reply) =>
        registration != _current || reply.Version.Epoch < registration.Interval;

    /// <summary>
    /// Queues a reply's new notifications, and reports any that may have been missed. They are numbered within an
    /// interval, which is a period in which the same OSDs serve the object. The caller holds the lock.
    /// </summary>
    private void ReceiveNotifications(Registration registration, OsdOpReply reply)
    {
        (Epoch interval, ulong highestNumber) = reply.Version;
        if (interval != registration.Interval)
        {
            // The previous interval's primary may have had notifications for this watch.
            registration.StartInterval(interval);
            EnqueueMissed();
        }

        foreach ((string key, ReadOnlyMemory<byte> payload) in reply.Results[0].Values)
        {
            ReceiveNotification(registration, key, payload);
        }

        // Notifications may also have been lost after the last one in the reply.
        ReportGapUpTo(registration, highestNumber);
    }

    /// <summary>
    /// Queues a notification of a reply, unless its number has already been received. The caller holds the lock.
    /// </summary>
    /// <param name="key">Has the form NUMBER/ID.</param>
    private void ReceiveNotification(Registration registration, string key, ReadOnlyMemory<byte> payload)
    {
        string[] parts = key.Split('/', 2);
        ulong number = ulong.Parse(parts[0], CultureInfo.InvariantCulture);
        if (number > registration.LastNumber)
        {
            ReportGapUpTo(registration, number - 1);
            registration.LastNumber = number;
            EnqueueNotification(id: parts[1], payload);
        }
    }

    /// <summary>
    /// Reports a gap unless all notifications up to this number have been received. The caller holds the lock.
    /// </summary>
    private void ReportGapUpTo(Registration registration, ulong number)
    {
        if (number > registration.LastNumber)
        {
            registration.LastNumber = number;
            EnqueueMissed();
        }
    }

    /// <summary>
    /// Queues a notification for the application. A duplicate is not queued: if the application has already replied to
    /// it, that reply is sent again. The caller holds the lock.
    /// </summary>
    private void EnqueueNotification(string id, ReadOnlyMemory<byte> payload)
    {
        if (_recentReplies.TryGetValue(id, out byte[]? earlierReply))
        {
            if (earlierReply is not null)
            {
                _acknowledgements.Enqueue(new(id, earlierReply));
            }

            return;
        }

        RememberWithoutReply(id);
        _queueEndsWithMissed = false;
        _events.Enqueue(CreateEvent(id, payload));
    }

    /// <summary>Records a new notification, and forgets the oldest if necessary. The caller holds the lock.</summary>
    private void RememberWithoutReply(string id)
    {
        _recentReplies.Add(id, value: null);
        if (_recentReplies.Count > MaxRemembered)
        {
            _recentReplies.RemoveAt(0);
        }
    }

    /// <summary>Creates the event for a notification, whose ID has the form ENTITY/CLIENT/SEQUENCE.</summary>
    private WatchEvent CreateEvent(string id, ReadOnlyMemory<byte> payload)
    {
        string[] parts = id.Split('/');
        string sender = parts[0];
        ulong senderId = ulong.Parse(parts[1], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture);
        return new WatchEvent(payload, sender, senderId, reply => Acknowledge(id, reply.ToArray()));
    }

    /// <summary>Queues <see cref="WatchEvent.Missed"/>, unless it is already last. The caller holds the lock.</summary>
    private void EnqueueMissed()
    {
        if (!_queueEndsWithMissed)
        {
            _queueEndsWithMissed = true;
            _events.Enqueue(WatchEvent.Missed);
        }
    }

    private void Acknowledge(string id, byte[] reply)
    {
        lock (_lock)
        {
            if (_recentReplies.ContainsKey(id))
            {
                _recentReplies[id] = reply;
            }

            _acknowledgements.Enqueue(new(id, reply));
        }

        SendPollIfNeeded();
    }

    /// <summary>
    /// Replaces a registration that the OSD no longer has. <see cref="WatchEvent.Missed"/> is queued only afterward, so
    /// that the application reads the object again when no more notifications can be missed.
    /// </summary>
    private async Task RegisterAgainAsync(Registration lost)
    {
        // Several polls can report the same loss, and only the first replaces the registration.
        if (!TryMarkLost(lost))
        {
            return;
        }

        while (!_isEnded)
        {
            try
            {
                long submittedAt = _pool.Time.GetTimestamp();
                Lease lease = await LeaseClient.AcquireAsync(_pool, _name, lost.Lease, _stop.Token).NoContext();

                // SwitchToLease also queues the Missed event.
                bool hasEndedMeanwhile = SwitchToLease(lease, submittedAt);
                SendPollIfNeeded();
                WakeEnumerator();

                // A watch that was disposed during the request may have released only its old lease.
                if (hasEndedMeanwhile)
                {
                    await LeaseClient.TryReleaseAsync(_pool, _name, lease.Id).NoContext();
                }

                return;
            }
            catch (CairnException e) when (e.IsTransient)
            {
                Task retryDelay = Task.Delay(TickInterval, _pool.Time, _stop.Token);
                await retryDelay.NoContext(ConfigureAwaitOptions.SuppressThrowing);
            }
            catch (Exception e)
            {
                // This sets _isEnded, which ends the loop.
                End(e);
            }
        }
    }

    /// <summary>
    /// Marks a registration as lost, and returns false instead if it already is or the watch has ended.
    /// </summary>
    private bool TryMarkLost(Registration registration)
    {
        lock (_lock)
        {
            if (registration.IsLost || _isEnded)
            {
                return false;
            }

            registration.IsLost = true;
            return true;
        }
    }

    /// <summary>Makes a new lease the current one, and queues <see cref="WatchEvent.Missed"/>.</summary>
    /// <returns>Whether the watch had already ended.</returns>
    private bool SwitchToLease(Lease lease, long submittedAt)
    {
        lock (_lock)
        {
            _current = new Registration(lease);
            _confirmedAt = submittedAt;
            EnqueueMissed();
            return _isEnded;
        }
    }

    /// <summary>Stops polling, and keeps the first error for the enumerator.</summary>
    private void End(Exception? error)
    {
        lock (_lock)
        {
            _isEnded = true;
            _error ??= error;
        }

        _timer?.Dispose();
        WakeEnumerator();
    }

    /// <summary>Runs the enumerator on this thread, which must not hold the lock.</summary>
    private void WakeEnumerator()
    {
        TaskCompletionSource? waiter;
        lock (_lock)
        {
            waiter = _waiter;
            _waiter = null;
        }

        waiter?.SetResult();
    }

    /// <summary>The state that belongs to one lease. A watch that is registered again gets a new lease.</summary>
    private sealed class Registration(Lease lease)
    {
        public Lease Lease => lease;

        /// <summary>The interval within which <see cref="LastNumber"/> counts.</summary>
        public Epoch Interval { get; private set; } = new(lease.VersionEpoch);

        /// <summary>The number of the last notification that has been received or reported as missed.</summary>
        public ulong LastNumber { get; set; }

        public int PollsInFlight { get; set; }

        /// <summary>Whether the OSD has reported that it no longer has the lease.</summary>
        public bool IsLost { get; set; }

        public void StartInterval(Epoch interval)
        {
            Interval = interval;
            LastNumber = 0;
        }
    }
}
