using System.Collections.Immutable;

namespace Cairn.Crush.Text;

internal sealed partial class CrushCompiler
{
    private readonly Dictionary<string, BucketSyntax> _bucketsByName = new(StringComparer.Ordinal);
    private readonly HashSet<int> _usedIds = [];
    private int _nextFreeId = -1;

    private void AddBuckets()
    {
        foreach (BucketSyntax bucket in _syntax.Buckets)
        {
            string name = bucket.Name.Text;
            if (_items.ContainsKey(name) || _bucketsByName.ContainsKey(name))
            {
                throw bucket.Name.CreateError($"bucket or device '{name}' is already defined");
            }

            _bucketsByName.Add(name, bucket);
            ReserveIds(bucket);
        }

        foreach (BucketSyntax bucket in SortByDependency())
        {
            AddBucket(bucket);
        }
    }

    /// <summary>
    /// Reserves the ids that the text specifies, so that they are not given to a bucket that has none.
    /// </summary>
    private void ReserveIds(BucketSyntax bucket)
    {
        if (bucket.Id is not null)
        {
            ReserveId(bucket.Id.Value, bucket.IdToken);
        }

        foreach (ShadowIdSyntax shadow in bucket.ShadowIds)
        {
            ReserveId(shadow.Id, shadow.Class);
        }
    }

    private void ReserveId(int id, Token errorPosition)
    {
        if (id < CrushMap.LowestBucketId)
        {
            throw errorPosition.CreateError($"bucket id {id} is below the minimum of {CrushMap.LowestBucketId}");
        }

        _usedIds.Add(id);
    }

    /// <summary>
    /// Sorts the buckets topologically, so that children come before their parents and the source order is otherwise
    /// kept. Rejects cycles and undefined items.
    /// </summary>
    private List<BucketSyntax> SortByDependency()
    {
        var sort = new DependencySort();
        foreach (BucketSyntax start in _syntax.Buckets)
        {
            // Enter pushes a bucket onto the path unless it is finished, and throws if it is already being visited.
            sort.Enter(start, errorPosition: start.Name);

            // This is a depth-first search. It does not recurse, because the nesting may be deep.
            while (sort.Path.TryPop(out SyntaxVisit visit))
            {
                if (visit.NextIndex == visit.Bucket.Items.Count)
                {
                    sort.Finish(visit.Bucket);
                }
                else
                {
                    // This pushes the bucket back with its next index, and then enters the item if that is a bucket.
                    VisitNextItem(visit, sort);
                }
            }
        }

        return sort.Order;
    }

    /// <summary>Enters the next item of a bucket if it is a bucket, and otherwise checks that it is a device.</summary>
    private void VisitNextItem(SyntaxVisit visit, DependencySort sort)
    {
        // The search later resumes with the item after this one.
        BucketSyntax bucket = visit.Bucket;
        sort.Path.Push(new SyntaxVisit(bucket, visit.NextIndex + 1));

        Token item = bucket.Items[visit.NextIndex].Name;
        if (_bucketsByName.TryGetValue(item.Text, out BucketSyntax? child))
        {
            sort.Enter(child, errorPosition: item);
        }
        else if (!_items.ContainsKey(item.Text))
        {
            throw item.CreateError($"item '{item.Text}' in bucket '{bucket.Name.Text}' is not defined");
        }
    }

    /// <summary>
    /// Compiles a bucket whose children have already been added, and records the ids of its shadow buckets.
    /// </summary>
    private void AddBucket(BucketSyntax syntax)
    {
        if (!_types.TryGetValue(syntax.Type.Text, out int type))
        {
            throw syntax.Type.CreateError($"bucket type '{syntax.Type.Text}' is not defined");
        }

        BucketAlgorithm algorithm = BucketAlgorithmNames.Find(syntax.Algorithm.Text)
            ?? throw syntax.Algorithm.CreateError(
                $"unknown bucket alg '{syntax.Algorithm.Text}': expected uniform, list, tree, straw or straw2"
            );
        ImmutableArray<CrushItem> items = CompileItems(syntax, algorithm);

        int id = syntax.Id ?? AllocateId();
        if (_buckets.ContainsKey(id))
        {
            throw syntax.IdToken.CreateError($"duplicate bucket id {id}");
        }

        RecordShadowIds(syntax, id);

        var bucket = new CrushBucket
        {
            Id = id,
            Name = syntax.Name.Text,
            Type = type,
            Algorithm = algorithm,
            Hash = syntax.Hash,
            Items = items,
        };
        _items.Add(bucket.Name, id);
        _buckets.Add(id, bucket);
    }

    /// <summary>Records the id that the text gives to the bucket's shadow (its copy) for each device class.</summary>
    private void RecordShadowIds(BucketSyntax syntax, int id)
    {
        foreach ((Token className, int shadow) in syntax.ShadowIds)
        {
            // As in Ceph, a class is created even if no device has it. It gets an empty tree.
            int classId = GetOrAddClassId(className.Text);
            _shadowIds[new ShadowKey(id, classId)] = shadow;
        }
    }

