using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Balancing;

/// <summary>Tracks how far each OSD is from its fair share of a pool's PGs, and moves one replica at a time.</summary>
/// <remarks>
/// An OSD's deviation is the number of PGs that it has, minus its fair share. A move lowers the deviation of its source
/// by 1 and raises that of its target by 1, so it helps only if the two are more than 1 apart. Moves change only this
/// object's copy of the pool's upmap entries; <see cref="GetChanges"/> returns the result. PGs are identified by their
/// seeds.
/// </remarks>
internal sealed class PoolBalancer
{
    private readonly OsdMap _map;
    private readonly Pool _pool;
    private readonly RuleTopology _topology;
    private readonly IReadOnlySet<OsdId> _excludedTargets;

    // The OSDs of all PGs are stored in one array, in which each PG has _maxSetSize slots. See GetMembers.
    private readonly int[] _members;
    private readonly int[] _memberCounts;
    private readonly int _maxSetSize;

    private readonly Dictionary<uint, List<UpmapPair>> _pairsByPg = [];
    private readonly SortedSet<uint> _changedPgs = [];
    private readonly Dictionary<int, SortedSet<uint>> _pgsByOsd = [];
    private readonly Dictionary<int, double> _deviationByOsd = [];

    // The emptiest OSD is first. OSDs with equal deviations are ordered by ID.
    private readonly SortedSet<(double Deviation, int Osd)> _osdsByDeviation = [];

    // No replica can be moved from these OSDs, so they are skipped until another move is made.
    private readonly HashSet<int> _unmovableOsds = [];

    public PoolBalancer(OsdMap map, Pool pool, RuleTopology topology, IReadOnlySet<OsdId> excludedTargets)
    {
        _map = map;
        _pool = pool;
        _topology = topology;
        _excludedTargets = excludedTargets;
        _maxSetSize = map.GetMaxSetSize(pool);
        _members = new int[pool.PgNum * _maxSetSize];
        _memberCounts = new int[pool.PgNum];
        foreach ((PgId pg, ImmutableArray<(OsdId From, OsdId To)> items) in map.PgUpmapItems)
        {
            if (pg.Pool == pool.Id)
            {
                LoadUpmapItems(pg, items);
            }
        }

        LoadMembers();
        ComputeDeviations();
    }

    /// <summary>The largest deviation of any OSD in either direction, in PGs.</summary>
    public double MaxDeviation =>
        _osdsByDeviation.Count == 0 ? 0 : Math.Max(_osdsByDeviation.Max.Deviation, -_osdsByDeviation.Min.Deviation);

