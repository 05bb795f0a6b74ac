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

    private readonly FlatBucketTable _buckets;
    private readonly BatchPlan _plan;
    private readonly BatchTables _tables;
    private readonly ReadOnlySpan<uint> _inputs;
    private readonly int _wanted;
    private readonly int _numRep;
    private readonly int _capacity;
    private readonly Span<int> _results;
    private readonly Span<int> _counts;
    private readonly ReadOnlySpan<uint> _reweights;

    // The buckets that each lane has chosen so far. The results hold the devices below them.
    private readonly Span<int> _hosts;
    private int _nextInput;
    private int _active;

    public BatchMapper(
        FlatBucketTable buckets,
        BatchPlan plan,
        BatchTables tables,
        ReadOnlySpan<uint> inputs,
        int wanted,
        Span<int> results,
        Span<int> counts,
        ReadOnlySpan<uint> reweights,
        Span<int> hosts
    )
    {
        _buckets = buckets;
        _plan = plan;
        _tables = tables;
        _inputs = inputs;
        _wanted = wanted;
        _numRep = plan.Count > 0 ? plan.Count : plan.Count + wanted;
        _capacity = plan.FirstN ? wanted : Math.Min(_numRep, wanted);
        _results = results;
        _counts = counts;
        _reweights = reweights;
        _hosts = hosts;
    }

    [SkipLocalsInit]
    public void Execute()
    {
        if (_numRep <= 0)
        {
            _counts.Clear();
            return;
        }

        Span<Lane> lanes = stackalloc Lane[Straw2Batch.Width];
        foreach (ref Lane lane in lanes)
        {
            StartNextInput(ref lane);
        }

        Straw2Batch block = default;
        while (_active > 0)
        {
            int maxSize = LoadStraw2Batch(lanes, ref block);
            if (maxSize > 0)
            {
                Straw2Kernel.Run(ref block, maxSize, _tables.Ids, _tables.Reciprocals);
            }

            for (int i = 0; i < lanes.Length; i++)
            {
                ref Lane lane = ref lanes[i];
                if (lane.Input < 0)
                {
                    continue;
                }

                if (block.Size[i] == 0)
                {
                    HandleRejection(ref lane);
                    continue;
                }

                int index = block.IdOffset[i] + block.Best[i];
                if (!Straw2Kernel.HasClearWinner(block.BestDraw[i], block.SecondDraw[i]))
                {
                    index = _buckets.ChooseStraw2(
                        _buckets.Nodes[lane.Node],
                        lane.X,
                        lane.R,
                        _tables.Ids,
                        _tables.Weights[Math.Min(lane.Position, _tables.Weights.Length - 1)]
                    );
                }

                Advance(ref lane, i, index);
            }
        }
    }

    private readonly int LoadStraw2Batch(ReadOnlySpan<Lane> lanes, ref Straw2Batch block)
    {
        int maxSize = 0;
        for (int i = 0; i < lanes.Length; i++)
        {
            ref readonly Lane lane = ref lanes[i];
            ref readonly CrushNode node = ref _buckets.Nodes[lane.Node];
            block.X[i] = lane.X;
            block.R[i] = (uint)lane.R;

            // An empty bucket has no item to gather, so use a dummy index. The result is ignored.
            block.IdOffset[i] = node.Size > 0 ? node.Offset : 1;
            block.WeightOffset[i] =
                block.IdOffset[i] + (Math.Min(lane.Position, _tables.Weights.Length - 1) * _tables.Stride);
            block.Size[i] = node.Size;
            maxSize = Math.Max(maxSize, node.Size);
        }

        return maxSize;
    }

    private void StartNextInput(ref Lane lane)
    {
        lane = default;
        if (_nextInput == _inputs.Length)
        {
            lane.Input = -1;
            lane.Node = _plan.Start;
            return;
        }

        _active++;
        lane.Input = _nextInput++;
        lane.X = _inputs[lane.Input];
        lane.Count = _plan.FirstN ? 0 : _capacity;
        if (!_plan.FirstN)
        {
            _results.Slice(lane.Input * _wanted, _capacity).Fill(Undecided);
        }

        RestartDescent(ref lane);
    }

    private void FinishInput(ref Lane lane)
    {
        _active--;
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

    // Starts a new descent from the top, for the lane's replica and number of failures.
    private readonly void RestartDescent(ref Lane lane)
    {
        lane.InLeaf = false;
        lane.Node = _plan.Start;
        lane.R = _plan.FirstN ? lane.Replica + lane.Failures : lane.Replica + (_numRep * lane.Failures);
        lane.Position = _plan.FirstN ? lane.Count : 0;
    }

    private void Advance(ref Lane lane, int laneIndex, int index)
    {
        int item = _buckets.Items[index];
        int child = _buckets.Children[index];
        int type = lane.InLeaf ? 0 : _plan.Type;
        if (child >= 0 ? _buckets.Nodes[child].Type != type : type != 0)
        {
            if (child >= 0)
            {
                lane.Node = child;
            }
            else
            {
                SkipReplica(ref lane); // A device above the requested level.
            }

            return;
        }

        if (lane.InLeaf)
        {
            if (IsOut(lane.X, item) || (_plan.FirstN && GetResults(lane)[..lane.Count].Contains(item)))
            {
                HandleRejection(ref lane);
            }
            else
            {
                GetChosenBuckets(laneIndex)[_plan.FirstN ? lane.Count : lane.Replica] = lane.Candidate;
                AcceptItem(ref lane, item);
            }

            return;
        }

        if (HasCollision(lane, laneIndex, item))
        {
            HandleRejection(ref lane);
        }
        else if (_plan.ToLeaf)
        {
            BeginLeafSearch(ref lane, item, child);
        }
        else if (type == 0 && IsOut(lane.X, item))
        {
            HandleRejection(ref lane);
        }
        else
        {
            AcceptItem(ref lane, item);
        }
    }

    private readonly bool HasCollision(in Lane lane, int laneIndex, int item)
    {
        if (_plan.FirstN)
        {
            return (_plan.ToLeaf ? GetChosenBuckets(laneIndex) : GetResults(lane))[..lane.Count].Contains(item);
        }

        if (!_plan.ToLeaf)
        {
            return GetResults(lane)[.._capacity].Contains(item);
        }

        ReadOnlySpan<int> hosts = GetChosenBuckets(laneIndex)[.._capacity];
        ReadOnlySpan<int> results = GetResults(lane);
        for (int i = 0; i < hosts.Length; i++)
        {
            if (hosts[i] == item && results[i] < Undecided)
            {
                return true;
            }
        }

        return false;
    }

    private readonly void BeginLeafSearch(ref Lane lane, int item, int child)
    {
        lane.InLeaf = true;
        lane.Candidate = item;
        lane.LeafStart = child;
        lane.LeafFailures = 0;
        lane.OuterR = lane.R;
        lane.Position = _plan.FirstN ? lane.Count : lane.Replica;
        DescendToLeaf(ref lane);
    }

    private readonly void DescendToLeaf(ref Lane lane)
    {
        lane.Node = lane.LeafStart;
        if (_plan.FirstN)
        {
            int passedDown = _plan.VaryR > 0 ? lane.OuterR >> (_plan.VaryR - 1) : 0;
            lane.R = (_plan.Stable ? 0 : lane.Count) + passedDown + lane.LeafFailures;
        }
        else
        {
            lane.R = lane.Replica + lane.OuterR + (_numRep * lane.LeafFailures);
        }
    }

    private void HandleRejection(ref Lane lane)
    {
        if (lane.InLeaf && ++lane.LeafFailures < _plan.LeafTries)
        {
            DescendToLeaf(ref lane);
            return;
        }

        if (!_plan.FirstN)
        {
            MoveToNextPosition(ref lane);
        }
        else if (++lane.Failures < _plan.Tries)
        {
            RestartDescent(ref lane);
        }
        else
        {
            MoveToNextReplica(ref lane);
        }
    }

    // This replica cannot be placed in any attempt.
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
            GetResults(lane)[lane.Count++] = item;
            MoveToNextReplica(ref lane);
        }
        else
        {
            GetResults(lane)[lane.Replica] = item;
            lane.Count--;
            MoveToNextPosition(ref lane);
        }
    }

    private void MoveToNextReplica(ref Lane lane)
    {
        lane.Replica++;
        lane.Failures = 0;
        if (lane.Replica >= _numRep || lane.Count == _capacity)
        {
            FinishInput(ref lane);
        }
        else
        {
            RestartDescent(ref lane);
        }
    }

    // Moves to the next undecided position, in this round or the next.
    private void MoveToNextPosition(ref Lane lane)
    {
        if (lane.Count > 0)
        {
            ReadOnlySpan<int> positions = GetResults(lane)[.._capacity];
            int next = positions[(lane.Replica + 1)..].IndexOf(Undecided);
            if (next >= 0)
            {
                lane.Replica += 1 + next;
                RestartDescent(ref lane);
                return;
            }

            if (++lane.Failures < _plan.Tries)
            {
                lane.Replica = positions.IndexOf(Undecided);
                RestartDescent(ref lane);
                return;
            }
        }

        FinishInput(ref lane);
    }

    private readonly bool IsOut(uint x, int device)
    {
        if ((uint)device >= (uint)_reweights.Length)
        {
            return true;
        }

        uint weight = _reweights[device];
        return weight < 0x10000 && (weight == 0 || (CrushHash.Hash(x, (uint)device) & 0xffff) >= weight);
    }

    private readonly Span<int> GetResults(in Lane lane) => _results.Slice(lane.Input * _wanted, _wanted);

    private readonly Span<int> GetChosenBuckets(int laneIndex) => _hosts.Slice(laneIndex * _wanted, _wanted);
}
