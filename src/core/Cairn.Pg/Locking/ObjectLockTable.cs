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
    private const int MaxSpares = 64;

    private readonly Dictionary<ObjectId, ObjectLockState> _states = [];
    private readonly Stack<ObjectLockState> _freeStates = [];
    private readonly List<ObjectId> _waitingForNextInput = [];

    public IEnumerable<KeyValuePair<ObjectId, ObjectLockState>> All => _states;

    public int WaitingCount => _states.Values.Sum(static g => g.Waiting.Count);

    /// <summary>
    /// Whether the object has no uncommitted writes, so that a copy taken now cannot contain changes that are later
    /// rolled back.
    /// </summary>
    public bool IsQuiesced(ObjectId id) =>
        !_states.TryGetValue(id, out ObjectLockState? lockState)
        || (lockState.WritesInFlight == 0 && lockState.Exclusive is null);

    public bool IsIdle(ObjectId id) => !_states.ContainsKey(id);

    /// <summary>
    /// Whether the object may be modified now, which requires that no write is reading data that it depends on.
    /// </summary>
    public bool CanStartInternalWrite(ObjectId id) =>
        !_states.TryGetValue(id, out ObjectLockState? lockState)
        || (
            lockState.Exclusive is null && (pg.Backend.HasWholeCopies || lockState is { WritesInFlight: 0, Readers: 0 })
        );

    /// <summary>
    /// Holds back client operations until <see cref="CanStartInternalWrite"/> is true, and then runs the action.
    /// </summary>
    public void EnqueueInternalWrite(ObjectId id, Action write) => _states[id].InternalWrite = write;

    /// <summary>Returns the first matching object that has an uncommitted write, or null if there is none.</summary>
    public ObjectId? FindFirstUncommitted(Func<ObjectId, bool> predicate) =>
        _states.Where(g => g.Value.WritesInFlight > 0 && predicate(g.Key)).Select(static g => g.Key).Min();

    /// <summary>Runs an operation immediately if nothing is ahead of it; otherwise queues it.</summary>
    public void RunOrEnqueue(WaitingOp op, ObjectId id)
    {
        ObjectLockState lockState = GetOrCreate(id);
        lockState.NeedsRedrain = false;
        lockState.IsDraining = true;
        if (lockState.InternalWrite is not null || lockState.ConflictsWithWaiter(op) || !tryRun(op, id, lockState))
        {
            lockState.Waiting.Add(op);
        }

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
        foreach (
            (ObjectId id, ObjectLockState lockState) in _states.Where(static g => g.Value.Waiting.Count > 0).ToList()
        )
        {
            lockState.Waiting.RemoveAll(o => tryReject(o));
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

    public void RetryAllWaiting() =>
        Array.ForEach(
            [.. _states.Where(static g => g.Value.Waiting.Count > 0).Select(static g => g.Key)],
            RetryWaiting
        );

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

    public void OnTick()
    {
        ObjectId[] ids = [.. _waitingForNextInput];
        _waitingForNextInput.Clear();
        Array.ForEach(ids, RetryWaiting);
    }

    /// <summary>Requeues an operation that must start over at the front of the queue, to preserve ordering.</summary>
    public static void RequeueAtFront(WaitingOp op, ObjectLockState lockState) => lockState.Waiting.Insert(0, op);

    /// <summary>Runs every waiting operation that can proceed.</summary>
    public void Drain(ObjectId id, ObjectLockState lockState)
    {
        lockState.NeedsRedrain = true;
        if (lockState.IsDraining)
        {
            return; // Called from within a running operation: the outer call will try again.
        }

        lockState.IsDraining = true;
        while (lockState.NeedsRedrain)
        {
            lockState.NeedsRedrain = false;
            if (
                lockState.InternalWrite is { } write
                && CanStartInternalWrite(id)
                && !TryDeferUntilWriteVisible(id, lockState)
            )
            {
                lockState.InternalWrite = null;
                write();
            }

            if (lockState.InternalWrite is null)
            {
                RunWaitingOps(id, lockState);
            }
        }

        lockState.IsDraining = false;
        RemoveIfIdle(id, lockState);
    }

    private void RunWaitingOps(ObjectId id, ObjectLockState lockState)
    {
        DataRange written = default,
            read = default; // The ranges of operations that keep waiting. Later ones must not overtake them there.
        for (
            int i = 0;
            i < lockState.Waiting.Count
                && written != DataRange.All
                && (i == 0 || lockState.LastWriteInput != pg.InputSerial);

        )
        {
            WaitingOp op = lockState.Waiting[i];
            bool isBehind = i > 0 && (written.Overlaps(op.Range) || (op.IsWrite && read.Overlaps(op.Range)));
            if (!isBehind && tryRun(op, id, lockState))
            {
                lockState.Waiting.RemoveAt(i);
                continue;
            }

            written = op.IsWrite ? written.Union(op.Range) : written;
            read = op.IsWrite ? read : read.Union(op.Range);
            i++;
        }
    }

    public void Clear()
    {
        _states.Clear();
        _waitingForNextInput.Clear();
    }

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
        if (lockState.IsIdle && _states.Remove(id) && _freeStates.Count < MaxSpares)
        {
            _freeStates.Push(lockState);
        }
    }
}
