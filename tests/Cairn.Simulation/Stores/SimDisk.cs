using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Time;

namespace Cairn.Simulation.Stores;

/// <summary>
/// A model store on simulated hardware. Flushes run one at a time and take time, and transactions submitted in the
/// meantime go into the next flush.
/// </summary>
public sealed class SimDisk(EventQueue events, SeededRandom random, DiskOptions options)
{
    private const long ReadMinUs = 20;

    private readonly List<PendingWrite> _waiting = [];
    private bool _isFlushing;

    /// <summary>The number of crashes so far. An operation that was started before a crash never completes.</summary>
    private int _crashCount;

    public ModelStore Store { get; } = new();

    /// <summary>The factor by which a fault slows down the disk.</summary>
    public int SlowdownFactor { get; set; } = 1;

    /// <summary>The object whose head and clones fail to read, although nothing is damaged.</summary>
    public ObjectId? UnreadableObject { get; set; }

    public int WaitingCount => _waiting.Count;

    public void Submit(PgId pg, StoreTransaction transaction, Action durable)
    {
        ulong ticket = Store.Submit(pg, transaction);
        _waiting.Add(new PendingWrite(ticket, durable));
        if (!_isFlushing)
        {
            StartFlush();
        }
    }

    /// <summary>Reads the state that the object has either now or when the read completes.</summary>
    public void Read(PgId pg, ObjectId id, ulong offset, ulong length, Action<ReadOnlyMemory<byte>?, string?> onRead)
    {
        int crashCount = _crashCount;
        bool readsEarly = random.NextBool(0.5);
        ReadResult? earlyResult = readsEarly ? TryRead(pg, id, offset, length) : null;

        long durationUs = random.NextInRange(ReadMinUs, options.ReadMaxUs) * SlowdownFactor;
        events.Schedule(durationUs, () =>
        {
            if (crashCount == _crashCount)
            {
                ReadResult result = earlyResult ?? TryRead(pg, id, offset, length);
                onRead(result.Data, result.Error);
            }
        });
    }

    /// <summary>Simulates a process crash, possibly with a power loss. Pending operations never complete.</summary>
    public void Crash()
    {
        _crashCount++;
        _isFlushing = false;
        _waiting.Clear();

        int survivors = random.NextBelow(Store.UnflushedCount + 1);
        Store.Crash(survivors);
    }

    private ReadResult TryRead(PgId pg, ObjectId id, ulong offset, ulong length)
    {
        if (length > 0 && id.HeadId.Equals(UnreadableObject))
        {
            return new ReadResult(Data: null, $"object {id} of pg {pg}: input/output error");
        }

        try
        {
            return new ReadResult(Store.Read(pg, id, offset, length), Error: null);
        }
        catch (ModelReadException e)
        {
            return new ReadResult(Data: null, e.Message);
        }
    }

    private void StartFlush()
    {
        _isFlushing = true;
        int crashCount = _crashCount;
        int writeCount = _waiting.Count;

        // A slow disk waits for the normal duration several times, so that it speeds up as soon as it has recovered.
        long stepUs = PickFlushDurationUs();
        int stepsDone = 0;
        events.Schedule(stepUs, OnStepDone);

        void OnStepDone()
        {
            if (crashCount != _crashCount)
            {
                return;
            }

            stepsDone++;
            if (stepsDone < SlowdownFactor)
            {
                events.Schedule(stepUs, OnStepDone);
            }
            else
            {
                EndFlush(writeCount);
            }
        }
    }

    private long PickFlushDurationUs()
    {
        if (random.NextBool(options.SlowShare))
        {
            return random.NextInRange(options.FlushMaxUs, options.SlowFlushMaxUs);
        }

        return random.NextInRange(options.FlushMinUs, options.FlushMaxUs);
    }

    private void EndFlush(int writeCount)
    {
        List<PendingWrite> flushed = _waiting.GetRange(0, writeCount);
        _waiting.RemoveRange(0, writeCount);
        Store.Flush(flushed[^1].Ticket);

        _isFlushing = false;
        if (_waiting.Count > 0)
        {
            StartFlush();
        }

        foreach (PendingWrite write in flushed)
        {
            write.OnDurable();
        }
    }

    private readonly record struct PendingWrite(ulong Ticket, Action OnDurable);

    private readonly record struct ReadResult(ReadOnlyMemory<byte>? Data, string? Error);
}
