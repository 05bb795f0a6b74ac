using Cairn.Messaging.Wire;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// Keeps a new monitor from leading until it has caught up, and from voting for a monitor that may be behind. Otherwise two of three
/// monitors that lost their disks would outvote the only one that has the map, and start the cluster afresh. Or a single one would help to
/// elect a leader that lacks entries which only the dead leader and the lost disk had.
/// </summary>
internal sealed class Newcomer(
    RaftNode node,
    LeaderGateway gateway,
    MemberDirectory members,
    Founding founding,
    MonitorSettings settings,
    TimeProvider time,
    ILogger logger)
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);

    /// <summary>The pause for a monitor that is not a member yet. It may have to wait until somebody lets it join.</summary>
    private static readonly TimeSpan OutsidePause = TimeSpan.FromSeconds(1);

    /// <summary>Others may start a little later.</summary>
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(5);

    private readonly long _since = time.GetTimestamp();
    private bool _hasComplained;

    public async Task RunAsync(CancellationToken stop)
    {
        if (!MonitorDirectory.IsNew(settings.DataDirectory))
        {
            return;
        }

        long? known = 0;
        if (members.Members.Count == 1 && node.IsMember)
        {
            await founding.WaitForMapAsync(stop); // A single monitor leads already.
        }
        else
        {
            known = await AskAsync(null, stop);
        }

        while (!(node.LastEntry >= known && node.IsMember && node.MembersVersion == members.Own.Version))
        {
            await Task.Delay(node.IsMember ? Pause : OutsidePause, time, stop);
            known = await AskAsync(known, stop);
        }

        MonitorDirectory.SetSettled(settings.DataDirectory);
        await node.StandAsync(stop);
        MonitorLog.Settled(logger, settings.Name);
    }

    /// <param name="known">What the leader has said already.</param>
    /// <returns>Index of the last log entry that the cluster has acknowledged; 0: there is no cluster yet; null: nobody can tell.</returns>
    private async Task<long?> AskAsync(long? known, CancellationToken stop)
    {
        if (node.Leader is not { } leader)
        {
            return await AskAllAsync(stop);
        }

        return known
            ?? (await gateway.TryProbeAsync(leader, confirm: true, stop) is { Committed: > 0 } reply ? (long)reply.Committed : null);
    }

    /// <summary>
    /// Decides whom to vote for. If the others have a quorum without this monitor, it votes for nobody. Otherwise, as when a second monitor
    /// joins the first, it votes for those with the newest log. It first waits for enough answers that one of them must have every
    /// acknowledged entry.
    /// </summary>
    private async Task<long?> AskAllAsync(CancellationToken stop)
    {
        MonitorPeer[] others = [.. members.Others];
        ProbeReply?[] replies = await Task.WhenAll(others.Select(o => gateway.TryProbeAsync(o, confirm: false, stop)));
        ProbeReply[] answers = [.. replies.OfType<ProbeReply>()];
        Array.ForEach(answers, members.Hear);
        ProbeReply[] settled = [.. answers.Where(static r => !r.IsNew)];
        int all = members.Members.Count;
        if (answers.Length > 0 && (answers.Length == others.Length || settled.Length >= all - (all / 2)))
        {
            (ulong, ulong) newest = answers.Max(EndOf);
            // A monitor that is behind may always be the first to stand. Abstaining now and then gives the newest one its turn.
            bool isNeeded = settled.Length <= all / 2 && (settled.All(r => EndOf(r) == newest) || Random.Shared.Next(2) == 0);
            node.VoteOnlyFor(others.Where((_, i) => isNeeded && replies[i] is { } reply && EndOf(reply) == newest));
        }

        if (answers.Length < others.Length)
        {
            if (!_hasComplained && time.GetElapsedTime(_since) > Patience)
            {
                _hasComplained = true;
                string silent = string.Join(", ", others.Where((_, i) => replies[i] is null).Select(static o => $"mon.{o.Name}"));
                MonitorLog.MayExist(logger, silent, MonitorDirectory.NewFileOf(settings.DataDirectory));
            }

            return null;
        }

        return node.LastEntry == 0 && answers.All(static r => r is { LastEntry: 0, Epoch: 0 }) && founding.IsAllowed(answers) ? 0 : null;
    }

    private static (ulong Term, ulong Index) EndOf(ProbeReply reply) => (reply.LastTerm, reply.LastEntry);
}
