using System.Buffers;
using System.Numerics;
using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Store.Extents;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// A bounded write-back cache of decoded onodes and chunks, with CLOCK eviction. A dirty record is written to the index
/// only when it is evicted or a checkpoint needs it, so an object that is overwritten a thousand times is encoded once.
/// Guarded by the store's lock.
/// </summary>
/// <remarks>
/// A checkpoint is consistent as of one transaction. Records that are dirty at that point are frozen, and are written
/// before they change again.
/// </remarks>
/// <param name="maxWeight">The capacity, in small records.</param>
internal sealed class RecordCache(IndexStore index, int maxWeight)
{
    private const int MaxChains = 1 << 20;

    /// <summary>One record counts for at most the capacity divided by this.</summary>
    private const int MaxWeightDivisor = 32;

    // These are the usual multipliers for mixing bits: one from MurmurHash3's finalizer, and the golden ratio.
    private const uint SnapshotMultiplier = 0x85EBCA6B;
    private const uint HashMultiplier = 0x9E3779B9;

    private readonly Queue<CachedRecord> _clock = [];
    private readonly Dictionary<ChunkId, Chunk> _chunks = [];

    /// <summary>The hash chains of onodes. The length is a power of two.</summary>
    private readonly Onode?[] _chains = new Onode?[GetChainCount(maxWeight)];

    private readonly RecordKey _key = new();
    private readonly ArrayBufferWriter<byte> _encoded = new(4096);
    private DirtyRecordList _dirty = new();
    private DirtyRecordList _frozen = new();
    private int _extraWeight;

    /// <summary>
    /// The number of records that have changed since the last checkpoint began, and have not been written.
    /// </summary>
    public int DirtyCount => _dirty.Count;

    /// <summary>
    /// Whether records must be evicted. Removed records stay in the queue until the clock hand reaches them, so they
    /// count toward the limit too.
    /// </summary>
    private bool IsOverLimit => _clock.Count + _extraWeight > maxWeight;

    /// <returns>Null if the onode is not cached. It may still be in the index.</returns>
    public Onode? Find(ulong keyspace, ObjectId id)
    {
        for (Onode? onode = GetChain(id); onode is not null; onode = onode.NextInChain)
        {
            if (onode.Keyspace == keyspace && onode.Id.Equals(id))
            {
                return onode;
            }
        }

        return null;
    }

    /// <returns>Null if the chunk is not cached. It may still be in the index.</returns>
    public Chunk? Find(ChunkId id) => _chunks.GetValueOrDefault(id);

    public void Add(CachedRecord record)
    {
        if (record is Onode onode)
        {
            ref Onode? chain = ref GetChain(onode.Id);
            onode.NextInChain = chain;
            chain = onode;
        }
        else
        {
            var chunk = (Chunk)record;
            _chunks.Add(chunk.Id, chunk);
        }

        _clock.Enqueue(record);
        record.IsCached = true;
        UpdateWeight(record);
    }

    /// <summary>Updates the weight of a record after it has grown or shrunk.</summary>
    public void UpdateWeight(CachedRecord record)
    {
        // The weight is capped so that a large record does not evict itself. It would then be written to the index and
        // read back on every use.
        int weight = record.IsCached ? Math.Min(record.ExtraWeight, maxWeight / MaxWeightDivisor) : 0;
        _extraWeight += weight - record.CountedWeight;
        record.CountedWeight = weight;
    }

    /// <summary>Marks a record dirty. Must be called before it changes.</summary>
    public void MarkDirty(CachedRecord record)
    {
        if (ReferenceEquals(record.DirtyList, _frozen))
        {
            WriteIfDirty(record);
        }

        if (record.DirtyList is null)
        {
            _dirty.Add(record);
        }
    }

    /// <summary>Removes a record from the cache and from the index. It must have been marked dirty.</summary>
    public void Delete(CachedRecord record)
    {
        _dirty.Remove(record);
        Evict(record);
        if (record.IsInIndex)
        {
            index.Delete(record.GetKey(_key));
        }
    }

    /// <summary>
    /// Evicts records until the cache is within its limit. Must not be called while a transaction is being applied.
    /// </summary>
    public void Trim()
    {
        // Two rounds of the clock hand are enough: the first clears all reference bits, and the second evicts.
        int maxSteps = 2 * _clock.Count;
        for (int step = 0; step < maxSteps && IsOverLimit; step++)
        {
            CachedRecord record = _clock.Dequeue();

            // A deleted record stays in the queue until the clock hand reaches it.
            if (!record.IsCached)
            {
                continue;
            }

            // A record that was used since the hand last passed it gets another round.
            if (record.IsReferenced)
            {
                record.IsReferenced = false;
                _clock.Enqueue(record);
            }
            else
            {
                WriteIfDirty(record);
                Evict(record);
            }
        }
    }

    /// <summary>Freezes the dirty records at the start of a checkpoint.</summary>
    public void Freeze()
    {
        Invariant.Require(_frozen.First is null, "the previous checkpoint must have written all frozen records");
        (_dirty, _frozen) = (_frozen, _dirty);
    }

    /// <summary>Writes up to <paramref name="max"/> frozen records. Returns false if none remain.</summary>
    public bool FlushFrozen(int max)
    {
        for (int i = 0; i < max && _frozen.First is not null; i++)
        {
            WriteIfDirty(_frozen.First);
        }

        return _frozen.First is not null;
    }

    private static uint GetChainCount(int capacity)
    {
        int wanted = Math.Clamp(capacity / 2, 1, MaxChains);
        return BitOperations.RoundUpToPowerOf2((uint)wanted);
    }

    /// <summary>Writes a dirty record to the index, and removes it from its dirty list.</summary>
    private void WriteIfDirty(CachedRecord record)
    {
        DirtyRecordList? list = record.DirtyList;
        if (list is null)
        {
            return;
        }

        _encoded.ResetWrittenCount();
        record.Encode(new ByteWriter(_encoded));

        bool isFrozen = ReferenceEquals(list, _frozen);
        index.Put(record.GetKey(_key), _encoded.WrittenSpan, isNew: !record.IsInIndex, isFrozen);
        record.IsInIndex = true;
        list.Remove(record);
    }

    private void Evict(CachedRecord record)
    {
        record.IsCached = false;
        UpdateWeight(record);

        if (record is Onode onode)
        {
            RemoveFromChain(onode);
        }
        else
        {
            _chunks.Remove(((Chunk)record).Id);
        }
    }

    private void RemoveFromChain(Onode onode)
    {
        ref Onode? link = ref GetChain(onode.Id);
        while (!ReferenceEquals(link, onode))
        {
            link = ref link!.NextInChain;
        }

        link = onode.NextInChain;
        onode.NextInChain = null;
    }

    /// <summary>Returns a reference to the start of the hash chain for an object.</summary>
    private ref Onode? GetChain(ObjectId id)
    {
        // The snapshot ID is included so that each clone of an object hashes separately.
        uint hash = id.Hash ^ unchecked((uint)id.Snapshot * SnapshotMultiplier);

        // A PG's objects share the low bits of their hashes, so all bits are mixed in.
        uint mixed = (hash * HashMultiplier) >> 8;
        return ref _chains[mixed & (uint)(_chains.Length - 1)];
    }
}
