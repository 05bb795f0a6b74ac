using System.Numerics;
using Cairn.Maps;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Splitting;

/// <summary>
/// Shares out the PGs that OSDs can have among the pools, by the data that each pool has on these OSDs. A pool's goal is a power of two,
/// because only then are its PGs of one size. Everything is rounded down: PGs don't merge, so a number that is too high would stay.
/// </summary>
internal sealed class PgBudget
{
    /// <summary>
    /// Recovery and scrub have a cost per object. So a small object, or one with only omap keys, counts as this many bytes.
    /// </summary>
    private const double ObjectBytesMin = 16 << 10;

    private readonly OsdMap _map;
    private readonly AutoscaleOptions _options;
    private readonly int[] _pgsOn;
    private readonly double[] _bytesOn;
    private readonly Dictionary<long, (ulong Stored, double Counted)> _pools = [];
    private readonly Dictionary<int, IReadOnlyDictionary<int, double>> _weightsByRule = [];

    public PgBudget(OsdMap map, IReadOnlyList<PgView> pgs, AutoscaleOptions options)
    {
        (_map, _options) = (map, options);
        _pgsOn = new int[map.Osds.Length];
        _bytesOn = new double[map.Osds.Length];
        foreach (PgView view in pgs)
        {
            ulong stored = view.Stat?.Bytes ?? 0;
            double counted = Math.Max(stored, (view.Stat?.Objects ?? 0) * ObjectBytesMin);
            (ulong Stored, double Counted) pool = _pools.GetValueOrDefault(view.Pg.Pool);
            _pools[view.Pg.Pool] = (pool.Stored + stored, pool.Counted + counted);
            foreach (OsdId osd in view.Mapping.Up)
            {
                if (map.Osd(osd) is not null)
                {
                    _pgsOn[osd.Value]++;
                    _bytesOn[osd.Value] += counted;
                }
            }
        }
    }

    public ulong BytesOf(Pool pool) => _pools.GetValueOrDefault(pool.Id).Stored;

    /// <summary>The PGs that the pool should have, and what keeps that number from being higher.</summary>
    public (uint Goal, string Reason) GoalOf(Pool pool)
    {
        if (!_weightsByRule.TryGetValue(pool.CrushRule, out IReadOnlyDictionary<int, double>? weights))
        {
            _weightsByRule[pool.CrushRule] = weights = UpmapBalancer.WeightsOf(_map, pool);
        }

        if (weights.Count == 0)
        {
            return (pool.PgNum, "its CRUSH rule finds no OSD");
        }

        double bytes = _pools.GetValueOrDefault(pool.Id).Counted;
        double all = weights.Keys.Sum(osd => _bytesOn[osd]);
        double share = all > 0 ? Math.Min(1, bytes * pool.Size / all) : 1;
        uint bySize = RoundDown(bytes / _options.PgBytesMin);
        uint byShare = RoundDown(share * weights.Count * _options.PgsPerOsdTarget / pool.Size);
        (uint goal, string reason) = bySize <= byShare
            ? (bySize, "its data is too little for more PGs (mon_pg_autoscale_min_pg_size)")
            : (byShare, FormattableString.Invariant($"it has {100 * share:0}% of the data on its {weights.Count} OSDs"));
        if (goal < pool.PgNum && !BitOperations.IsPow2(pool.PgNum))
        {
            (goal, reason) = (BitOperations.RoundUpToPowerOf2(pool.PgNum), "only a power of two makes its PGs of one size");
        }

        while (goal > pool.PgNum && Overload(pool, goal, weights) is { } why)
        {
            (goal, reason) = (goal / 2, why);
        }

        return (Math.Max(goal, pool.PgNum), reason);
    }

    private static uint RoundDown(double pgs) => 1u << BitOperations.Log2((uint)Math.Clamp(Math.Round(pgs, 3), 1, PoolLimits.PgNumMax));

    /// <summary>Each OSD is checked separately, because a large disk among small ones has far more PGs than the average.</summary>
    private string? Overload(Pool pool, uint goal, IReadOnlyDictionary<int, double> weights)
    {
        double copiesPerWeight = (double)(goal - pool.PgNum) * pool.Size / weights.Values.Sum();
        (int osd, double pgs) = weights.Select(w => (Osd: w.Key, Pgs: _pgsOn[w.Key] + (copiesPerWeight * w.Value))).MaxBy(o => o.Pgs);
        return pgs > _options.PgsPerOsdBearable
            ? FormattableString.Invariant($"with {goal} PGs osd.{osd} would have {pgs:0}, and it can bear {_options.PgsPerOsdBearable:0}")
            : null;
    }
}
