using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Autoscaling;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Quotas;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Cairn.Monitor.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Runs the leader's background work: creating the cluster, marking OSDs down and out, and expiring timed state.
/// </summary>
internal sealed class LeaderTaskRunner(
    RaftNode node,
    Proposer proposer,
    StateFeed feed,
    LeaderState leaderState,
    FeatureLevelNegotiator featureLevels,
    ClusterBootstrapGuard bootstrap,
    VolumeRpcHandler volumes,
    OperationRunner operations,
    MonitorSettingsProvider settings,
    ClusterClock clock,
    ILogger logger
)
{
    // This also bounds how late a silent OSD is noticed. Failure reports are evaluated as they arrive.
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(500);

    // The first iterations are short, because clients are waiting for a new leader to start, or for the first leader to
    // create the cluster.
    private static readonly TimeSpan InitialInterval = TimeSpan.FromMilliseconds(20);

    // Maps are trimmed in batches. Each trimmed epoch costs one application of its incremental, and nothing else is
    // applied in the meantime. After weeks of recovery there are thousands.
    private const uint TrimBatchEpochs = 200;

    private const long ClockUpdateIntervalMs = 60_000;

    // Due snapshots are created immediately. If something prevents that, they stay due and are retried at this
    // interval.
    private const long SnapshotRetryIntervalMs = 5_000;

    private readonly SemaphoreSlim _wake = new(0, 1);
    private long _snapshotsDueAt;

    /// <summary>Requests an immediate iteration, because a failure report has arrived.</summary>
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
                // Another report has already triggered the iteration.
            }
        }
    }

    public async Task RunAsync(CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            await _wake.WaitAsync(
                feed.State.Map is null || (node.LeaderTerm != 0 && leaderState.Term != node.LeaderTerm)
                    ? InitialInterval
                    : Interval,
                stop
            );
            try
            {
                await RunOnceAsync(stop);
            }
            catch (Exception e) when (e is NotRaftLeaderException or TimeoutException)
            {
                MonitorLog.LeaderTaskFailed(logger, e.Message);
            }
        }
    }

    private async Task RunOnceAsync(CancellationToken stop)
    {
        if (!node.IsLeader)
        {
            if (leaderState.Term != 0)
            {
                leaderState.EndTerm();
            }

            return;
        }

        if (leaderState.Term != node.Term)
        {
            // Everything that the previous leader committed must be applied before this one makes any decision.
            long term = node.Term;
            using TimeoutSource limit = new(settings.Current.ClientTimeout, clock.Time, stop);
            try
            {
                await node.ConfirmLeadershipAsync(limit.Token);
            }
            catch (OperationCanceledException) when (!stop.IsCancellationRequested)
            {
                throw new NotRaftLeaderException("the other monitors did not confirm this monitor's leadership");
            }

            leaderState.BeginTerm(term);
        }

        if (feed.State.Map is not { } map)
        {
            if (!await bootstrap.IsBootstrapAllowedAsync(stop))
            {
                return;
            }

            // This lets a new cluster use the latest feature level from the start.
            await featureLevels.ProbeAllAsync(stop);
            await proposer.ProposeAsync(
                new Change
                {
                    Genesis = new Genesis
                    {
                        Fsid = WireGuid.Write(settings.Current.Fsid),
                        Monitors = featureLevels.InitialMonitors?.ToWire(),
                    },
                },
                stop
            );
            return;
        }

        await ProposeAllAsync(CollectChanges(feed.State, map), stop);
    }

    private List<Change> CollectChanges(MonitorState state, OsdMap map)
    {
        long now = clock.NowMs;
        leaderState.PruneStats(map);
        List<Change> changes =
        [
            .. leaderState.EvaluateFailures(map, settings.Current.Liveness).Select(v => new Change { OsdMarkDown = v }),
        ];
        changes.AddRange(
            AutoOutPolicy
                .Evaluate(state, settings.Current.Liveness, now, leaderState.LeaderForMs)
                .Select(v => new Change { OsdMarkOut = v })
        );
        if (NeedsClockUpdate(state, map, now) || featureLevels.NegotiatedLevel > state.ActiveFeatureLevel)
        {
            changes.Add(new Change { Expire = new Expire() });
        }

        if (map.Monitors.Version == 0 && featureLevels.InitialMonitors is { } found)
        {
            changes.Add(new Change { MonitorMapInit = new MonitorMapInit { Monitors = found.ToWire() } });
        }

        changes.AddRange(
            PgpNumPolicy
                .Evaluate(map, () => GetPgViews(map))
                .Select(set => new Change
                {
                    Command = new Command { Id = WireGuid.Write(Guid.NewGuid()), PoolSet = set },
                })
        );
        changes.AddRange(
            leaderState
                .ReadStats((stats, _) => OsdFeatureLevelDetector.FindChanges(state, map, stats))
                .Select(update => new Change { OsdFeatureLevel = update })
        );
        changes.AddRange(OsdFeatureLevelDetector.FindRequiredLevel(state, map) is { } level ? [level] : []);
        changes.AddRange(
            QuotaEvaluator.Evaluate(map, () => GetPgViews(map)).Select(full => new Change { PoolFull = full })
        );
        changes.AddRange(
            PurgeCompletionDetector
                .Evaluate(map, () => GetPgViews(map))
                .Select(purged => new Change { NamespacesRemoved = purged })
        );
        changes.AddRange(
            TrimCompletionDetector
                .Evaluate(map, () => GetPgViews(map))
                .Select(trimmed => new Change { SnapshotsTrimmed = trimmed })
        );
        changes.AddRange(volumes.Evaluate(state));
        changes.AddRange(operations.Evaluate(state, () => GetPgViews(map)));
        if (
            SnapshotScheduleEvaluator.FindDueSchedules(map, state.Volumes, clock.WallMs).Any()
            && now - _snapshotsDueAt >= SnapshotRetryIntervalMs
        )
        {
            _snapshotsDueAt = now;
            changes.Add(new Change { SnapshotsDue = new SnapshotsDue() });
        }

        if (GetTrimEpoch(state, map) is { } oldest)
        {
            changes.Add(new Change { TrimMaps = new TrimMaps { OldestEpoch = oldest.Value } });
        }

        return changes;
    }

    // Whether to write the time to the log. That is needed when something expires. It is also done periodically while
    // an expiry is pending, because time that was not logged is lost if the monitors stop.
    private static bool NeedsClockUpdate(MonitorState state, OsdMap map, long now)
    {
        long[] expiries =
        [
            .. map.Blocklist.Values,
            .. state.Volumes.Pools.Values.Where(static p => !p.Trash.IsEmpty).Select(static p => p.Trash.Min.PurgeAtMs),
            .. state.Volumes.Released.Take(1).Select(static _ => long.MaxValue), // Any entry removes those that are no longer needed.
            .. state.Mutes.Values.Select(static m => m.UntilUnixMs).Where(static until => until > 0),
            .. map
                .Namespaces.Values.Select(static n => n.Removal)
                .Where(static r => r is { IsBeingDeleted: false })
                .Select(static r => r!.PurgeAtMs),
        ];
        return expiries.Any(until => until <= now)
            || (expiries.Length > 0 && now - state.ClockMs >= ClockUpdateIntervalMs);
    }

    // A PG that is not clean needs all maps since it was last clean, to determine which OSDs may have its writes.
    private Epoch? GetTrimEpoch(MonitorState state, OsdMap map)
    {
        uint kept = state.History.Newest.Value - state.History.Oldest.Value;
        if (kept < MapHistory.MinEpochs + TrimBatchEpochs)
        {
            return null;
        }

        uint needed = GetPgViews(map)
            .Select(v =>
                v.Stat is { LastEpochClean: > 0 } stat ? stat.LastEpochClean
                : v.Stat is { CreatedEpoch: > 0 } created ? created.CreatedEpoch
                : 0
            )
            .DefaultIfEmpty(map.Epoch.Value)
            .Min();
        uint batchEnd = state.History.Oldest.Value + TrimBatchEpochs;
        return needed >= batchEnd ? new Epoch(batchEnd) : null;
    }

    private PgView[] GetPgViews(OsdMap map) => leaderState.GetPgViews(map, settings.Current.PgStaleAfterMs);

    private async Task ProposeAllAsync(List<Change> changes, CancellationToken stop)
    {
        if (changes.Count > 0)
        {
            await Task.WhenAll(changes.Select(change => proposer.ProposeAsync(change, stop)));
        }
    }
}
