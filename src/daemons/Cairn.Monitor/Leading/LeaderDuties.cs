using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Quotas;
using Cairn.Monitor.State.Splitting;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leading;

/// <summary>
/// The work that the leader does on its own: creating the cluster, marking OSDs down and out, and expiring what has ended.
/// </summary>
internal sealed class LeaderDuties(
    RaftNode node,
    Proposer proposer,
    StateFeed feed,
    LeaderMemory memory,
    ProgramWatch programs,
    Founding founding,
    CurrentSettings settings,
    ClusterClock clock,
    ILogger logger)
{
    // This is also how late a silent OSD may be noticed. Failure reports are judged as they come.
    private static readonly TimeSpan Round = TimeSpan.FromMilliseconds(500);

    // The first rounds are short, because everybody waits for a new leader to begin, and for the first one to create the cluster.
    private static readonly TimeSpan FirstRound = TimeSpan.FromMilliseconds(20);

    // Maps are trimmed in batches. Each trimmed epoch costs one application of its incremental, and nothing else is applied meanwhile.
    // After weeks of recovery there are thousands.
    private const uint TrimLumpEpochs = 200;

    private const long TellTimeEveryMs = 60_000;

    // Due snapshots are taken at once. If something prevents that, such as an older program, they stay due and are retried this often.
    private const long TellDueEveryMs = 5_000;

    private readonly SemaphoreSlim _wake = new(0, 1);
    private long _snapshotsDueAt;

    /// <summary>Asks for a round at once: a failure report came.</summary>
    public void Wake()
    {
        if (_wake.CurrentCount == 0)
        {
            try
            {
                _wake.Release();
            }
            catch (SemaphoreFullException)
            {
                // Another report was quicker: the round is coming.
            }
        }
    }

    public async Task RunAsync(CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            await _wake.WaitAsync(
                feed.State.Map is null || (node.LeadTerm != 0 && memory.Term != node.LeadTerm) ? FirstRound : Round, stop);
            try
            {
                await DoRoundAsync(stop);
            }
            catch (Exception e) when (e is NotLeadingException or TimeoutException)
            {
                MonitorLog.DutyFailed(logger, e.Message);
            }
        }
    }

    private async Task DoRoundAsync(CancellationToken stop)
    {
        if (!node.IsLeader)
        {
            if (memory.Term != 0)
            {
                memory.End();
            }

            return;
        }

        if (memory.Term != node.Term)
        {
            // What the last leader had committed must be applied before this one decides anything.
            long term = node.Term;
            using TimeoutSource limit = new(settings.Current.ClientTimeout, clock.Time, stop);
            try
            {
                await node.ConfirmLeadAsync(limit.Token);
            }
            catch (OperationCanceledException) when (!stop.IsCancellationRequested)
            {
                throw new NotLeadingException("the other monitors do not confirm the lead");
            }

            memory.Begin(term);
        }

        if (feed.State.Map is not { } map)
        {
            if (!await founding.IsAllowedAsync(stop))
            {
                return;
            }

            await programs.AskAsync(stop); // This lets a new cluster use the newest rules from the start.
            await proposer.ProposeAsync(
                new Change { Genesis = new Genesis { Fsid = WireGuid.Write(settings.Current.Fsid), Monitors = programs.Found?.ToWire() } },
                stop);
            return;
        }

        await ProposeAllAsync(Verdicts(feed.State, map), stop);
    }

    private List<Change> Verdicts(MonitorState state, OsdMap map)
    {
        long now = clock.NowMs;
        memory.Prune(map);
        List<Change> changes = [.. memory.JudgeFailures(map, settings.Current.Liveness).Select(v => new Change { OsdMarkDown = v })];
        changes.AddRange(
            OutJudge.Judge(state, settings.Current.Liveness, now, memory.LeadingForMs).Select(v => new Change { OsdMarkOut = v }));
        if (IsTimeToTell(state, map, now) || programs.Agreed > state.Rules)
        {
            changes.Add(new Change { Expire = new Expire() });
        }

        if (state.Rules >= Rules.OneHistory && map.Monitors.Version == 0 && programs.Found is { } found)
        {
            changes.Add(new Change { MonitorsFound = new MonitorsFound { Monitors = found.ToWire() } });
        }

        changes.AddRange(PgpNumJudge.Judge(map, () => Pgs(map)).Select(set => new Change
        {
            Command = new Command { Id = WireGuid.Write(Guid.NewGuid()), PoolSet = set },
        }));
        changes.AddRange(memory.Read((stats, _) => ProgramJudge.Judge(state, map, stats))
            .Select(program => new Change { OsdProgram = program }));
        changes.AddRange(QuotaJudge.Judge(map, () => Pgs(map)).Select(full => new Change { PoolFull = full }));
        changes.AddRange(RemovalJudge.Judge(map, () => Pgs(map)).Select(gone => new Change { NamespacesRemoved = gone }));
        changes.AddRange(TrimJudge.Judge(map, () => Pgs(map)).Select(trimmed => new Change { SnapshotsTrimmed = trimmed }));
        if (ScheduleJudge.FindDue(map, clock.WallMs).Any() && now - _snapshotsDueAt >= TellDueEveryMs)
        {
            _snapshotsDueAt = now;
            changes.Add(new Change { SnapshotsDue = new SnapshotsDue() });
        }

        if (OldestNeeded(state, map) is { } oldest)
        {
            changes.Add(new Change { TrimMaps = new TrimMaps { OldestEpoch = oldest.Value } });
        }

        return changes;
    }

    // Whether to write the time into the log. That is needed when something expires. It is also done periodically while something is due to
    // expire, because time that was not logged is lost if the monitors stop.
    private static bool IsTimeToTell(MonitorState state, OsdMap map, long now)
    {
        long[] ends =
        [
            .. map.Blocklist.Values,
            .. state.Mutes.Values.Select(static m => m.UntilUnixMs).Where(static until => until > 0),
            .. map.Namespaces.Values.Select(static n => n.Removal).Where(static r => r is { IsGoing: false }).Select(static r => r!.DueMs),
        ];
        return ends.Any(until => until <= now) || (ends.Length > 0 && now - state.ClockMs >= TellTimeEveryMs);
    }

    // A PG that is not clean needs all maps since it last was, to know which OSDs may hold its writes.
    private Epoch? OldestNeeded(MonitorState state, OsdMap map)
    {
        uint kept = state.History.Newest.Value - state.History.Oldest.Value;
        if (kept < MapHistory.EpochsMin + TrimLumpEpochs)
        {
            return null;
        }

        uint needed = Pgs(map)
            .Select(v => v.Stat is { LastEpochClean: > 0 } stat ? stat.LastEpochClean
                : v.Stat is { CreatedEpoch: > 0 } made ? made.CreatedEpoch : 0)
            .DefaultIfEmpty(map.Epoch.Value)
            .Min();
        uint lump = state.History.Oldest.Value + TrimLumpEpochs;
        return needed >= lump ? new Epoch(lump) : null;
    }

    private PgView[] Pgs(OsdMap map) => memory.Pgs(map, settings.Current.PgStaleAfterMs);

    private async Task ProposeAllAsync(List<Change> changes, CancellationToken stop)
    {
        if (changes.Count > 0)
        {
            await Task.WhenAll(changes.Select(change => proposer.ProposeAsync(change, stop)));
        }
    }
}
