using System.Text.Json;
using Cairn.Daemons.Metrics;
using Cairn.Maps.Stats;
using Cairn.Messaging;
using Cairn.Messaging.Wire;
using Cairn.Metrics;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Leading;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>
/// This monitor's metrics for Prometheus: its own, the cluster's while it leads, and the list of other targets. Only the leader reports on
/// the cluster, because Prometheus scrapes all monitors and would add up their values.
/// </summary>
internal sealed class MetricsCalls(
    RaftNode node,
    StateFeed feed,
    LeaderMemory memory,
    CurrentSettings settings,
    HealthSource health,
    StatusCalls status,
    SelfReport self,
    LeaderGateway gateway,
    MemberDirectory members,
    TimeProvider time)
{
    /// <summary>This is the port of Ceph's manager.</summary>
    public const int Port = 9283;

    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(3);

    /// <summary>Builds the page of metrics without waiting for any other daemon.</summary>
    public MetricsReply Describe()
    {
        MetricPage own = new();
        string name = $"mon.{settings.Current.Name}";
        (string, string) daemon = ("ceph_daemon", name);
        ProcessMetrics.AddTo(own, name);
        own.Gauge("cairn_mon_has_leader", "Whether a monitor knows of a leader. Without one nothing can be changed.")
            .Add(node.Leader is null ? 0 : 1, daemon);
        own.Gauge("cairn_mon_osdmap_epoch", "Epoch of the newest map that a monitor has.").Add(feed.State.Epoch.Value, daemon);
        MonitorStat stat = self.Describe();
        if (stat.DataTotalBytes > 0)
        {
            own.Gauge("cairn_mon_data_size_bytes", "Size of the file system with a monitor's data.").Add(stat.DataTotalBytes, daemon);
            own.Gauge("cairn_mon_data_avail_bytes", "What is left of it.").Add(stat.DataAvailableBytes, daemon);
        }

        return MetricsReply.Of(DescribeCluster() is { } cluster ? [own, cluster] : [own]);
    }

    /// <summary>
    /// Lists where all daemons serve metrics, for Prometheus' HTTP discovery. Without an answer Prometheus keeps the last list, so no list
    /// is better than a partial one.
    /// </summary>
    public async Task<MetricsReply> ListTargetsAsync(CancellationToken stop)
    {
        using TimeoutSource limit = new(Patience, time, stop);
        try
        {
            Task<string[]> monitors = Task.WhenAll(members.Others.Select(other => AddressOfAsync(other, limit.Token)));
            DfReply df = node.Leader is { } leader && !node.IsLeader
                ? await gateway.ClientOf(leader).DfAsync(new DfRequest(), cancellationToken: limit.Token)
                : await status.DfAsync(limit.Token);
            IEnumerable<string> osds = df.Osds.Where(IsExpected).Select(static o => o.Stat.MetricsAddress);
            return df.Osds.Any(static o => o.Up && o.Stat is null)
                ? MetricsReply.Refuse(503, "not all OSDs have told the leading monitor yet where they are")
                : Write([self.Describe().MetricsAddress, .. await monitors, .. osds]);
        }
        catch (Exception e) when (e is NotLeadingException or RpcException or OperationCanceledException)
        {
            return MetricsReply.Refuse(503, "there is no leading monitor now that knows the OSDs");
        }
    }

    /// <summary>An OSD that is down may be back soon, unless it was marked out.</summary>
    private static bool IsExpected(DfReply.Types.Osd osd) => osd.Stat is not null && (osd.Up || osd.In);

    private MetricPage? DescribeCluster()
    {
        MonitorState state = feed.State;
        return state.Map is { } map && node.IsLeader && memory.Term == node.Term
            ? health.Measure(state, map, memory.Pgs(map, settings.Current.PgStaleAfterMs))
            : null;
    }

    /// <returns>
    /// Empty if it serves no metrics. The address of a monitor that is down is guessed, so that Prometheus notices the outage.
    /// </returns>
    private async Task<string> AddressOfAsync(MonitorPeer other, CancellationToken stop) =>
        await gateway.TryProbeAsync(other, confirm: false, stop) is { } heard ? heard.Stat?.MetricsAddress ?? ""
        : MetricsEndpoint.DefaultOf(other.Address, Port) is { Port: > 0 } guess ? guess.ToString()
        : "";

    private MetricsReply Write(IEnumerable<string> targets)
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
