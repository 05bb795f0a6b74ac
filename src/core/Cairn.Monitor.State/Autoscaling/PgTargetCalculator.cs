using System.Globalization;
using System.Numerics;
using Cairn.Maps;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Autoscaling;

/// <summary>
/// Distributes the OSDs' PG budget among the pools, in proportion to the data that each pool stores on those OSDs. A
/// pool's target is a power of two, because only then are its PGs equal in size. Everything is rounded down: PGs cannot
/// be merged, so a count that is too high would be permanent.
/// </summary>
internal sealed class PgTargetCalculator
{
    /// <summary>
    /// The minimum size that an object counts as. Recovery and scrub have a per-object cost, even for small objects and
    /// those with only omap keys.
    /// </summary>
    private const double MinObjectBytes = 16 << 10;

    private readonly OsdMap _map;
    private readonly AutoscaleOptions _options;
    private readonly int[] _pgsPerOsd;
    private readonly double[] _bytesPerOsd;
    private readonly Dictionary<long, PoolUsage> _usageByPool = [];
    private readonly Dictionary<int, IReadOnlyDictionary<int, double>> _weightsByRule = [];

    public PgTargetCalculator(OsdMap map, IReadOnlyList<PgView> pgs, AutoscaleOptions options)
    {
        _map = map;
        _options = options;
        _pgsPerOsd = new int[map.Osds.Length];
        _bytesPerOsd = new double[map.Osds.Length];
        foreach (PgView view in pgs)
        {
            AddUsage(view);
        }
    }

    public ulong GetStoredBytes(Pool pool) => _usageByPool.GetValueOrDefault(pool.Id).StoredBytes;

    /// <summary>Returns the pool's target PG count, and the reason why it is not higher.</summary>
    public (uint Target, string Reason) GetTargetPgNum(Pool pool)
    {
        IReadOnlyDictionary<int, double> weights = GetOsdWeights(pool);
        if (weights.Count == 0)
        {
            return (pool.PgNum, "the pool's CRUSH rule selects no OSDs");
        }

        (uint target, string reason) = GetTargetForStoredData(pool, weights);

        // PGs cannot be merged, so a pool that is between two powers of two can only continue to the higher one.
        if (target < pool.PgNum && !BitOperations.IsPow2(pool.PgNum))
        {
            target = BitOperations.RoundUpToPowerOf2(pool.PgNum);
            reason = "pg_num is rounded to a power of two so that PGs are equal in size";
        }

        return ReduceUntilNoOverload(pool, weights, target, reason);
    }

    /// <summary>
    /// Halves a target, which keeps it a power of two, until it overloads no OSD, but not below the current PG count.
    /// If it is halved, the overload becomes the reason why it is not higher.
    /// </summary>
    private (uint Target, string Reason) ReduceUntilNoOverload(
        Pool pool,
        IReadOnlyDictionary<int, double> weights,
        uint target,
        string reason
    )
    {
        while (target > pool.PgNum)
        {
            string? overloadReason = GetOverloadReason(pool, target, weights);
            if (overloadReason is null)
            {
                break;
            }

            target /= 2;
            reason = overloadReason;
        }

        return (Math.Max(target, pool.PgNum), reason);
    }

    /// <summary>Adds a PG to the totals of its pool and of the OSDs in its up set.</summary>
    private void AddUsage(PgView view)
    {
        ulong storedBytes = view.Stat?.Bytes ?? 0;
        ulong objects = view.Stat?.Objects ?? 0;
        double countedBytes = Math.Max(storedBytes, objects * MinObjectBytes);

        long poolId = view.Pg.Pool;
        PoolUsage usage = _usageByPool.GetValueOrDefault(poolId);
        _usageByPool[poolId] = new PoolUsage(usage.StoredBytes + storedBytes, usage.CountedBytes + countedBytes);

        foreach (OsdId osd in view.Mapping.Up)
        {
            if (_map.GetOsd(osd) is not null)
            {
                _pgsPerOsd[osd.Value]++;
                _bytesPerOsd[osd.Value] += countedBytes / Math.Max(1, _map.Pools[poolId].DataShards);
            }
        }
    }

