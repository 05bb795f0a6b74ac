using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Leases;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Leases;

/// <summary>
/// Keeps a poll waiting at the object's primary (see <see cref="PollWatchOp"/>). A poll also carries the
/// acknowledgements, and replaces the waiting one. The enumerator runs before the next poll is sent, so a quick
/// consumer costs one request per notification.
/// </summary>
internal sealed class ObjectWatch : IObjectWatch
{
    /// <summary>Further notifications wait at the OSD.</summary>
    private const int MaxQueued = 256;

    /// <summary>
    /// A notification is sent again after a failover. This many are recognized, and get the same reply.
    /// </summary>
    private const int MaxRemembered = 1024;

    /// <summary>
    /// A poll is confirmed within two thirds of the timeout. Silence is reported one tick before the watch can expire.
    /// </summary>
    private const int TicksPerTimeout = 8;

    private readonly PoolContext _pool;
    private readonly string _name;
    private readonly TimeSpan _timeout;
    private readonly Lock _lock = new();
    private readonly CancellationTokenSource _stop = new();
    private readonly Queue<WatchEvent> _events = [];
    private readonly Queue<KeyValuePair<string, ReadOnlyMemory<byte>>> _acknowledgements = [];

    /// <summary>The reply to each recent notification, or null if it has none yet.</summary>
    private readonly OrderedDictionary<string, byte[]?> _replies = [];

    private ITimer? _timer;
    private Registration _current;
    private long _confirmedAt;
    private bool _isSilent;
    private bool _isMissedLast;
    private bool _isEnded;
    private bool _isDisposed;
    private Exception? _error;
    private TaskCompletionSource? _waiter;

    private ObjectWatch(PoolContext pool, string name, Lease lease, long submittedAt) =>
        (_pool, _name, _timeout, _current, _confirmedAt) = (
            pool,
            name,
            LeaseClient.GetDuration(lease),
            new(lease),
            submittedAt
        );

