namespace Cairn.Crush;

public sealed partial record CrushMap
{
    /// <summary>The lowest valid bucket id.</summary>
    public const int LowestBucketId = -(1 << 30);

    /// <summary>The exclusive upper limit for device ids. The two highest values are reserved for holes.</summary>
    public const int DeviceLimit = int.MaxValue - 1;

    /// <summary>
    /// The exclusive upper limit for rule ids, because the mapper's table is as long as the highest id.
    /// </summary>
    public const int RuleLimit = 1 << 16;

    /// <summary>
    /// The maximum nesting depth of buckets. It is far more than any cluster needs, and still safe for recursion.
    /// </summary>
    public const int LevelLimit = 1000;

    /// <summary>
    /// The maximum number of paths from a bucket down to devices. A map that links buckets several times has more paths
    /// than devices: twenty levels that each contain the next twice have a million, and every traversal of the
    /// hierarchy would take that many steps.
    /// </summary>
    public const long PathLimit = 1 << 22;

    /// <summary>
    /// The maximum number of device classes times buckets. Otherwise a few kilobytes of text could require gigabytes of
    /// memory.
    /// </summary>
    public const long ShadowLimit = 1 << 20;

    /// <summary>The maximum number of positions in a weight set. No pool has nearly that many replicas.</summary>
    public const int PositionLimit = 1024;

    /// <summary>
    /// Checks that the map is consistent, so that mapping terminates and stays within its tables. Maps from the editor
    /// and the compiler always are.
    /// </summary>
    /// <exception cref="CrushException">The map is inconsistent.</exception>
    public void Validate()
    {
        foreach (int device in Devices.Keys)
        {
            Require(device is >= 0 and < DeviceLimit, $"device id {device} is out of range");
        }

        foreach (CrushBucket bucket in Buckets.Values)
        {
            ValidateBucket(bucket);
        }

        ValidateHierarchy();
        ValidateClasses();
        foreach (CrushRule rule in Rules.Values)
        {
            Require(rule.Id is >= 0 and < RuleLimit, $"rule id {rule.Id} is out of range");
            Require(Enum.IsDefined(rule.Type), $"rule '{rule.Name}' has unknown type {(int)rule.Type}");
            foreach (CrushStep step in rule.Steps)
            {
                Require(
                    Enum.IsDefined(step.Op),
                    $"rule '{rule.Name}' has a step with unknown operation {(int)step.Op}"
                );
                Require(
                    step.Op != CrushOp.Take || step.Arg1 >= 0 || Buckets.ContainsKey(step.Arg1),
                    $"the take step of rule '{rule.Name}' refers to bucket {step.Arg1}, which does not exist"
                );
            }
        }

        foreach ((long set, ChooseArgs args) in ChooseArgs)
        {
            foreach ((int id, ChooseArg arg) in args.Buckets)
            {
                Require(
                    Buckets.TryGetValue(id, out CrushBucket? bucket),
                    $"choose_args {set} refers to bucket {id}, which does not exist"
                );
                int size = bucket!.Items.Length;
                Require(
                    arg.WeightSet.Length <= PositionLimit,
                    $"choose_args {set} has {arg.WeightSet.Length} positions for bucket {id} (maximum {PositionLimit})"
                );
                Require(
                    arg.Ids.IsEmpty || arg.Ids.Length == size,
                    $"choose_args {set} has {arg.Ids.Length} id(s) for bucket {id}, which has {size} item(s)"
                );
                Require(
                    arg.WeightSet.All(w => w.Length == size),
                    $"choose_args {set} has a weight set whose length does not match the size of bucket {id}"
                );
            }
        }
    }

