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

/// <summary>Which program each daemon runs, and what waits for those that are behind.</summary>
internal sealed class VersionCalls(MemberDirectory members, LeaderGateway gateway, MonitorSettings settings, StateFeed feed)
{
    /// <param name="osds">The OSDs as the leader knows them, or null if there is no leader.</param>
    public async Task<VersionsReply> AskAsync(DfReply? osds, CancellationToken cancellationToken)
    {
        MonitorState state = feed.State;
        VersionsReply reply = new() { Rules = Math.Max(state.Rules, ProgramRules.Unannounced), OsdRules = state.RulesOfOsds };
        MonitorPeer[] others = [.. members.Others];
        ProbeReply?[] replies = await Task.WhenAll(others.Select(o => gateway.TryProbeAsync(o, confirm: false, cancellationToken)));
        reply.Daemons.Add(Describe($"mon.{settings.Name}", ProgramVersion.Text, settings.RulesKnown));
        reply.Daemons.AddRange(others.Zip(
            replies,
            static (o, r) => Describe($"mon.{o.Name}", r?.Version ?? "", r is null ? 0 : Math.Max(r.Rules, ProgramRules.Unannounced))));
        reply.Daemons.AddRange((osds?.Osds ?? []).Select(static o =>
            Describe($"osd.{o.Osd_}", o.Stat?.Version ?? "", o.Stat is null ? 0 : Math.Max(o.Stat.Rules, ProgramRules.Unannounced))));

        uint newest = reply.Daemons.Max(static d => d.Rules);
        string[] behind =
        [
            .. reply.Daemons.Where(d => d.Rules < newest).Select(static d => d.Rules == 0 ? $"{d.Name} (no answer)" : d.Name),
        ];
        string[] monitors = [.. behind.Where(static d => d.StartsWith("mon.", StringComparison.Ordinal))];
        if (reply.Rules < newest)
        {
            string who = monitors.Length > 0 ? string.Join(", ", monitors) : "the leader, which sees to it within seconds";
            reply.Waiting.Add($"rules {newest} of the monitors' log ({State.Applying.Rules.Describe(newest)}) wait for {who}");
        }

        if (reply.OsdRules < newest && behind.Length > monitors.Length)
        {
            reply.Waiting.Add($"what all OSDs must know of rules {newest} waits for {string.Join(", ", behind.Except(monitors))}");
        }

        if (state.Map is not { Monitors.Version: > 0 })
        {
            CompareFiles(reply, others, replies);
        }

        return reply;
    }

    private void CompareFiles(VersionsReply reply, MonitorPeer[] others, ProbeReply?[] replies)
    {
        MonitorMap own = MonitorMap.Of(settings.Members.Select(static m => m.ToEntry()));
        string[] otherwise =
        [
            .. others.Zip(replies)
                .Where(o => o.Second?.Monitors is { } told
                    && !MonitorMap.FromWire(told).Members.AsSpan().SequenceEqual(own.Members.AsSpan()))
                .Select(static o => $"mon.{o.First.Name}"),
        ];
        if (otherwise.Length > 0)
        {
            reply.Waiting.Add(
                "'cairn mon add' and its like wait for the configuration files: "
                + $"that of {string.Join(", ", otherwise)} names other monitors than mon.{settings.Name}'s");
        }
    }

    private static VersionsReply.Types.Daemon Describe(string name, string version, uint rules) =>
        new() { Name = name, Version = version, Rules = rules };
}
