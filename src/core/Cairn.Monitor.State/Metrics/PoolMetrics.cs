using Cairn.Maps;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Metrics;

/// <summary>Exports pool metrics: usage, client I/O, and the number of PGs in each state.</summary>
internal static class PoolMetrics
{
    /// <summary>
    /// The PG state names that are always exported, even if no PG is in that state. Any other state is exported once a
    /// PG reports it.
    /// </summary>
    private static readonly string[] States =
    [
        "activating",
        "active",
        "backfill_toofull",
        "backfill_wait",
        "backfilling",
        "clean",
        "creating",
        "deep",
        "degraded",
        "down",
        "forced_recovery",
        "incomplete",
        "inconsistent",
        "laggy",
        "peered",
        "peering",
        "recovering",
        "recovery_toofull",
        "recovery_unfound",
        "recovery_wait",
        "remapped",
        "repair",
        "scrubbing",
        "stale",
        "undersized",
        "unknown",
        "wait",
    ];

    public static void AddTo(MetricPage page, HealthInput input, long nowMs)
    {
        ILookup<long, PgView> pgs = input.Pgs.ToLookup(static v => v.Pg.Pool);
        PoolView[] pools = [.. input.Map.Pools.Values.Select(pool => CreateView(input, pool, [.. pgs[pool.Id]]))];
        AddUsageMetrics(page, pools);
        AddIoMetrics(page, pools, nowMs);
        AddPgStateMetrics(page, pools);
    }

    private static PoolView CreateView(HealthInput input, Pool pool, PgView[] pgs) =>
        new(
            ("pool_id", $"{pool.Id}"),
            pool,
            PgSummary.Compute(pgs),
            PoolCapacityEstimator.GetAvailableBytes(input.Map, input.Stats, pgs),
            input.Stats.GetPoolRates(pool.Id)
        );

    private static void AddUsageMetrics(MetricPage page, PoolView[] pools)
    {
        MetricFamily metadata = page.AddGauge("ceph_pool_metadata", "Pool metadata: name, type and replica count.");
        foreach (((string, string) id, Pool pool) in pools.Select(static p => (p.Id, p.Pool)))
        {
            bool isErasure = pool.Type == PoolType.Erasure;
            metadata.Add(
                1,
                id,
                ("name", pool.Name),
                ("type", isErasure ? "erasure" : "replicated"),
                (
                    "description",
                    isErasure ? $"ec:{pool.DataShards}+{pool.Size - pool.DataShards}" : $"replica:{pool.Size}"
                ),
                ("compression_mode", "none")
            );
        }

        void Gauge(string name, string help, Func<PoolView, double?> value) =>
            AddPoolSamples(page.AddGauge(name, help), pools, value);

        Gauge("ceph_pool_stored", "Bytes stored in a pool, including snapshots, before replication.", static p =>
            p.Summary.Bytes
        );
        Gauge(
            "cairn_pool_snapshot_bytes",
            "Bytes in a pool that only snapshots reference, before replication.",
            static p => p.Summary.SnapshotBytes
        );
        Gauge("ceph_pool_stored_raw", "Bytes stored in a pool, including all replicas.", static p => p.UsedBytes);
        Gauge("ceph_pool_bytes_used", "Raw bytes used by a pool across all OSDs.", static p => p.UsedBytes);
        Gauge("ceph_pool_max_avail", "Bytes available to a pool.", static p => p.AvailableBytes);
        Gauge(
            "ceph_pool_percent_used",
            "Fraction of a pool's usable capacity that is used, between 0 and 1.",
            static p => p.Summary.Bytes == 0 ? 0 : p.Summary.Bytes / ((double)p.Summary.Bytes + p.AvailableBytes)
        );
        Gauge("ceph_pool_objects", "Number of objects in a pool.", static p => p.Summary.Objects);
        Gauge("ceph_pool_quota_bytes", "Pool quota in bytes, or 0 if no quota is set.", static p =>
            p.Pool.QuotaMaxBytes
        );
        Gauge("ceph_pool_quota_objects", "Pool quota in objects, or 0 if no quota is set.", static p =>
            p.Pool.QuotaMaxObjects
        );
    }

    private static void AddIoMetrics(MetricPage page, PoolView[] pools, long nowMs)
    {
        void Counter(string name, string help, Func<IoRates, RateMeter> meter) =>
            AddPoolSamples(page.AddCounter(name, help), pools, p => p.Rates is { } rates ? meter(rates).Total : null);
        void AddRate(string name, string help, Func<IoRates, RateMeter> meter) =>
            AddPoolSamples(page.AddGauge(name, help), pools, p =>
                p.Rates is { } rates ? meter(rates).GetRate(nowMs) : null
            );

        Counter("ceph_pool_rd", "Client read operations since this monitor became the leader.", static r => r.ReadOps);
        Counter("ceph_pool_rd_bytes", "Bytes read by clients since this monitor became the leader.", static r =>
            r.ReadBytes
        );
        Counter("ceph_pool_wr", "Client write operations since this monitor became the leader.", static r =>
            r.WriteOps
        );
        Counter("ceph_pool_wr_bytes", "Bytes written by clients since this monitor became the leader.", static r =>
            r.WriteBytes
        );
        AddRate(
            "ceph_pool_recovering_objects_per_sec",
            "Objects recovered per second, averaged over the last few seconds.",
            static r => r.RecoveredObjects
        );
        AddRate(
            "ceph_pool_recovering_bytes_per_sec",
            "Bytes recovered per second, averaged over the last few seconds.",
            static r => r.RecoveredBytes
        );
    }

    private static void AddPgStateMetrics(MetricPage page, PoolView[] pools)
    {
        AddPoolSamples(page.AddGauge("ceph_pg_total", "Number of PGs in a pool."), pools, static p => p.Summary.Pgs);
        foreach (
            string state in States.Union(
                pools.SelectMany(static p => p.States.Select(static s => s.Key)),
                StringComparer.Ordinal
            )
        )
        {
            MetricFamily family = page.AddGauge($"ceph_pg_{state}", $"Number of PGs in the {state} state, per pool.");
            AddPoolSamples(family, pools, p => p.States[state].Sum(static pgs => (long)pgs));
        }
    }

    private static void AddPoolSamples(MetricFamily family, PoolView[] pools, Func<PoolView, double?> value)
    {
        foreach (PoolView pool in pools)
        {
            if (value(pool) is { } sample)
            {
                family.Add(sample, pool.Id);
            }
        }
    }

    /// <param name="AvailableBytes">The available capacity, or null if it is unknown.</param>
    /// <param name="Rates">The I/O rates, or null if no PG has reported.</param>
    private sealed record PoolView(
        (string, string) Id,
        Pool Pool,
        PgSummary Summary,
        ulong? AvailableBytes,
        IoRates? Rates
    )
    {
        public double UsedBytes => Pool.EstimateRawBytes(Summary.Bytes, Summary.Objects);

        /// <summary>The PG counts for each individual state name.</summary>
        public ILookup<string, uint> States { get; } =
            Summary
                .States.SelectMany(static s =>
                    s.Key.Split('+').Where(IsValidName).Select(word => (Word: word, Pgs: s.Value))
                )
                .ToLookup(static s => s.Word, static s => s.Pgs, StringComparer.Ordinal);

        /// <summary>
        /// State names come from OSDs, and one invalid name makes Prometheus reject the entire scrape.
        /// </summary>
        private static bool IsValidName(string word) =>
            word.Length > 0 && word.All(static c => char.IsAsciiLetterLower(c) || c == '_');
    }
}
