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
    /// <summary>The feature level that is reported for a daemon that did not respond.</summary>
    private const uint NoResponse = 0;

    /// <summary>
    /// Lists each daemon's release and feature level (a number for the set of features that it supports), and explains
    /// what is waiting for an upgrade.
    /// </summary>
    /// <param name="osds">The OSDs as the leader knows them, or null without a leader.</param>
    public async Task<VersionsReply> GetVersionsAsync(DfReply? osds, CancellationToken cancellationToken)
    {
        MonitorState state = feed.State;
        VersionsReply reply = new()
        {
            FeatureLevel = Math.Max(state.ActiveFeatureLevel, FeatureLevel.Oldest),
            OsdFeatureLevel = state.MinOsdFeatureLevel,
            Services = { state.Services.List() },
        };

        MonitorPeer[] others = [.. members.Others];
        ProbeReply?[] probes = await Task.WhenAll(
            others.Select(other => gateway.TryProbeAsync(other, confirm: false, cancellationToken))
        );
        AddMonitors(reply, others, probes);

        if (osds is not null)
        {
            AddReportedOsds(reply, osds);
        }
        else if (state.Map is not null)
        {
            // Without a leader the OSDs' releases are unknown, but omitting the OSDs would make an upgrade look
            // complete.
            AddOsdsAsUnknown(reply, state.Map);
        }

        ReportPendingFeatureLevels(reply);

        // At first, each monitor takes the list of monitors from its configuration file. The map records that list only
        // when all files agree, so differences between them are reported until then.
        bool mapDefinesMembership = state.Map is not null && state.Map.Monitors.Version > 0;
        if (!mapDefinesMembership)
        {
            ReportMonitorListMismatch(reply, others, probes);
        }

        return reply;
    }

    private void AddMonitors(VersionsReply reply, MonitorPeer[] others, ProbeReply?[] probes)
    {
        AddDaemon(reply, $"mon.{settings.Name}", ReleaseVersion.Text, settings.SupportedFeatureLevel);
        foreach ((MonitorPeer other, ProbeReply? probe) in others.Zip(probes))
        {
            AddDaemon(reply, $"mon.{other.Name}", probe?.Version ?? "", probe?.FeatureLevel ?? NoResponse);
        }
    }

    private static void AddReportedOsds(VersionsReply reply, DfReply osds)
    {
        foreach (DfReply.Types.Osd osd in osds.Osds)
        {
            AddDaemon(reply, $"osd.{osd.Osd_}", osd.Stat?.Version ?? "", osd.Stat?.FeatureLevel ?? NoResponse);
        }
    }

    private static void AddOsdsAsUnknown(VersionsReply reply, OsdMap map)
    {
        for (int id = 0; id < map.Osds.Length; id++)
        {
            if (map.Osds[id] is { Destroyed: false })
            {
                AddDaemon(reply, $"osd.{id}", version: "", NoResponse);
            }
        }
    }

    /// <summary>
    /// Names the daemons that keep the cluster below the highest feature level that any daemon supports.
    /// </summary>
    private static void ReportPendingFeatureLevels(VersionsReply reply)
    {
        uint newest = reply.Daemons.Max(static daemon => daemon.FeatureLevel);
        string[] behind = [.. reply.Daemons.Where(daemon => daemon.FeatureLevel < newest).Select(FormatDaemonName)];
        string[] monitorsBehind = [.. behind.Where(static name => name.StartsWith("mon.", StringComparison.Ordinal))];
        string[] osdsBehind = [.. behind.Except(monitorsBehind)];

        // reply.FeatureLevel is the level in effect among the monitors. It can lag even when all of them are upgraded.
        if (reply.FeatureLevel < newest)
        {
            string blockers =
                monitorsBehind.Length > 0
                    ? string.Join(", ", monitorsBehind)
                    : "the leader to enable it, which takes a few seconds";
            reply.Waiting.Add($"monitor feature level {newest} is waiting for {blockers}");
        }

        if (reply.OsdFeatureLevel < newest && osdsBehind.Length > 0)
        {
            reply.Waiting.Add($"OSD feature level {newest} is waiting for {string.Join(", ", osdsBehind)}");
        }
    }

    private static string FormatDaemonName(VersionsReply.Types.Daemon daemon) =>
        daemon.FeatureLevel == NoResponse ? $"{daemon.Name} (not responding)" : daemon.Name;

    /// <summary>
    /// Names the monitors whose list of members differs from the one in this monitor's configuration file.
    /// </summary>
    private void ReportMonitorListMismatch(VersionsReply reply, MonitorPeer[] others, ProbeReply?[] probes)
    {
        MonitorMap own = MonitorMap.Create(settings.Members.Select(static m => m.ToEntry()));
        List<string> differing = [];
        foreach ((MonitorPeer other, ProbeReply? probe) in others.Zip(probes))
        {
            if (probe?.Monitors is null)
            {
                continue;
            }

            MonitorMap reported = MonitorMap.FromWire(probe.Monitors);
            bool hasSameMembers = reported.Members.AsSpan().SequenceEqual(own.Members.AsSpan());
            if (!hasSameMembers)
            {
                differing.Add($"mon.{other.Name}");
            }
        }

        if (differing.Count > 0)
        {
            reply.Waiting.Add(
                $"'cairn mon add' and related commands are unavailable until the configuration files match: "
                    + $"the monitor list on {string.Join(", ", differing)} differs from the one on mon.{settings.Name}"
            );
        }
    }

    private static void AddDaemon(VersionsReply reply, string name, string version, uint featureLevel)
    {
        VersionsReply.Types.Daemon daemon = new()
        {
            Name = name,
            Version = version,
            FeatureLevel = featureLevel,
        };
        reply.Daemons.Add(daemon);
    }
}
