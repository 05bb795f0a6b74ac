using System.Runtime.CompilerServices;

namespace Cairn.Crush.Mapping.Batch;

/// <summary>
/// Runs one rule over many inputs, sixteen at a time. Each lane holds one input at some point of its descent. Every
/// round makes one straw2 choice for all lanes, and then each lane advances independently. A lane that finishes takes
/// the next input, so the vectors stay full.
/// </summary>
internal ref struct BatchMapper
{
    private const int Undecided = CrushMapper.Undecided;

    /// <summary>The <see cref="Lane.Input"/> of a lane that has no more work.</summary>
    private const int NoInput = -1;

    private readonly FlatBucketTable _buckets;
    private readonly BatchPlan _plan;
    private readonly BatchTables _tables;
    private readonly ReadOnlySpan<uint> _inputs;

    /// <summary>The number of positions that the results have for each input.</summary>
    private readonly int _wanted;

    /// <summary>The number of items that the choose step asks for. It may differ from <see cref="_wanted"/>.</summary>
    private readonly int _replicaCount;

    /// <summary>The maximum number of positions that are filled for one input.</summary>
    private readonly int _capacity;

    private readonly Span<int> _results;
    private readonly Span<int> _counts;
    private readonly ReadOnlySpan<uint> _reweights;

    /// <summary>The buckets that each lane has chosen so far. The results hold the devices below them.</summary>
    private readonly Span<int> _chosenBuckets;

    private int _nextInput;
    private int _activeLanes;

    /// <summary>Prepares to map all inputs, with <paramref name="wanted"/> positions in the results for each.</summary>
    public BatchMapper(
        FlatBucketTable buckets,
        BatchPlan plan,
        BatchTables tables,
        ReadOnlySpan<uint> inputs,
        int wanted,
        Span<int> results,
        Span<int> counts,
        ReadOnlySpan<uint> reweights,
        Span<int> chosenBuckets
    )
    {
        _buckets = buckets;
        _plan = plan;
        _tables = tables;
        _inputs = inputs;
        _wanted = wanted;

        // plan.Count is the number of replicas that the rule asks for. A count of 0 means wanted, and -1 one fewer.
        _replicaCount = plan.Count > 0 ? plan.Count : plan.Count + wanted;

        // The capacity is how many of an input's positions may be used. A firstn step appends the items that it finds,
        // whereas an indep step reserves one fixed position per replica.
        _capacity = plan.FirstN ? wanted : Math.Min(_replicaCount, wanted);

        _results = results;
        _counts = counts;
        _reweights = reweights;
        _chosenBuckets = chosenBuckets;
    }

    /// <summary>
    /// Maps all inputs, and stores their results and counts. Several inputs descend the hierarchy at once, each in its
    /// own SIMD lane.
    /// </summary>
    [SkipLocalsInit]
    public void Execute()
    {
        if (_replicaCount <= 0)
        {
            _counts.Clear();
            return;
        }

        Span<Lane> lanes = stackalloc Lane[Straw2Batch.Width];

        // Each lane that receives an input increments _activeLanes.
        foreach (ref Lane lane in lanes)
        {
            StartNextInput(ref lane);
        }

        // In each round, the vector kernel picks one item for every lane whose bucket is not empty. AdvanceLanes stores
        // the results, and gives a finished lane the next input or, if none is left, decrements _activeLanes.
        Straw2Batch batch = default;
        while (_activeLanes > 0)
        {
            int largestBucketSize = LoadStraw2Batch(lanes, ref batch);
            if (largestBucketSize > 0)
            {
                Straw2Kernel.Run(ref batch, largestBucketSize, _tables.Ids, _tables.Reciprocals);
            }

            AdvanceLanes(lanes, batch);
        }
    }

    /// <summary>
    /// Applies the results of one round of the SIMD kernel, which has picked an item from the current bucket of each
    /// lane. A lane is the state of one input that is being mapped.
    /// </summary>
    private void AdvanceLanes(scoped Span<Lane> lanes, scoped in Straw2Batch batch)
    {
        for (int i = 0; i < lanes.Length; i++)
        {
            ref Lane lane = ref lanes[i];
            if (lane.Input == NoInput)
            {
                continue;
            }

            bool isBucketEmpty = batch.Size[i] == 0;
            if (isBucketEmpty)
            {
                HandleRejection(ref lane);
                continue;
            }

            // The kernel draws in floating point, so a close result is repeated with exact arithmetic.
            bool hasClearWinner = Straw2Kernel.HasClearWinner(batch.BestDraw[i], batch.SecondDraw[i]);
            int itemIndex = hasClearWinner ? batch.IdOffset[i] + batch.Best[i] : ChooseExactly(lane);
            Advance(ref lane, laneIndex: i, itemIndex);
        }
    }

    /// <summary>
    /// Repeats a lane's choice with integer arithmetic, and returns the item's index in the flat arrays.
    /// </summary>
    private readonly int ChooseExactly(in Lane lane)
    {
        uint[] weights = _tables.Weights[_tables.ClampPosition(lane.Position)];
        return _buckets.ChooseStraw2(_buckets.Nodes[lane.Node], lane.X, lane.R, _tables.Ids, weights);
    }

    /// <summary>
    /// Copies the arguments of the SIMD kernel into the batch: for each lane, the hash inputs (X and R) and where the
    /// items of its current bucket are in the flat tables. Returns the size of the largest of those buckets.
    /// </summary>
    private readonly int LoadStraw2Batch(ReadOnlySpan<Lane> lanes, ref Straw2Batch batch)
    {
        int maxSize = 0;
        for (int i = 0; i < lanes.Length; i++)
        {
            ref readonly Lane lane = ref lanes[i];
            ref readonly CrushNode node = ref _buckets.Nodes[lane.Node];

            // The kernel clamps its index to Size - 1, which is -1 for an empty bucket. The offset 1 keeps that read
            // inside the tables, and its result is ignored.
            int offset = node.Size > 0 ? node.Offset : 1;

            // An item can have a different weight for each result position. Those tables are stored back to back.
            int weightTableOffset = _tables.ClampPosition(lane.Position) * _tables.Stride;

            // X is the value being mapped, and R is the attempt number, which makes a retry pick differently.
            batch.X[i] = lane.X;
            batch.R[i] = (uint)lane.R;
            batch.IdOffset[i] = offset;
            batch.WeightOffset[i] = offset + weightTableOffset;
            batch.Size[i] = node.Size;
            maxSize = Math.Max(maxSize, node.Size);
        }

        return maxSize;
    }

    /// <summary>
    /// Resets a lane (the state of one input that is being mapped) for the next input, or makes it idle if there are no
    /// more.
    /// </summary>
    private void StartNextInput(ref Lane lane)
    {
        lane = default;
        if (_nextInput == _inputs.Length)
        {
            // An idle lane still takes part in every round, so it needs a valid node.
            lane.Input = NoInput;
            lane.Node = _plan.Start;
            return;
        }

        // Input is the index of the input, and X is its value.
        _activeLanes++;
        lane.Input = _nextInput;
        lane.X = _inputs[_nextInput];
        _nextInput++;

        // A FirstN rule appends items, and Count is how many it has. Otherwise, Count is how many fixed positions are
        // still undecided. Each input has _wanted slots in the results, of which the first _capacity are used.
        if (!_plan.FirstN)
        {
            lane.Count = _capacity;
            _results.Slice(lane.Input * _wanted, _capacity).Fill(Undecided);
        }

        RestartDescent(ref lane);
    }

    private void FinishInput(ref Lane lane)
    {
        _activeLanes--;
        if (_plan.FirstN)
        {
            _counts[lane.Input] = lane.Count;
        }
        else
        {
            _counts[lane.Input] = _capacity;
            _results.Slice(lane.Input * _wanted, _capacity).Replace(Undecided, CrushMap.NoItem);
        }

        StartNextInput(ref lane);
    }

    /// <summary>Starts a new descent from the top, for the lane's replica and number of failures.</summary>
    private readonly void RestartDescent(ref Lane lane)
    {
        lane.IsSearchingForLeaf = false;
        lane.Node = _plan.Start;
        if (_plan.FirstN)
        {
            lane.R = lane.Replica + lane.Failures;
            lane.Position = lane.Count;
        }
        else
        {
            lane.R = lane.Replica + (_replicaCount * lane.Failures);
            lane.Position = 0;
        }
    }

    /// <summary>
    /// Continues the descent of a lane (one input that is being mapped) with the item that it has just picked. The
    /// descent ends if the item has the wanted type, and otherwise enters it.
    /// </summary>
    private void Advance(ref Lane lane, int laneIndex, int itemIndex)
    {
        // The arrays are parallel: Items has the item's id, and Children has its node index if it is a bucket.
        int item = _buckets.Items[itemIndex];
        int itemNode = _buckets.Children[itemIndex];

        // A chooseleaf step first finds a bucket of the plan's type, such as a host, then a device (type 0) below it.
        int wantedType = lane.IsSearchingForLeaf ? 0 : _plan.Type;
        if (_buckets.GetNodeType(itemNode) != wantedType)
        {
            EnterBucketOrSkipReplica(ref lane, itemNode);
            return;
        }

        if (lane.IsSearchingForLeaf)
        {
            HandleLeafFound(ref lane, laneIndex, item);
        }
        else
        {
            HandleItemFound(ref lane, laneIndex, item, itemNode);
        }
    }

    /// <summary>Handles an item of another type than the wanted one. A device has nothing below it to search.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private void EnterBucketOrSkipReplica(ref Lane lane, int itemNode)
    {
        bool isBucket = itemNode >= 0;
        if (isBucket)
        {
            lane.Node = itemNode;
        }
        else
        {
            SkipReplica(ref lane);
        }
    }

    /// <summary>Handles an item of the type that the choose step asks for.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private void HandleItemFound(ref Lane lane, int laneIndex, int item, int child)
    {
        if (HasCollision(lane, laneIndex, item))
        {
            HandleRejection(ref lane);
        }
        else if (_plan.ToLeaf)
        {
            BeginLeafSearch(ref lane, item, child);
        }
        else if (_plan.Type == 0 && RuleContext.IsOut(item, lane.X, _reweights))
        {
            HandleRejection(ref lane);
        }
        else
        {
            AcceptItem(ref lane, item);
        }
    }

    /// <summary>Handles a device below the lane's candidate bucket.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private void HandleLeafFound(ref Lane lane, int laneIndex, int device)
    {
        if (RuleContext.IsOut(device, lane.X, _reweights))
        {
            HandleRejection(ref lane);
            return;
        }

        // Only firstn rejects a device that was already found below another bucket.
        if (_plan.FirstN && GetResults(lane)[..lane.Count].Contains(device))
        {
            HandleRejection(ref lane);
            return;
        }

        GetChosenBuckets(laneIndex)[GetResultPosition(lane)] = lane.Candidate;
        AcceptItem(ref lane, device);
    }

    /// <summary>Whether the item has already been chosen for another position of the lane's input.</summary>
    private readonly bool HasCollision(in Lane lane, int laneIndex, int item)
    {
        // If the rule continues from each bucket down to a device (ToLeaf), the results hold the devices, and the
        // buckets are stored separately.
        ReadOnlySpan<int> chosen = _plan.ToLeaf ? GetChosenBuckets(laneIndex) : GetResults(lane);
        if (_plan.FirstN)
        {
            // The positions are filled in order, so only the first ones are in use.
            return chosen[..lane.Count].Contains(item);
        }

        chosen = chosen[.._capacity];
        return _plan.ToLeaf ? IsAtFilledPosition(item, chosen, GetResults(lane)) : chosen.Contains(item);
    }

    /// <summary>
    /// Whether a bucket was chosen for a position that has a device. The chosen buckets are not cleared between inputs,
    /// so the entries of other positions are stale.
    /// </summary>
    private static bool IsAtFilledPosition(int bucket, ReadOnlySpan<int> chosenBuckets, ReadOnlySpan<int> results)
    {
        for (int i = 0; i < chosenBuckets.Length; i++)
        {
            if (chosenBuckets[i] == bucket && IsFilled(results[i]))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Whether a position of a result holds an item. The two highest values mark those that do not.</summary>
    private static bool IsFilled(int result) => result < Undecided;

    private readonly void BeginLeafSearch(ref Lane lane, int item, int child)
    {
        lane.IsSearchingForLeaf = true;
        lane.Candidate = item;
        lane.LeafStart = child;
        lane.LeafFailures = 0;
        lane.OuterR = lane.R;
        lane.Position = GetResultPosition(lane);
        DescendToLeaf(ref lane);
    }

    /// <summary>Starts a new descent from the lane's candidate bucket to a device.</summary>
    private readonly void DescendToLeaf(ref Lane lane)
    {
        lane.Node = lane.LeafStart;
        if (_plan.FirstN)
        {
            int replica = _plan.Stable ? 0 : lane.Count;
            int parentR = _plan.VaryR > 0 ? lane.OuterR >> (_plan.VaryR - 1) : 0;
            lane.R = replica + parentR + lane.LeafFailures;
        }
        else
        {
            lane.R = lane.Replica + lane.OuterR + (_replicaCount * lane.LeafFailures);
        }
    }

    /// <summary>
    /// Handles a failed descent, which is one walk down the hierarchy for a lane (one input that is being mapped). It
    /// is retried if tries are left, and otherwise the lane moves on.
    /// </summary>
    private void HandleRejection(ref Lane lane)
    {
        // A search for a device (a leaf) is first retried below the same candidate bucket, such as a host.
        if (lane.IsSearchingForLeaf)
        {
            lane.LeafFailures++;
            if (lane.LeafFailures < _plan.LeafTries)
            {
                DescendToLeaf(ref lane);
                return;
            }
        }

        // A FirstN rule finishes or abandons one replica before it starts on the next.
        if (_plan.FirstN)
        {
            RetryOrAbandonReplica(ref lane);
        }
        else
        {
            // With fixed positions, the failed one is retried only after all the others have had their turn.
            MoveToNextPosition(ref lane);
        }
    }

    /// <summary>Retries a firstn lane's replica at once from the top, unless its tries are used up.</summary>
    private void RetryOrAbandonReplica(ref Lane lane)
    {
        lane.Failures++;
        if (lane.Failures < _plan.Tries)
        {
            RestartDescent(ref lane);
        }
        else
        {
            MoveToNextReplica(ref lane);
        }
    }

    /// <summary>Gives up on the lane's current replica without retrying it.</summary>
    private void SkipReplica(ref Lane lane)
    {
        if (_plan.FirstN)
        {
            MoveToNextReplica(ref lane);
        }
        else
        {
            GetResults(lane)[lane.Replica] = CrushMap.NoItem;
            lane.Count--;
            MoveToNextPosition(ref lane);
        }
    }

    private void AcceptItem(ref Lane lane, int item)
    {
        if (_plan.FirstN)
        {
            GetResults(lane)[lane.Count] = item;
            lane.Count++;
            MoveToNextReplica(ref lane);
        }
        else
        {
            GetResults(lane)[lane.Replica] = item;
            lane.Count--;
            MoveToNextPosition(ref lane);
        }
    }

    /// <summary>Moves a firstn lane to its next replica, or finishes its input.</summary>
    private void MoveToNextReplica(ref Lane lane)
    {
        lane.Replica++;
        lane.Failures = 0;
        if (lane.Replica >= _replicaCount || lane.Count == _capacity)
        {
            FinishInput(ref lane);
        }
        else
        {
            RestartDescent(ref lane);
        }
    }

    /// <summary>
    /// Selects the result position that a lane (one input that is being mapped) tries to fill next, and stores it in
    /// <c>lane.Replica</c>. Each round tries every undecided position once, until none is left or the tries run out.
    /// </summary>
    private void MoveToNextPosition(ref Lane lane)
    {
        int undecidedPositions = lane.Count;
        if (undecidedPositions <= 0)
        {
            FinishInput(ref lane);
            return;
        }

        // The current round continues with the next undecided position after this one.
        ReadOnlySpan<int> positions = GetResults(lane)[.._capacity];
        int searchStart = lane.Replica + 1;
        int distance = positions[searchStart..].IndexOf(Undecided);
        if (distance >= 0)
        {
            lane.Replica = searchStart + distance;
            RestartDescent(ref lane);
            return;
        }

        StartNextRoundOrFinish(ref lane);
    }

    /// <summary>
    /// Counts a round that left positions undecided as one try. If tries are left, the next round starts at the first
    /// undecided position.
    /// </summary>
    private void StartNextRoundOrFinish(ref Lane lane)
    {
        lane.Failures++;
        if (lane.Failures >= _plan.Tries)
        {
            FinishInput(ref lane);
            return;
        }

        lane.Replica = GetResults(lane)[.._capacity].IndexOf(Undecided);
        RestartDescent(ref lane);
    }

    /// <summary>Returns the position of the result that the lane is trying to fill.</summary>
    private readonly int GetResultPosition(in Lane lane) => _plan.FirstN ? lane.Count : lane.Replica;

    private readonly Span<int> GetResults(in Lane lane) => _results.Slice(lane.Input * _wanted, _wanted);

    private readonly Span<int> GetChosenBuckets(int laneIndex) => _chosenBuckets.Slice(laneIndex * _wanted, _wanted);
}
