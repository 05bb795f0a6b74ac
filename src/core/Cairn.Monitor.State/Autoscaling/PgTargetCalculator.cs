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
    private readonly Dictionary<long, (ulong Stored, double Counted)> _pools = [];
    private readonly Dictionary<int, IReadOnlyDictionary<int, double>> _weightsByRule = [];

    public PgTargetCalculator(OsdMap map, IReadOnlyList<PgView> pgs, AutoscaleOptions options)
    {
        (_map, _options) = (map, options);
        _pgsPerOsd = new int[map.Osds.Length];
        _bytesPerOsd = new double[map.Osds.Length];
        foreach (PgView view in pgs)
        {
            ulong stored = view.Stat?.Bytes ?? 0;
            double counted = Math.Max(stored, (view.Stat?.Objects ?? 0) * MinObjectBytes);
            (ulong Stored, double Counted) pool = _pools.GetValueOrDefault(view.Pg.Pool);
            _pools[view.Pg.Pool] = (pool.Stored + stored, pool.Counted + counted);
            foreach (OsdId osd in view.Mapping.Up)
            {
                if (map.GetOsd(osd) is not null)
                {
                    _pgsPerOsd[osd.Value]++;
                    _bytesPerOsd[osd.Value] += counted / Math.Max(1, map.Pools[view.Pg.Pool].DataShards);
                }
            }
        }
    }

    public ulong GetStoredBytes(Pool pool) => _pools.GetValueOrDefault(pool.Id).Stored;

    /// <summary>Returns the pool's target PG count, and the reason why it is not higher.</summary>
    public (uint Goal, string Reason) GetTargetPgNum(Pool pool)
    {
        if (!_weightsByRule.TryGetValue(pool.CrushRule, out IReadOnlyDictionary<int, double>? weights))
        {
            _weightsByRule[pool.CrushRule] = weights = UpmapBalancer.GetWeights(_map, pool);
        }

        if (weights.Count == 0)
        {
            return (pool.PgNum, "the pool's CRUSH rule selects no OSDs");
        }

        double bytes = _pools.GetValueOrDefault(pool.Id).Counted;
        double all = weights.Keys.Sum(osd => _bytesPerOsd[osd]);
        double share = all > 0 ? Math.Min(1, pool.EstimateRawBytes(bytes, objects: 0) / all) : 1;
        uint bySize = RoundDownToPowerOf2(bytes / _options.MinPgBytes);
        uint byShare = RoundDownToPowerOf2(share * weights.Count * _options.TargetPgsPerOsd / pool.Size);
        (uint target, string reason) =
            bySize <= byShare
                ? (bySize, "the pool stores too little data to split its PGs (mon_pg_autoscale_min_pg_size)")
                : (
                    byShare,
                    FormattableString.Invariant(
                        $"the pool accounts for {100 * share:0}% of the data on its {weights.Count} OSDs"
                    )
                );
        if (target < pool.PgNum && !BitOperations.IsPow2(pool.PgNum))
        {
            (target, reason) = (
                BitOperations.RoundUpToPowerOf2(pool.PgNum),
                "pg_num is rounded to a power of two so that PGs are equal in size"
            );
        }

        while (target > pool.PgNum && GetOverloadReason(pool, target, weights) is { } overloadReason)
        {
            (target, reason) = (target / 2, overloadReason);
        }

        return (Math.Max(target, pool.PgNum), reason);
    }

    private static uint RoundDownToPowerOf2(double pgs) =>
        1u << BitOperations.Log2((uint)Math.Clamp(Math.Round(pgs, 3), 1, PoolLimits.MaxPgNum));

    /// <summary>
    /// Returns the reason why the target would overload an OSD, or null. Each OSD is checked separately, because a
    /// large disk among small ones has far more PGs than the average.
    /// </summary>
    private string? GetOverloadReason(Pool pool, uint target, IReadOnlyDictionary<int, double> weights)
    {
        double copiesPerWeight = (double)(target - pool.PgNum) * pool.Size / weights.Values.Sum();
        (int osd, double pgs) = weights
            .Select(w => (Osd: w.Key, Pgs: _pgsPerOsd[w.Key] + (copiesPerWeight * w.Value)))
            .MaxBy(o => o.Pgs);
        return pgs > _options.AutoscaleLimitPerOsd
            ? string.Create(
                CultureInfo.InvariantCulture,
                $"with pg_num {target}, osd.{osd} would have {pgs:0} PGs, "
                    + $"above the autoscaler's limit of {_options.AutoscaleLimitPerOsd:0}"
            )
            : null;
    }
}
