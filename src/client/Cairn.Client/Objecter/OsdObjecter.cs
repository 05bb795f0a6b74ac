using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Microsoft.Extensions.Logging;

namespace Cairn.Client.Objecter;

/// <summary>
/// Sends operations to the primaries of their PGs and tracks them to completion. After map changes, lost connections
/// and rejections, it resends them with the same request ID and in submission order, so that an OSD applies each at
/// most once, and those on one object in order.
/// </summary>
/// <remarks>
/// A single lock guards all state. Work under the lock is short and never blocks. <see cref="OpState"/> gives an
/// operation's state, and <see cref="ResendPolicy"/> decides whether it is resent after a new map. It is also resent
/// when its connection is lost, or when an OSD reports that it dropped it. A write gets a new request ID only if its PG
/// has refused the old one for good, and no copy of it can have been executed.
/// </remarks>
internal sealed class OsdObjecter : IMapSink, IAsyncDisposable
{
    private const int TickMs = 100;

    private readonly ObjecterOptions _options;
    private readonly ILogger _logger;
    private readonly Lock _lock = new();
    private readonly InFlightOpTable _ops;
    private readonly SessionTable _sessions;
    private readonly SendBatcher _batcher;
    private readonly OpSender _sender;
    private readonly StallDetector _stalls;
    private readonly RevocationWatchdog _revocation;
    private readonly ITimer _timer;
    private readonly IClientEnvironment _environment;
    private readonly CancellationTokenSource _closing = new();
    private TaskCompletionSource _nextMap = CreateMapSignal();
    private OsdMap? _map;
    private PgTargetCache? _targets;
    private bool _isDisposed;
    private bool _isNextMapFromOtherHistory;

    public OsdObjecter(ObjecterOptions options, IClientEnvironment environment, ILogger logger)
    {
        _options = options;
        _environment = environment;
        _ops = new InFlightOpTable(options);
        _sessions = new SessionTable(this, environment, logger);
        _batcher = new SendBatcher(_lock, environment, _ops);
        _stalls = new StallDetector(logger);
        _revocation = new RevocationWatchdog(() => environment.Credential);
        _logger = logger;
        ClientId = environment.NextRandom();
        _sender = new OpSender(ClientId, _ops, _sessions, _batcher);
        Time = environment.Time;

        TimeSpan tick = TimeSpan.FromMilliseconds(TickMs);
        _timer = Time.CreateTimer(static state => ((OsdObjecter)state!).Tick(), this, tick, tick);
    }

    public TimeProvider Time { get; }

    /// <summary>A random ID, new for every instance, that identifies this client in request IDs.</summary>
    public ulong ClientId { get; }

    /// <summary>The latest map, or null until the first one arrives.</summary>
    public OsdMap? Map => Volatile.Read(ref _map);

    /// <summary>The latest epoch among the object versions in all replies. It can be later than that of the map.</summary>
    public Epoch NewestWriteEpoch { get; private set; }

    /// <summary>Canceled when the client is disposed.</summary>
    public CancellationToken Closing => _closing.Token;

    public int InFlightCount => _ops.Count;

    /// <summary>The number of operations that have been waiting for 30 seconds or longer.</summary>
    public int StalledCount => _stalls.StalledCount;

    /// <summary>The latest map, for code that runs only after an operation has been routed with a map.</summary>
    private OsdMap RequiredMap => _map ?? throw new InvalidOperationException("no OSD map has arrived yet");

    public ulong NextRandom() => _environment.NextRandom();

    /// <summary>Submits an operation on an object.</summary>
    /// <param name="describe">Describes the operation's target, for exception messages.</param>
    /// <param name="startEpoch">The epoch that the caller's decision was based on, or None for the latest.</param>
    /// <exception cref="CairnException">The OSD rejected the operation. The exception type indicates why.</exception>
    public ValueTask<OpResponse> SubmitAsync(
        PoolHandle pool,
        ObjectId target,
        IReadOnlyList<ObjectOp> steps,
        Func<PendingOp, string> describe,
        CancellationToken cancellationToken,
        Epoch startEpoch = default
    )
    {
        PendingOp op = new(pool.Id, target, pg: null, steps, describe)
        {
            PoolIdentity = pool.Identity,
            StartEpoch = startEpoch,
        };
        return SubmitAsync(op, cancellationToken);
    }

