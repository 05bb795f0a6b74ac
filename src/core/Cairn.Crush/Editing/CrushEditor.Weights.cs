using System.Collections.Immutable;

namespace Cairn.Crush.Editing;

public sealed partial class CrushEditor
{
    /// <summary>
    /// Sets the 16.16 weight of an item in all its parents and updates its ancestors, like <c>osd crush reweight</c>.
    /// </summary>
    /// <exception cref="CrushException">The item does not exist, or a total would not fit in 32 bits.</exception>
    public void Reweight(string name, uint weight) => Reweight(_draft.GetItemId(name), weight);

    private void Reweight(int item, uint weight)
    {
        foreach (int parent in _draft.Tree.GetParents(item))
        {
            SetAndPropagateWeight(parent, item, weight);
        }

        _draft.RebuildShadowTrees();
    }

    /// <summary>Sets every device below a bucket to the same weight, like <c>osd crush reweight-subtree</c>.</summary>
    public void ReweightSubtree(string name, uint weight)
    {
        int root = _draft.GetBucketId(name);
        foreach (int device in _draft.Tree.GetDevicesUnder(root))
        {
            foreach (int parent in _draft.Tree.GetParents(device))
            {
                if (_draft.Tree.IsInSubtree(root, parent))
                {
                    SetAndPropagateWeight(parent, device, weight);
                }
            }
        }

        _draft.RebuildShadowTrees();
    }

    /// <summary>Recomputes every bucket's weight as the sum of its items, like <c>osd crush reweight-all</c>.</summary>
    public void ReweightAll()
    {
        foreach (CrushBucket root in _draft.Tree.Roots.ToList())
        {
            RecomputeWeights(root.Id);
        }

        _draft.RebuildShadowTrees();
    }

    /// <summary>Recomputes the weights of all buckets below a bucket, and returns its new weight.</summary>
    private uint RecomputeWeights(int id)
    {
        foreach (CrushItem item in _draft.Buckets[id].Items)
        {
            if (item.Id < 0)
            {
                uint weight = RecomputeWeights(item.Id);
                SetItemWeight(id, item.Id, weight);
            }
        }

        return _draft.Buckets[id].Weight;
    }

    /// <summary>
    /// Sets the item's weight in the lowest existing level of the location, which is where it was just added.
    /// </summary>
    private void SetWeightAtLocation(IReadOnlyList<CrushLocation> location, int item, uint weight)
    {
        foreach (LocationLevel level in SortByLevel(location))
        {
            int? bucket = _draft.Tree.FindItem(level.Name);
            if (bucket is not null && _draft.Buckets[bucket.Value].IndexOf(item) >= 0)
            {
                SetAndPropagateWeight(bucket.Value, item, weight);
                return;
            }
        }
    }

    private void SetAndPropagateWeight(int parent, int item, uint weight)
    {
        SetItemWeight(parent, item, weight);
        PropagateWeight(parent);
    }

    /// <summary>
    /// Sets the weight of an item in one parent bucket, and in the tables of alternative weights (weight sets) for that
    /// bucket. It does not update the ancestors.
    /// </summary>
    private void SetItemWeight(int parent, int item, uint weight)
    {
        CrushBucket bucket = _draft.Buckets[parent];

        // A uniform bucket has one weight for all its items.
        bool appliesToAllItems = bucket.Algorithm == BucketAlgorithm.Uniform;

        ulong sum = 0;
        var items = ImmutableArray.CreateBuilder<CrushItem>(bucket.Items.Length);
        foreach (CrushItem child in bucket.Items)
        {
            bool getsNewWeight = appliesToAllItems || child.Id == item;
            uint childWeight = getsNewWeight ? weight : child.Weight;
            items.Add(new CrushItem(child.Id, childWeight));
            sum += childWeight;
        }

        // Weights are 16.16 fixed-point numbers, so uint.MaxValue stands for 65535.99998.
        if (sum > uint.MaxValue)
        {
            throw new CrushException(
                ErrorCode.LimitExceeded,
                $"the total weight of bucket '{bucket.Name}' would exceed the maximum of 65535.99998"
            );
        }

        _draft.AddOrUpdate(bucket with { Items = items.DrainToImmutable() });
        WeightSets.SetWeight(parent, item, weight);
    }

    /// <summary>Updates all ancestors of a bucket whose total weight has changed.</summary>
    private void PropagateWeight(int bucket)
    {
        foreach (int parent in _draft.Tree.GetParents(bucket))
        {
            SetItemWeight(parent, bucket, _draft.Buckets[bucket].Weight);
            PropagateWeight(parent);
        }
    }
}
