using System.Collections.Immutable;
using Cairn.Hosting;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.Leading;

/// <summary>
/// While this monitor leads, it asks the others which rules their programs understand. The log must not contain anything that one of them
/// can't apply. A monitor that is down counts with its last answer, and one that this leader has never heard counts as old.
/// </summary>
internal sealed class ProgramWatch(
    RaftNode node, LeaderGateway gateway, MemberDirectory members, MonitorSettings settings, StateFeed feed, TimeProvider time)
{
    private static readonly TimeSpan Round = TimeSpan.FromSeconds(1);

    private long _mixedSince;
    private volatile Heard _heard = new(0, ImmutableDictionary<string, ProbeReply>.Empty);

    /// <summary>The version of the rules that the next entry uses.</summary>
    public uint Agreed
    {
        get
        {
            ImmutableDictionary<string, ProbeReply> heard = HeardIn(node.LeadTerm);
            return Rules.Agreed(
                feed.State.Rules,
                members.Members.Select(m => m.Name == settings.Name ? settings.RulesKnown : heard.GetValueOrDefault(m.Name)?.Rules ?? 0));
        }
    }

    /// <summary>
    /// The members that all monitors' configuration files name, before the state has any. Null: the files differ, or not all were heard.
    /// </summary>
    public MonitorMap? Found
    {
        get
        {
            MonitorMap own = MonitorMap.Of(settings.Members.Select(static m => m.ToEntry()));
            ImmutableDictionary<string, ProbeReply> heard = HeardIn(node.LeadTerm);
            return settings.Members.All(m => m.Name == settings.Name
                || MonitorMap.FromWire(heard.GetValueOrDefault(m.Name)?.Monitors).Members.AsSpan().SequenceEqual(own.Members.AsSpan()))
                ? own
                : null;
        }
    }

    /// <summary>
    /// Returns one line for each version, if daemons have run different versions for too long. Call it periodically, because it notes when
    /// the mix began.
    /// </summary>
    public IReadOnlyList<string> VersionsSideBySide(ClusterStats stats)
    {
        var versions = HeardIn(node.LeadTerm).Select(static m => (Name: $"mon.{m.Key}", m.Value.Version))
            .Append((Name: $"mon.{settings.Name}", Version: ProgramVersion.Text))
            .Concat(stats.Osds.Select(static o => (Name: $"osd.{o.Osd}", o.Version)))
            .GroupBy(static d => d.Version, static d => d.Name, StringComparer.Ordinal)
            .OrderBy(static v => v.Key, StringComparer.Ordinal)
            .Select(static v => $"{(v.Key.Length > 0 ? v.Key : "an older version")}: {string.Join(", ", v.Order(StringComparer.Ordinal))}")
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
        using PeriodicTimer timer = new(Round, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            if (node.IsLeader)
            {
                await AskAsync(stop);
            }
        }
    }

    public async Task AskAsync(CancellationToken stop)
    {
        long term = node.LeadTerm;
        MonitorPeer[] others = [.. members.Others];
        ProbeReply?[] replies = await Task.WhenAll(others.Select(o => gateway.TryProbeAsync(o, confirm: false, stop)));
        foreach (ProbeReply reply in replies.OfType<ProbeReply>())
        {
            members.Hear(reply); // If one was promoted meanwhile, it leads a cluster that this monitor no longer belongs to.
        }

        _heard = new Heard(term, HeardIn(term).SetItems(
            others.Zip(replies).Where(static o => o.Second is not null).Select(static o => KeyValuePair.Create(o.First.Name, o.Second!))));
    }

    // Answers from earlier terms don't count: a monitor may have been downgraded while another led.
    private ImmutableDictionary<string, ProbeReply> HeardIn(long term)
    {
        Heard heard = _heard;
        return heard.Term == term ? heard.Replies : ImmutableDictionary<string, ProbeReply>.Empty;
    }

    private sealed record Heard(long Term, ImmutableDictionary<string, ProbeReply> Replies);
}
