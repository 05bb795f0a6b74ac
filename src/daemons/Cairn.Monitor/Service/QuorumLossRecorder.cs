using Cairn.Maps.Stats;
using Cairn.Messaging;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Service;

/// <summary>
/// Samples whether this monitor has a leader. If it becomes the leader after a period without one, it asks the other
/// monitors about theirs, and logs the outage. See <see cref="QuorumLossPolicy"/>.
/// </summary>
internal sealed class QuorumLossRecorder(
    RaftNode node,
    Proposer proposer,
    LeaderGateway gateway,
    MonitorMembership members,
    StateFeed feed,
    ClusterClock clock
)
{
    private static readonly TimeSpan SampleInterval = TimeSpan.FromMilliseconds(500);

    /// <summary>A monitor that has not answered the first probe may answer a later one.</summary>
    private static readonly TimeSpan EvaluationInterval = TimeSpan.FromSeconds(2);

    private readonly Lock _gate = new();
    private readonly QuorumObserver _observer = new(clock.Time.GetMonotonicMs(), isRestart: node.LastEntryIndex > 0);

    /// <inheritdoc cref="QuorumObserver.Describe"/>
    public LeaderlessPeriod? GetLatestPeriod()
    {
        lock (_gate)
        {
            return _observer.Describe(clock.Time.GetMonotonicMs());
        }
    }

    /// <summary>This loop waits for nothing else, because a late sample counts as time without a leader.</summary>
    public async Task SampleAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(SampleInterval, clock.Time);
        do
        {
            bool hasLeader = node.Leader is not null;
            lock (_gate)
            {
                _observer.Observe(hasLeader, clock.Time.GetMonotonicMs());
            }
        } while (await timer.WaitForNextTickAsync(stop));
    }

    public async Task RecordAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(EvaluationInterval, clock.Time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            try
            {
                await RecordIfLostAsync(stop);
            }
            catch (Exception e) when (e is NotRaftLeaderException or TimeoutException)
            {
                // The quorum is unavailable again, and the next leader will log that.
            }
        }
    }

    /// <summary>
    /// If this monitor is the leader and has recently been without one, compares that period with those of the other
    /// monitors, and logs an outage if they show that the quorum was lost.
    /// </summary>
    private async Task RecordIfLostAsync(CancellationToken stop)
    {
        if (!node.IsLeader || feed.State.Map is null || GetLatestPeriod() is null)
        {
            return;
        }

        IEnumerable<LeaderlessPeriod> others = await ProbeOtherPeriodsAsync(stop);

        // The first read only avoided needless probes. The period is read again, so that its times refer to about the
        // same moment as the others'.
        LeaderlessPeriod? own = GetLatestPeriod();
        if (own is null || IsOngoing(own))
        {
            return;
        }

        // NowMs is the cluster's own time, and WallMs is the time to display. The result is null if there is nothing to
        // log.
        HealthUpdate? update = QuorumLossPolicy.Evaluate(
            own,
            others,
            members.Members.Count,
            feed.State.Log,
            clock.NowMs,
            clock.WallMs
        );
        if (update is not null)
        {
            await proposer.ProposeAsync(new Change { HealthUpdate = update }, stop);
        }
    }

    /// <summary>Returns the latest period without a leader of each other monitor that answers and has one.</summary>
    private async Task<IEnumerable<LeaderlessPeriod>> ProbeOtherPeriodsAsync(CancellationToken stop)
    {
        ProbeReply?[] replies = await Task.WhenAll(
            members.Others.Select(other => gateway.TryProbeAsync(other, confirm: false, stop))
        );
        return replies.Select(static r => r?.Leaderless).OfType<LeaderlessPeriod>();
    }

    private static bool IsOngoing(LeaderlessPeriod period) => period.EndedMsAgo == 0;
}
