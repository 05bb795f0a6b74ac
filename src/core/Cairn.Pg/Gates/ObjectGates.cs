using Cairn.Objects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Gates;

/// <summary>
/// The objects somebody is at: operations on one part of an object run in the order they came; those on others, or on different objects,
/// don't wait for each other.
/// </summary>
/// <param name="tryRun">Begins an operation before which none waits for the same part; false if it must go on waiting.</param>
internal sealed class ObjectGates(PgContext pg, Func<WaitingOp, ObjectId, ObjectGate, bool> tryRun)
{
    private const int SparesMax = 64;

    private readonly Dictionary<ObjectId, ObjectGate> _gates = [];
    private readonly Stack<ObjectGate> _spares = [];
    private readonly List<ObjectId> _waitingForNextInput = [];

    public IEnumerable<KeyValuePair<ObjectId, ObjectGate>> All => _gates;

    public int WaitingCount => _gates.Values.Sum(static g => g.Waiting.Count);

    /// <summary>Nothing uncommitted: a copy made now is of a state that lasts.</summary>
    public bool IsQuiet(ObjectId id) =>
        !_gates.TryGetValue(id, out ObjectGate? gate) || (gate.WritesInFlight == 0 && gate.Exclusive is null);

    public bool IsIdle(ObjectId id) => !_gates.ContainsKey(id);

    /// <summary>No write is reading what it depends on.</summary>
    public bool CanChangeBetween(ObjectId id) => !_gates.TryGetValue(id, out ObjectGate? gate) || gate.Exclusive is null;

    /// <summary>The first among some objects to which a write is under way, that not all copies have yet; null: there is none.</summary>
    public ObjectId? FirstWritten(Func<ObjectId, bool> isAmong) =>
        _gates.Where(g => g.Value.WritesInFlight > 0 && isAmong(g.Key)).Select(static g => g.Key).Min();

    /// <summary>Runs an operation if nobody is before it, else it gets in line.</summary>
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

    /// <summary>A write no client waits for is on its way.</summary>
    public void NoteWrite(LogEntry entry) => NoteWrite(GateOf(entry.Object), DataRange.Everything, entry.PriorVersion);

    /// <param name="range">What it may have changed of the data.</param>
    /// <param name="prior">The object's version before it.</param>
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

    /// <summary>The copy here counts as missing from now on.</summary>
    public void OnCopyLost(ObjectId id)
    {
        if (_gates.TryGetValue(id, out ObjectGate? gate))
        {
            gate.CopiesLost++;
        }
    }

    /// <summary>Takes out those who wait for their turn and are answered by <paramref name="tryRefuse"/>.</summary>
    public void Refuse(Func<WaitingOp, bool> tryRefuse)
    {
        foreach ((ObjectId id, ObjectGate gate) in _gates.Where(static g => g.Value.Waiting.Count > 0).ToList())
        {
            gate.Waiting.RemoveAll(o => tryRefuse(o));
            Drain(id, gate);
        }
    }

    /// <summary>What kept operations from the object is over.</summary>
    public void OnFree(ObjectId id)
    {
        if (_gates.TryGetValue(id, out ObjectGate? gate))
        {
            Drain(id, gate);
        }
    }

    /// <summary>Whether the catalog doesn't show the object's newest write yet; then those at the gate go on with the next input.</summary>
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

    /// <summary>An operation that must start over keeps its place.</summary>
    public static void PutFirst(WaitingOp op, ObjectGate gate) => gate.Waiting.Insert(0, op);

    /// <summary>Runs all that can go on.</summary>
    public void Drain(ObjectId id, ObjectGate gate)
    {
        gate.MustDrainAgain = true;
        if (gate.IsDraining)
        {
            return; // What runs has freed the object for those behind it, or for itself.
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
        DataRange written = default, read = default; // By those who go on waiting: nobody may overtake them there.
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
