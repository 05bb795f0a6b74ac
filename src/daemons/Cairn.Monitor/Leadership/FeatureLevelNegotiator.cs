using System.Collections.Immutable;
using Cairn.Hosting;
using Cairn.Maps;
using Cairn.Maps.Monitors;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Polls the other monitors for their supported feature levels while this monitor is the leader. The log must not
/// contain anything that one of them cannot apply. A monitor that is down counts with its last reply, and one that has
/// never replied to this leader is assumed to support only the current level.
/// </summary>
internal sealed class FeatureLevelNegotiator(
    RaftNode node,
    LeaderGateway gateway,
    MonitorMembership members,
    MonitorSettings settings,
    StateFeed feed,
    TimeProvider time
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    /// <summary>The timestamp at which mixed versions were first seen, or 0 if all versions are the same.</summary>
    private long _mixedSince;
    private volatile ProbeCache _probeCache = new(0, ImmutableDictionary<string, ProbeReply>.Empty);

    /// <summary>The feature level that the next entry uses.</summary>
    public uint NegotiatedLevel
    {
        get
        {
            ImmutableDictionary<string, ProbeReply> replies = GetReplies(node.LeaderTerm);
            uint activeLevel = feed.State.ActiveFeatureLevel;
            IEnumerable<uint> supportedLevels = members.Members.Select(member => GetSupportedLevel(member, replies));
            return FeatureLevel.Negotiate(activeLevel, supportedLevels);
        }
    }

    /// <summary>
    /// The members that all monitors' configuration files list, for use before the state has any. Null if the files
    /// differ or not all monitors have replied.
    /// </summary>
    public MonitorMap? InitialMonitors
    {
        get
        {
            MonitorMap own = MonitorMap.Create(settings.Members.Select(static m => m.ToEntry()));
            ImmutableDictionary<string, ProbeReply> replies = GetReplies(node.LeaderTerm);
            foreach (MonitorPeer member in settings.Members)
            {
                if (member.Name == settings.Name)
                {
                    continue;
                }

                // A missing reply yields an empty list, which counts as a difference.
                ProbeReply? reply = replies.GetValueOrDefault(member.Name);
                MonitorMap reported = MonitorMap.FromWire(reply?.Monitors);
                if (!reported.Members.AsSpan().SequenceEqual(own.Members.AsSpan()))
                {
                    return null;
                }
            }

            return own;
        }
    }

    /// <summary>
    /// Returns one line for each version if daemons have run mixed versions for too long. It must be called
    /// periodically, because it records when the mix began.
    /// </summary>
    public IReadOnlyList<string> GetMixedVersions(ClusterStats stats)
    {
        string[] versions = DescribeVersions(stats);
        if (versions.Length < 2)
        {
            Volatile.Write(ref _mixedSince, 0);
            return [];
        }

        // Only the first call that sees the mix records the time.
        Interlocked.CompareExchange(ref _mixedSince, time.GetTimestamp(), comparand: 0);
        TimeSpan mixedFor = time.GetElapsedTime(Volatile.Read(ref _mixedSince));
        return mixedFor >= settings.OlderVersionDelay ? versions : [];
    }

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            if (node.IsLeader)
            {
                await ProbeAllAsync(stop);
            }
        }
    }

    /// <summary>Queries the other monitors, and records their replies for the current term.</summary>
    public async Task ProbeAllAsync(CancellationToken stop)
    {
        long term = node.LeaderTerm;
        MonitorPeer[] others = [.. members.Others];
        ProbeReply?[] replies = await Task.WhenAll(others.Select(o => gateway.TryProbeAsync(o, confirm: false, stop)));
        members.UpdateAsLeader(replies.OfType<ProbeReply>());
        CacheReplies(term, others, replies);
    }

    /// <summary>Stores the replies for a term. A monitor that did not respond keeps its earlier reply.</summary>
    /// <param name="replies">The reply of each peer, in the same order, or null if it did not respond.</param>
    private void CacheReplies(long term, MonitorPeer[] peers, ProbeReply?[] replies)
    {
        ImmutableDictionary<string, ProbeReply> latestReplies = GetReplies(term);
        foreach ((MonitorPeer peer, ProbeReply? reply) in peers.Zip(replies))
        {
            if (reply is not null)
            {
                latestReplies = latestReplies.SetItem(peer.Name, reply);
            }
        }

        _probeCache = new ProbeCache(term, latestReplies);
    }

    /// <summary>Returns the highest feature level that a monitor supports, or 0 if it has not replied.</summary>
    private uint GetSupportedLevel(MonitorPeer member, ImmutableDictionary<string, ProbeReply> replies)
    {
        if (member.Name == settings.Name)
        {
            return settings.SupportedFeatureLevel;
        }

        return replies.GetValueOrDefault(member.Name)?.FeatureLevel ?? 0;
    }

    /// <summary>Returns a line such as "1.2.0: mon.a, osd.3" for each version that is running.</summary>
    private string[] DescribeVersions(ClusterStats stats)
    {
        List<(string Name, string Version)> daemons = [];
        foreach ((string name, ProbeReply reply) in GetReplies(node.LeaderTerm))
        {
            daemons.Add(($"mon.{name}", reply.Version));
        }

        daemons.Add(($"mon.{settings.Name}", ReleaseVersion.Text));
        foreach (OsdStat osd in stats.Osds)
        {
            daemons.Add(($"osd.{osd.Osd}", osd.Version));
        }

        return daemons
            .GroupBy(static daemon => daemon.Version, static daemon => daemon.Name, StringComparer.Ordinal)
            .OrderBy(static names => names.Key, StringComparer.Ordinal)
            .Select(static names => $"{names.Key}: {string.Join(", ", names.Order(StringComparer.Ordinal))}")
            .ToArray();
    }

    /// <summary>
    /// Returns the last reply of each monitor in the term. Replies from earlier terms are ignored, because a monitor
    /// may have been downgraded under another leader.
    /// </summary>
    private ImmutableDictionary<string, ProbeReply> GetReplies(long term)
    {
        ProbeCache probeCache = _probeCache;
        return probeCache.Term == term ? probeCache.Replies : ImmutableDictionary<string, ProbeReply>.Empty;
    }

    private sealed record ProbeCache(long Term, ImmutableDictionary<string, ProbeReply> Replies);
}
