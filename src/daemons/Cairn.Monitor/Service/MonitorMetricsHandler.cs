using System.Text.Json;
using Cairn.Daemons.Metrics;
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

    private static readonly TimeSpan DiscoveryTimeout = TimeSpan.FromSeconds(3);

    /// <summary>Builds the metrics page without waiting for any other daemon.</summary>
    public MetricsReply Collect()
    {
        MetricPage own = new();
        string name = $"mon.{settings.Current.Name}";
        (string, string) daemon = ("ceph_daemon", name);
        ProcessMetrics.AddTo(own, name);
        own.AddGauge(
                "cairn_mon_has_leader",
                "Whether a monitor is in contact with a leader. Without a leader, the cluster state cannot be changed."
            )
            .Add(node.Leader is null ? 0 : 1, daemon);
        own.AddGauge("cairn_mon_osdmap_epoch", "Epoch of a monitor's latest OSD map.")
            .Add(feed.State.Epoch.Value, daemon);
        MonitorStat stat = statCollector.Collect();
        if (stat.DataTotalBytes > 0)
        {
            own.AddGauge("cairn_mon_data_size_bytes", "Size of the file system containing a monitor's data directory.")
                .Add(stat.DataTotalBytes, daemon);
            own.AddGauge(
                    "cairn_mon_data_avail_bytes",
                    "Available space on the file system containing a monitor's data directory."
                )
                .Add(stat.DataAvailableBytes, daemon);
        }

        return MetricsReply.FromPages(CollectClusterMetrics() is { } cluster ? [own, cluster] : [own]);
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
            Task<string[]> monitors = Task.WhenAll(
                members.Others.Select(other => GetMetricsAddressAsync(other, limit.Token))
            );
            DfReply df =
                node.Leader is { } leader && !node.IsLeader
                    ? await gateway.GetClient(leader).DfAsync(new DfRequest(), cancellationToken: limit.Token)
                    : await status.GetUsageAsync(limit.Token);
            IEnumerable<string> osds = df.Osds.Where(ShouldScrape).Select(static o => o.Stat.MetricsAddress);
            return df.Osds.Any(static o => o.Up && o.Stat is null)
                ? MetricsReply.FromError(503, "not all OSDs have reported their metrics addresses to the leader yet")
                : FormatTargets([statCollector.Collect().MetricsAddress, .. await monitors, .. osds]);
        }
        catch (Exception e) when (e is NotRaftLeaderException or RpcException or OperationCanceledException)
        {
            return MetricsReply.FromError(503, "cannot list the OSDs: the monitors have no leader");
        }
    }

    /// <summary>Whether an OSD should be scraped. A down OSD may return soon, unless it was marked out.</summary>
    private static bool ShouldScrape(DfReply.Types.Osd osd) => osd.Stat is not null && (osd.Up || osd.In);

    private MetricPage? CollectClusterMetrics()
    {
        MonitorState state = feed.State;
        return state.Map is { } map && node.IsLeader && leaderState.Term == node.Term
            ? health.BuildMetrics(state, map, leaderState.GetPgViews(map, settings.Current.PgStaleAfterMs))
            : null;
    }

    /// <returns>
    /// The address, or an empty string if the monitor serves no metrics. The address of a down monitor is guessed, so
    /// that Prometheus detects the outage.
    /// </returns>
    private async Task<string> GetMetricsAddressAsync(MonitorPeer other, CancellationToken stop) =>
        await gateway.TryProbeAsync(other, confirm: false, stop) is { } reply ? reply.Stat?.MetricsAddress ?? ""
        : MetricsEndpoint.GetDefaultAddress(other.Address, Port) is { Port: > 0 } guess ? guess.ToString()
        : "";

    private MetricsReply FormatTargets(IEnumerable<string> targets)
    {
        using MemoryStream json = new();
        using (Utf8JsonWriter writer = new(json))
        {
            writer.WriteStartArray();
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
            writer.WriteEndArray();
        }

        return new MetricsReply(200, "application/json", json.ToArray());
    }
}