    /// <summary>Submits an operation on a PG.</summary>
    public ValueTask<OpResponse> SubmitAsync(
        PoolHandle pool,
        PgId pg,
        IReadOnlyList<ObjectOp> steps,
        Func<PendingOp, string> describe,
        CancellationToken cancellationToken,
        Epoch startEpoch = default
    )
    {
        PendingOp op = new(pool.Id, target: null, pg, steps, describe)
        {
            PoolIdentity = pool.Identity,
            StartEpoch = startEpoch,
        };
        return SubmitAsync(op, cancellationToken);
    }

    /// <summary>Waits for a map of at least this epoch, and returns it.</summary>
    public async Task<OsdMap> WaitForMapAsync(Epoch epoch, CancellationToken cancellationToken)
    {
        while (true)
        {
            Task next;
            lock (_lock)
            {
                if (_map is not null && _map.Epoch >= epoch)
                {
                    return _map;
                }

                ObjectDisposedException.ThrowIf(_isDisposed, typeof(CairnClient)); // No further maps will arrive.
                next = _nextMap.Task;
            }

            await next.Combinable().WaitAsync(cancellationToken).NoContext();
        }
    }

    /// <summary>Records that the next map is from another history, so that it is applied whatever its epoch.</summary>
    public void OnMapHistoryReset()
    {
        lock (_lock)
        {
            _isNextMapFromOtherHistory = true;
        }
    }

    /// <summary>
    /// Switches to a newer cluster map, and recalculates where each operation goes. An operation is resent if its OSD
    /// may have dropped it, and fails if its pool no longer exists.
    /// </summary>
    public void OnMap(OsdMap map)
    {
        List<PendingOp> opsWithoutPool = [];
        lock (_lock)
        {
            if (_isDisposed || IsStale(map))
            {
                return;
            }

            // If maps were skipped, the OSDs of an operation may have changed and changed back unnoticed.
            bool hasSkippedMaps = HasSkippedMapsBefore(map);
            SwitchToMap(map);
            foreach (PendingOp op in _ops.InOrder.ToList())
            {
                RecalculateTarget(map, op, hasSkippedMaps, opsWithoutPool);
            }

            AdmitWaitingOps();
            WakeMapWaiters();
        }

        // Operations are failed outside the lock, because their continuations may submit others.
        FailAll(opsWithoutPool, CreatePoolNotFoundError);
    }

    /// <summary>
    /// Returns whether a map is at most as new as the current one. Epochs from different map histories cannot be
    /// compared, so a map from another history is never stale.
    /// </summary>
    private bool IsStale(OsdMap map)
    {
        bool isNewer = _map is null || map.Epoch > _map.Epoch;
        return !isNewer && !_isNextMapFromOtherHistory;
    }

    private bool HasSkippedMapsBefore(OsdMap map) =>
        _isNextMapFromOtherHistory || (_map is not null && map.Epoch != _map.Epoch.Next);

    /// <summary>Makes a map the current one, and discards the state that it makes obsolete.</summary>
    private void SwitchToMap(OsdMap map)
    {
        _isNextMapFromOtherHistory = false;
        Volatile.Write(ref _map, map);
        _targets = new PgTargetCache(map);

        _sessions.CloseStaleSessions(map);
        _sender.ReleaseAllBackoffs();
    }

    /// <summary>Completes the operation that a reply belongs to, if any. Takes ownership of the payload.</summary>
    internal void OnReply(OsdOpReply reply, PooledBuffer payload)
    {
        PendingOp? op;
        lock (_lock)
        {
            op = AcceptReply(reply, payload.Length);
        }

        // The operation is completed outside the lock, because its continuation may run inline.
        if (op is null)
        {
            payload.Dispose();
        }
        else if (reply.Status == OpStatus.Expired)
        {
            // One copy has expired, but another may have been executed before that.
            op.Complete(reply with { Status = OpStatus.OutcomeUnknown, Message = "" }, payload);
        }
        else
        {
            op.Complete(reply, payload);
        }
    }

