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
    private readonly List<(ulong Ticket, Action Durable)> _waiting = [];
    private bool _flushing;
    private int _processNumber;

    public ModelStore Store { get; } = new();

    /// <summary>The factor by which a fault slows down the disk.</summary>
    public int SlowdownFactor { get; set; } = 1;

    public int WaitingCount => _waiting.Count;

    public void Submit(PgId pg, StoreTransaction transaction, Action durable)
    {
        _waiting.Add((Store.Submit(pg, transaction), durable));
        if (!_flushing)
        {
            StartFlush();
        }
    }

    /// <summary>Reads the state at some point between now and the completion.</summary>
    public void Read(PgId pg, ObjectId id, ulong offset, ulong length, Action<ReadOnlyMemory<byte>?, string?> onRead)
    {
        int processNumber = _processNumber;
        bool early = random.NextBool(0.5);
        (ReadOnlyMemory<byte>? Data, string? Error) result = early ? TryRead(pg, id, offset, length) : default;
        events.Schedule(random.NextInRange(20, options.ReadMaxUs) * SlowdownFactor, () =>
        {
            if (processNumber == _processNumber)
            {
                result = early ? result : TryRead(pg, id, offset, length);
                onRead(result.Data, result.Error);
            }
        });
    }

    /// <summary>Simulates a process crash, possibly with a power loss. Pending operations never complete.</summary>
    public void Crash()
    {
        _processNumber++;
        _flushing = false;
        _waiting.Clear();
        Store.Crash(random.NextBelow(Store.UnflushedCount + 1));
    }

    private (ReadOnlyMemory<byte>? Data, string? Error) TryRead(PgId pg, ObjectId id, ulong offset, ulong length)
    {
        try
        {
            return (Store.Read(pg, id, offset, length), null);
        }
        catch (ModelReadException e)
        {
            return (null, e.Message);
        }
    }

    private void StartFlush()
    {
        _flushing = true;
        int processNumber = _processNumber;
        int covered = _waiting.Count;
        long durationUs = random.NextBool(options.SlowShare)
            ? random.NextInRange(options.FlushMaxUs, options.SlowFlushMaxUs)
            : random.NextInRange(options.FlushMinUs, options.FlushMaxUs);
        ScheduleStep(done: 0);

        // Wait in steps, so that a disk that has recovered speeds up immediately.
        void ScheduleStep(int done) => events.Schedule(durationUs, () =>
            {
                if (processNumber != _processNumber)
                {
                    return;
                }

                if (done + 1 < SlowdownFactor)
                {
                    ScheduleStep(done + 1);
                }
                else
                {
                    EndFlush(covered);
                }
            });
    }

    private void EndFlush(int covered)
    {
        List<(ulong Ticket, Action Durable)> done = _waiting.GetRange(0, covered);
        _waiting.RemoveRange(0, covered);
        Store.Flush(done[^1].Ticket);
        _flushing = false;
        if (_waiting.Count > 0)
        {
            StartFlush();
        }

        done.ForEach(static d => d.Durable());
    }
}
