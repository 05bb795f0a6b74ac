using System.Diagnostics;
using System.Security.Cryptography;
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
/// Sends operations to the primaries of their PGs and sees them through: across map changes, lost connections and rejections it
/// sends again, with the same request id, in the order of submission, so that an OSD applies each at most once and those of one
/// object in order.
/// </summary>
/// <remarks>
/// One lock guards everything: what is done under it is short and never waits. <see cref="OpState"/> says where an operation
/// is, <see cref="Resend"/> when it is sent again after a new map; so it is when its connection was lost, and when an OSD says
/// that it dropped it.
/// </remarks>
internal sealed class OsdObjecter : IMapSink, IAsyncDisposable
{
    private const int TickMs = 100;

    private readonly ObjecterOptions _options;
    private readonly ILogger _logger;
    private readonly Lock _lock = new();
    private readonly OpLedger _ops;
    private readonly SessionTable _sessions;
    private readonly HeldSends _held;
    private readonly OpSender _sender;
    private readonly StallWatch _stalls;
    private readonly RevocationWatch _revocation;
    private readonly ITimer _timer;
    private TaskCompletionSource _nextMap = NewSignal();
    private OsdMap? _map;
    private PgTargets? _targets;
    private bool _isDisposed;
    private bool _isOtherHistory;

