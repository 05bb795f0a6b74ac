using System.Collections.Immutable;
using Cairn.Objects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Locking;

/// <summary>
/// The lock state of all objects that are in use. Operations on overlapping ranges of an object run in order of
/// arrival; operations on other ranges or objects do not wait for each other.
/// </summary>
/// <param name="tryRun">
/// Tries to start an operation that has no earlier one waiting for the same range. Returns false if the operation must
/// keep waiting.
/// </param>
internal sealed class ObjectLockTable(PgContext pg, Func<WaitingOp, ObjectId, ObjectLockState, bool> tryRun)
{
    /// <summary>The maximum number of idle lock states that are kept for reuse.</summary>
    private const int MaxFreeStates = 64;

    private const long RetryDelayMs = 10;

    private readonly Dictionary<ObjectId, ObjectLockState> _states = [];
    private readonly Stack<ObjectLockState> _freeStates = [];
    private readonly List<ObjectId> _waitingForNextInput = [];

    public IEnumerable<KeyValuePair<ObjectId, ObjectLockState>> All => _states;

    public int WaitingCount => _states.Values.Sum(static lockState => lockState.Waiting.Count);

    /// <summary>
    /// Whether the object has no uncommitted writes, so that a copy taken now cannot contain changes that are later
    /// rolled back.
    /// </summary>
    public bool IsQuiesced(ObjectId id)
    {
        if (!_states.TryGetValue(id, out ObjectLockState? lockState))
        {
            return true;
        }

        return lockState.WritesInFlight == 0 && lockState.Exclusive is null;
    }

    public bool IsIdle(ObjectId id) => !_states.ContainsKey(id);

    /// <summary>Whether an accepted copy of a write is waiting for the object, or is reading its data.</summary>
    public bool HasAcceptedRequest(ObjectId id, RequestId request)
    {
        if (!_states.TryGetValue(id, out ObjectLockState? lockState))
        {
            return false;
        }

        // The request is usually the last one in the queue.
        for (int i = lockState.Waiting.Count - 1; i >= 0; i--)
        {
            WaitingOp waiting = lockState.Waiting[i];
            if (waiting.Id == request && waiting.Admission == Admission.Accepted)
            {
                return true;
            }
        }

        return lockState.Exclusive?.Id == request;
    }

    /// <summary>
    /// Whether the object may be modified now, which requires that no write is reading data that it depends on. If the
    /// object is stored in shards, no other operation may be running either.
    /// </summary>
    public bool CanStartInternalWrite(ObjectId id)
    {
        if (!_states.TryGetValue(id, out ObjectLockState? lockState))
        {
            return true;
        }

        if (lockState.Exclusive is not null)
        {
            return false;
        }

        bool hasRunningOps = lockState.WritesInFlight > 0 || lockState.Readers > 0;
        return pg.Backend.HasWholeCopies || !hasRunningOps;
    }

    /// <summary>
    /// Holds back client operations until <see cref="CanStartInternalWrite"/> is true, and then runs the action.
    /// </summary>
    public void EnqueueInternalWrite(ObjectId id, Action write) => _states[id].WaitingInternalWrite = write;

    /// <summary>Returns the first matching object that has an uncommitted write, or null if there is none.</summary>
    public ObjectId? FindFirstUncommitted(Func<ObjectId, bool> predicate)
    {
        var matches = _states.Where(entry => entry.Value.WritesInFlight > 0 && predicate(entry.Key));
        return matches.Select(static entry => entry.Key).Min();
    }

    /// <summary>
    /// Starts a client operation now, or adds it to the object's queue if it must wait. It never overtakes a waiting
    /// internal write, or a waiting operation that it conflicts with.
    /// </summary>
    public void RunOrEnqueue(WaitingOp op, ObjectId id)
    {
        ObjectLockState lockState = GetOrCreate(id);

        // tryRun starts the operation if it can. It may call Drain, which runs the queued operations, but those must
        // not run in the middle of this one. While IsDraining is set, Drain only sets NeedsRedrain and returns.
        lockState.NeedsRedrain = false;
        lockState.IsDraining = true;

        bool mustQueue = lockState.WaitingInternalWrite is not null || lockState.ConflictsWithWaiter(op);
        bool hasStarted = !mustQueue && tryRun(op, id, lockState);
        if (!hasStarted)
        {
            lockState.Waiting.Add(op);
        }

        // If tryRun did call Drain, that postponed call is made now.
        lockState.IsDraining = false;
        if (lockState.NeedsRedrain)
        {
            Drain(id, lockState);
        }
        else
        {
            RemoveIfIdle(id, lockState);
        }
    }

