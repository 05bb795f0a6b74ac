using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Metrics;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

public sealed class ClusterMetricsTests
{
    private readonly ClusterStats _stats = new();

    /// <summary>
    /// The metrics that Ceph's alerts and its cluster, host, OSD and pool dashboards query from the manager. Users
    /// depend on them, also in their own dashboards, so nothing may be removed from this list.
    /// </summary>
    [Fact]
    public void The_metrics_used_by_Ceph_alerts_and_dashboards_are_exported()
    {
        string[] required =
        [
            "ceph_cluster_total_bytes",
            "ceph_cluster_total_used_bytes",
            "ceph_daemon_health_metrics",
            "ceph_disk_occupation",
            "ceph_disk_occupation_human",
            "ceph_health_detail",
            "ceph_health_status",
            "ceph_healthcheck_slow_ops",
            "ceph_mgr_status",
            "ceph_mon_metadata",
            "ceph_mon_quorum_status",
            "ceph_osd_apply_latency_ms",
            "ceph_osd_commit_latency_ms",
            "ceph_osd_in",
            "ceph_osd_metadata",
            "ceph_osd_up",
            "ceph_pg_active",
            "ceph_pg_clean",
            "ceph_pg_degraded",
            "ceph_pg_down",
            "ceph_pg_inconsistent",
            "ceph_pg_total",
            "ceph_pg_undersized",
            "ceph_pool_bytes_used",
            "ceph_pool_max_avail",
            "ceph_pool_metadata",
            "ceph_pool_objects",
            "ceph_pool_percent_used",
            "ceph_pool_quota_bytes",
            "ceph_pool_quota_objects",
            "ceph_pool_rd",
            "ceph_pool_rd_bytes",
            "ceph_pool_stored",
            "ceph_pool_stored_raw",
            "ceph_pool_wr",
            "ceph_pool_wr_bytes",
        ];
        string[] exported =
        [
            .. CollectMetrics(CreateHealthyCluster())!
                .Families.Where(static f => f.Samples.Count > 0)
                .Select(static f => f.Name),
        ];
        Assert.Empty(required.Except(exported));
        Assert.Equal(exported.Distinct(), exported);
    }

    [Fact]
    public void The_share_of_snapshots_is_exported_for_each_pool()
    {
        MetricPage page = CollectMetrics(CreateHealthyCluster())!;
        double Sum(string name) => page.Families.Single(f => f.Name == name).Samples.Sum(static s => s.Value);
        Assert.NotEqual(0, Sum("cairn_pool_snapshot_bytes"));
        Assert.Equal(Sum("ceph_pool_stored") / 4, Sum("cairn_pool_snapshot_bytes"));
    }

    [Fact]
    public void A_failed_OSD_is_reported_as_down_and_its_check_is_raised()
    {
        World world = CreateHealthyCluster();
        MetricPage before = CollectMetrics(world)!;
        Assert.Equal(0, GetValue(before, "ceph_health_status"));
        Assert.Equal(0, GetValue(before, "ceph_health_detail", ("name", "OSD_DOWN"), ("severity", "HEALTH_WARN")));

        world.MarkDown(1);
        MetricPage after = CollectMetrics(world)!;
        Assert.Equal(1, GetValue(after, "ceph_health_status"));
        Assert.Equal(1, GetValue(after, "ceph_health_detail", ("name", "OSD_DOWN"), ("severity", "HEALTH_WARN")));
        Assert.Equal(1, GetValue(after, "ceph_osd_up", ("ceph_daemon", "osd.0")));
        Assert.Equal(0, GetValue(after, "ceph_osd_up", ("ceph_daemon", "osd.1")));
        Assert.Equal(1, GetValue(after, "ceph_osd_in", ("ceph_daemon", "osd.1")));
        Assert.Equal(
            1,
            GetValue(
                after,
                "ceph_osd_metadata",
                ("ceph_daemon", "osd.1"),
                ("hostname", "host1"),
                ("public_addr", "10.0.0.1")
            )
        );
        Assert.Equal(double.NaN, GetValue(after, "ceph_osd_commit_latency_ms", ("ceph_daemon", "osd.1")));
    }

