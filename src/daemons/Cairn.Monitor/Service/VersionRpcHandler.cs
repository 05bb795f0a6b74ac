using Cairn.Hosting;
using Cairn.Maps;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;

namespace Cairn.Monitor.Service;

/// <summary>
/// Reports the release that each daemon runs, and the features that are waiting for daemons to be upgraded.
/// </summary>
internal sealed class VersionRpcHandler(
    MonitorMembership members,
    LeaderGateway gateway,
    MonitorSettings settings,
    StateFeed feed
)
{
    /// <param name="osds">The OSDs as the leader knows them, or null without a leader.</param>
    public async Task<VersionsReply> GetVersionsAsync(DfReply? osds, CancellationToken cancellationToken)
    {
        MonitorState state = feed.State;
        VersionsReply reply = new()
        {
            FeatureLevel = Math.Max(state.ActiveFeatureLevel, FeatureLevel.Oldest),
            OsdFeatureLevel = state.MinOsdFeatureLevel,
        };
        MonitorPeer[] others = [.. members.Others];
        ProbeReply?[] replies = await Task.WhenAll(
            others.Select(o => gateway.TryProbeAsync(o, confirm: false, cancellationToken))
        );
        reply.Daemons.Add(
            CreateDaemonEntry($"mon.{settings.Name}", ReleaseVersion.Text, settings.SupportedFeatureLevel)
        );
        reply.Daemons.AddRange(
            others.Zip(replies, static (o, r) =>
                CreateDaemonEntry($"mon.{o.Name}", r?.Version ?? "", r?.FeatureLevel ?? 0)
            )
        );
        reply.Daemons.AddRange(
            (osds?.Osds ?? []).Select(static o =>
                CreateDaemonEntry($"osd.{o.Osd_}", o.Stat?.Version ?? "", o.Stat?.FeatureLevel ?? 0)
            )
        );
        if (osds is null)
        {
            // Omitting the OSDs would make an upgrade look complete.
            reply.Daemons.AddRange(
                (state.Map?.Osds ?? [])
                    .Index()
                    .Where(static o => o.Item is { Destroyed: false })
                    .Select(static o => CreateDaemonEntry($"osd.{o.Index}", "", 0))
            );
        }

        uint newest = reply.Daemons.Max(static d => d.FeatureLevel);
        string[] behind =
        [
            .. reply
                .Daemons.Where(d => d.FeatureLevel < newest)
                .Select(static d => d.FeatureLevel == 0 ? $"{d.Name} (not responding)" : d.Name),
        ];
        string[] monitors = [.. behind.Where(static d => d.StartsWith("mon.", StringComparison.Ordinal))];
        if (reply.FeatureLevel < newest)
        {
            string blockers =
                monitors.Length > 0
                    ? string.Join(", ", monitors)
                    : "the leader to enable it, which takes a few seconds";
            reply.Waiting.Add($"monitor feature level {newest} is waiting for {blockers}");
        }

        if (reply.OsdFeatureLevel < newest && behind.Length > monitors.Length)
        {
            reply.Waiting.Add(
                $"OSD feature level {newest} is waiting for {string.Join(", ", behind.Except(monitors))}"
            );
        }

        if (state.Map is not { Monitors.Version: > 0 })
        {
            ReportMonitorListMismatch(reply, others, replies);
        }

        return reply;
    }

    private void ReportMonitorListMismatch(VersionsReply reply, MonitorPeer[] others, ProbeReply?[] replies)
    {
        MonitorMap own = MonitorMap.Create(settings.Members.Select(static m => m.ToEntry()));
        string[] differing =
        [
            .. others
                .Zip(replies)
                .Where(o =>
                    o.Second?.Monitors is { } reported
                    && !MonitorMap.FromWire(reported).Members.AsSpan().SequenceEqual(own.Members.AsSpan())
                )
                .Select(static o => $"mon.{o.First.Name}"),
        ];
        if (differing.Length > 0)
        {
            reply.Waiting.Add(
                $"'cairn mon add' and related commands are unavailable until the configuration files match: "
                    + $"the monitor list on {string.Join(", ", differing)} differs from the one on mon.{settings.Name}"
            );
        }
    }

    private static VersionsReply.Types.Daemon CreateDaemonEntry(string name, string version, uint featureLevel) =>
        new()
        {
            Name = name,
            Version = version,
            FeatureLevel = featureLevel,
        };
}