    /// <summary>Records an internal write, which no client is waiting for.</summary>
    public void RecordWrite(LogEntry entry) =>
        RecordWrite(GetOrCreate(entry.Object), DataRange.All, entry.PriorVersion);

    /// <param name="range">The range of data that the write may have changed.</param>
    /// <param name="prior">The object's version before the write.</param>
    public void RecordWrite(ObjectLockState lockState, DataRange range, Eversion prior)
    {
        lockState.BeginWrite(range, prior);
        lockState.LastWriteInput = pg.InputSerial;
    }

    public void OnCommitted(ObjectId id)
    {
        if (_states.TryGetValue(id, out ObjectLockState? lockState))
        {
            lockState.EndWrite();
            Drain(id, lockState);
        }
    }

    /// <summary>Called when the local copy of the object is marked missing.</summary>
    public void OnLocalCopyFailed(ObjectId id)
    {
        if (_states.TryGetValue(id, out ObjectLockState? lockState))
        {
            lockState.LocalCopyFailures++;
        }
    }

    /// <summary>Removes the waiting operations that <paramref name="tryReject"/> rejects.</summary>
    public void RejectWaiting(Func<WaitingOp, bool> tryReject)
    {
        foreach ((ObjectId id, ObjectLockState lockState) in ListStatesWithWaiters())
        {
            lockState.Waiting.RemoveAll(op => tryReject(op));
            Drain(id, lockState);
        }
    }

    /// <summary>Retries the object's waiting operations, because something that blocked them has ended.</summary>
    public void RetryWaiting(ObjectId id)
    {
        if (_states.TryGetValue(id, out ObjectLockState? lockState))
        {
            Drain(id, lockState);
        }
    }

    public void RetryAllWaiting()
    {
        foreach ((ObjectId id, _) in ListStatesWithWaiters())
        {
            RetryWaiting(id);
        }
    }

    /// <summary>
    /// Whether the object's newest write is not visible in the catalog yet. If so, the waiting operations are retried
    /// on the next tick.
    /// </summary>
    public bool TryDeferUntilWriteVisible(ObjectId id, ObjectLockState lockState)
    {
        if (lockState.LastWriteInput != pg.InputSerial)
        {
            return false;
        }

        _waitingForNextInput.Add(id);
        pg.WakeAt(pg.NowMs);
        return true;
    }

    /// <summary>Retries the object's waiting operations soon, because no event will report that they can run.</summary>
    public void RetryLater(ObjectId id)
    {
        if (!_waitingForNextInput.Contains(id))
        {
            _waitingForNextInput.Add(id);
        }

        pg.WakeAt(pg.NowMs + RetryDelayMs);
    }

    public void OnTick()
    {
        ObjectId[] ids = [.. _waitingForNextInput];
        _waitingForNextInput.Clear();
        foreach (ObjectId id in ids)
        {
            RetryWaiting(id);
        }
    }

    /// <summary>Requeues an operation that must start over at the front of the queue, to preserve ordering.</summary>
    public static void RequeueAtFront(WaitingOp op, ObjectLockState lockState) => lockState.Waiting.Insert(0, op);

    /// <summary>
    /// Runs every waiting operation that can proceed. A running operation may call this again, which makes the outer
    /// call do another pass.
    /// </summary>
    public void Drain(ObjectId id, ObjectLockState lockState)
    {
        lockState.NeedsRedrain = true;
        if (lockState.IsDraining)
        {
            // This call comes from within a running operation. The outer call sees the flag and tries again.
            return;
        }

        lockState.IsDraining = true;
        while (lockState.NeedsRedrain)
        {
            lockState.NeedsRedrain = false;
            RunInternalWriteIfReady(id, lockState);

            // An internal write that is still waiting holds back all client operations.
            if (lockState.WaitingInternalWrite is null)
            {
                RunWaitingOps(id, lockState);
            }
        }

        lockState.IsDraining = false;
        RemoveIfIdle(id, lockState);
    }

