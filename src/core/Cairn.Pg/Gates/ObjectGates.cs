using Cairn.Objects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Gates;

/// <summary>
/// The objects somebody is at: operations on one part of an object run in the order they came; those on others, or on different objects,
/// don't wait for each other.
/// </summary>
/// <param name="tryRun">
/// Tries to start an operation that has no earlier one waiting for the same range. It returns false if it must keep waiting.
/// </param>
internal sealed class ObjectGates(PgContext pg, Func<WaitingOp, ObjectId, ObjectGate, bool> tryRun)
{
    private const int SparesMax = 64;

    private readonly Dictionary<ObjectId, ObjectGate> _gates = [];
    private readonly Stack<ObjectGate> _spares = [];
    private readonly List<ObjectId> _waitingForNextInput = [];

    public IEnumerable<KeyValuePair<ObjectId, ObjectGate>> All => _gates;

    public int WaitingCount => _gates.Values.Sum(static g => g.Waiting.Count);

    /// <summary>Whether the object has no uncommitted write, so that a copy made now can't be of a state that is later undone.</summary>
    public bool IsQuiet(ObjectId id) =>
        !_gates.TryGetValue(id, out ObjectGate? gate) || (gate.WritesInFlight == 0 && gate.Exclusive is null);

    public bool IsIdle(ObjectId id) => !_gates.ContainsKey(id);

    /// <summary>Whether the object may change now: no write is in the middle of reading data that it depends on.</summary>
    public bool CanChangeBetween(ObjectId id) => !_gates.TryGetValue(id, out ObjectGate? gate) || gate.Exclusive is null;

    /// <summary>The first matching object that has an uncommitted write, or null if there is none.</summary>
    public ObjectId? FirstWritten(Func<ObjectId, bool> isAmong) =>
        _gates.Where(g => g.Value.WritesInFlight > 0 && isAmong(g.Key)).Select(static g => g.Key).Min();

    /// <summary>Runs an operation at once if nothing is ahead of it; otherwise queues it.</summary>
    public void Enter(WaitingOp op, ObjectId id)
    {
        ObjectGate gate = GateOf(id);
        gate.MustDrainAgain = false;
        gate.IsDraining = true;
        if (gate.IsAwaited(op) || !tryRun(op, id, gate))
        {
            gate.Waiting.Add(op);
        }

        gate.IsDraining = false;
        if (gate.MustDrainAgain)
        {
            Drain(id, gate);
        }
        else
        {
            Settle(id, gate);
        }
    }

    /// <summary>Records an internal write, which no client is waiting for.</summary>
    public void NoteWrite(LogEntry entry) => NoteWrite(GateOf(entry.Object), DataRange.Everything, entry.PriorVersion);

    /// <param name="range">The range of data that the write may have changed.</param>
    /// <param name="prior">The object's version before the write.</param>
    public void NoteWrite(ObjectGate gate, DataRange range, Eversion prior)
    {
        gate.BeginWrite(range, prior);
        gate.WrittenIn = pg.InputSerial;
    }

    public void OnCommitted(ObjectId id)
    {
        if (_gates.TryGetValue(id, out ObjectGate? gate))
        {
            gate.EndWrite();
            Drain(id, gate);
        }
    }

    /// <summary>Called when the local copy of the object is marked missing.</summary>
    public void OnCopyLost(ObjectId id)
    {
        if (_gates.TryGetValue(id, out ObjectGate? gate))
        {
            gate.CopiesLost++;
        }
    }

    /// <summary>Removes the waiting operations that <paramref name="tryRefuse"/> answers.</summary>
    public void Refuse(Func<WaitingOp, bool> tryRefuse)
    {
        foreach ((ObjectId id, ObjectGate gate) in _gates.Where(static g => g.Value.Waiting.Count > 0).ToList())
        {
            gate.Waiting.RemoveAll(o => tryRefuse(o));
            Drain(id, gate);
        }
    }

    /// <summary>Retries the object's waiting operations, because something that blocked them has ended.</summary>
    public void OnFree(ObjectId id)
    {
        if (_gates.TryGetValue(id, out ObjectGate? gate))
        {
            Drain(id, gate);
        }
    }

    /// <summary>
    /// Whether the catalog doesn't show the object's newest write yet. If so, the waiting operations are retried on the next tick.
    /// </summary>
    public bool MustWaitForCatalog(ObjectId id, ObjectGate gate)
    {
        if (gate.WrittenIn != pg.InputSerial)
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
        Array.ForEach(ids, OnFree);
    }

    /// <summary>Requeues an operation that must start over at the front, so that it keeps its place.</summary>
    public static void PutFirst(WaitingOp op, ObjectGate gate) => gate.Waiting.Insert(0, op);

    /// <summary>Runs every waiting operation that can proceed.</summary>
    public void Drain(ObjectId id, ObjectGate gate)
    {
        gate.MustDrainAgain = true;
        if (gate.IsDraining)
        {
            return; // Called from within a running operation: the outer call will try again.
        }

        gate.IsDraining = true;
        while (gate.MustDrainAgain)
        {
            gate.MustDrainAgain = false;
            RunWaiting(id, gate);
        }

        gate.IsDraining = false;
        Settle(id, gate);
    }

    private void RunWaiting(ObjectId id, ObjectGate gate)
    {
        DataRange written = default, read = default; // The ranges of operations that keep waiting. Later ones must not overtake them there.
        for (int i = 0; i < gate.Waiting.Count && written != DataRange.Everything && (i == 0 || gate.WrittenIn != pg.InputSerial);)
        {
            WaitingOp op = gate.Waiting[i];
            bool isBehind = i > 0 && (written.Overlaps(op.Range) || (op.IsWrite && read.Overlaps(op.Range)));
            if (!isBehind && tryRun(op, id, gate))
            {
                gate.Waiting.RemoveAt(i);
                continue;
            }

            written = op.IsWrite ? written.Cover(op.Range) : written;
            read = op.IsWrite ? read : read.Cover(op.Range);
            i++;
        }
    }

    public void Clear()
    {
        _gates.Clear();
        _waitingForNextInput.Clear();
    }

    private ObjectGate GateOf(ObjectId id)
    {
        if (!_gates.TryGetValue(id, out ObjectGate? gate))
        {
            gate = _spares.TryPop(out ObjectGate? spare) ? spare : new ObjectGate();
            gate.WrittenIn = 0;
            _gates[id] = gate;
        }

        return gate;
    }

    private void Settle(ObjectId id, ObjectGate gate)
    {
        if (gate.IsIdle && _gates.Remove(id) && _spares.Count < SparesMax)
        {
            _spares.Push(gate);
        }
    }
}