    /// <summary>
    /// Moves one replica from a fuller OSD to an emptier one, if an OSD deviates more than allowed and a move would
    /// help. An OSD's deviation is its number of PGs minus its fair share.
    /// </summary>
    /// <returns>True if a replica was moved.</returns>
    public bool TryReduceDeviation(double maxDeviation)
    {
        // The OSDs are tried as sources, fullest first. If a move from one is not needed or would not help, the same is
        // true of all the emptier ones that follow it.
        foreach ((double deviation, int osd) in _osdsByDeviation.Reverse())
        {
            // A move is needed if this OSD is too full or the emptiest one is too empty. It is useless if they differ
            // by at most one PG, because it would not bring them closer.
            double lowestDeviation = _osdsByDeviation.Min.Deviation;
            bool isMoveNeeded = deviation > maxDeviation || lowestDeviation < -maxDeviation;
            if (!isMoveNeeded || IsMoveUseless(deviation, lowestDeviation))
            {
                return false;
            }

            if (TryMoveReplicaFrom(osd, deviation, maxDeviation))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Makes the best move from an OSD, and returns false if none is possible.</summary>
    private bool TryMoveReplicaFrom(int osd, double deviation, double maxDeviation)
    {
        // A failed search is not repeated for an OSD until some other move has changed the placement.
        if (_unmovableOsds.Contains(osd))
        {
            return false;
        }

        Move? move = FindBestMove(osd, deviation, maxDeviation);
        if (move is null)
        {
            _unmovableOsds.Add(osd);
            return false;
        }

        MoveReplica(move.Value.Seed, osd, move.Value.To);
        _unmovableOsds.Clear();
        return true;
    }

    /// <summary>
    /// Returns the PGs whose upmap entries have changed, each with all of its pairs. An empty list removes the entry.
    /// </summary>
    public IEnumerable<KeyValuePair<PgId, ImmutableArray<(OsdId From, OsdId To)>>> GetChanges() =>
        _changedPgs.Select(seed => KeyValuePair.Create(new PgId(_pool.Id, seed), GetUpmapItems(seed)));

    private static bool IsMoveUseless(double sourceDeviation, double targetDeviation) =>
        sourceDeviation - targetDeviation <= 1;

    private ImmutableArray<(OsdId From, OsdId To)> GetUpmapItems(uint seed)
    {
        if (!_pairsByPg.TryGetValue(seed, out List<UpmapPair>? pairs))
        {
            return [];
        }

        return [.. pairs.Select(pair => (new OsdId(pair.From), new OsdId(pair.To)))];
    }

    /// <summary>
    /// Loads a PG's upmap pairs, each of which replaces an OSD that CRUSH chose with another. Pairs that no longer have
    /// an effect are dropped, because a later move could otherwise reactivate them.
    /// </summary>
    private void LoadUpmapItems(PgId pg, ImmutableArray<(OsdId From, OsdId To)> items)
    {
        Span<int> buffer = stackalloc int[_maxSetSize];
        int count = _map.ComputeRawSet(_pool, pg, buffer);

        // The balancer leaves a PG alone if an administrator has set its entire OSD list (PgUpmap), or if its number
        // within the pool (Seed) shows that it does not exist.
        bool isPinnedByAdministrator = _map.PgUpmap.ContainsKey(pg);
        if (isPinnedByAdministrator || pg.Seed >= _pool.PgNum)
        {
            return;
        }

        List<UpmapPair> effectivePairs = ApplyPairs(items, members: buffer[..count]);
        if (effectivePairs.Count > 0)
        {
            _pairsByPg.Add(pg.Seed, effectivePairs);
        }

        // Some pairs were dropped, so the entry in the map has to be updated even if no replica of this PG moves.
        if (effectivePairs.Count < items.Length)
        {
            _changedPgs.Add(pg.Seed);
        }
    }

    /// <summary>
    /// Applies upmap pairs to the OSDs of a PG, in place and in order. A pair has no effect if its source is not a
    /// member, or if its target is out or already a member.
    /// </summary>
    /// <returns>The pairs that had an effect.</returns>
    private List<UpmapPair> ApplyPairs(ImmutableArray<(OsdId From, OsdId To)> items, Span<int> members)
    {
        List<UpmapPair> effectivePairs = [];
        foreach ((OsdId from, OsdId to) in items)
        {
            int position = members.IndexOf(from.Value);
            bool hasEffect = position >= 0 && _map.GetOsd(to) is { In: true } && !members.Contains(to.Value);
            if (hasEffect)
            {
                members[position] = to.Value;
                effectivePairs.Add(new UpmapPair(from.Value, to.Value));
            }
        }

        return effectivePairs;
    }

    /// <summary>Records the OSDs of each PG, and the PGs of each OSD.</summary>
    private void LoadMembers()
    {
        PoolMapping mapping = PoolMapping.ComputeRaw(_map, _pool.Id);
        for (uint seed = 0; seed < _pool.PgNum; seed++)
        {
            ReadOnlySpan<int> upSet = mapping.GetUpSet(seed);
            upSet.CopyTo(_members.AsSpan((int)seed * _maxSetSize));
            _memberCounts[seed] = upSet.Length;
            foreach (int osd in upSet)
            {
                if (osd != CrushMap.NoItem)
                {
                    GetPgs(osd).Add(seed);
                }
            }
        }
    }

    private void ComputeDeviations()
    {
        SortedDictionary<int, double> weights = _topology.GetWeights();
        double totalWeight = weights.Values.Sum();
        double totalReplicas = _pgsByOsd.Values.Sum(pgs => pgs.Count);
        foreach ((int osd, double weight) in weights)
        {
            double fairShare = totalReplicas * weight / totalWeight;
            double deviation = GetPgs(osd).Count - fairShare;
            _deviationByOsd.Add(osd, deviation);
            _osdsByDeviation.Add((deviation, osd));
        }
    }

    /// <summary>
    /// Finds the best move from an OSD. An overfull OSD may give a replica to any emptier OSD, and any other OSD only
    /// to an underfull one.
    /// </summary>
    /// <returns>The move, or null if none is possible.</returns>
    private Move? FindBestMove(int from, double sourceDeviation, double maxDeviation)
    {
        bool isSourceOverfull = sourceDeviation > maxDeviation;
        double exclusiveDeviationLimit = isSourceOverfull ? double.MaxValue : -maxDeviation;
        return FindMoveToEmptiestOsd(from, sourceDeviation, exclusiveDeviationLimit);
    }

    /// <summary>
    /// Tries each PG of an OSD, and returns the move with the emptiest target, or null if no target's deviation (its
    /// number of PGs minus its fair share) is below the limit.
    /// </summary>
    private Move? FindMoveToEmptiestOsd(int from, double sourceDeviation, double exclusiveDeviationLimit)
    {
        Move? best = null;
        foreach (uint seed in GetPgs(from))
        {
            // The target must be strictly below the limit, and more than one PG below the source's deviation.
            int? to = FindEmptiestTarget(seed, from, sourceDeviation, exclusiveDeviationLimit);
            if (to is not null)
            {
                best = new Move(seed, to.Value);

                // Lowering the limit makes each later hit better than this one, so the last hit is the best.
                exclusiveDeviationLimit = _deviationByOsd[to.Value];
            }

            // No move is better than one to the emptiest OSD.
            if (best?.To == _osdsByDeviation.Min.Osd)
            {
                break;
            }
        }

        return best;
    }

    /// <summary>
    /// Returns the emptiest OSD to which a PG's replica can usefully move, or null if there is none whose deviation is
    /// below <paramref name="exclusiveDeviationLimit"/>.
    /// </summary>
    private int? FindEmptiestTarget(uint seed, int from, double sourceDeviation, double exclusiveDeviationLimit)
    {
        foreach ((double targetDeviation, int to) in _osdsByDeviation)
        {
            // The OSDs are sorted emptiest first, so if this one is too full, the rest are too.
            if (targetDeviation >= exclusiveDeviationLimit || IsMoveUseless(sourceDeviation, targetDeviation))
            {
                return null;
            }

            if (CanMove(seed, from, to))
            {
                return to;
            }
        }

        return null;
    }

    /// <summary>Whether a PG's replica is allowed to move from one OSD to another.</summary>
    private bool CanMove(uint seed, int from, int to)
    {
        OsdId target = new(to);
        if (!_map.IsUp(target) || _excludedTargets.Contains(target))
        {
            return false;
        }

        // A pg_upmap entry for the entire PG was set by an administrator, so the balancer leaves that PG alone.
        if (_map.PgUpmap.ContainsKey(new PgId(_pool.Id, seed)))
        {
            return false;
        }

        return !IsReplacedByOtherOsd(seed, from, to) && _topology.CanReplace(GetMembers(seed), from, to);
    }

    /// <summary>
    /// Whether an upmap pair of the PG has replaced <paramref name="to"/> with an OSD other than
    /// <paramref name="from"/>. A replaced OSD can only be added back by undoing its pair.
    /// </summary>
    private bool IsReplacedByOtherOsd(uint seed, int from, int to)
    {
        List<UpmapPair>? pairs = _pairsByPg.GetValueOrDefault(seed);
        return pairs is not null && pairs.Any(pair => pair.From == to && pair.To != from);
    }

    private void MoveReplica(uint seed, int from, int to)
    {
        Span<int> members = GetMembers(seed);
        members[members.IndexOf(from)] = to;
        UpdatePairs(seed, from, to);
        _changedPgs.Add(seed);

        GetPgs(from).Remove(seed);
        GetPgs(to).Add(seed);
        AdjustDeviation(from, -1);
        AdjustDeviation(to, 1);
    }

    /// <summary>
    /// Records that a replica of the PG with the number <paramref name="seed"/> moves between two OSDs. Moves are
    /// stored as upmap pairs, which override the computed (CRUSH) placement.
    /// </summary>
    private void UpdatePairs(uint seed, int from, int to)
    {
        if (!_pairsByPg.TryGetValue(seed, out List<UpmapPair>? pairs))
        {
            pairs = [];
            _pairsByPg.Add(seed, pairs);
        }

        // A pair's From is the OSD that CRUSH chose, and its To is where the replica is now.
        int index = pairs.FindIndex(pair => pair.To == from);
        if (index < 0)
        {
            // The replica leaves the OSD that CRUSH chose.
            pairs.Add(new UpmapPair(from, to));
        }
        else if (pairs[index].From == to)
        {
            // The replica returns to the OSD that CRUSH chose.
            pairs.RemoveAt(index);
        }
        else
        {
            // The replica has been moved before, so the existing pair gets a new target.
            pairs[index] = pairs[index] with { To = to };
        }

        if (pairs.Count == 0)
        {
            _pairsByPg.Remove(seed);
        }
    }

    private void AdjustDeviation(int osd, double change)
    {
        double oldDeviation = _deviationByOsd[osd];
        double newDeviation = oldDeviation + change;
        _osdsByDeviation.Remove((oldDeviation, osd));
        _deviationByOsd[osd] = newDeviation;
        _osdsByDeviation.Add((newDeviation, osd));
    }

    private Span<int> GetMembers(uint seed) => _members.AsSpan((int)seed * _maxSetSize, _memberCounts[seed]);

    private SortedSet<uint> GetPgs(int osd)
    {
        if (!_pgsByOsd.TryGetValue(osd, out SortedSet<uint>? pgs))
        {
            pgs = [];
            _pgsByOsd.Add(osd, pgs);
        }

        return pgs;
    }

    /// <summary>One pair of an upmap entry: the OSD that CRUSH chose, and the OSD that replaces it.</summary>
    private readonly record struct UpmapPair(int From, int To);

    /// <summary>The PG whose replica moves, and the OSD that receives it.</summary>
    private readonly record struct Move(uint Seed, int To);
}
