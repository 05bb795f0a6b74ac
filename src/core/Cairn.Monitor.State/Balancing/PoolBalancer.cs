using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Balancing;

/// <summary>Tracks how far each OSD is from its fair share of a pool's PGs, and moves one replica at a time.</summary>
internal sealed class PoolBalancer
{
    private readonly OsdMap _map;
    private readonly Pool _pool;
    private readonly RuleTopology _topology;
    private readonly int[] _members;
    private readonly int[] _memberCounts;
    private readonly int _maxSetSize;
    private readonly Dictionary<uint, List<(int From, int To)>> _items = [];
    private readonly SortedSet<uint> _changed = [];
    private readonly Dictionary<int, SortedSet<uint>> _pgsByOsd = [];
    private readonly Dictionary<int, double> _deviation = [];
    private readonly SortedSet<(double Deviation, int Osd)> _order = [];

    // OSDs from which no replica can be moved. They are skipped until another move is made.
    private readonly HashSet<int> _unmovableOsds = [];

    public PoolBalancer(OsdMap map, Pool pool, RuleTopology topology)
    {
        _map = map;
        _pool = pool;
        _topology = topology;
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

        CountPgs();
        ComputeDeviations();
    }

    public double MaxDeviation => _order.Count == 0 ? 0 : Math.Max(_order.Max.Deviation, -_order.Min.Deviation);

    /// <summary>Performs the best available move, if an OSD deviates more than allowed and a move would help.</summary>
    public bool TryReduceDeviation(double maxDeviation)
    {
        foreach ((double deviation, int osd) in _order.Reverse())
        {
            bool needed = deviation > maxDeviation || _order.Min.Deviation < -maxDeviation;
            if (!needed || deviation - _order.Min.Deviation <= 1)
            {
                return false;
            }

            if (!_unmovableOsds.Contains(osd) && TryMoveFrom(osd, deviation, maxDeviation))
            {
                _unmovableOsds.Clear();
                return true;
            }

            _unmovableOsds.Add(osd);
        }

        return false;
    }

    public IEnumerable<KeyValuePair<PgId, ImmutableArray<(OsdId From, OsdId To)>>> GetChanges() =>
        _changed.Select(seed =>
            KeyValuePair.Create(
                new PgId(_pool.Id, seed),
                _items.TryGetValue(seed, out var items)
                    ? items.Select(i => (new OsdId(i.From), new OsdId(i.To))).ToImmutableArray()
                    : []
            )
        );

    // Drops pairs that have no effect: CRUSH no longer picks their source, or their target is out or already a member.
    // A later move could otherwise reactivate them.
    private void LoadUpmapItems(PgId pg, ImmutableArray<(OsdId From, OsdId To)> items)
    {
        Span<int> raw = stackalloc int[_maxSetSize];
        int count = _map.ComputeRawSet(_pool, pg, raw);
        if (_map.PgUpmap.ContainsKey(pg) || pg.Seed >= _pool.PgNum)
        {
            return;
        }

        var effective = new List<(int From, int To)>();
        foreach ((OsdId from, OsdId to) in items)
        {
            int at = raw[..count].IndexOf(from.Value);
            if (at >= 0 && _map.GetOsd(to) is { In: true } && !raw[..count].Contains(to.Value))
            {
                raw[at] = to.Value;
                effective.Add((from.Value, to.Value));
            }
        }

        if (effective.Count > 0)
        {
            _items.Add(pg.Seed, effective);
        }

        if (effective.Count < items.Length)
        {
            _changed.Add(pg.Seed);
        }
    }

    private void CountPgs()
    {
        PoolMapping mapping = PoolMapping.ComputeRaw(_map, _pool.Id);
        for (uint seed = 0; seed < _pool.PgNum; seed++)
        {
            ReadOnlySpan<int> set = mapping.GetUpSet(seed);
            set.CopyTo(_members.AsSpan((int)seed * _maxSetSize));
            _memberCounts[seed] = set.Length;
            foreach (int osd in set)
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
        double total = weights.Values.Sum();
        double replicas = _pgsByOsd.Values.Sum(p => p.Count);
        foreach ((int osd, double weight) in weights)
        {
            double deviation = GetPgs(osd).Count - (replicas * weight / total);
            _deviation.Add(osd, deviation);
            _order.Add((deviation, osd));
        }
    }

    // Moves one replica from an OSD to the emptiest OSD that can accept it. If the source is not overfull, only
    // underfull targets qualify.
    private bool TryMoveFrom(int from, double deviation, double maxDeviation)
    {
        bool tooFull = deviation > maxDeviation;
        (double Deviation, uint Seed, int To) best = (double.MaxValue, 0, -1);
        foreach (uint seed in GetPgs(from))
        {
            foreach ((double targetDeviation, int to) in _order)
            {
                if (
                    deviation - targetDeviation <= 1
                    || targetDeviation >= best.Deviation
                    || (!tooFull && targetDeviation >= -maxDeviation)
                )
                {
                    break;
                }

                if (CanMove(seed, from, to))
                {
                    best = (targetDeviation, seed, to);
                    break;
                }
            }

            if (best.To == _order.Min.Osd)
            {
                break;
            }
        }

        if (best.To < 0)
        {
            return false;
        }

        MoveReplica(best.Seed, from, best.To);
        return true;
    }

    private bool CanMove(uint seed, int from, int to)
    {
        // A pg_upmap entry for the entire PG was set by an administrator, so leave it alone.
        if (!_map.IsUp(new OsdId(to)) || _map.PgUpmap.ContainsKey(new PgId(_pool.Id, seed)))
        {
            return false;
        }

        // An OSD that is already the source of one of this PG's pairs can only be added back by undoing that pair.
        if (_items.TryGetValue(seed, out var items) && items.Any(i => i.From == to && i.To != from))
        {
            return false;
        }

        return _topology.CanReplace(GetMembers(seed), from, to);
    }

    private void MoveReplica(uint seed, int from, int to)
    {
        Span<int> members = GetMembers(seed);
        members[members.IndexOf(from)] = to;
        if (!_items.TryGetValue(seed, out var items))
        {
            _items.Add(seed, items = []);
        }

        int pair = items.FindIndex(i => i.To == from);
        if (pair < 0)
        {
            items.Add((from, to));
        }
        else if (items[pair].From == to)
        {
            items.RemoveAt(pair);
        }
        else
        {
            items[pair] = (items[pair].From, to);
        }

        if (items.Count == 0)
        {
            _items.Remove(seed);
        }

        _changed.Add(seed);
        GetPgs(from).Remove(seed);
        GetPgs(to).Add(seed);
        AdjustDeviation(from, -1);
        AdjustDeviation(to, 1);
    }

    private void AdjustDeviation(int osd, double by)
    {
        double old = _deviation[osd];
        _order.Remove((old, osd));
        _deviation[osd] = old + by;
        _order.Add((old + by, osd));
    }

    private Span<int> GetMembers(uint seed) => _members.AsSpan((int)seed * _maxSetSize, _memberCounts[seed]);

    private SortedSet<uint> GetPgs(int osd)
    {
        if (!_pgsByOsd.TryGetValue(osd, out SortedSet<uint>? pgs))
        {
            _pgsByOsd.Add(osd, pgs = []);
        }

        return pgs;
    }
}
