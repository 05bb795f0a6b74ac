using System.Numerics;
using Cairn.Objects;

namespace Cairn.Store.Catalog;

/// <summary>
/// A bounded cache of decoded onodes, keyed by onode ID and by object ID, with CLOCK eviction. Guarded by the store's lock.
/// </summary>
/// <param name="beforeEvict">Writes an onode's record if it is dirty, before the onode is evicted.</param>
internal sealed class OnodeCache(int maxWeight, Action<Onode> beforeEvict)
{
    private const int MaxChains = 1 << 20;

    /// <summary>
    /// The number of xattr bytes that weigh as much as one onode. Most onodes have few xattrs, but 50,000 onodes with the maximum would
    /// take 11 GiB.
    /// </summary>
    private const int XattrBytesPerWeight = 4 << 10;

    private readonly Dictionary<ulong, Onode> _byUid = [];
    private readonly Queue<Onode> _clock = [];

    /// <summary>The hash chains of onodes, indexed by object hash. The length is a power of two.</summary>
    private readonly Onode?[] _chains = new Onode?[BitOperations.RoundUpToPowerOf2((uint)Math.Clamp(maxWeight, 1, MaxChains))];

    private int _xattrWeight;

    /// <summary>The number of extra chunks that the cached onodes have in memory. Each weighs as much as one onode.</summary>
    public int ChunksLoaded { get; set; }

    public bool TryGet(ulong uid, out Onode onode)
    {
        if (_byUid.TryGetValue(uid, out onode!))
        {
            onode.IsReferenced = true;
            return true;
        }

        return false;
    }

    /// <returns>Null if the onode is not cached. It may still be in the index.</returns>
    public Onode? Find(Collection collection, ObjectId id)
    {
        Onode? onode = GetChain(id);
        while (onode is not null && !(ReferenceEquals(onode.Collection, collection) && onode.Id.Equals(id)))
        {
            onode = onode.NextInChain;
        }

        if (onode is not null)
        {
            onode.IsReferenced = true;
        }

        return onode;
    }

    public void Add(Onode onode)
    {
        _byUid.Add(onode.Uid, onode);
        ref Onode? chain = ref GetChain(onode.Id);
        onode.NextInChain = chain;
        chain = onode;
        _clock.Enqueue(onode);
        onode.IsCached = true;
        UpdateWeight(onode);
    }

    /// <summary>Updates the weight of a cached onode after its xattrs have changed.</summary>
    public void UpdateWeight(Onode onode)
    {
        // Cap the weight, so that large xattrs alone do not evict an onode. It would be written to the index and read back on every use.
        int weight = onode.IsCached ? (int)Math.Min(onode.XattrBytes / XattrBytesPerWeight, maxWeight / 16) : 0;
        _xattrWeight += weight - onode.XattrWeight;
        onode.XattrWeight = weight;
    }

    public void Remove(Onode onode)
    {
        _byUid.Remove(onode.Uid);
        RemoveFromChain(onode);
        ChunksLoaded -= onode.LoadedChunks?.Count ?? 0;
        onode.IsCached = false;
        UpdateWeight(onode);
    }

    /// <summary>Evicts onodes until the cache is within its limit. Must not be called while a transaction is being applied.</summary>
    public void Trim()
    {
        // Removed onodes stay in the queue until the clock hand reaches them, so they count toward the bound too.
        for (int steps = 2 * _clock.Count; _clock.Count + ChunksLoaded + _xattrWeight > maxWeight && steps > 0; steps--)
        {
            Onode onode = _clock.Dequeue();
            if (!onode.IsCached)
            {
                continue;
            }

            if (onode.IsReferenced)
            {
                onode.IsReferenced = false;
                _clock.Enqueue(onode);
            }
            else
            {
                beforeEvict(onode);
                Remove(onode);
            }
        }
    }

    // A PG's objects share the low bits of their hashes, so all bits are mixed in. Each clone of an object hashes separately.
    private ref Onode? GetChain(ObjectId id) =>
        ref _chains[(ObjectSortKey.ComputeHash(id.Hash, id.Snapshot) * 0x9E3779B9u) >> 8 & (uint)(_chains.Length - 1)];

    private void RemoveFromChain(Onode onode)
    {
        ref Onode? chain = ref GetChain(onode.Id);
        if (ReferenceEquals(chain, onode))
        {
            chain = onode.NextInChain;
        }
        else
        {
            Onode before = chain!;
            while (!ReferenceEquals(before.NextInChain, onode))
            {
                before = before.NextInChain!;
            }

            before.NextInChain = onode.NextInChain;
        }

        onode.NextInChain = null;
    }
}
