using System.Runtime.InteropServices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;

namespace Cairn.Store.Bench;

/// <summary>
/// Adds the extents of many chunks to the records of their segments. It sorts them by segment first: one at a time,
/// each extent of a large store would cost several CPU cache misses and an index record of its own.
/// </summary>
/// <param name="maxExtents">The number of extents that are collected in memory.</param>
internal sealed class SegmentOwnerBatch(EngineContext engine, int maxExtents)
{
    private readonly List<ChunkId> _chunks = [];
    private readonly List<(int Slot, int Chunk)> _extents = [];
    private (int Count, long Bytes)[] _bySlot = [];

    public void Add(Chunk chunk)
    {
        int before = _extents.Count;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            if (extent.IsStored)
            {
                if (extent.Slot >= _bySlot.Length)
                {
                    Array.Resize(ref _bySlot, 2 * (extent.Slot + 1));
                }

                _bySlot[extent.Slot].Count++;
                _bySlot[extent.Slot].Bytes += extent.Length;
                _extents.Add((extent.Slot, _chunks.Count));
            }
        }

        if (_extents.Count > before)
        {
            _chunks.Add(chunk.Id);
        }

        if (_extents.Count >= maxExtents)
        {
            Flush();
        }
    }

    public void Flush()
    {
        // This is a counting sort. A slot's entry in 'next' moves through that slot's range in 'sorted'.
        int[] next = new int[_bySlot.Length];
        int[] sorted = new int[_extents.Count];
        for (int slot = 1; slot < next.Length; slot++)
        {
            next[slot] = next[slot - 1] + _bySlot[slot - 1].Count;
        }

        foreach ((int slot, int chunk) in CollectionsMarshal.AsSpan(_extents))
        {
            sorted[next[slot]++] = chunk;
        }

        for (int slot = 0; slot < next.Length; slot++)
        {
            (int count, long bytes) = _bySlot[slot];
            if (count > 0)
            {
                engine.Catalog.SegmentRecords.OnUsageChanged(engine.Segments.AdjustLiveBytes(slot, bytes));
                foreach (int chunk in sorted.AsSpan(next[slot] - count, count))
                {
                    engine.Catalog.SegmentRecords.AddOwner(slot, _chunks[chunk]);
                }
            }
        }

        Array.Clear(_bySlot);
        _chunks.Clear();
        _extents.Clear();
    }
}