    /// <summary>Removes the operation that a reply completes from the table. The caller holds the lock.</summary>
    /// <returns>Null if the operation has already finished, or has been sent again as a new request.</returns>
    private PendingOp? AcceptReply(OsdOpReply reply, int payloadBytes)
    {
        _sender.RecordSnapshotEpoch(reply.SnapshotEpoch);
        if (reply.Version.Epoch > NewestWriteEpoch)
        {
            NewestWriteEpoch = reply.Version.Epoch;
        }

        // A reply to an earlier attempt is equally valid, because the request is the same.
        PendingOp? op = FindInFlightOp(reply.Id);
        if (op is null)
        {
            return null;
        }

        op.Target!.RecordPosition(reply.Position);
        if (reply.Status == OpStatus.Expired && !op.IsResend)
        {
            SendAsNewRequest(op);
            return null;
        }

        _ops.Remove(op);
        _ops.RecordReplySize(op, payloadBytes);
        _batcher.OnReply(op);
        _sender.ReleaseBackoff(RequiredMap, op);
        AdmitWaitingOps();
        return op;
    }

    /// <summary>Sends a write of which no copy has been or will be executed under a new request ID.</summary>
    private void SendAsNewRequest(PendingOp op)
    {
        op.OnLastCopyNotExecuted();
        _ops.Renumber(op);
        _sender.SendWithFollowingReads(RequiredMap, op);
        _sender.ReleaseBackoff(RequiredMap, op);
    }

    /// <summary>
    /// Handles an OSD's rejection of an operation. The OSD either requests a backoff, or has dropped the operation
    /// because it has a different version (epoch) of the cluster map.
    /// </summary>
    internal void OnRejected(OsdSession session, OpRejectedFrame rejected)
    {
        lock (_lock)
        {
            PendingOp? op = FindInFlightOp(rejected.Id);
            if (op is null)
            {
                return;
            }

            bool isAboutLatestAttempt = op.Session == session && op.SentEpoch == rejected.OpEpoch;
            if (!isAboutLatestAttempt)
            {
                return;
            }

            // Epoch is the OSD's map, and OpEpoch the one that this attempt (copy) was sent with. An OSD with a newer
            // map may have executed a write, and then dropped it because that map ended the PG's interval (for example,
            // by changing its OSDs). Any other OSD rejects only what it has not executed.
            bool osdHasNewerMap = rejected.Epoch > rejected.OpEpoch;
            if (!osdHasNewerMap)
            {
                op.OnLastCopyNotExecuted();
            }

            bool requestsBackoff = rejected.Backoff > 0;
            if (requestsBackoff)
            {
                _sender.HandleBackoff(RequiredMap, session, op, rejected);
            }
            else
            {
                HandleDroppedOp(op, osdEpoch: rejected.Epoch);
            }
        }
    }

    /// <summary>Records that an OSD has dropped an operation, and resends it if that can help now.</summary>
    private void HandleDroppedOp(PendingOp op, Epoch osdEpoch)
    {
        op.State = OpState.Dropped;
        op.DroppedEpoch = osdEpoch;

        // A resend helps now only if this client has a newer map than it used, and has caught up with the OSD.
        // Otherwise a later map or the timer resends the operation.
        if (_map is not null && _map.Epoch > op.SentEpoch && _map.Epoch >= osdEpoch)
        {
            _sender.SendWithFollowingReads(_map, op);
        }
    }

    /// <summary>Gives a session its new connection, and sends all of the session's operations on it.</summary>
    internal void OnConnected(OsdSession session, IDataConnection connection)
    {
        lock (_lock)
        {
            // While the connection was being established, the OSD may have gone down or the client may have been
            // disposed.
            if (session.IsRetired || _isDisposed)
            {
                connection.Close();
                return;
            }

            session.Connection = connection;
            session.ResetReconnectDelay();
            session.Backoffs.Clear();
            foreach (PendingOp op in _ops.InOrder.Where(o => o.Session == session))
            {
                _sender.Transmit(RequiredMap, op);
            }

            if (connection.IsClosed)
            {
                // The connection broke before it was registered, so its OnClosed did not find it in the session.
                session.Connection = null;
                _sessions.Connect(session);
            }
        }
    }

    /// <summary>
    /// Handles a lost connection. The session reconnects if it has operations, and is removed if not.
    /// </summary>
    internal void OnClosed(OsdSession session, IDataConnection connection, Exception? reason)
    {
        lock (_lock)
        {
            // The session has already replaced this connection, or has not registered it yet.
            if (session.Connection != connection)
            {
                return;
            }

            session.Connection = null;

            // The connection was expected to close, because the OSD has gone down or restarted, or the client is
            // disposed.
            if (session.IsRetired || _isDisposed)
            {
                return;
            }

            ClientLog.ConnectionLost(_logger, session.Osd, session.Address, reason?.Message ?? "closed by the OSD");
            if (HasOpsInFlight(session))
            {
                _sessions.Connect(session);
            }
            else
            {
                _sessions.Remove(session);
            }
        }
    }

