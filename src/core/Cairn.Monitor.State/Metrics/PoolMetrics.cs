using Cairn.Maps;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Metrics;

/// <summary>Exports metrics of the pools: what they hold, what their clients do, and how many of their PGs are in which state.</summary>
internal static class PoolMetrics
{
    /// <summary>
    /// Words of PG states, each a metric also where no PG is in it. One that is not here comes with the first PG that says it.
    /// </summary>
    private static readonly string[] States =
    [
        "activating", "active", "backfill_toofull", "backfill_wait", "backfilling", "clean", "creating", "deep", "degraded", "down",
        "forced_recovery", "incomplete", "inconsistent", "laggy", "peered", "peering", "recovering", "recovery_toofull",
        "recovery_unfound", "recovery_wait", "remapped", "repair", "scrubbing", "stale", "undersized", "unknown", "wait",
    ];

    public static void AddTo(MetricPage page, HealthInput input, long nowMs)
    {
        ILookup<long, PgView> pgs = input.Pgs.ToLookup(static v => v.Pg.Pool);
        PoolView[] pools = [.. input.Map.Pools.Values.Select(pool => View(input, pool, [.. pgs[pool.Id]]))];
        AddUsage(page, pools);
        AddIo(page, pools, nowMs);
        AddStates(page, pools);
    }

    private static PoolView View(HealthInput input, Pool pool, PgView[] pgs) => new(
        ("pool_id", $"{pool.Id}"),
        pool,
        PgSummary.Of(pgs),
        PoolRoom.BytesOf(input.Map, input.Stats, pgs),
        input.Stats.RatesOf(pool.Id));

    private static void AddUsage(MetricPage page, PoolView[] pools)
    {
        MetricFamily metadata = page.Gauge("ceph_pool_metadata", "Which pools there are.");
        foreach (((string, string) id, Pool pool) in pools.Select(static p => (p.Id, p.Pool)))
        {
            bool isErasure = pool.Type == PoolType.Erasure;
            metadata.Add(
                1,
                id,
                ("name", pool.Name),
                ("type", isErasure ? "erasure" : "replicated"),
                ("description", isErasure ? "" : $"replica:{pool.Size}"),
                ("compression_mode", "none"));
        }

        void Gauge(string name, string help, Func<PoolView, double?> value) => AddEach(page.Gauge(name, help), pools, value);

        Gauge("ceph_pool_stored", "Bytes that clients have stored in a pool.", static p => p.Sum.Bytes);
        Gauge("ceph_pool_stored_raw", "The same, with all copies.", static p => p.UsedBytes);
        Gauge("ceph_pool_bytes_used", "Bytes that a pool takes on all OSDs together.", static p => p.UsedBytes);
        Gauge("ceph_pool_max_avail", "Bytes that clients can still store in a pool.", static p => p.Room);
        Gauge(
            "ceph_pool_percent_used",
            "Which share of the space that a pool can have it has taken, between 0 and 1.",
            static p => p.Sum.Bytes == 0 ? 0 : p.Sum.Bytes / ((double)p.Sum.Bytes + p.Room));
        Gauge("ceph_pool_objects", "Objects in a pool.", static p => p.Sum.Objects);
        Gauge("ceph_pool_quota_bytes", "Most bytes that a pool may have; 0: there is no quota.", static p => p.Pool.QuotaMaxBytes);
        Gauge("ceph_pool_quota_objects", "Most objects that a pool may have; 0: there is no quota.", static p => p.Pool.QuotaMaxObjects);
    }

    private static void AddIo(MetricPage page, PoolView[] pools, long nowMs)
    {
        void Counter(string name, string help, Func<IoRates, RateMeter> meter) =>
            AddEach(page.Counter(name, help), pools, p => p.Rates is { } rates ? meter(rates).Total : null);
        void Rate(string name, string help, Func<IoRates, RateMeter> meter) =>
            AddEach(page.Gauge(name, help), pools, p => p.Rates is { } rates ? meter(rates).PerSecond(nowMs) : null);

        Counter("ceph_pool_rd", "Reads of clients, since this monitor leads.", static r => r.ReadOps);
        Counter("ceph_pool_rd_bytes", "Bytes that clients have read, since this monitor leads.", static r => r.ReadBytes);
        Counter("ceph_pool_wr", "Writes of clients, since this monitor leads.", static r => r.WriteOps);
        Counter("ceph_pool_wr_bytes", "Bytes that clients have written, since this monitor leads.", static r => r.WriteBytes);
        Rate("ceph_pool_recovering_objects_per_sec", "Objects recovered a second, over the last seconds.", static r => r.RecoveredObjects);
        Rate("ceph_pool_recovering_bytes_per_sec", "Bytes recovered a second, over the last seconds.", static r => r.RecoveredBytes);
    }

    private static void AddStates(MetricPage page, PoolView[] pools)
    {
        AddEach(page.Gauge("ceph_pg_total", "PGs of a pool."), pools, static p => p.Sum.Pgs);
        foreach (string state in States.Union(pools.SelectMany(static p => p.States.Select(static s => s.Key)), StringComparer.Ordinal))
        {
            MetricFamily family = page.Gauge($"ceph_pg_{state}", $"PGs of a pool that are {state}.");
            AddEach(family, pools, p => p.States[state].Sum(static pgs => (long)pgs));
        }
    }

    private static void AddEach(MetricFamily family, PoolView[] pools, Func<PoolView, double?> value)
    {
        foreach (PoolView pool in pools)
        {
            if (value(pool) is { } known)
            {
                family.Add(known, pool.Id);
            }
        }
    }

    /// <param name="Room">The space that is left, or null if it is unknown.</param>
    /// <param name="Rates">Null if no PG has reported.</param>
    private sealed record PoolView((string, string) Id, Pool Pool, PgSummary Sum, ulong? Room, IoRates? Rates)
    {
        public double UsedBytes => (double)Sum.Bytes * Pool.Size;

        /// <summary>The numbers of PGs for each word of their states.</summary>
        public ILookup<string, uint> States { get; } = Sum.States
            .SelectMany(static s => s.Key.Split('+').Where(IsName).Select(word => (Word: word, Pgs: s.Value)))
            .ToLookup(static s => s.Word, static s => s.Pgs, StringComparer.Ordinal);

        /// <summary>State names come from OSDs, and one invalid name makes Prometheus refuse the whole page.</summary>
        private static bool IsName(string word) => word.Length > 0 && word.All(static c => char.IsAsciiLetterLower(c) || c == '_');
    }
}
