using System.Numerics;
using Cairn.Objects;

namespace Cairn.Store.Catalog;

/// <summary>
/// A bounded cache of decoded onodes, by number and by object. It evicts by the clock algorithm. The store's lock guards it.
/// </summary>
/// <param name="beforeDrop">Writes an onode's record if it is dirty, before the onode is evicted.</param>
internal sealed class OnodeCache(int weightMax, Action<Onode> beforeDrop)
{
    private const int ChainsMax = 1 << 20;

    /// <summary>
    /// Of an onode's xattrs, so many bytes count like an onode: of most they are few, and 50,000 with the most they can have would be 11
    /// GiB.
    /// </summary>
    private const int XattrBytesPerWeight = 4 << 10;

    private readonly Dictionary<ulong, Onode> _byUid = [];
    private readonly Queue<Onode> _clock = [];

    /// <summary>The hash chains of onodes, by object hash. Their number is a power of two.</summary>
    private readonly Onode?[] _chains = new Onode?[BitOperations.RoundUpToPowerOf2((uint)Math.Clamp(weightMax, 1, ChainsMax))];

    private int _xattrWeight;

    /// <summary>How many further chunks the cached onodes have in memory. Each counts as one onode.</summary>
    public int ChunksLoaded { get; set; }

    public bool TryGet(ulong uid, out Onode onode)
    {
        if (_byUid.TryGetValue(uid, out onode!))
        {
            onode.Touched = true;
            return true;
        }

        return false;
    }

    /// <returns>Null if the onode is not cached. It may still be in the index.</returns>
    public Onode? Find(Collection collection, ObjectId id)
    {
        Onode? onode = ChainOf(id);
        while (onode is not null && !(ReferenceEquals(onode.Collection, collection) && onode.Id.Equals(id)))
        {
            onode = onode.NextInChain;
        }

        if (onode is not null)
        {
            onode.Touched = true;
        }

        return onode;
    }

    public void Add(Onode onode)
    {
        _byUid.Add(onode.Uid, onode);
        ref Onode? chain = ref ChainOf(onode.Id);
        onode.NextInChain = chain;
        chain = onode;
        _clock.Enqueue(onode);
        onode.IsCached = true;
        Weigh(onode);
    }

    /// <summary>To be called when a cached onode's xattrs have changed.</summary>
    public void Weigh(Onode onode)
    {
        // Cap the weight, so that large xattrs alone don't evict an onode. It would be written to the index and read back on every use.
        int weight = onode.IsCached ? (int)Math.Min(onode.XattrBytes / XattrBytesPerWeight, weightMax / 16) : 0;
        _xattrWeight += weight - onode.XattrWeight;
        onode.XattrWeight = weight;
    }

    public void Remove(Onode onode)
    {
        _byUid.Remove(onode.Uid);
        Unchain(onode);
        ChunksLoaded -= onode.Loaded?.Count ?? 0;
        onode.IsCached = false;
        Weigh(onode);
    }

    /// <summary>Evicts onodes until the cache is within its bound. Don't call it while a transaction is being applied.</summary>
    public void Trim()
    {
        // Removed onodes stay in the queue until the clock hand reaches them, so they count toward the bound too.
        for (int steps = 2 * _clock.Count; _clock.Count + ChunksLoaded + _xattrWeight > weightMax && steps > 0; steps--)
        {
            Onode onode = _clock.Dequeue();
            if (!onode.IsCached)
            {
                continue;
            }

            if (onode.Touched)
            {
                onode.Touched = false;
                _clock.Enqueue(onode);
            }
            else
            {
                beforeDrop(onode);
                Remove(onode);
            }
        }
    }

    // A PG's objects share the low bits of their hashes, so all bits are mixed in. Each older state of an object hashes separately.
    private ref Onode? ChainOf(ObjectId id) =>
        ref _chains[(ObjectPlace.HashOf(id.Hash, id.Snapshot) * 0x9E3779B9u) >> 8 & (uint)(_chains.Length - 1)];

    private void Unchain(Onode onode)
    {
        ref Onode? chain = ref ChainOf(onode.Id);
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