    private void ValidateClasses()
    {
        var names = new HashSet<string>(StringComparer.Ordinal);
        foreach (string name in Classes.Values)
        {
            Require(name.Length > 0, "a device class has no name");
            Require(names.Add(name), $"duplicate device class '{name}'");
        }

        foreach (CrushDevice device in Devices.Values)
        {
            Require(device.Name.Length > 0, $"device {device.Id} has no name");
            Require(
                device.Class is null || names.Contains(device.Class),
                $"device '{device.Name}' has class '{device.Class}', which does not exist"
            );
        }

        var shadows = new HashSet<int>();
        foreach ((ShadowKey key, int shadow) in Shadows)
        {
            Require(shadows.Add(shadow), $"bucket {shadow} is the shadow bucket of more than one bucket or class");
            Require(
                Classes.ContainsKey(key.Class) && Buckets.ContainsKey(key.Bucket) && Buckets.ContainsKey(shadow),
                $"invalid shadow bucket {shadow} for bucket {key.Bucket} and class {key.Class}: the shadow bucket, "
                    + $"the bucket or the class does not exist"
            );
        }

        // Shadow trees are created and removed with their classes, so regular buckets must not depend on them.
        foreach (CrushBucket bucket in Buckets.Values.Where(b => !shadows.Contains(b.Id)))
        {
            CrushItem held = bucket.Items.FirstOrDefault(i => shadows.Contains(i.Id), new CrushItem(0, 0));
            Require(held.Id == 0, $"bucket '{bucket.Name}' contains shadow bucket {held.Id}");
        }
    }

    private void ValidateBucket(CrushBucket bucket)
    {
        Require(bucket.Id is < 0 and >= LowestBucketId, $"bucket id {bucket.Id} is out of range");
        Require(bucket.Type >= 0, $"bucket '{bucket.Name}' has invalid type {bucket.Type}");
        Require(
            bucket.Algorithm is >= BucketAlgorithm.Uniform and <= BucketAlgorithm.Straw2,
            $"bucket '{bucket.Name}' has an unknown algorithm"
        );
        ulong sum = 0;
        foreach (CrushItem item in bucket.Items)
        {
            sum += item.Weight;
            Require(
                item.Id >= 0 ? item.Id < DeviceLimit : Buckets.ContainsKey(item.Id),
                $"bucket '{bucket.Name}' contains item {item.Id}, which does not exist"
            );
        }

        Require(sum <= uint.MaxValue, $"the total weight of bucket '{bucket.Name}' exceeds 65535.99998");
    }

    /// <summary>
    /// Checks that the hierarchy can be traversed in reasonable time. Rejects cycles, deep nesting, and too many paths
    /// to devices.
    /// </summary>
    internal void ValidateHierarchy()
    {
        var finished = new Dictionary<int, (int Levels, long Paths)>();
        var open = new HashSet<int>();
        var path = new Stack<(int Id, int Next)>();
        foreach (int start in Buckets.Keys)
        {
            path.Push((start, 0));
            while (path.TryPop(out var at))
            {
                if (at.Next == 0 && (finished.ContainsKey(at.Id) || !open.Add(at.Id)))
                {
                    Require(finished.ContainsKey(at.Id), $"bucket '{Buckets[at.Id].Name}' contains itself");
                    continue;
                }

                CrushBucket bucket = Buckets[at.Id];
                int next = at.Next;
                while (next < bucket.Items.Length && bucket.Items[next].Id >= 0)
                {
                    next++;
                }

                if (next < bucket.Items.Length)
                {
                    path.Push((at.Id, next + 1));
                    path.Push((bucket.Items[next].Id, 0));
                }
                else
                {
                    open.Remove(at.Id);
                    finished.Add(at.Id, MeasureSubtree(bucket, finished));
                }
            }
        }
    }

    private static (int Levels, long Paths) MeasureSubtree(
        CrushBucket bucket,
        Dictionary<int, (int Levels, long Paths)> below
    )
    {
        int levels = 1;
        long paths = 1;
        foreach (CrushItem item in bucket.Items)
        {
            (int itemLevels, long itemPaths) = item.Id < 0 ? below[item.Id] : (0, 1);
            levels = Math.Max(levels, itemLevels + 1);
            paths += itemPaths;
            Require(
                paths <= PathLimit,
                $"bucket '{bucket.Name}' has more than {PathLimit} paths to its descendants",
                ErrorCode.CrushMapTooComplex
            );
        }

        Require(
            levels <= LevelLimit,
            $"bucket '{bucket.Name}' is more than {LevelLimit} levels deep",
            ErrorCode.CrushMapTooComplex
        );
        return (levels, paths);
    }

    private static void Require(bool condition, string message, ErrorCode code = ErrorCode.CrushMapInvalid)
    {
        if (!condition)
        {
            throw new CrushException(code, message);
        }
    }
}
