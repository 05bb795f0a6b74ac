using Cairn.Maps;
using Cairn.Maps.Stats;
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
        ILookup<long, PgView> pgsByPool = input.Pgs.ToLookup(static view => view.Pg.Pool);
        List<PoolView> pools = [];
        foreach (Pool pool in input.Map.Pools.Values)
        {
            pools.Add(CreateView(input, pool, [.. pgsByPool[pool.Id]]));
        }

        AddMetadata(page, pools);
        AddUsageMetrics(page, pools);
        AddQuotaMetrics(page, pools);
        AddIoMetrics(page, pools, nowMs);
        AddPgStateMetrics(page, pools);
    }

    private static PoolView CreateView(HealthInput input, Pool pool, PgView[] pgs)
    {
        PgSummary summary = PgSummary.Compute(pgs);
        ulong? availableBytes = PoolCapacityEstimator.GetAvailableBytes(input.Map, input.Stats, pgs);
        IoRates? rates = input.Stats.GetPoolRates(pool.Id);
        return new PoolView(pool, summary, availableBytes, rates);
    }

    private static void AddMetadata(MetricPage page, List<PoolView> pools)
    {
        MetricFamily metadata = page.AddGauge("ceph_pool_metadata", "Pool metadata: name, type and replica count.");
        foreach (PoolView view in pools)
        {
            Pool pool = view.Pool;
            bool isErasure = pool.Type == PoolType.Erasure;
            string type = isErasure ? "erasure" : "replicated";
            string description = isErasure
                ? $"ec:{pool.DataShards}+{pool.Size - pool.DataShards}"
                : $"replica:{pool.Size}";
            metadata.Add(
                1,
                view.IdLabel,
                ("name", pool.Name),
                ("type", type),
                ("description", description),
                ("compression_mode", "none")
            );
        }
    }

    private static void AddUsageMetrics(MetricPage page, List<PoolView> pools)
    {
        MetricFamily stored = page.AddGauge(
            "ceph_pool_stored",
            "Bytes stored in a pool, including snapshots, before replication."
        );
        MetricFamily snapshotBytes = page.AddGauge(
            "cairn_pool_snapshot_bytes",
            "Bytes in a pool that only snapshots reference, before replication."
        );
        MetricFamily metadataBytes = page.AddGauge(
            "cairn_pool_metadata_bytes",
            "Bytes in a pool that are object names, xattrs and omaps, before replication."
        );
        MetricFamily storedRaw = page.AddGauge(
            "ceph_pool_stored_raw",
            "Bytes stored in a pool, including all replicas."
        );
        MetricFamily used = page.AddGauge("ceph_pool_bytes_used", "Raw bytes used by a pool across all OSDs.");
        MetricFamily available = page.AddGauge("ceph_pool_max_avail", "Bytes available to a pool.");
        MetricFamily usedFraction = page.AddGauge(
            "ceph_pool_percent_used",
            "Fraction of a pool's usable capacity that is used, between 0 and 1."
        );
        MetricFamily objects = page.AddGauge("ceph_pool_objects", "Number of objects in a pool.");

        foreach (PoolView view in pools)
        {
            stored.Add(view.Summary.Bytes, view.IdLabel);
            snapshotBytes.Add(view.Summary.SnapshotBytes, view.IdLabel);
            metadataBytes.Add(view.Summary.MetadataBytes, view.IdLabel);
            storedRaw.Add(view.UsedBytes, view.IdLabel);
            used.Add(view.UsedBytes, view.IdLabel);
            AddIfKnown(available, view.AvailableBytes, view);
            AddIfKnown(usedFraction, view.UsedFraction, view);
            objects.Add(view.Summary.Objects, view.IdLabel);
        }
    }

    private static void AddQuotaMetrics(MetricPage page, List<PoolView> pools)
    {
        MetricFamily bytes = page.AddGauge("ceph_pool_quota_bytes", "Pool quota in bytes, or 0 if no quota is set.");
        MetricFamily objects = page.AddGauge(
            "ceph_pool_quota_objects",
            "Pool quota in objects, or 0 if no quota is set."
        );

        foreach (PoolView view in pools)
        {
            bytes.Add(view.Pool.QuotaMaxBytes, view.IdLabel);
            objects.Add(view.Pool.QuotaMaxObjects, view.IdLabel);
        }
    }

    private static void AddIoMetrics(MetricPage page, List<PoolView> pools, long nowMs)
    {
        MetricFamily readOps = page.AddCounter(
            "ceph_pool_rd",
            "Client read operations since this monitor became the leader."
        );
        MetricFamily readBytes = page.AddCounter(
            "ceph_pool_rd_bytes",
            "Bytes read by clients since this monitor became the leader."
        );
        MetricFamily writeOps = page.AddCounter(
            "ceph_pool_wr",
            "Client write operations since this monitor became the leader."
        );
        MetricFamily writeBytes = page.AddCounter(
            "ceph_pool_wr_bytes",
            "Bytes written by clients since this monitor became the leader."
        );
        MetricFamily recoveredObjects = page.AddGauge(
            "ceph_pool_recovering_objects_per_sec",
            "Objects recovered per second, averaged over the last few seconds."
        );
        MetricFamily recoveredBytes = page.AddGauge(
            "ceph_pool_recovering_bytes_per_sec",
            "Bytes recovered per second, averaged over the last few seconds."
        );

        foreach (PoolView view in pools)
        {
            IoRates? rates = view.Rates;
            if (rates is null)
            {
                continue;
            }

            readOps.Add(rates.ReadOps.Total, view.IdLabel);
            readBytes.Add(rates.ReadBytes.Total, view.IdLabel);
            writeOps.Add(rates.WriteOps.Total, view.IdLabel);
            writeBytes.Add(rates.WriteBytes.Total, view.IdLabel);
            recoveredObjects.Add(rates.RecoveredObjects.GetRate(nowMs), view.IdLabel);
            recoveredBytes.Add(rates.RecoveredBytes.GetRate(nowMs), view.IdLabel);
        }
    }

    private static void AddPgStateMetrics(MetricPage page, List<PoolView> pools)
    {
        MetricFamily total = page.AddGauge("ceph_pg_total", "Number of PGs in a pool.");
        foreach (PoolView view in pools)
        {
            total.Add(view.Summary.Pgs, view.IdLabel);
        }

        IEnumerable<string> reportedStates = pools.SelectMany(static view => view.PgsByState.Keys);
        foreach (string state in States.Union(reportedStates, StringComparer.Ordinal))
        {
            MetricFamily family = page.AddGauge($"ceph_pg_{state}", $"Number of PGs in the {state} state, per pool.");
            foreach (PoolView view in pools)
            {
                family.Add(view.PgsByState.GetValueOrDefault(state), view.IdLabel);
            }
        }
    }

    private static void AddIfKnown(MetricFamily family, double? value, PoolView view)
    {
        if (value is not null)
        {
            family.Add(value.Value, view.IdLabel);
        }
    }

    /// <summary>The values from which the metrics of one pool are taken.</summary>
    /// <param name="AvailableBytes">The available capacity, or null if it is unknown.</param>
    /// <param name="Rates">The I/O rates, or null if no PG has reported.</param>
    private sealed record PoolView(Pool Pool, PgSummary Summary, ulong? AvailableBytes, IoRates? Rates)
    {
        public (string, string) IdLabel { get; } = ("pool_id", $"{Pool.Id}");

        public double UsedBytes => Pool.EstimateRawBytes(Summary.Bytes, Summary.Objects);

        /// <summary>The used fraction of the pool's capacity, or null if it is unknown.</summary>
        public double? UsedFraction =>
            Summary.Bytes == 0 ? 0 : Summary.Bytes / ((double)Summary.Bytes + AvailableBytes);

        /// <summary>The PG count for each individual state name. A PG that is active+clean counts for both.</summary>
        public OrderedDictionary<string, long> PgsByState { get; } = CountPgsByState(Summary);

        private static OrderedDictionary<string, long> CountPgsByState(PgSummary summary)
        {
            OrderedDictionary<string, long> counts = new(StringComparer.Ordinal);
            foreach ((string combinedState, uint pgs) in summary.States)
            {
                foreach (string state in PgStateNames.Split(combinedState).Where(IsValidName))
                {
                    counts[state] = counts.GetValueOrDefault(state) + pgs;
                }
            }

            return counts;
        }

        /// <summary>
        /// State names come from OSDs, and one invalid name makes Prometheus reject the entire scrape.
        /// </summary>
        private static bool IsValidName(string word) =>
            word.Length > 0 && word.All(static c => char.IsAsciiLetterLower(c) || c == '_');
    }
}
