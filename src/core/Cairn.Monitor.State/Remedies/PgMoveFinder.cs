using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Remedies;

/// <summary>
/// Finds single replicas whose move relieves a lack of space where the balancer does not help. The balancer counts PGs
/// instead of bytes, tolerates one PG too many, and does not run while a PG waits for space.
/// </summary>
internal sealed class PgMoveFinder
{
    /// <summary>Each PG that is examined is mapped with CRUSH, under the lock of the statistics.</summary>
    private const int MaxBlockedPgs = 50;

    /// <summary>Each move changes which others are best, so only a few are listed at a time.</summary>
    private const int MaxMoves = 3;

    /// <summary>The number of OSDs, fullest first, from which a move is sought if no PG is blocked.</summary>
    private const int MaxSources = 3;

    /// <summary>A move is worth a command only if it frees this fraction of an OSD.</summary>
    private const double MinGain = 0.02;

    private readonly HealthInput _input;
    private readonly OsdMap _map;
    private readonly Dictionary<int, RuleTopology> _topologyByRule = [];
    private readonly Dictionary<long, Dictionary<OsdId, double>> _excessPgsByPool = [];

    /// <summary>The OSDs that are up and in, and have reported their capacity.</summary>
    private readonly Dictionary<OsdId, OsdSpace> _osds = [];

    private PgMoveFinder(HealthInput input)
    {
        _input = input;
        _map = input.Map;
        foreach (OsdStat stat in input.GetUpOsdStats().Where(static stat => stat.CapacityBytes > 0))
        {
            OsdId osd = new(stat.Osd);
            if (_map.GetOsd(osd)!.In)
            {
                _osds.Add(osd, new OsdSpace(osd, stat));
            }
        }

        foreach (PgView view in input.Pgs.Where(static view => view.States.HasFlag(PgStates.Remapped)))
        {
            foreach (OsdSpace target in ListUpOsds(view).Where(osd => IsBackfillTarget(view, osd.Id)))
            {
                target.IncomingBytes += GetReplicaBytes(view);
            }
        }
    }

    public static PgMove[] Find(HealthInput input)
    {
        PgMoveFinder finder = new(input);

        // The usage of the OSDs is final only when no data is moving.
        bool isSettled = input.Pgs.All(IsAtRest);
        return isSettled ? [.. finder.RelieveFullestOsds().Take(1)] : [.. finder.RedirectBlockedPgs().Take(MaxMoves)];
    }

    /// <summary>A PG whose OSD is down but not out is at rest too. That mark-out may be waiting for space.</summary>
    private static bool IsAtRest(PgView view)
    {
        const PgStates LacksOsd = PgStates.Active | PgStates.Undersized | PgStates.Degraded;
        return view.States.HasFlag(PgStates.Clean) || (view.States | PgStates.Degraded) == LacksOsd;
    }

    /// <summary>Finds other OSDs for the PGs that are waiting for a full one.</summary>
    private IEnumerable<PgMove> RedirectBlockedPgs()
    {
        const PgStates TooFull = PgStates.BackfillTooFull | PgStates.RecoveryTooFull;
        IEnumerable<PgView> blocked = _input.Pgs.Where(static view => (view.States & TooFull) != PgStates.None);
        foreach (PgView view in blocked.Take(MaxBlockedPgs))
        {
            foreach (OsdSpace source in ListUpOsds(view).Where(osd => IsBlocking(view, osd)))
            {
                OsdSpace? target = ListTargets(view, source).FirstOrDefault();
                if (target is not null)
                {
                    // All moves may be carried out, so the next ones must allow for this one. A second move of the same
                    // PG could choose the same failure domain.
                    target.IncomingBytes += GetReplicaBytes(view);
                    yield return new PgMove(view.Pg, source.Id, target.Id);
                    break;
                }
            }
        }
    }

    private bool IsBlocking(PgView view, OsdSpace osd)
    {
        if (IsBackfillTarget(view, osd.Id))
        {
            return osd.Stat.Full || osd.Utilization >= _map.BackfillfullRatio;
        }

        // An OSD with two shards counts as complete if either of them is.
        bool hasSeveralShards = view.Mapping.Acting.Count(member => member == osd.Id) > 1;
        return osd.Stat.Full && (hasSeveralShards || !view.CompleteReplicas.Contains(osd.Id));
    }

