using System.Text.Json;
using Cairn.Configuration;
using Cairn.Daemons.Metrics;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging;
using Cairn.Messaging.Wire;
using Cairn.Metrics;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Stats;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>
/// Serves this monitor's Prometheus metrics: its own, the cluster's while it is the leader, and the list of other
/// targets. Only the leader reports cluster metrics, because Prometheus scrapes all monitors and would add up their
/// values.
/// </summary>
internal sealed class MonitorMetricsHandler(
    RaftNode node,
    StateFeed feed,
    LeaderState leaderState,
    MonitorSettingsProvider settings,
    HealthReportBuilder health,
    StatusRpcHandler status,
    MonitorStatCollector statCollector,
    LeaderGateway gateway,
    MonitorMembership members,
    TimeProvider time
)
{
    /// <summary>The default port, which is that of Ceph's manager.</summary>
    public const int Port = 9283;

    private const int HttpOk = 200;
    private const int HttpServiceUnavailable = 503;

    private static readonly TimeSpan DiscoveryTimeout = TimeSpan.FromSeconds(3);

    /// <summary>Builds the metrics page without waiting for any other daemon.</summary>
    public MetricsReply Collect()
    {
        MetricPage own = CollectOwnMetrics();
        MetricPage? cluster = CollectClusterMetrics();
        return cluster is null ? MetricsReply.FromPages(own) : MetricsReply.FromPages(own, cluster);
    }

    /// <summary>
    /// Lists the metrics addresses of all daemons for Prometheus HTTP service discovery. On an error Prometheus keeps
    /// the previous list, so an error is better than a partial list.
    /// </summary>
    public async Task<MetricsReply> ListScrapeTargetsAsync(CancellationToken stop)
    {
        using TimeoutSource limit = new(DiscoveryTimeout, time, stop);
        try
        {
            // The other monitors are probed while the OSDs are being listed.
            Task<string[]> probes = Task.WhenAll(
                members.Others.Select(other => GetMetricsAddressAsync(other, limit.Token))
            );
            DfReply usage = await GetUsageAsync(limit.Token);

            // An OSD's metrics address is part of its statistics, so the list would be incomplete without them.
            if (usage.Osds.Any(static osd => osd.Up && osd.Stat is null))
            {
                return MetricsReply.FromError(
                    HttpServiceUnavailable,
                    "not all OSDs have reported their metrics addresses to the leader yet"
                );
            }

            string ownAddress = statCollector.Collect().MetricsAddress;
            string[] monitors = await probes;
            IEnumerable<string> osds = usage.Osds.Where(ShouldScrape).Select(static osd => osd.Stat.MetricsAddress);
            return FormatTargets([ownAddress, .. monitors, .. osds]);
        }
        catch (Exception e) when (e is NotRaftLeaderException or RpcException or OperationCanceledException)
        {
            return MetricsReply.FromError(HttpServiceUnavailable, "cannot list the OSDs: the monitors have no leader");
        }
    }

    /// <summary>Whether an OSD should be scraped. A down OSD may return soon, unless it was marked out.</summary>
    private static bool ShouldScrape(DfReply.Types.Osd osd) => osd.Stat is not null && (osd.Up || osd.In);

    /// <summary>Collects the metrics of this monitor's process, its view of the cluster, and its disk.</summary>
    private MetricPage CollectOwnMetrics()
    {
        MetricPage page = new();
        string name = $"mon.{settings.Current.Name}";
        ProcessMetrics.AddTo(page, name);

        AddGauge(
            "cairn_mon_has_leader",
            "Whether a monitor is in contact with a leader. Without a leader, the cluster state cannot be changed.",
            node.Leader is null ? 0 : 1
        );
        AddGauge("cairn_mon_osdmap_epoch", "Epoch of a monitor's latest OSD map.", feed.State.Epoch.Value);

        MonitorStat stat = statCollector.Collect();

        // The sizes are 0 until the disk has been checked for the first time.
        if (stat.DataTotalBytes > 0)
        {
            AddGauge(
                "cairn_mon_data_size_bytes",
                "Size of the file system containing a monitor's data directory.",
                stat.DataTotalBytes
            );
            AddGauge(
                "cairn_mon_data_avail_bytes",
                "Available space on the file system containing a monitor's data directory.",
                stat.DataAvailableBytes
            );
        }

        return page;

        // Each gauge has one sample, which is labeled with this monitor's name.
        void AddGauge(string metric, string help, double value) =>
            page.AddGauge(metric, help).Add(value, ("ceph_daemon", name));
    }

    /// <returns>
    /// The cluster metrics, or null if this monitor is not the leader or is not ready to report them.
    /// </returns>
    private MetricPage? CollectClusterMetrics()
    {
        MonitorState state = feed.State;
        OsdMap? map = state.Map;
        if (map is null || !node.IsLeader || leaderState.Term != node.Term)
        {
            return null;
        }

        PgView[] pgs = leaderState.GetPgViews(map, settings.Current.PgStaleAfterMs);
        return health.BuildMetrics(state, map, pgs);
    }

    /// <summary>
    /// Asks the leader for the OSDs' statistics. If no other monitor leads, this one tries to answer.
    /// </summary>
    private async Task<DfReply> GetUsageAsync(CancellationToken stop)
    {
        MonitorPeer? leader = node.Leader;
        if (leader is null || node.IsLeader)
        {
            return await status.GetUsageAsync(stop);
        }

        return await gateway.GetClient(leader).DfAsync(new DfRequest(), cancellationToken: stop);
    }

    /// <returns>
    /// The address, or an empty string if the monitor serves no metrics. The address of a down monitor is guessed, so
    /// that Prometheus detects the outage.
    /// </returns>
    private async Task<string> GetMetricsAddressAsync(MonitorPeer other, CancellationToken stop)
    {
        ProbeReply? reply = await gateway.TryProbeAsync(other, confirm: false, stop);
        if (reply is not null)
        {
            return reply.Stat?.MetricsAddress ?? "";
        }

        HostPort guess = MetricsEndpoint.GetDefaultAddress(other.Address, Port);
        return guess.Port > 0 ? guess.ToString() : "";
    }

    /// <summary>
    /// Formats the non-empty addresses for Prometheus HTTP service discovery, as <c>[{"targets": [...], "labels":
    /// {"cluster": FSID}}]</c>.
    /// </summary>
    private MetricsReply FormatTargets(IEnumerable<string> targets)
    {
        using MemoryStream json = new();
        using (Utf8JsonWriter writer = new(json))
        {
            writer.WriteStartArray();
            WriteTargetGroup(writer, targets);
            writer.WriteEndArray();
        }

        return new MetricsReply(HttpOk, "application/json", json.ToArray());
    }

    /// <summary>Writes an object with the non-empty addresses and the label of the cluster.</summary>
    private void WriteTargetGroup(Utf8JsonWriter writer, IEnumerable<string> targets)
    {
        writer.WriteStartObject();

        writer.WriteStartArray("targets");
        foreach (string target in targets.Where(static t => t.Length > 0))
        {
            writer.WriteStringValue(target);
        }

        writer.WriteEndArray();

        writer.WriteStartObject("labels");
        writer.WriteString("cluster", settings.Current.Fsid.ToString());
        writer.WriteEndObject();

        writer.WriteEndObject();
    }
}