    [Fact]
    public void A_muted_check_is_reported_as_raised_and_muted()
    {
        World world = CreateHealthyCluster();
        world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });
        Assert.Equal(double.NaN, GetValue(CollectMetrics(world)!, "cairn_health_muted", ("name", "OSDMAP_FLAGS")));
        world.Command(
            new Command
            {
                HealthMute = new Cairn.Maps.Commands.HealthMute { Code = "OSDMAP_FLAGS", Sticky = true },
            }
        );
        MetricPage page = CollectMetrics(world)!;
        Assert.Equal(1, GetValue(page, "ceph_osd_flag_noout"));
        Assert.Equal(0, GetValue(page, "ceph_health_status"));
        Assert.Equal(1, GetValue(page, "ceph_health_detail", ("name", "OSDMAP_FLAGS")));
        Assert.Equal(1, GetValue(page, "cairn_health_muted", ("name", "OSDMAP_FLAGS")));
    }

    [Fact]
    public void Pool_metrics_report_usage_and_PG_states()
    {
        World world = CreateHealthyCluster();
        (string, string) pool = ("pool_id", $"{world.Map.Pools.Values.First().Id}");
        ReportStats(world, "active+undersized+degraded", sequence: 2, onlyPrimary: 0);
        MetricPage page = CollectMetrics(world)!;
        Assert.Equal(
            1,
            GetValue(
                page,
                "ceph_pool_metadata",
                pool,
                ("name", "p"),
                ("type", "replicated"),
                ("description", "replica:3")
            )
        );
        Assert.Equal(
            (8_000d, 24_000d),
            (GetValue(page, "ceph_pool_stored", pool), GetValue(page, "ceph_pool_bytes_used", pool))
        );
        int own = Enumerable.Range(0, 8).Count(seed => GetPrimary(world, (uint)seed) == 0);
        Assert.InRange(own, 1, 7);
        Assert.Equal((8d, 8d), (GetValue(page, "ceph_pg_total", pool), GetValue(page, "ceph_pg_active", pool)));
        Assert.Equal(
            ((double)own, 8d - own),
            (GetValue(page, "ceph_pg_degraded", pool), GetValue(page, "ceph_pg_clean", pool))
        );

        // Each OSD has 1000 bytes, of which 100 are used and 50 are reserved. Every OSD has a replica of everything.
        Assert.Equal(850, GetValue(page, "ceph_pool_max_avail", pool), 1.0);
        Assert.Equal(8000 / 8850.0, GetValue(page, "ceph_pool_percent_used", pool), 0.001);
        Assert.Equal(
            (3000d, 300d),
            (GetValue(page, "ceph_cluster_total_bytes"), GetValue(page, "ceph_cluster_total_used_bytes"))
        );
    }

    /// <summary>
    /// A sum of the primaries' counters drops whenever a primary changes, and Prometheus would treat that as a reset
    /// and count the remainder again.
    /// </summary>
    [Fact]
    public void Pool_IO_counters_never_decrease()
    {
        World world = CreateHealthyCluster();
        (string, string) pool = ("pool_id", $"{world.Map.Pools.Values.First().Id}");
        ReportStats(world, "active+clean", sequence: 2, writes: 100);
        Assert.Equal(800, GetValue(CollectMetrics(world)!, "ceph_pool_wr", pool));
        ReportStats(world, "active+clean", sequence: 3, writes: 10);
        Assert.Equal(800, GetValue(CollectMetrics(world)!, "ceph_pool_wr", pool));
        ReportStats(world, "active+clean", sequence: 4, writes: 15);
        Assert.Equal(840, GetValue(CollectMetrics(world)!, "ceph_pool_wr", pool));
    }

    /// <summary>Its totals would look as if the cluster had lost the rest.</summary>
    [Fact]
    public void A_new_leader_exports_nothing_until_all_up_OSDs_have_reported()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        Assert.Null(CollectMetrics(world, leaderForMs: 100));
        ReportStats(world, "active+clean", sequence: 1, onlyPrimary: 0);
        Assert.Null(CollectMetrics(world, leaderForMs: 200));
        ReportStats(world, "active+clean", sequence: 1);
        Assert.NotNull(CollectMetrics(world, leaderForMs: 300));
        Assert.NotNull(CollectMetrics(World.WithOsds(5), leaderForMs: 20_000)); // Some OSDs may never report.
    }

    [Fact]
    public void Time_series_continue_across_a_leader_change()
    {
        World world = CreateHealthyCluster();
        MetricPage a = CollectMetrics(world, leader: "a")!,
            b = CollectMetrics(world, leader: "b")!;
        Assert.Equal(a.CommonLabels, b.CommonLabels);
        Assert.Contains(a.CommonLabels, static l => l.Name == "instance");
        Assert.Equal(1, GetValue(a, "ceph_mgr_status", ("ceph_daemon", "mon.a")));
        Assert.Equal(0, GetValue(b, "ceph_mgr_status", ("ceph_daemon", "mon.a")));
    }

    /// <summary>Dashboards look up a disk, and must find a single series with all OSDs that share it.</summary>
    [Fact]
    public void OSDs_that_share_a_disk_are_also_exported_together()
    {
        MetricPage page = CollectMetrics(CreateHealthyCluster())!;
        (string, string) disk = ("device", "/dev/sda"),
            host = ("instance", "machine");
        Assert.Equal(1, GetValue(page, "ceph_disk_occupation", ("ceph_daemon", "osd.1"), disk, host));
        Assert.Equal(1, GetValue(page, "ceph_disk_occupation_human", ("ceph_daemon", "osd.0, osd.1"), disk, host));
        Assert.Equal(2, page.Families.Single(static f => f.Name == "ceph_disk_occupation_human").Samples.Count);
    }

    private World CreateHealthyCluster()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        ReportStats(world, "active+clean", sequence: 1);
        return world;
    }

    /// <param name="onlyPrimary">Reports only the PGs of which this OSD is the primary.</param>
    private void ReportStats(World world, string state, ulong sequence, ulong writes = 0, int? onlyPrimary = null)
    {
        Pool pool = world.Map.Pools.Values.First();
        foreach (int osd in Enumerable.Range(0, 3).Where(o => onlyPrimary is null || o == onlyPrimary))
        {
            PgStat[] pgs =
            [
                .. Enumerable
                    .Range(0, (int)pool.PgNum)
                    .Where(seed => GetPrimary(world, (uint)seed) == osd)
                    .Select(seed =>
                    {
                        PgMapping mapping = world.Map.MapPg(new PgId(pool.Id, (uint)seed));
                        return new PgStat
                        {
                            Pool = pool.Id,
                            Seed = (uint)seed,
                            State = state,
                            ReportedEpoch = world.Map.Epoch.Value,
                            ReportedSequence = sequence,
                            ActingPrimary = osd,
                            UpPrimary = osd,
                            Up = { mapping.Up.Select(static o => o.Value) },
                            Acting = { mapping.Acting.Select(static o => o.Value) },
                            Bytes = 1000,
                            SnapshotBytes = 250,
                            WriteOps = writes,
                        };
                    }),
            ];
            OsdStat stat = new()
            {
                Osd = osd,
                UpFrom = world.Osd(osd).UpFrom.Value,
                CapacityBytes = 1000,
                UsedBytes = 100,
                AvailableBytes = 900,
                CommitLatencyUs = 1500,
                Host = "machine",
                Disk = osd == 2 ? "/dev/sdb" : "/dev/sda",
            };
            _stats.Record(world.Map, stat, pgs, world.NowMs);
        }
    }

    private static int GetPrimary(World world, uint seed) =>
        world.Map.MapPg(new PgId(world.Map.Pools.Values.First().Id, seed)).ActingPrimary.Value;

    private MetricPage? CollectMetrics(World world, long leaderForMs = 60_000, string leader = "a")
    {
        HealthInput input = new(
            world.State,
            world.Map,
            [
                .. _stats.GetPgViews(
                    ClusterMapping.Compute(world.Map, previous: null),
                    world.NowMs,
                    staleAfterMs: 60_000
                ),
            ],
            _stats,
            ["a", "b", "c"],
            ["a", "b", "c"],
            DefaultPoolSize: 3,
            leaderForMs
        );
        return ClusterMetrics.Collect(input, HealthEvaluator.Evaluate(input), leader, world.NowMs);
    }

    /// <summary>Returns the value of the single sample that has these labels, or NaN if there is none.</summary>
    private static double GetValue(MetricPage page, string name, params (string, string)[] labels)
    {
        MetricSample[] found =
        [
            .. page.Families.Single(f => f.Name == name).Samples.Where(s => labels.All(s.Labels.Contains)),
        ];
        Assert.InRange(found.Length, 0, 1);
        return found.Length == 0 ? double.NaN : found[0].Value;
    }
}
