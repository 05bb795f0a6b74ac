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
        ValidateShadowBuckets();

        foreach (CrushRule rule in Rules.Values)
        {
            ValidateRule(rule);
        }

        foreach ((long set, ChooseArgs args) in ChooseArgs)
        {
            foreach ((int bucketId, ChooseArg arg) in args.Buckets)
            {
                ValidateChooseArg(set, bucketId, arg);
            }
        }
    }

    private void ValidateRule(CrushRule rule)
    {
        Require(rule.Id is >= 0 and < RuleLimit, $"rule id {rule.Id} is out of range");
        Require(Enum.IsDefined(rule.Type), $"rule '{rule.Name}' has unknown type {(int)rule.Type}");

        foreach (CrushStep step in rule.Steps)
        {
            Require(Enum.IsDefined(step.Op), $"rule '{rule.Name}' has a step with unknown operation {(int)step.Op}");

            bool takesBucket = step.Op == CrushOp.Take && step.Arg1 < 0;
            Require(
                !takesBucket || Buckets.ContainsKey(step.Arg1),
                $"the take step of rule '{rule.Name}' refers to bucket {step.Arg1}, which does not exist"
            );
        }
    }

    private void ValidateChooseArg(long set, int bucketId, ChooseArg arg)
    {
        Require(Buckets.ContainsKey(bucketId), $"choose_args {set} refers to bucket {bucketId}, which does not exist");

        int size = Buckets[bucketId].Items.Length;
        int positions = arg.WeightSet.Length;
        Require(
            positions <= PositionLimit,
            $"choose_args {set} has {positions} positions for bucket {bucketId} (maximum {PositionLimit})"
        );
        Require(
            arg.Ids.IsEmpty || arg.Ids.Length == size,
            $"choose_args {set} has {arg.Ids.Length} id(s) for bucket {bucketId}, which has {size} item(s)"
        );
        Require(
            arg.WeightSet.All(weights => weights.Length == size),
            $"choose_args {set} has a weight set whose length does not match the size of bucket {bucketId}"
        );
    }

    private void ValidateClasses()
    {
        var names = new HashSet<string>(StringComparer.Ordinal);
        foreach (string name in Classes.Values)
        {
            Require(name.Length > 0, "a device class has no name");

            bool isUnique = names.Add(name);
            Require(isUnique, $"duplicate device class '{name}'");
        }

        foreach (CrushDevice device in Devices.Values)
        {
            Require(device.Name.Length > 0, $"device {device.Id} has no name");
            Require(
                device.Class is null || names.Contains(device.Class),
                $"device '{device.Name}' has class '{device.Class}', which does not exist"
            );
        }
    }

    /// <summary>
    /// Checks that each shadow bucket (the copy of a bucket for one device class) belongs to exactly one existing
    /// bucket and class, and that no regular bucket contains one.
    /// </summary>
    private void ValidateShadowBuckets()
    {
        var shadows = new HashSet<int>();
        foreach ((ShadowKey key, int shadow) in Shadows)
        {
            bool isUnique = shadows.Add(shadow);
            Require(isUnique, $"bucket {shadow} is the shadow bucket of more than one bucket or class");
            Require(
                Classes.ContainsKey(key.Class) && Buckets.ContainsKey(key.Bucket) && Buckets.ContainsKey(shadow),
                $"invalid shadow bucket {shadow} for bucket {key.Bucket} and class {key.Class}: the shadow bucket, "
                    + $"the bucket or the class does not exist"
            );

            // A rebuild of the shadow trees would take a bucket with any other name for a regular one, and keep it.
            Require(
                Buckets[shadow].HasShadowName,
                $"shadow bucket '{Buckets[shadow].Name}' has no '~' in its name; expected a name such as 'default~ssd'"
            );
        }

        RequireNoShadowsInRegularBuckets(shadows);
    }

    private void RequireNoShadowsInRegularBuckets(HashSet<int> shadows)
    {
        // Shadow trees are created and removed with their classes, so regular buckets must not depend on them.
        foreach (CrushBucket bucket in Buckets.Values.Where(b => !shadows.Contains(b.Id)))
        {
            foreach (CrushItem item in bucket.Items)
            {
                if (shadows.Contains(item.Id))
                {
                    throw new CrushException(
                        ErrorCode.CrushMapInvalid,
                        $"bucket '{bucket.Name}' contains shadow bucket {item.Id}"
                    );
                }
            }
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

            bool isValidItem = item.Id >= 0 ? item.Id < DeviceLimit : Buckets.ContainsKey(item.Id);
            Require(isValidItem, $"bucket '{bucket.Name}' contains item {item.Id}, which does not exist");
        }

        Require(sum <= uint.MaxValue, $"the total weight of bucket '{bucket.Name}' exceeds 65535.99998");
    }

    /// <summary>
    /// Checks that the hierarchy can be traversed in reasonable time. Rejects cycles, deep nesting, and too many paths
    /// to devices.
    /// </summary>
    internal void ValidateHierarchy()
    {
        var measured = new Dictionary<int, SubtreeSize>();
        foreach (int bucketId in Buckets.Keys)
        {
            if (!measured.ContainsKey(bucketId))
            {
                MeasureDepthFirst(bucketId, measured);
            }
        }
    }

    /// <summary>
    /// Adds the size of a bucket and of its descendants to <paramref name="measured"/>, children first. It does not
    /// recurse, because the depth is not yet known to be safe.
    /// </summary>
    private void MeasureDepthFirst(int rootId, Dictionary<int, SubtreeSize> measured)
    {
        var idsOnPath = new HashSet<int> { rootId };
        var path = new Stack<BucketVisit>();
        path.Push(new BucketVisit(rootId, NextIndex: 0));

        while (path.TryPop(out BucketVisit visit))
        {
            CrushBucket bucket = Buckets[visit.BucketId];
            int childIndex = FindUnmeasuredChildBucket(bucket, visit.NextIndex, measured);
            if (childIndex < 0)
            {
                // All children have been measured, so the bucket itself can be checked against the limits.
                idsOnPath.Remove(visit.BucketId);
                measured.Add(visit.BucketId, MeasureSubtree(bucket, measured));
                continue;
            }

            int childId = bucket.Items[childIndex].Id;
            if (!idsOnPath.Add(childId))
            {
                throw new CrushException(
                    ErrorCode.CrushMapInvalid,
                    $"bucket '{Buckets[childId].Name}' contains itself"
                );
            }

            // The child is visited next, and then the search resumes with the item after it.
            path.Push(new BucketVisit(visit.BucketId, NextIndex: childIndex + 1));
            path.Push(new BucketVisit(childId, NextIndex: 0));
        }
    }

    /// <summary>Returns the index of the first unmeasured bucket from <paramref name="start"/> on, or -1.</summary>
    private static int FindUnmeasuredChildBucket(CrushBucket bucket, int start, Dictionary<int, SubtreeSize> measured)
    {
        for (int i = start; i < bucket.Items.Length; i++)
        {
            int id = bucket.Items[i].Id;
            bool isBucket = id < 0;
            if (isBucket && !measured.ContainsKey(id))
            {
                return i;
            }
        }

        return -1;
    }

    /// <summary>Measures a bucket whose child buckets have all been measured, and enforces the limits.</summary>
    private static SubtreeSize MeasureSubtree(CrushBucket bucket, Dictionary<int, SubtreeSize> measured)
    {
        // The bucket itself counts as one level and one path.
        int levels = 1;
        long paths = 1;
        foreach (CrushItem item in bucket.Items)
        {
            bool isBucket = item.Id < 0;
            SubtreeSize child = isBucket ? measured[item.Id] : new SubtreeSize(Levels: 0, Paths: 1);
            levels = Math.Max(levels, child.Levels + 1);
            paths += child.Paths;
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
        return new SubtreeSize(levels, paths);
    }

    private static void Require(bool condition, string message, ErrorCode code = ErrorCode.CrushMapInvalid)
    {
        if (!condition)
        {
            throw new CrushException(code, message);
        }
    }

    /// <summary>The number of bucket levels in a subtree, and the number of paths that start at its root.</summary>
    private readonly record struct SubtreeSize(int Levels, long Paths);
}