    /// <summary>
    /// Handles a session that cannot be connected by failing its operations. Those that were sent earlier may have been
    /// applied.
    /// </summary>
    /// <param name="keepVolumeOps">
    /// Whether operations on volumes keep waiting. The user of a block device cannot handle an error that will clear
    /// once an administrator fixes the OSD.
    /// </param>
    /// <returns>Whether any operations are still waiting, in which case the caller keeps trying to connect.</returns>
    internal bool OnUnreachable(OsdSession session, OpStatus status, Exception reason, bool keepVolumeOps = false)
    {
        List<PendingOp> failed;
        bool hasRemainingOps;
        lock (_lock)
        {
            failed = [.. _ops.InFlight.Where(o => o.Session == session)];
            if (keepVolumeOps)
            {
                failed.RemoveAll(static o => o.IsVolumeOp);
            }

            RemoveAll(failed);
            hasRemainingOps = HasOpsInFlight(session);
            if (!hasRemainingOps)
            {
                _sessions.Remove(session);
            }

            AdmitWaitingOps();
        }

        // Operations are failed outside the lock, because their continuations may submit others.
        foreach (PendingOp op in failed)
        {
            op.Fail(CreateUnreachableError(op, session, status, reason));
        }

        return hasRemainingOps;
    }

    private static CairnException CreateUnreachableError(
        PendingOp op,
        OsdSession session,
        OpStatus status,
        Exception reason
    )
    {
        // A write that was sent on an earlier connection has an unknown outcome.
        OpStatus opStatus = op.MayBeApplied ? OpStatus.OutcomeUnknown : status;
        string message = $"cannot communicate with {session.Osd} at {session.Address}: {reason.Message}";
        return new CairnException(opStatus, message, reason);
    }

    /// <summary>Closes all connections, and fails every operation that has not completed.</summary>
    public async ValueTask DisposeAsync()
    {
        List<PendingOp> pending;
        List<IDataConnection> connections;
        lock (_lock)
        {
            if (_isDisposed)
            {
                return;
            }

            _isDisposed = true;
            pending = [.. _ops.All];
            RemoveAll(pending);
            connections = [.. _sessions.All.Select(s => s.Connection).OfType<IDataConnection>()];

            // The callers that wait for a map wake up, and find the client disposed.
            _nextMap.SetResult();
        }

        await _timer.DisposeAsync().NoContext();
        await _closing.CancelNoContext();

        // The operations are failed without waiting until the connections have closed.
        Task closed = _sessions.CloseAsync(connections);
        FailAll(pending, static _ => new ObjectDisposedException(nameof(CairnClient)));
        await closed.NoContext();
    }

    private static TaskCompletionSource CreateMapSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Resumes the callers of <see cref="WaitForMapAsync"/>. The caller holds the lock.</summary>
    private void WakeMapWaiters()
    {
        _nextMap.SetResult();
        _nextMap = CreateMapSignal();
    }

    private PendingOp? FindInFlightOp(RequestId id) => id.Client == ClientId ? _ops.Find(id.Sequence) : null;

    private bool HasOpsInFlight(OsdSession session) => _ops.InFlight.Any(o => o.Session == session);

    /// <summary>Removes operations from the table. The caller fails them after releasing the lock.</summary>
    private void RemoveAll(List<PendingOp> ops)
    {
        foreach (PendingOp op in ops)
        {
            _ops.Remove(op);
        }
    }

    /// <summary>Sends an operation, or queues it if too many are in flight.</summary>
    /// <returns>
    /// The operation's response. It fails with <see cref="PoolNotFoundException"/> if the pool does not exist.
    /// </returns>
    private ValueTask<OpResponse> SubmitAsync(PendingOp op, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        bool poolExists = SendOrQueue(op);

        // Failing the operation completes it, and so can registering a cancellation. That must not happen under the
        // lock.
        if (!poolExists)
        {
            op.Fail(CreatePoolNotFoundError(op));
        }
        else if (cancellationToken.CanBeCanceled)
        {
            RegisterCancellation(op, cancellationToken);
        }

        return op.Response;
    }

