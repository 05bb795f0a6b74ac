using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Maps.Namespaces;
using Cairn.Messaging;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Autoscaling;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Quotas;
using Cairn.Monitor.State.Redundancy;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using Cairn.Monitor.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Runs the leader's background work: creating the cluster, marking OSDs down, and expiring timed state.
/// </summary>
/// <remarks>
/// Each iteration derives the changes that are needed from the current state and statistics, and proposes them. A
/// change that is not committed is derived again by a later iteration, or by the next leader.
/// </remarks>
internal sealed class LeaderTaskRunner(
    RaftNode node,
    Proposer proposer,
    StateFeed feed,
    LeaderState leaderState,
    FeatureLevelNegotiator featureLevels,
    ClusterBootstrapGuard bootstrap,
    VolumeRpcHandler volumes,
    OperationRpcHandler operations,
    OsdOperationRunner osdOperations,
    MonitorSettingsProvider settings,
    ClusterClock clock,
    ILogger logger
)
{
    // The interval also bounds how late a silent OSD is noticed. Failure reports are evaluated as they arrive.
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(500);

    // The first iterations are short, because clients are waiting for a new leader to start, or for the first leader to
    // create the cluster.
    private static readonly TimeSpan InitialInterval = TimeSpan.FromMilliseconds(20);

    private const long ClockUpdateIntervalMs = 60_000;

    // Due snapshots are created immediately. If something prevents that, they stay due and are retried at this
    // interval.
    private const long SnapshotRetryIntervalMs = 5_000;

    private readonly SemaphoreSlim _wake = new(0, 1);

    /// <summary>The cluster time at which due snapshots were last proposed.</summary>
    private long _snapshotsProposedAtMs;

    /// <summary>
    /// Requests an immediate iteration, because a failure report has arrived or the leader has changed.
    /// </summary>
    public void Wake()
    {
        if (_wake.CurrentCount != 0)
        {
            return;
        }

        try
        {
            _wake.Release();
        }
        catch (SemaphoreFullException)
        {
            // Another caller has already requested the iteration.
        }
    }

    public async Task RunAsync(CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            TimeSpan interval = IsStarting() ? InitialInterval : Interval;
            await _wake.WaitAsync(interval, stop);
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

    /// <summary>Whether the cluster has no map yet, or this monitor was elected but has not begun its term.</summary>
    private bool IsStarting()
    {
        if (feed.State.Map is null)
        {
            return true;
        }

        return node.LeaderTerm != 0 && leaderState.Term != node.LeaderTerm;
    }

    /// <summary>
    /// Runs one iteration. It begins or ends this monitor's term as the leader if that has changed, and then proposes
    /// the changes that are due.
    /// </summary>
    private async Task RunOnceAsync(CancellationToken stop)
    {
        if (!node.IsLeader)
        {
            bool wasLeader = leaderState.Term != 0;
            if (wasLeader)
            {
                leaderState.EndTerm();
            }

            return;
        }

        bool isNewlyElected = leaderState.Term != node.Term;
        if (isNewlyElected)
        {
            await BeginTermAsync(stop);
        }

        OsdMap? map = feed.State.Map;
        if (map is null)
        {
            await CreateClusterIfAllowedAsync(stop);
            return;
        }

        List<Change> changes = CollectChanges(feed.State, map);
        await ProposeAllAsync(changes, stop);
    }

    private async Task BeginTermAsync(CancellationToken stop)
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

    private async Task CreateClusterIfAllowedAsync(CancellationToken stop)
    {
        bool isAllowed = await bootstrap.IsBootstrapAllowedAsync(stop);
        if (!isAllowed)
        {
            return;
        }

        // The other monitors are probed first, so that a new cluster can use the latest feature level from the start.
        await featureLevels.ProbeAllAsync(stop);

        Genesis genesis = new()
        {
            Fsid = WireGuid.Write(settings.Current.Fsid),
            Monitors = featureLevels.InitialMonitors?.ToWire(),
        };
        await proposer.ProposeAsync(new Change { Genesis = genesis }, stop);
    }

    /// <summary>Returns the changes that the leader should propose now.</summary>
    private List<Change> CollectChanges(MonitorState state, OsdMap map)
    {
        long nowMs = clock.NowMs;
        leaderState.PruneStats(map);

        List<Change> changes = [];
        AddMarkDowns(changes, map);
        AddMonitorChanges(changes, state, map, nowMs);
        AddPoolFollowUps(changes, map);
        AddOsdFeatureLevelChanges(changes, state, map);
        AddPoolChanges(changes, map);
        changes.AddRange(leaderState.FindSilentServices(state.Services, map));
        changes.AddRange(volumes.Evaluate(state));
        changes.AddRange(operations.Evaluate());
        changes.AddRange(osdOperations.Evaluate(state, () => ObserveStorage(map)));
        AddDueSnapshots(changes, state, map, nowMs);
        AddMapTrim(changes, state, map);
        return changes;
    }

    private void AddMarkDowns(List<Change> changes, OsdMap map)
    {
        foreach (OsdMarkDown markDown in leaderState.EvaluateFailures(map, settings.Current.Liveness))
        {
            changes.Add(new Change { OsdMarkDown = markDown });
        }
    }

    /// <summary>Adds the changes that record the cluster time, the feature level, and the initial monitors.</summary>
    private void AddMonitorChanges(List<Change> changes, MonitorState state, OsdMap map, long nowMs)
    {
        // Every log entry records the time and the feature level. Expire has no content, and only causes an entry.
        if (NeedsClockUpdate(state, map, nowMs) || featureLevels.NegotiatedLevel > state.ActiveFeatureLevel)
        {
            Change emptyChange = new() { Expire = new Expire() };
            changes.Add(emptyChange);
        }

        // The monitors are recorded in the map only once. InitialMonitors is null until the negotiation of feature
        // levels has found that all configuration files list the same ones.
        bool mapHasMonitors = map.Monitors.Version != 0;
        if (mapHasMonitors)
        {
            return;
        }

        MonitorMap? initialMonitors = featureLevels.InitialMonitors;
        if (initialMonitors is not null)
        {
            MonitorMapInit init = new() { Monitors = initialMonitors.ToWire() };
            changes.Add(new Change { MonitorMapInit = init });
        }
    }

    /// <summary>Adds the second step of a split or of a widening, once a pool's PGs are ready for it.</summary>
    private void AddPoolFollowUps(List<Change> changes, OsdMap map)
    {
        ImmutableArray<Command> splits = PgpNumPolicy.Evaluate(map, () => GetPgViews(map));
        ImmutableArray<Command> widenings = MinSizePolicy.Evaluate(map, () => GetPgViews(map));
        foreach (Command command in splits.Concat(widenings))
        {
            command.Id = WireGuid.Write(Guid.NewGuid());
            changes.Add(new Change { Command = command });
        }
    }

    private void AddOsdFeatureLevelChanges(List<Change> changes, MonitorState state, OsdMap map)
    {
        ImmutableArray<OsdFeatureLevel> updates = leaderState.ReadStats(
            (stats, _) => OsdFeatureLevelDetector.FindChanges(state, map, stats)
        );
        foreach (OsdFeatureLevel update in updates)
        {
            changes.Add(new Change { OsdFeatureLevel = update });
        }

        Change? requiredLevel = OsdFeatureLevelDetector.FindRequiredLevel(state, map);
        if (requiredLevel is not null)
        {
            changes.Add(requiredLevel);
        }
    }

    /// <summary>Adds the changes for pool quotas, and for completed namespace purges and snapshot trimming.</summary>
    private void AddPoolChanges(List<Change> changes, OsdMap map)
    {
        foreach (PoolFull full in QuotaEvaluator.Evaluate(map, () => GetPgViews(map)))
        {
            changes.Add(new Change { PoolFull = full });
        }

        foreach (NamespacesRemoved purged in PurgeCompletionDetector.Evaluate(map, () => GetPgViews(map)))
        {
            changes.Add(new Change { NamespacesRemoved = purged });
        }

        foreach (SnapshotsTrimmed trimmed in TrimCompletionDetector.Evaluate(map, () => GetPgViews(map)))
        {
            changes.Add(new Change { SnapshotsTrimmed = trimmed });
        }
    }

    private void AddDueSnapshots(List<Change> changes, MonitorState state, OsdMap map, long nowMs)
    {
        bool isAnyDue = SnapshotScheduleEvaluator.FindDueSchedules(map, state.Volumes, clock.WallMs).Any();
        if (isAnyDue && nowMs - _snapshotsProposedAtMs >= SnapshotRetryIntervalMs)
        {
            _snapshotsProposedAtMs = nowMs;
            changes.Add(new Change { SnapshotsDue = new SnapshotsDue() });
        }
    }

    /// <summary>Adds a change that trims the oldest batch of maps, if enough maps remain and no PG needs it.</summary>
    private void AddMapTrim(List<Change> changes, MonitorState state, OsdMap map)
    {
        if (state.History.FindNextTrim() is not Epoch oldestAfterTrim)
        {
            return;
        }

        uint oldestNeeded = GetPgViews(map).Select(GetOldestNeededEpoch).DefaultIfEmpty(map.Epoch.Value).Min();
        if (oldestNeeded >= oldestAfterTrim.Value)
        {
            TrimMaps trim = new() { OldestEpoch = oldestAfterTrim.Value };
            changes.Add(new Change { TrimMaps = trim });
        }
    }

    /// <summary>
    /// Returns the oldest epoch that a PG needs, or 0 if that is unknown. A PG that is not clean needs all maps since
    /// it was last clean, to determine which OSDs may have its writes.
    /// </summary>
    private static uint GetOldestNeededEpoch(PgView pg)
    {
        if (pg.Stat is null)
        {
            return 0;
        }

        return pg.Stat.LastEpochClean > 0 ? pg.Stat.LastEpochClean : pg.Stat.CreatedEpoch;
    }

    /// <summary>
    /// Whether to write the time to the log. That is needed when something expires. It is also done periodically while
    /// an expiry is pending, because time that was not logged is lost if the monitors stop.
    /// </summary>
    private static bool NeedsClockUpdate(MonitorState state, OsdMap map, long nowMs)
    {
        List<long> expiries = GetPendingExpiries(state, map);
        if (expiries.Exists(expiryMs => expiryMs <= nowMs))
        {
            return true;
        }

        return expiries.Count > 0 && nowMs - state.ClockMs >= ClockUpdateIntervalMs;
    }

    /// <summary>Returns the times at which blocklist entries, mutes, disk allowances and items in the trash expire.</summary>
    private static List<long> GetPendingExpiries(MonitorState state, OsdMap map)
    {
        List<long> expiries = [.. map.Blocklist.Values];
        foreach (PoolCatalog pool in state.Volumes.Pools.Values)
        {
            if (!pool.Trash.IsEmpty)
            {
                expiries.Add(pool.Trash.Min.PurgeAtMs);
            }
        }

        // Released snapshots have no expiry time, but any log entry removes those that are no longer needed. The caller
        // writes an entry periodically while this list is not empty, so a placeholder is added to it.
        if (!state.Volumes.Released.IsEmpty)
        {
            const long Never = long.MaxValue;
            expiries.Add(Never);
        }

        // A mute without an end time does not expire.
        expiries.AddRange(state.Mutes.Values.Select(static mute => mute.UntilUnixMs).Where(static until => until > 0));
        expiries.AddRange(state.DiskAllowances.ListUsable(state.ClockMs).Select(static allowance => allowance.UntilMs));

        // A removed namespace waits for its purge time, unless its deletion has already begun.
        foreach (NamespaceState namespaceState in map.Namespaces.Values)
        {
            if (namespaceState.Removal is { IsBeingDeleted: false } removal)
            {
                expiries.Add(removal.PurgeAtMs);
            }
        }

        return expiries;
    }

    private PgView[] GetPgViews(OsdMap map) => leaderState.GetPgViews(map, settings.Current.PgStaleAfterMs);

    private ClusterObservation ObserveStorage(OsdMap map) =>
        leaderState.ObserveStorage(map, settings.Current.PgStaleAfterMs);

    private async Task ProposeAllAsync(List<Change> changes, CancellationToken stop)
    {
        if (changes.Count > 0)
        {
            await Task.WhenAll(changes.Select(change => proposer.ProposeAsync(change, stop)));
        }
    }
}