    public void Clear()
    {
        _states.Clear();
        _waitingForNextInput.Clear();
    }

    private void RunInternalWriteIfReady(ObjectId id, ObjectLockState lockState)
    {
        Action? write = lockState.WaitingInternalWrite;
        if (write is null || !CanStartInternalWrite(id))
        {
            return;
        }

        if (TryDeferUntilWriteVisible(id, lockState))
        {
            return;
        }

        lockState.WaitingInternalWrite = null;
        write();
    }

    /// <summary>
    /// Tries the waiting operations in order, and removes those that start from the queue. An operation may overtake
    /// earlier ones that keep waiting only if it does not conflict with them.
    /// </summary>
    private void RunWaitingOps(ObjectId id, ObjectLockState lockState)
    {
        SkippedOps skipped = default;
        while (skipped.Count < lockState.Waiting.Count)
        {
            // No later operation can start if the skipped writes span the whole object, or its last write is not
            // readable yet.
            bool wouldOvertake = skipped.Count > 0;
            if (wouldOvertake && IsOvertakingImpossible(lockState, skipped))
            {
                return;
            }

            // Started operations leave the queue and skipped ones stay at its front, so skipped.Count is the next
            // index.
            WaitingOp op = lockState.Waiting[skipped.Count];
            bool mustWait = wouldOvertake && skipped.ConflictWith(op);
            bool hasStarted = !mustWait && tryRun(op, id, lockState);
            if (hasStarted)
            {
                lockState.Waiting.RemoveAt(skipped.Count);
            }
            else
            {
                skipped = skipped.Including(op);
            }
        }
    }

    /// <summary>
    /// Whether no later operation can start: the skipped writes span the entire object, or its newest write is not
    /// visible yet. For such a write, trying the first operation is enough to schedule the retry.
    /// </summary>
    private bool IsOvertakingImpossible(ObjectLockState lockState, SkippedOps skipped) =>
        skipped.WriteRange == DataRange.All || lockState.LastWriteInput == pg.InputSerial;

    /// <summary>Returns a copy, because running an operation can add or remove lock states.</summary>
    private List<KeyValuePair<ObjectId, ObjectLockState>> ListStatesWithWaiters() =>
        [.. _states.Where(static entry => entry.Value.Waiting.Count > 0)];

    private ObjectLockState GetOrCreate(ObjectId id)
    {
        if (!_states.TryGetValue(id, out ObjectLockState? lockState))
        {
            lockState = _freeStates.TryPop(out ObjectLockState? spare) ? spare : new ObjectLockState();
            lockState.LastWriteInput = 0;
            _states[id] = lockState;
        }

        return lockState;
    }

    private void RemoveIfIdle(ObjectId id, ObjectLockState lockState)
    {
        if (!lockState.IsIdle)
        {
            return;
        }

        bool wasRemoved = _states.Remove(id);
        if (wasRemoved && _freeStates.Count < MaxFreeStates)
        {
            _freeStates.Push(lockState);
        }
    }

    /// <summary>The operations at the front of a queue that keep waiting. By default there are none.</summary>
    /// <param name="WriteRange">The smallest range that contains the writes among them.</param>
    /// <param name="ReadRange">The smallest range that contains the reads among them that are not yielding.</param>
    /// <param name="Yielding">The entities that have a yielding read among them, or null if there is none.</param>
    private readonly record struct SkippedOps(
        int Count,
        DataRange WriteRange,
        DataRange ReadRange,
        ImmutableHashSet<string>? Yielding
    )
    {
        public bool ConflictWith(WaitingOp op)
        {
            if (WriteRange.Overlaps(op.Range))
            {
                return true;
            }

            if (!op.IsWrite)
            {
                return false;
            }

            bool isBehindOwnRead = Yielding is not null && Yielding.Contains(op.Client.Entity);
            return isBehindOwnRead || ReadRange.Overlaps(op.Range);
        }

        public SkippedOps Including(WaitingOp op)
        {
            SkippedOps next = this with { Count = Count + 1 };
            if (op.IsWrite)
            {
                return next with { WriteRange = WriteRange.Union(op.Range) };
            }

            if (op.IsYielding)
            {
                return next with { Yielding = (Yielding ?? []).Add(op.Client.Entity) };
            }

            return next with
            {
                ReadRange = ReadRange.Union(op.Range),
            };
        }
    }
}