    /// <summary>Takes the lock, and sends a new operation, or queues it if too many are in flight.</summary>
    /// <returns>
    /// True if it was sent or queued. False if its pool was found not to exist, in which case the caller fails it.
    /// </returns>
    private bool SendOrQueue(PendingOp op)
    {
        // Between Begin and End, writes to sockets are postponed, so that they do not happen under the lock. On an
        // event loop, they are sent together with the other writes of its iteration.
        LoopIteration.Begin();
        try
        {
            lock (_lock)
            {
                ObjectDisposedException.ThrowIf(_isDisposed, typeof(CairnClient));
                RecordSubmission(op);

                bool isAdmitted = _ops.TryAdmit(op);
                if (!isAdmitted)
                {
                    // The operation is queued, and its pool is checked once it is admitted.
                    return true;
                }

                return SendIfPoolExists(op);
            }
        }
        finally
        {
            LoopIteration.End();
        }
    }

    /// <summary>
    /// Records when an operation was submitted and, unless the caller has chosen one, in which epoch. The caller holds
    /// the lock.
    /// </summary>
    private void RecordSubmission(PendingOp op)
    {
        op.SubmittedAt = op.IsWrite ? Time.GetTimestamp() : 0;
        op.SubmittedMs = Time.GetMonotonicMs();
        if (op.StartEpoch == Epoch.None && _map is not null)
        {
            op.StartEpoch = _map.Epoch;
        }
    }

    /// <summary>Abandons the operation when the token is canceled. Must not be called under the lock.</summary>
    private void RegisterCancellation(PendingOp op, CancellationToken cancellationToken)
    {
        CancellationTokenRegistration registration = cancellationToken.UnsafeRegister(
            static (state, token) =>
            {
                (OsdObjecter objecter, PendingOp op) = ((OsdObjecter, PendingOp))state!;
                objecter.Abandon(op, new OperationCanceledException(token));
            },
            (this, op)
        );

        // The operation keeps the registration, and removes it when it finishes.
        lock (_lock)
        {
            if (op.State != OpState.Finished)
            {
                op.Cancellation = registration;
                return;
            }
        }

        // The operation has already left the table, so nothing else will remove the registration.
        registration.Unregister();
    }

    /// <summary>Stops waiting for an operation. It may still be applied.</summary>
    private void Abandon(PendingOp op, Exception error)
    {
        lock (_lock)
        {
            if (op.State == OpState.Finished)
            {
                return;
            }

            _ops.Abandon(op);
            AdmitWaitingOps();
        }

        op.Fail(error);
    }

    /// <summary>Sends an operation for the first time, or leaves it queued until the first map arrives.</summary>
    /// <returns>False if its pool does not exist, in which case it has been removed from the table.</returns>
    private bool SendIfPoolExists(PendingOp op)
    {
        OsdMap? map = _map;
        if (map is null)
        {
            return true;
        }

        op.Target = _targets!.Find(op);
        if (op.Target is null)
        {
            _ops.Remove(op);
            return false;
        }

        _sender.Send(map, op);
        return true;
    }

    /// <summary>Sends the queued operations that the budget now has capacity for.</summary>
    private void AdmitWaitingOps()
    {
        while (_ops.TryAdmitNext() is { } next)
        {
            if (!SendIfPoolExists(next))
            {
                _ = FailOutsideLockAsync(next); // Its continuation may submit another operation.
            }
        }
    }

    private static async Task FailOutsideLockAsync(PendingOp op)
    {
        await YieldNoContext();
        op.Fail(CreatePoolNotFoundError(op));
    }

    private static PoolNotFoundException CreatePoolNotFoundError(PendingOp op) => new($"pool {op.Pool} does not exist");

    /// <summary>
    /// Maps an operation with a new map, and resends it if necessary. If its pool no longer exists, the operation moves
    /// from the table to <paramref name="opsWithoutPool"/>.
    /// </summary>
    private void RecalculateTarget(OsdMap map, PendingOp op, bool isGap, List<PendingOp> opsWithoutPool)
    {
        PgTarget? target = _targets!.Find(op);
        if (target is null)
        {
            _ops.Remove(op);
            opsWithoutPool.Add(op);
            return;
        }

        bool shouldResend = ResendPolicy.ShouldResend(op, op.Target, target, isGap, map.Epoch);
        op.Target = target;
        if (shouldResend)
        {
            _sender.Send(map, op);
        }
    }

