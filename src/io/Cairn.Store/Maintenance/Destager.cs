using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Segments;
using Cairn.Store.Staging;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Gives small writes a permanent place in a segment, oldest first, so that they are no longer needed in memory and in the WAL. Most can
/// stay where they are, since their WAL file is a segment. Others are moved. Neighbours in an object are moved as well, so that reads find
/// them in one piece.
/// </summary>
internal sealed class Destager(EngineContext engine) : IDisposable
{
    /// <summary>How much data is gathered before the lock is released for a moment.</summary>
    private const int BytesPerHold = 64 << 10;

    /// <summary>How much is moved before the caller is asked whether to go on.</summary>
    private const int BytesPerTurn = 1 << 20;

    /// <summary>This many neighbours are worth writing again, so that reads find them in one piece.</summary>
    private const int NeighboursMoved = 4;

    /// <summary>How many writes are looked at before the lock is released for a moment.</summary>
    private const int DropsPerHold = 64;

    private readonly ExtentMover _mover = new(engine, AppendStream.Destage);
    private readonly Settler _settler = new(engine);

    /// <summary>The chunks that were gathered since the last flush.</summary>
    private readonly HashSet<(ulong Uid, uint Chunk)> _taken = [];

    /// <summary>The neighbours in the present chunk.</summary>
    private readonly List<StagedBlob> _run = [];

    /// <summary>How many bytes were gathered since the last flush.</summary>
    private int _gathered;
    private bool _isUrgent;

    public long BytesWritten => _mover.BytesWritten;

    /// <summary>Moves everything staged by transactions up to <paramref name="sequence"/>, or until <paramref name="enough"/>.</summary>
    /// <param name="isUrgent">Whether others are waiting for this to finish. If so, it does not yield the store's lock to them.</param>
    /// <returns>False if no segment was free.</returns>
    public bool Run(ulong sequence, Func<bool> enough, bool isUrgent = true)
    {
        _isUrgent = isUrgent;
        while (true)
        {
            DropAllMoved();
            lock (engine.Gate)
            {
                if (engine.Staging.Oldest is not { } oldest || oldest.Id.Sequence > sequence || enough())
                {
                    return true;
                }
            }

            Gather(sequence);
            if (!_mover.Flush())
            {
                return false;
            }
        }
    }

    public void Dispose() => _mover.Dispose();

    private void LetOthersIn()
    {
        if (!_isUrgent && !engine.StagedIsNearlyFull)
        {
            engine.Gate.LetOthersIn();
        }
    }

    private void Gather(ulong sequence)
    {
        _taken.Clear();
        _gathered = 0;
        StagedBlob? last = null;
        bool more = true;
        while (more)
        {
            LetOthersIn();
            lock (engine.Gate)
            {
                more = GatherSome(sequence, ref last);
            }
        }
    }

    /// <returns>Whether there is more to gather and room for it.</returns>
    private bool GatherSome(ulong sequence, ref StagedBlob? last)
    {
        for (int bytes = 0; (last is null ? engine.Staging.Oldest : last.Newer) is { } blob && blob.Id.Sequence <= sequence; last = blob)
        {
            engine.Staging.Leave(blob); // So that it is still there after others have had the lock.
            if (bytes >= BytesPerHold)
            {
                _gathered += bytes;
                return _gathered < BytesPerTurn;
            }

            for (int i = 0; blob.Uses > 0 && i < blob.ChunkCount; i++)
            {
                (ulong uid, uint number) = blob.ChunkAt(i);
                if (!_taken.Contains((uid, number)) && engine.Catalog.TryByUid(uid) is { } onode
                    && engine.Catalog.FindChunk(onode, number) is { } chunk)
                {
                    // All durable data in a chunk is taken together, including that of later transactions.
                    if (!_mover.IsEmpty && !FitsAll(chunk))
                    {
                        return false;
                    }

                    bytes += GatherChunk(onode, chunk, blob);
                    _taken.Add((uid, number));
                }
            }

            engine.Catalog.Trim();
        }

        return false;
    }

    private bool FitsAll(Chunk chunk)
    {
        int bytes = 0;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            bytes += extent.IsStaged ? ExtentMover.RoomFor(extent.Length) : 0;
        }

        return _mover.HasRoom(bytes);
    }

    /// <param name="due">This write has to be moved, whether it is durable or not.</param>
    /// <returns>How many bytes are no longer staged, or won't be when the mover has written them.</returns>
    private int GatherChunk(Onode onode, Chunk chunk, StagedBlob due)
    {
        int bytes = 0;
        ReadOnlySpan<Extent> extents = chunk.Extents;
        for (int at = 0; at < extents.Length;)
        {
            int from = at;
            _run.Clear();
            while (at < extents.Length && (at == from || extents[at].Offset == extents[at - 1].End) && BlobOf(extents[at], due) is { } blob)
            {
                _run.Add(blob);
                at++;
            }

            if (at == from)
            {
                at++;
                continue;
            }

            bytes += extents[at - 1].End - extents[from].Offset;
            if (_run.Count < NeighboursMoved && _run.TrueForAll(static b => b.Place is not null))
            {
                for (int i = 0; i < _run.Count; i++)
                {
                    _settler.Settle(onode, chunk, from + i, _run[i]);
                }
            }
            else
            {
                Move(chunk, extents[from..at]);
            }
        }

        return bytes;
    }

    /// <returns>Null if there is nothing to do now. Data that is being committed gets its place from the WAL.</returns>
    private StagedBlob? BlobOf(in Extent extent, StagedBlob due) =>
        extent.IsStaged && engine.Staging.Get(extent.Write) is var blob && (!blob.AwaitsPlace || ReferenceEquals(blob, due)) ? blob : null;

    private void Move(Chunk chunk, ReadOnlySpan<Extent> run)
    {
        Span<byte> target = _mover.Add(chunk.Uid, chunk.Number, run, _run.Exists(static b => b.IsRead));
        for (int i = 0; i < run.Length; i++)
        {
            _run[i].Data.Slice(run[i].Position, run[i].Length).CopyTo(target[(run[i].Offset - run[0].Offset)..]);
        }
    }

    /// <summary>Drops the oldest writes as far as no chunk refers to them any more.</summary>
    private void DropAllMoved()
    {
        bool more = true;
        while (more)
        {
            LetOthersIn();
            lock (engine.Gate)
            {
                more = DropMoved();
                engine.Catalog.Trim();
                Monitor.PulseAll(engine.Gate);
            }
        }
    }

    private bool DropMoved()
    {
        for (int dropped = 0; dropped < DropsPerHold; dropped++)
        {
            if (engine.Staging.Oldest is not { Uses: 0 } oldest)
            {
                return false;
            }

            engine.Staging.Drop(oldest);
        }

        return true;
    }
}