    public ulong Id => _current.Lease.Id;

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
        TimeSpan tick = watch._timeout / TicksPerTimeout;
        watch._timer = pool.Time.CreateTimer(static state => ((ObjectWatch)state!).OnTick(), watch, tick, tick);
        watch.Poll();
        return watch;
    }

    public async IAsyncEnumerator<WatchEvent> GetAsyncEnumerator(CancellationToken cancellationToken = default)
    {
        using CancellationTokenRegistration registration = cancellationToken.UnsafeRegister(_ => Wake(), null);
        while (true)
        {
            (WatchEvent? next, Task? arrival) = (null, null);
            lock (_lock)
            {
                cancellationToken.ThrowIfCancellationRequested();
                if (_isDisposed || (!_events.TryDequeue(out next) && _isEnded))
                {
                    break;
                }

                _isMissedLast &= _events.Count > 0;
                arrival =
                    next is not null ? null
                    : _waiter is null ? (_waiter = new()).Task
                    : throw new InvalidOperationException("the watch is already being enumerated");
            }

            if (next is null)
            {
                await arrival!.NoContext();
                continue;
            }

            yield return next;
            next.Acknowledge();
        }

        if (!_isDisposed)
        {
            System.Runtime.ExceptionServices.ExceptionDispatchInfo.Throw(_error!);
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (!Interlocked.Exchange(ref _isDisposed, true))
        {
            Poll(); // The last acknowledgements precede the release.
            End(error: null);
            await LeaseClient.TryReleaseAsync(_pool, _name, Id).NoContext();
            await _stop.CancelNoContext();
        }
    }

    private void OnTick()
    {
        lock (_lock)
        {
            if (
                !_isSilent
                && _pool.Time.GetElapsedTime(_confirmedAt) >= _timeout * (TicksPerTimeout - 2) / TicksPerTimeout
            )
            {
                _isSilent = true;
                EnqueueMissed();
            }
        }

        Poll();
        Wake();
    }

    /// <summary>
    /// Sends a poll if none is waiting, or if there are acknowledgements and it is not already being replaced.
    /// </summary>
    private void Poll()
    {
        (Registration registration, PollWatchOp step) = (null!, null!);
        lock (_lock)
        {
            registration = _current;
            if (
                _isEnded
                || registration.IsLost
                || registration.Polls
                    > (
                        _acknowledgements.Count == 0 ? 0
                        : _isDisposed ? 2
                        : 1
                    )
            )
            {
                return;
            }

            int count = Math.Min(_acknowledgements.Count, PollWatchOp.MaxAcknowledgements);
            step = new(
                registration.Lease.Id,
                registration.Received,
                Math.Max(0, MaxQueued - _events.Count),
                [.. Enumerable.Range(0, count).Select(_ => _acknowledgements.Dequeue())]
            );
            registration.Polls++;
        }

        _ = PollAsync(registration, step);
    }

    private async Task PollAsync(Registration registration, PollWatchOp step)
    {
        try
        {
            long submittedAt = _pool.Time.GetTimestamp();
            OnReply(registration, await _pool.ApplyAsync(_name, [step], _stop.Token).NoContext(), submittedAt);
            Wake();
            Poll();
        }
        catch (LockLostException)
        {
            await RegisterAgainAsync(registration).NoContext();
        }
        catch (CairnException e) when (e.IsTransient)
        {
            lock (_lock)
            {
                registration.Polls--; // The next tick tries again.
                step.Acknowledgements.ToList().ForEach(_acknowledgements.Enqueue);
            }
        }
        catch (Exception e)
        {
            End(e);
        }
    }

    private void OnReply(Registration registration, OsdOpReply reply, long submittedAt)
    {
        lock (_lock)
        {
            registration.Polls--;
            if (registration != _current || reply.Version.Epoch < registration.Received.Epoch)
            {
                return;
            }

            (_confirmedAt, _isSilent) = (Math.Max(_confirmedAt, submittedAt), false);
            if (reply.Version.Epoch != registration.Received.Epoch)
            {
                registration.Received = new Eversion(reply.Version.Epoch, 0);
                EnqueueMissed();
            }

            foreach ((string key, ReadOnlyMemory<byte> payload) in reply.Results[0].Values)
            {
                string[] parts = key.Split('/', 2);
                if (
                    ulong.Parse(parts[0], CultureInfo.InvariantCulture) is var sequence
                    && sequence > registration.Received.Version
                )
                {
                    SkipTo(registration, sequence - 1);
                    registration.Received = registration.Received with { Version = sequence };
                    Enqueue(parts[1], payload);
                }
            }

            SkipTo(registration, reply.Version.Version);
        }
    }

    private void SkipTo(Registration registration, ulong sequence)
    {
        if (sequence > registration.Received.Version)
        {
            registration.Received = registration.Received with { Version = sequence };
            EnqueueMissed();
        }
    }

    private void Enqueue(string id, ReadOnlyMemory<byte> payload)
    {
        if (!_replies.TryAdd(id, null))
        {
            if (_replies[id] is { } earlier)
            {
                _acknowledgements.Enqueue(new(id, earlier));
            }

            return;
        }

        if (_replies.Count > MaxRemembered)
        {
            _replies.RemoveAt(0);
        }

        string[] sender = id.Split('/');
        _isMissedLast = false;
        _events.Enqueue(
            new WatchEvent(
                payload,
                sender[0],
                ulong.Parse(sender[1], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture),
                reply => Acknowledge(id, reply.ToArray())
            )
        );
    }

    private void EnqueueMissed()
    {
        if (!_isMissedLast)
        {
            _isMissedLast = true;
            _events.Enqueue(WatchEvent.Missed);
        }
    }

    private void Acknowledge(string id, byte[] reply)
    {
        lock (_lock)
        {
            if (_replies.ContainsKey(id))
            {
                _replies[id] = reply;
            }

            _acknowledgements.Enqueue(new(id, reply));
        }

        Poll();
    }

    /// <summary>
    /// The signal follows the registration, so that the application reads again when nothing more can be missed.
    /// </summary>
    private async Task RegisterAgainAsync(Registration lost)
    {
        lock (_lock)
        {
            if (lost.IsLost || _isEnded)
            {
                return;
            }

            lost.IsLost = true;
        }

        while (!_isEnded)
        {
            try
            {
                long submittedAt = _pool.Time.GetTimestamp();
                Lease lease = await LeaseClient.AcquireAsync(_pool, _name, lost.Lease, _stop.Token).NoContext();
                bool isEnded;
                lock (_lock)
                {
                    (_current, _confirmedAt, isEnded) = (new Registration(lease), submittedAt, _isEnded);
                    EnqueueMissed();
                }

                Poll();
                Wake();
                await (isEnded ? LeaseClient.TryReleaseAsync(_pool, _name, lease.Id) : Task.CompletedTask).NoContext();
                return;
            }
            catch (CairnException e) when (e.IsTransient)
            {
                await Task.Delay(_timeout / TicksPerTimeout, _pool.Time, _stop.Token)
                    .NoContext(ConfigureAwaitOptions.SuppressThrowing);
            }
            catch (Exception e)
            {
                End(e);
            }
        }
    }

    private void End(Exception? error)
    {
        lock (_lock)
        {
            (_isEnded, _error) = (true, _error ?? error);
        }

        _timer?.Dispose();
        Wake();
    }

    /// <summary>Runs the enumerator on this thread, which must not hold the lock.</summary>
    private void Wake()
    {
        TaskCompletionSource? waiter;
        lock (_lock)
        {
            (waiter, _waiter) = (_waiter, null);
        }

        waiter?.SetResult();
    }

    private sealed class Registration(Lease lease)
    {
        public Lease Lease => lease;

        /// <summary>
        /// The interval, and the number of the last notification that has been received or reported as missed.
        /// </summary>
        public Eversion Received { get; set; } = new(new Epoch(lease.VersionEpoch), 0);

        /// <summary>The number of polls in flight.</summary>
        public int Polls { get; set; }

        public bool IsLost { get; set; }
    }
}
