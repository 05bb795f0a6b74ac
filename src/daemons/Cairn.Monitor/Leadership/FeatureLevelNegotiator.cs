using System.Collections.Immutable;
using Cairn.Hosting;
using Cairn.Maps;
using Cairn.Maps.Monitors;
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

    private long _mixedSince;
    private volatile ProbeCache _probeCache = new(0, ImmutableDictionary<string, ProbeReply>.Empty);

    /// <summary>The feature level that the next entry uses.</summary>
    public uint NegotiatedLevel
    {
        get
        {
            ImmutableDictionary<string, ProbeReply> replies = GetReplies(node.LeaderTerm);
            return FeatureLevel.Negotiate(
                feed.State.ActiveFeatureLevel,
                members.Members.Select(m =>
                    m.Name == settings.Name
                        ? settings.SupportedFeatureLevel
                        : replies.GetValueOrDefault(m.Name)?.FeatureLevel ?? 0
                )
            );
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
            return settings.Members.All(m =>
                m.Name == settings.Name
                || MonitorMap
                    .FromWire(replies.GetValueOrDefault(m.Name)?.Monitors)
                    .Members.AsSpan()
                    .SequenceEqual(own.Members.AsSpan())
            )
                ? own
                : null;
        }
    }

    /// <summary>
    /// Returns one line for each version if daemons have run mixed versions for too long. It must be called
    /// periodically, because it records when the mix began.
    /// </summary>
    public IReadOnlyList<string> GetMixedVersions(ClusterStats stats)
    {
        var versions = GetReplies(node.LeaderTerm)
            .Select(static m => (Name: $"mon.{m.Key}", m.Value.Version))
            .Append((Name: $"mon.{settings.Name}", Version: ReleaseVersion.Text))
            .Concat(stats.Osds.Select(static o => (Name: $"osd.{o.Osd}", o.Version)))
            .GroupBy(static d => d.Version, static d => d.Name, StringComparer.Ordinal)
            .OrderBy(static v => v.Key, StringComparer.Ordinal)
            .Select(static v => $"{v.Key}: {string.Join(", ", v.Order(StringComparer.Ordinal))}")
            .ToArray();
        if (versions.Length < 2)
        {
            Volatile.Write(ref _mixedSince, 0);
            return [];
        }

        Interlocked.CompareExchange(ref _mixedSince, time.GetTimestamp(), 0);
        return time.GetElapsedTime(Volatile.Read(ref _mixedSince)) >= settings.OlderVersionDelay ? versions : [];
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

    public async Task ProbeAllAsync(CancellationToken stop)
    {
        long term = node.LeaderTerm;
        MonitorPeer[] others = [.. members.Others];
        ProbeReply?[] replies = await Task.WhenAll(others.Select(o => gateway.TryProbeAsync(o, confirm: false, stop)));
        foreach (ProbeReply reply in replies.OfType<ProbeReply>())
        {
            // If one was promoted in the meantime, it is the leader of a cluster that this monitor no longer belongs
            // to.
            members.UpdateFromProbe(reply);
        }

        _probeCache = new ProbeCache(
            term,
            GetReplies(term)
                .SetItems(
                    others
                        .Zip(replies)
                        .Where(static o => o.Second is not null)
                        .Select(static o => KeyValuePair.Create(o.First.Name, o.Second!))
                )
        );
    }

    // Replies from earlier terms are ignored, because a monitor may have been downgraded under another leader.
    private ImmutableDictionary<string, ProbeReply> GetReplies(long term)
    {
        ProbeCache probeCache = _probeCache;
        return probeCache.Term == term ? probeCache.Replies : ImmutableDictionary<string, ProbeReply>.Empty;
    }

    private sealed record ProbeCache(long Term, ImmutableDictionary<string, ProbeReply> Replies);
}
