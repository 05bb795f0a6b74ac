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
            if (_items.ContainsKey(bucket.Name.Text) || !_bucketsByName.TryAdd(bucket.Name.Text, bucket))
            {
                throw bucket.Name.CreateError($"bucket or device '{bucket.Name.Text}' is already defined");
            }

            ReserveIds(bucket);
        }

        foreach (BucketSyntax bucket in SortByDependency())
        {
            AddBucket(bucket);
        }
    }

    private void ReserveIds(BucketSyntax bucket)
    {
        if (bucket.Id is int id)
        {
            if (id < CrushMap.LowestBucketId)
            {
                throw bucket.IdToken.CreateError($"bucket id {id} is below the minimum of {CrushMap.LowestBucketId}");
            }

            _usedIds.Add(id);
        }

        foreach ((Token className, int shadow) in bucket.ShadowIds)
        {
            if (shadow < CrushMap.LowestBucketId)
            {
                throw className.CreateError($"bucket id {shadow} is below the minimum of {CrushMap.LowestBucketId}");
            }

            _usedIds.Add(shadow);
        }
    }

    /// <summary>
    /// Returns the buckets in source order, except that a bucket that is used before its definition comes before its
    /// parent. It avoids recursion, because the nesting may be deep.
    /// </summary>
    private List<BucketSyntax> SortByDependency()
    {
        var order = new List<BucketSyntax>(_syntax.Buckets.Count);
        var done = new HashSet<BucketSyntax>(ReferenceEqualityComparer.Instance);
        var open = new HashSet<BucketSyntax>(ReferenceEqualityComparer.Instance);
        var path = new Stack<(BucketSyntax Bucket, int Next)>();
        foreach (BucketSyntax start in _syntax.Buckets)
        {
            Enter(start, start.Name);
            while (path.TryPop(out var at))
            {
                if (at.Next == at.Bucket.Items.Count)
                {
                    open.Remove(at.Bucket);
                    done.Add(at.Bucket);
                    order.Add(at.Bucket);
                    continue;
                }

                path.Push((at.Bucket, at.Next + 1));
                Token item = at.Bucket.Items[at.Next].Name;
                if (_bucketsByName.TryGetValue(item.Text, out BucketSyntax? child))
                {
                    Enter(child, item);
                }
                else if (!_items.ContainsKey(item.Text))
                {
                    throw item.CreateError($"item '{item.Text}' in bucket '{at.Bucket.Name.Text}' is not defined");
                }
            }
        }

        return order;

        void Enter(BucketSyntax bucket, Token token)
        {
            if (open.Contains(bucket))
            {
                throw token.CreateError(
                    $"bucket '{bucket.Name.Text}' contains itself: {string.Join(" in ", path.Select(p => p.Bucket.Name.Text))}"
                );
            }

            if (!done.Contains(bucket))
            {
                open.Add(bucket);
                path.Push((bucket, 0));
            }
        }
    }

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
        ImmutableArray<CrushItem> items = AssignItemPositions(syntax, algorithm);
        int id = syntax.Id ?? AllocateId();
        if (_buckets.ContainsKey(id))
        {
            throw syntax.IdToken.CreateError($"duplicate bucket id {id}");
        }

        foreach ((Token className, int shadow) in syntax.ShadowIds)
        {
            // Like Ceph, we create a class even if no device has it. It gets an empty tree.
            if (!_classIds.TryGetValue(className.Text, out int classId))
            {
                _classIds.Add(className.Text, classId = _classIds.Count);
            }

            _shadowIds[new ShadowKey(id, classId)] = shadow;
        }

        _items.Add(syntax.Name.Text, id);
        _buckets.Add(
            id,
            new CrushBucket
            {
                Id = id,
                Name = syntax.Name.Text,
                Type = type,
                Algorithm = algorithm,
                Hash = syntax.Hash,
                Items = items,
            }
        );
    }

    /// <summary>Places the items that have a position first. The others fill the free positions in order.</summary>
    private ImmutableArray<CrushItem> AssignItemPositions(BucketSyntax syntax, BucketAlgorithm algorithm)
    {
        int size = syntax.Items.Count;
        var placed = new CrushItem?[size];
        var open = new List<(ItemSyntax Syntax, CrushItem Item)>();
        uint? uniform = null;
        ulong sum = 0;
        foreach (ItemSyntax item in syntax.Items)
        {
            var next = new CrushItem(_items[item.Name.Text], GetWeight(item));
            sum += next.Weight;
            if (sum > uint.MaxValue)
            {
                throw item.Name.CreateError(
                    $"the weights in bucket '{syntax.Name.Text}' overflow: their total exceeds 65535.99998"
                );
            }

            if (algorithm == BucketAlgorithm.Uniform && uniform is uint expected && expected != next.Weight)
            {
                throw item.Name.CreateError(
                    $"item '{item.Name.Text}' in uniform bucket '{syntax.Name.Text}' has weight "
                        + $"{CrushWeightFormat.FormatExact(next.Weight)} "
                        + "but previous item(s) have weight "
                        + $"{CrushWeightFormat.FormatExact(expected)}; uniform bucket items must all have identical weights"
                );
            }

            uniform ??= next.Weight;
            if (item.Position is not int position)
            {
                open.Add((item, next));
            }
            else if (position >= size)
            {
                throw item.Name.CreateError(
                    $"item '{item.Name.Text}' in bucket '{syntax.Name.Text}' has pos {position} >= size {size}"
                );
            }
            else if (placed[position] is not null)
            {
                throw item.Name.CreateError(
                    $"item '{item.Name.Text}' in bucket '{syntax.Name.Text}' has explicit pos {position}, which is occupied"
                );
            }
            else
            {
                placed[position] = next;
            }
        }

        int at = 0;
        foreach ((_, CrushItem item) in open)
        {
            while (placed[at] is not null)
            {
                at++;
            }

            placed[at] = item;
        }

        return [.. placed.Select(p => p!.Value)];
    }

    private uint GetWeight(ItemSyntax item)
    {
        int id = _items[item.Name.Text];
        if (item.Weight is not { } text)
        {
            return id < 0 ? _buckets[id].Weight : 0x10000;
        }

        uint weight = CrushWeightFormat.ParseWeight(text);
        return id < 0 || weight <= _maxDeviceWeight << 16
            ? weight
            : throw text.CreateError(
                $"device weight limited to {_maxDeviceWeight}, but '{item.Name.Text}' has {text.Text}"
            );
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
}