    /// <summary>Finds the moves after which both OSDs are emptier than the source is now.</summary>
    private IEnumerable<PgMove> RelieveFullestOsds()
    {
        foreach (OsdSpace source in _osds.Values.OrderByDescending(static osd => osd.Utilization).Take(MaxSources))
        {
            IEnumerable<PgView> largePgs = _input
                .Pgs.Where(view => view.Mapping.Up.Contains(source.Id))
                .Where(view => GetReplicaBytes(view) >= MinGain * source.Stat.CapacityBytes);
            foreach (PgView view in largePgs.OrderByDescending(GetReplicaBytes))
            {
                OsdSpace? target = FindEmptierTarget(view, source);
                if (target is not null)
                {
                    yield return new PgMove(view.Pg, source.Id, target.Id);
                }
            }
        }
    }

    /// <summary>The balancer would undo a move that leaves either OSD more than one PG away from its share.</summary>
    private OsdSpace? FindEmptierTarget(PgView view, OsdSpace source)
    {
        Dictionary<OsdId, double> excessPgs = GetExcessPgs(_map.Pools[view.Pg.Pool]);
        if (excessPgs.GetValueOrDefault(source.Id) < 0)
        {
            return null;
        }

        double limit = source.Utilization - MinGain;
        return ListTargets(view, source)
            .TakeWhile(target => target.EstimateUtilization(GetReplicaBytes(view)) <= limit)
            .FirstOrDefault(target => excessPgs.GetValueOrDefault(target.Id) <= 0);
    }

    /// <summary>Returns by how many PGs each OSD exceeds its share of a pool.</summary>
    private Dictionary<OsdId, double> GetExcessPgs(Pool pool)
    {
        if (_excessPgsByPool.TryGetValue(pool.Id, out Dictionary<OsdId, double>? cached))
        {
            return cached;
        }

        Dictionary<OsdId, double> excessPgs = _input
            .Pgs.Where(view => view.Pg.Pool == pool.Id)
            .SelectMany(static view => view.Mapping.Up)
            .CountBy(static osd => osd)
            .ToDictionary(static count => count.Key, static count => (double)count.Value);

        SortedDictionary<int, double> weights = GetTopology(pool).GetWeights();
        double totalWeight = weights.Values.Sum();
        foreach ((int id, double weight) in weights)
        {
            OsdId osd = new(id);
            double share = pool.PgNum * pool.Size * weight / totalWeight;
            excessPgs[osd] = excessPgs.GetValueOrDefault(osd) - share;
        }

        _excessPgsByPool.Add(pool.Id, excessPgs);
        return excessPgs;
    }

    /// <summary>Lists the OSDs that may take a replica and have room for it, emptiest first.</summary>
    private IEnumerable<OsdSpace> ListTargets(PgView view, OsdSpace source)
    {
        double bytes = GetReplicaBytes(view);
        PgMover mover = new(_map, view.Pg, GetTopology(_map.Pools[view.Pg.Pool]));
        return _osds
            .Values.Where(osd => osd.EstimateUtilization(bytes) < _map.BackfillfullRatio)
            .OrderBy(osd => osd.EstimateUtilization(bytes))
            .Where(osd => mover.GetRefusalReason(source.Id, osd.Id) is null);
    }

    private IEnumerable<OsdSpace> ListUpOsds(PgView view) =>
        view.Mapping.Up.Where(_osds.ContainsKey).Select(osd => _osds[osd]);

    /// <summary>Whether a member of the up set does not serve its replica or shard yet.</summary>
    private bool IsBackfillTarget(PgView view, OsdId osd)
    {
        if (_map.Pools[view.Pg.Pool].Type == PoolType.Replicated)
        {
            return !view.Mapping.Acting.Contains(osd);
        }

        int shard = view.Mapping.Up.IndexOf(osd);
        return shard >= view.Mapping.Acting.Length || view.Mapping.Acting[shard] != osd;
    }

    private double GetReplicaBytes(PgView view)
    {
        ulong pgBytes = view.Stat?.Bytes ?? 0;
        return pgBytes / Math.Max(1.0, _map.Pools[view.Pg.Pool].DataShards);
    }

    private RuleTopology GetTopology(Pool pool)
    {
        if (!_topologyByRule.TryGetValue(pool.CrushRule, out RuleTopology? topology))
        {
            topology = RuleTopology.ForPool(_map, pool);
            _topologyByRule.Add(pool.CrushRule, topology);
        }

        return topology;
    }

    private sealed record OsdSpace(OsdId Id, OsdStat Stat)
    {
        /// <summary>The size of the replicas that are being backfilled to the OSD, or are waiting for that.</summary>
        public double IncomingBytes { get; set; }

        public double Utilization => OsdHealth.GetUsedRatio(Stat);

        public double EstimateUtilization(double addedBytes) =>
            Utilization + ((IncomingBytes + addedBytes) / Stat.CapacityBytes);
    }
}

/// <summary>The move of one replica or shard of a PG.</summary>
internal sealed record PgMove(PgId Pg, OsdId From, OsdId To);