    public OsdObjecter(ObjecterOptions options, DataConnector connector, ILogger logger)
    {
        _options = options;
        _ops = new OpLedger(options);
        _sessions = new SessionTable(this, connector, logger);
        _held = new HeldSends(_lock, connector, _ops);
        _stalls = new StallWatch(logger);
        _revocation = new RevocationWatch(connector.Options.Identity.Credential);
        _logger = logger;
        ClientId = BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(8));
        _sender = new OpSender(ClientId, _ops, _sessions, _held, connector.Time);
        Time = connector.Time;
        TimeSpan tick = TimeSpan.FromMilliseconds(TickMs);
        _timer = Time.CreateTimer(static state => ((OsdObjecter)state!).Tick(), this, tick, tick);
    }

    public TimeProvider Time { get; }

    /// <summary>Random, new for every start: names this client in request ids.</summary>
    public ulong ClientId { get; }

    /// <summary>Null until the first one came.</summary>
    public OsdMap? Map => Volatile.Read(ref _map);

    public int InFlight => _ops.Count;

    /// <summary>Operations that wait for half a minute or longer.</summary>
    public int Stalled => _stalls.Stalled;

    /// <summary>Submits an operation on an object.</summary>
    /// <param name="describe">What it is done to, for the message of an exception.</param>
    /// <param name="begunIn">The epoch by which the caller decided on it; none: the newest.</param>
    /// <exception cref="CairnException">The OSD refused it: its kind says how.</exception>
    public ValueTask<OpAnswer> SubmitAsync(
        ObjectId target,
        IReadOnlyList<ObjectOp> steps,
        Func<PendingOp, string> describe,
        CancellationToken cancellationToken,
        Epoch begunIn = default) =>
        SubmitAsync(new PendingOp(target.Pool, target, null, steps, describe) { BegunIn = begunIn }, cancellationToken);

    /// <summary>Submits an operation on a PG.</summary>
    public ValueTask<OpAnswer> SubmitAsync(
        PgId pg, IReadOnlyList<ObjectOp> steps, Func<PendingOp, string> describe, CancellationToken cancellationToken) =>
        SubmitAsync(new PendingOp(pg.Pool, null, pg, steps, describe), cancellationToken);

    /// <summary>The map, once it is at least of this epoch.</summary>
    public async Task<OsdMap> WaitForMapAsync(Epoch epoch, CancellationToken cancellationToken)
    {
        while (true)
        {
            Task next;
            lock (_lock)
            {
                if (_map is { } map && map.Epoch >= epoch)
                {
                    return map;
                }

                ObjectDisposedException.ThrowIf(_isDisposed, typeof(CairnClient)); // None will come.
                next = _nextMap.Task;
            }

            await next.WaitAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    public void OnOtherHistory()
    {
        lock (_lock)
        {
            _isOtherHistory = true;
        }
    }

    /// <summary>Takes a newer map: operations whose PG entered a new interval, or that were dropped, are sent again.</summary>
    public void OnMap(OsdMap map)
    {
        List<PendingOp> failed = [];
        lock (_lock)
        {
            if (_isDisposed || (_map is { } have && map.Epoch <= have.Epoch && !_isOtherHistory))
            {
                return;
            }

            _isOtherHistory = false;

            // Past epochs we did not see, a PG may have been through intervals that our two maps do not show.
            bool isGap = _map is not null && map.Epoch != _map.Epoch.Next;
            Volatile.Write(ref _map, map);
            _targets = new PgTargets(map);
            _sessions.Retire(map);
            _sender.EndBackoffs();
            foreach (PendingOp op in _ops.InOrder.ToList())
            {
                Retarget(map, op, isGap, failed);
            }

            AdmitWaiting();
            _nextMap.SetResult();
            _nextMap = NewSignal();
        }

        FailAll(failed, NoSuchPool);
    }

    internal void OnReply(OsdOpReply reply, PooledBuffer payload)
    {
        PendingOp? op;
        lock (_lock)
        {
            _sender.NoteSnapshotEpoch(reply.SnapshotEpoch);

            // An answer to an earlier attempt is as good: the request is the same.
            op = reply.Id.Client == ClientId ? _ops.Find(reply.Id.Sequence) : null;
            if (op is not null)
            {
                _ops.Finish(op);
                _ops.NoteAnswer(op, payload.Length);
                _held.OnAnswer(op);
                _sender.EndBackoff(_map!, op);
                AdmitWaiting();
            }
        }

        if (op is null)
        {
            payload.Dispose();
        }
        else
        {
            op.Complete(reply, payload);
        }
    }

    internal void OnRejected(OsdSession session, OpRejectedFrame rejected)
    {
        lock (_lock)
        {
            if (rejected.Id.Client != ClientId
                || _ops.Find(rejected.Id.Sequence) is not { } op
                || op.Session != session
                || op.SentEpoch != rejected.OpEpoch)
            {
                return;
            }

            if (rejected.Backoff > 0)
            {
                _sender.BackOff(_map!, session, op, rejected);
                return;
            }

            // With a newer map than the attempt's, try again by it; else wait for the OSD's map, or, if it has none newer, for the tick.
            (op.State, op.DroppedBy) = (OpState.Dropped, rejected.Epoch);
            if (_map is { } map && map.Epoch > op.SentEpoch && map.Epoch >= rejected.Epoch)
            {
                _sender.Send(map, op);
            }
        }
    }

    internal void OnOpened(OsdSession session, DataConnection connection)
    {
        lock (_lock)
        {
            if (session.IsRetired || _isDisposed)
            {
                connection.Close();
                return;
            }

            session.Connection = connection;
            session.ResetBackoff();
            session.Backoffs.Clear();
            foreach (PendingOp op in _ops.InOrder.Where(o => o.Session == session))
            {
                _sender.Transmit(_map!, op);
            }

            if (connection.IsClosed)
            {
                // It broke before we knew it: its OnClosed found another connection in the session.
                session.Connection = null;
                _sessions.Connect(session);
            }
        }
    }

    internal void OnClosed(OsdSession session, DataConnection connection, Exception? reason)
    {
        lock (_lock)
        {
            if (session.Connection != connection)
            {
                return;
            }

            session.Connection = null;
            if (session.IsRetired || _isDisposed)
            {
                return;
            }

            ClientLog.ConnectionLost(_logger, session.Osd, session.Address, reason?.Message ?? "closed by the OSD");
            if (_ops.InFlight.Any(o => o.Session == session))
            {
                _sessions.Connect(session);
            }
            else
            {
                _sessions.Drop(session);
            }
        }
    }

    /// <summary>
    /// The session will not be connected. Fails all that it was to send; what was sent before may have been applied.
    /// </summary>
    /// <param name="disksWait">
    /// What is asked of volumes waits on: who uses a disk can do nothing with an error that ends when somebody sets an OSD right.
    /// </param>
    /// <returns>Something waits: try on.</returns>
    internal bool OnUnreachable(OsdSession session, OpStatus status, Exception reason, bool disksWait = false)
    {
        List<PendingOp> ops;
        bool isWaitedFor;
        lock (_lock)
        {
            ops = [.. _ops.InFlight.Where(o => o.Session == session && !(disksWait && o.IsOfDisk))];
            ops.ForEach(_ops.Finish);
            isWaitedFor = _ops.InFlight.Any(o => o.Session == session);
            if (!isWaitedFor)
            {
                _sessions.Drop(session);
            }

            AdmitWaiting();
        }

        FailAll(ops, op => new CairnException(
            op.MayBeApplied ? OpStatus.OutcomeUnknown : status,
            $"can't talk to {session.Osd} at {session.Address}: {reason.Message}",
            reason));
        return isWaitedFor;
    }

    public async ValueTask DisposeAsync()
    {
        List<PendingOp> pending;
        List<DataConnection> connections;
        lock (_lock)
        {
            if (_isDisposed)
            {
                return;
            }

            _isDisposed = true;
            pending = [.. _ops.All];
            pending.ForEach(_ops.Finish);
            connections = [.. _sessions.All.Select(s => s.Connection).OfType<DataConnection>()];
            _nextMap.SetResult();
        }

        await _timer.DisposeAsync().ConfigureAwait(false);
        Task closed = _sessions.CloseAsync(connections);
        FailAll(pending, static _ => new ObjectDisposedException(nameof(CairnClient)));
        await closed.ConfigureAwait(false);
    }

    private static TaskCompletionSource NewSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private ValueTask<OpAnswer> SubmitAsync(PendingOp op, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        bool noSuchPool = false;
        // A turn: what the operation sends leaves by this thread, after the lock, or, within a loop's turn, with what else that sends.
        LoopTurn.Begin();
        try
        {
            lock (_lock)
            {
                ObjectDisposedException.ThrowIf(_isDisposed, typeof(CairnClient));
                op.SubmittedAt = op.IsWrite ? Time.GetTimestamp() : 0;
                op.SubmittedMs = Time.GetMonotonicMs();
                op.BegunIn = op.BegunIn == Epoch.None && _map is { } map ? map.Epoch : op.BegunIn;
                noSuchPool = _ops.TryEnter(op) && !TrySend(op);
            }
        }
        finally
        {
            LoopTurn.End();
        }

        if (noSuchPool)
        {
            op.Fail(NoSuchPool(op));
        }
        else if (cancellationToken.CanBeCanceled)
        {
            RegisterCancellation(op, cancellationToken);
        }

        return op.Answer;
    }

    private void RegisterCancellation(PendingOp op, CancellationToken cancellationToken)
    {
        CancellationTokenRegistration registration = cancellationToken.UnsafeRegister(
            static (state, token) =>
            {
                (OsdObjecter objecter, PendingOp op) = ((OsdObjecter, PendingOp))state!;
                objecter.Abandon(op, new OperationCanceledException(token));
            },
            (this, op));
        lock (_lock)
        {
            if (op.State != OpState.Finished)
            {
                op.Cancellation = registration;
                return;
            }
        }

        registration.Unregister();
    }

    /// <summary>Gives up waiting for an operation; it may be applied all the same.</summary>
    private void Abandon(PendingOp op, Exception error)
    {
        lock (_lock)
        {
            if (op.State == OpState.Finished)
            {
                return;
            }

            _ops.GiveUp(op);
            AdmitWaiting();
        }

        op.Fail(error);
    }

    /// <summary>Sends an operation for the first time, or leaves it to the first map.</summary>
    /// <returns>False: its pool does not exist, and it is off the books.</returns>
    private bool TrySend(PendingOp op)
    {
        if (_map is not { } map)
        {
            return true;
        }

        op.Target = _targets!.Find(op);
        if (op.Target is null)
        {
            _ops.Finish(op);
            return false;
        }

        _sender.Send(map, op);
        return true;
    }

    private void AdmitWaiting()
    {
        while (_ops.TryAdmitNext() is { } next)
        {
            if (!TrySend(next))
            {
                // Not under the lock: its waiter may submit again.
                ThreadPool.UnsafeQueueUserWorkItem(static op => op.Fail(NoSuchPool(op)), next, preferLocal: false);
            }
        }
    }

    private static PoolNotFoundException NoSuchPool(PendingOp op) => new($"pool {op.Pool} does not exist");

    private void Retarget(OsdMap map, PendingOp op, bool isGap, List<PendingOp> failed)
    {
        PgTarget? target = _targets!.Find(op);
        if (target is null)
        {
            _ops.Finish(op);
            failed.Add(op);
            return;
        }

        bool isDue = Resend.IsDue(op, op.Target, target, isGap, map.Epoch);
        op.Target = target;
        if (isDue)
        {
            _sender.Send(map, op);
        }
    }

    private void Tick()
    {
        List<(PendingOp Op, string Silent)> late = [];
        List<PendingOp> revoked;
        lock (_lock)
        {
            if (_isDisposed)
            {
                return;
            }

            long now = Time.GetMonotonicMs();
            if (_options.OpTimeout > TimeSpan.Zero)
            {
                foreach (PendingOp op in _ops.All.Where(o => now - o.SubmittedMs >= _options.OpTimeout.TotalMilliseconds).ToList())
                {
                    late.Add((op, WhoIsSilent(op)));
                    _ops.GiveUp(op);
                }
            }

            revoked = _revocation.GiveUp(_map, _ops, now);
            _stalls.Look(_ops.All, now, WhoIsSilent);
            AdmitWaiting(); // None of those whose time is over.

            // Dropped by an OSD whose map is no newer than ours: it may have caught up with itself by now.
            foreach (PendingOp op in _ops.InFlight.Where(o => Resend.HasMapOfDropper(o, _map!.Epoch)).OrderBy(static o => o.Sequence))
            {
                _sender.Send(_map!, op);
            }

            if (_sessions.All.Any(static s => s.Backoffs.IsAny))
            {
                _sender.AskAgain(_map!);
            }
        }

        FailAll(revoked, _revocation.ErrorOf);
        foreach ((PendingOp op, string silent) in late)
        {
            op.Fail(new OperationTimeoutException(
                $"{op.Object?.ToString() ?? op.FixedPg.ToString()}: no answer from {silent} within {_options.OpTimeout.TotalSeconds} s",
                op.MayBeApplied));
        }
    }

    private string WhoIsSilent(PendingOp op) => op switch
    {
        { Session.Osd: var osd } => osd.ToString(),
        { State: OpState.Queued } => "any OSD (it waited for others of this client: objecter_inflight_ops, objecter_inflight_op_bytes)",
        _ when _map is null => "the monitors (no map has come)",
        _ when (_map.Flags & OsdMapFlags.Pause) != 0 => "any OSD (the cluster is paused)",
        _ => "any OSD (the PG has no primary)",
    };

    private static void FailAll(List<PendingOp> ops, Func<PendingOp, Exception> error)
    {
        foreach (PendingOp op in ops)
        {
            op.Fail(error(op));
        }
    }
}