    /// <summary>Does the periodic work: timeouts, certificate checks, stall warnings and retries.</summary>
    private void Tick()
    {
        List<TimedOutOp> timedOut;
        List<PendingOp> revoked;
        lock (_lock)
        {
            if (_isDisposed)
            {
                return;
            }

            long now = Time.GetMonotonicMs();
            timedOut = AbandonTimedOutOps(now);

            // After the certificate is replaced, connections are reopened with the new one. If it is revoked,
            // operations fail instead of waiting forever.
            _revocation.CloseOutdatedConnections(_sessions.All);
            revoked = _revocation.AbandonExpiredOps(_map, _ops, now);

            // Operations that have been waiting for long are reported in the log.
            _stalls.Check(_ops.All, now, DescribeWaitReason);

            // This comes after the timeouts, so that no expired operation is admitted.
            AdmitWaitingOps();

            ResendDroppedOps();
            RetryOpsHeldByBackoffs();
        }

        // Operations are failed outside the lock, because their continuations may submit others.
        FailAll(revoked, _revocation.CreateError);
        foreach ((PendingOp op, string waitReason) in timedOut)
        {
            op.Fail(CreateTimeoutError(op, waitReason));
        }
    }

    private void RetryOpsHeldByBackoffs()
    {
        bool hasBackoffs = _sessions.All.Any(static s => s.Backoffs.HasAny);
        if (hasBackoffs)
        {
            _sender.RetryHeldOps(RequiredMap);
        }
    }

    /// <summary>Removes expired operations from the table. The caller fails them after releasing the lock.</summary>
    private List<TimedOutOp> AbandonTimedOutOps(long nowMs)
    {
        List<TimedOutOp> timedOut = [];
        if (_options.OpTimeout <= TimeSpan.Zero)
        {
            return timedOut;
        }

        double timeoutMs = _options.OpTimeout.TotalMilliseconds;
        List<PendingOp> expired = [.. _ops.All.Where(o => nowMs - o.SubmittedMs >= timeoutMs && !o.KeepsAlive)];
        foreach (PendingOp op in expired)
        {
            timedOut.Add(new TimedOutOp(op, DescribeWaitReason(op)));
            _ops.Abandon(op);
        }

        return timedOut;
    }

    /// <summary>
    /// Resends the operations that were dropped by an OSD whose map is not newer than ours. The OSD may have finished
    /// processing that map by now.
    /// </summary>
    private void ResendDroppedOps()
    {
        IEnumerable<PendingOp> dropped = _ops.InFlight.Where(o => ResendPolicy.CanResendDroppedOp(o, _map!.Epoch));
        foreach (PendingOp op in dropped.OrderBy(static o => o.Order))
        {
            // A read may just have been sent together with the write before it.
            if (op.State == OpState.Dropped)
            {
                _sender.SendWithFollowingReads(RequiredMap, op);
            }
        }
    }

    private OperationTimeoutException CreateTimeoutError(PendingOp op, string waitReason)
    {
        string? target = op.Object?.ToString() ?? op.FixedPg.ToString();
        string message = $"{target}: timed out after {_options.OpTimeout.TotalSeconds} s waiting for {waitReason}";
        return new OperationTimeoutException(message, op.MayBeApplied);
    }

    /// <summary>Returns what an operation is waiting for, as a phrase that follows "waiting for".</summary>
    private string DescribeWaitReason(PendingOp op)
    {
        if (op.Session is not null)
        {
            return op.Session.Osd.ToString();
        }

        if (op.State == OpState.Queued)
        {
            return "this client's earlier operations (see objecter_inflight_ops and objecter_inflight_op_bytes)";
        }

        if (_map is null)
        {
            return "the initial OSD map from the monitors";
        }

        if ((_map.Flags & OsdMapFlags.Pause) != 0)
        {
            return "the cluster to be unpaused";
        }

        return "the PG to have a primary OSD";
    }

    private static void FailAll(List<PendingOp> ops, Func<PendingOp, Exception> createError)
    {
        foreach (PendingOp op in ops)
        {
            op.Fail(createError(op));
        }
    }

    /// <summary>An expired operation, and what it was waiting for when it expired.</summary>
    private readonly record struct TimedOutOp(PendingOp Op, string WaitReason);
}