    /// <summary>
    /// Validates a bucket's items and returns them in their final order. An item with an explicit position gets that
    /// position, and the others fill the free positions in order.
    /// </summary>
    private ImmutableArray<CrushItem> CompileItems(BucketSyntax bucket, BucketAlgorithm algorithm)
    {
        var slots = new CrushItem?[bucket.Items.Count];
        var unplaced = new Queue<CrushItem>();
        uint? firstWeight = null;
        ulong totalWeight = 0;

        foreach (ItemSyntax syntax in bucket.Items)
        {
            var item = new CrushItem(_items[syntax.Name.Text], GetWeight(syntax));
            totalWeight += item.Weight;
            if (totalWeight > uint.MaxValue)
            {
                throw syntax.Name.CreateError(
                    $"the weights in bucket '{bucket.Name.Text}' overflow: their total exceeds 65535.99998"
                );
            }

            firstWeight ??= item.Weight;
            if (algorithm == BucketAlgorithm.Uniform)
            {
                RequireUniformWeight(item.Weight, firstWeight.Value, syntax.Name, bucket);
            }

            if (syntax.Position is null)
            {
                unplaced.Enqueue(item);
            }
            else
            {
                RequireFreeSlot(slots, syntax.Position.Value, syntax.Name, bucket);
                slots[syntax.Position.Value] = item;
            }
        }

        return FillFreeSlots(slots, unplaced);
    }

    /// <summary>Fills the null slots in order. There are exactly as many of them as unplaced items.</summary>
    private static ImmutableArray<CrushItem> FillFreeSlots(CrushItem?[] slots, Queue<CrushItem> unplaced)
    {
        var items = ImmutableArray.CreateBuilder<CrushItem>(slots.Length);
        foreach (CrushItem? placed in slots)
        {
            CrushItem item = placed ?? unplaced.Dequeue();
            items.Add(item);
        }

        return items.MoveToImmutable();
    }

    private static void RequireUniformWeight(uint weight, uint firstWeight, Token item, BucketSyntax bucket)
    {
        if (weight != firstWeight)
        {
            throw item.CreateError(
                $"item '{item.Text}' in uniform bucket '{bucket.Name.Text}' "
                    + $"has weight {CrushWeightFormat.FormatExact(weight)} "
                    + $"but previous item(s) have weight {CrushWeightFormat.FormatExact(firstWeight)}; "
                    + "uniform bucket items must all have identical weights"
            );
        }
    }

    private static void RequireFreeSlot(CrushItem?[] slots, int position, Token item, BucketSyntax bucket)
    {
        if (position >= slots.Length)
        {
            throw item.CreateError(
                $"item '{item.Text}' in bucket '{bucket.Name.Text}' has pos {position} >= size {slots.Length}"
            );
        }

        if (slots[position] is not null)
        {
            throw item.CreateError(
                $"item '{item.Text}' in bucket '{bucket.Name.Text}' has explicit pos {position}, which is occupied"
            );
        }
    }

    /// <summary>
    /// Returns the weight that the text gives an item. The default is 1.0 for a device, and a bucket's own total.
    /// </summary>
    private uint GetWeight(ItemSyntax item)
    {
        int id = _items[item.Name.Text];
        bool isDevice = id >= 0;
        if (item.Weight is null)
        {
            return isDevice ? CrushWeight.One : _buckets[id].Weight;
        }

        Token token = item.Weight.Value;
        uint weight = CrushWeightFormat.ParseWeight(token);
        if (isDevice && weight > _maxDeviceWeight * CrushWeight.One)
        {
            throw token.CreateError(
                $"device weight limited to {_maxDeviceWeight}, but '{item.Name.Text}' has {token.Text}"
            );
        }

        return weight;
    }

    private int AllocateId()
    {
        while (_usedIds.Contains(_nextFreeId))
        {
            _nextFreeId--;
        }

        _usedIds.Add(_nextFreeId);
        return _nextFreeId;
    }

    /// <summary>
    /// A bucket in the depth-first search, and the index of its first item that is still to be visited.
    /// </summary>
    private readonly record struct SyntaxVisit(BucketSyntax Bucket, int NextIndex);

    /// <summary>The state of the depth-first search that sorts the buckets.</summary>
    private sealed class DependencySort
    {
        private readonly HashSet<BucketSyntax> _finished = new(ReferenceEqualityComparer.Instance);
        private readonly HashSet<BucketSyntax> _inProgress = new(ReferenceEqualityComparer.Instance);

        /// <summary>The finished buckets, children before their parents.</summary>
        public List<BucketSyntax> Order { get; } = [];

        /// <summary>The buckets in progress, with the innermost on top.</summary>
        public Stack<SyntaxVisit> Path { get; } = new();

        /// <summary>Starts to visit a bucket, unless it is finished. Rejects a cycle.</summary>
        public void Enter(BucketSyntax bucket, Token errorPosition)
        {
            if (_inProgress.Contains(bucket))
            {
                string ancestors = string.Join(" in ", Path.Select(visit => visit.Bucket.Name.Text));
                throw errorPosition.CreateError($"bucket '{bucket.Name.Text}' contains itself: {ancestors}");
            }

            if (!_finished.Contains(bucket))
            {
                _inProgress.Add(bucket);
                Path.Push(new SyntaxVisit(bucket, NextIndex: 0));
            }
        }

        /// <summary>Appends a bucket whose children are all finished to the order.</summary>
        public void Finish(BucketSyntax bucket)
        {
            _inProgress.Remove(bucket);
            _finished.Add(bucket);
            Order.Add(bucket);
        }
    }
}