    /// <summary>Returns the weights of the OSDs that the pool's CRUSH rule can select, by OSD ID.</summary>
    private IReadOnlyDictionary<int, double> GetOsdWeights(Pool pool)
    {
        if (!_weightsByRule.TryGetValue(pool.CrushRule, out IReadOnlyDictionary<int, double>? weights))
        {
            weights = UpmapBalancer.GetWeights(_map, pool);
            _weightsByRule[pool.CrushRule] = weights;
        }

        return weights;
    }

    /// <summary>
    /// Returns the pool's share of its OSDs' PG budget, or fewer PGs if they would be below the minimum size.
    /// </summary>
    private (uint Target, string Reason) GetTargetForStoredData(Pool pool, IReadOnlyDictionary<int, double> weights)
    {
        double poolBytes = _usageByPool.GetValueOrDefault(pool.Id).CountedBytes;
        double share = GetShareOfData(pool, poolBytes, weights.Keys);

        // The lower of the two limits applies. The budget counts replicas, so it is divided by the pool size.
        uint pgsBySize = RoundDownToPowerOf2(poolBytes / _options.MinPgBytes);
        uint pgsByShare = RoundDownToPowerOf2(share * weights.Count * _options.TargetPgsPerOsd / pool.Size);
        if (pgsBySize <= pgsByShare)
        {
            return (pgsBySize, "the pool stores too little data to split its PGs (mon_pg_autoscale_min_pg_size)");
        }

        string reason = FormattableString.Invariant(
            $"the pool accounts for {100 * share:0}% of the data on its {weights.Count} OSDs"
        );
        return (pgsByShare, reason);
    }

    /// <summary>
    /// Returns the fraction of the data on these OSDs that belongs to the pool, or 1 if they are empty.
    /// </summary>
    private double GetShareOfData(Pool pool, double poolBytes, IEnumerable<int> osds)
    {
        double bytesOnOsds = osds.Sum(osd => _bytesPerOsd[osd]);
        if (bytesOnOsds > 0)
        {
            double rawPoolBytes = pool.EstimateRawBytes(poolBytes, objects: 0);
            return Math.Min(1, rawPoolBytes / bytesOnOsds);
        }

        return 1;
    }

    private static uint RoundDownToPowerOf2(double pgs)
    {
        double rounded = Math.Round(pgs, digits: 3);
        uint wholePgs = (uint)Math.Clamp(rounded, 1, PoolLimits.MaxPgNum);
        return 1u << BitOperations.Log2(wholePgs);
    }

    /// <summary>
    /// Returns the reason why the target would overload an OSD, or null. Each OSD is checked separately, because a
    /// large disk among small ones has far more PGs than the average.
    /// </summary>
    private string? GetOverloadReason(Pool pool, uint target, IReadOnlyDictionary<int, double> weights)
    {
        // The replicas of the new PGs are assumed to spread over the OSDs in proportion to their weights.
        double newCopies = (double)(target - pool.PgNum) * pool.Size;
        double newCopiesPerWeight = newCopies / weights.Values.Sum();
        double PredictPgs(int osd) => _pgsPerOsd[osd] + (newCopiesPerWeight * weights[osd]);

        int busiestOsd = weights.Keys.MaxBy(PredictPgs);
        double pgs = PredictPgs(busiestOsd);
        if (pgs > _options.AutoscaleLimitPerOsd)
        {
            return string.Create(
                CultureInfo.InvariantCulture,
                $"with pg_num {target}, osd.{busiestOsd} would have {pgs:0} PGs, "
                    + $"above the autoscaler's limit of {_options.AutoscaleLimitPerOsd:0}"
            );
        }

        return null;
    }

    /// <summary>The size of a pool before replication.</summary>
    /// <param name="StoredBytes">The bytes that the pool's PGs have reported.</param>
    /// <param name="CountedBytes">
    /// The size that determines the PG count. Each PG counts as at least <see cref="MinObjectBytes"/> per object.
    /// </param>
    private readonly record struct PoolUsage(ulong StoredBytes, double CountedBytes);
}
