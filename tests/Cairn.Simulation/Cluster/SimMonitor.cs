using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Maps.Stats;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Invariants;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Rescue;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Cairn.Pg.Info;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Time;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// The monitors as the cluster sees them: the real replicated state machine and the real liveness rules, on a
/// single-node log. Changes are batched for a while and then produce at most one epoch. A fault may remove the quorum,
/// after which nothing changes.
/// </summary>
/// <remarks>
/// This class owns the log and the state. <see cref="SimMapService"/> distributes the maps,
/// <see cref="SimVolumeService"/> serves the volume catalog, <see cref="SimOperationService"/> the operation table,
/// <see cref="SimSafetyService"/> checks destructive commands, and <see cref="SimHealthService"/> evaluates health.
/// </remarks>
public sealed class SimMonitor : INetworkNode, IMonitorLink
{
    public const string Fsid = "c0ffee00-0000-4000-8000-000000000001";

    private readonly SimCluster _simCluster;
    private readonly SimMapService _maps;
    private readonly SimVolumeService _volumes;
    private readonly SimOperationService _operations;
    private readonly SimSafetyService _safety;
    private readonly SimHealthService _health;
    private readonly OsdLivenessTracker _tracker = new();
    private readonly ClusterStats _stats = new();
    private readonly LivenessOptions _liveness;

    /// <summary>The state at the start of each epoch. Faults use these states as backups.</summary>
    private readonly List<MonitorState> _backups = [];

    /// <summary>The changes that will be committed in the next log entry.</summary>
    private readonly List<Change> _pendingChanges = [];

    private readonly Dictionary<Change, Action<ChangeResult>> _callbacks = new(ReferenceEqualityComparer.Instance);

    private bool _isCommitScheduled;
    private int _lastCommandNumber;

    public SimMonitor(SimCluster simCluster)
    {
        _simCluster = simCluster;
        _maps = new SimMapService(simCluster, this);
        _volumes = new SimVolumeService(simCluster, this);
        _operations = new SimOperationService(simCluster, this);
        _safety = new SimSafetyService(simCluster, this, _stats, _operations);
        _liveness = simCluster.Options.Liveness ?? DeriveLivenessOptions(simCluster.Options);
        _health = new SimHealthService(simCluster, this, _stats, _safety, _operations, _liveness);

        CreateCluster();
        simCluster.Network.Attach(Address.Monitor, this);
        simCluster.Events.Schedule(simCluster.Options.HeartbeatIntervalUs, Tick);
    }

    /// <summary>
    /// Reports each change in log order, before its sender has the result. The function computes the state right after
    /// that change. A command that was resent may be reported again, with its first result or an unknown outcome.
    /// </summary>
    public event Action<Change, ChangeResult, Func<MonitorState>>? Committed;

    /// <summary>
    /// Reports that the monitors have been replaced by ones that have no handles, or only outdated ones.
    /// </summary>
    public event Action? Recovered;

    public bool IsRunning => true;

    public int ProcessNumber => 0;

    /// <summary>Whether there is a quorum. Without one, maps are served but not changed.</summary>
    public bool HasQuorum { get; set; } = true;

    /// <summary>
    /// Whether the monitors were restored from an older backup and know nothing of what happened after it.
    /// </summary>
    public bool HasLostHistory => RolledBack is not null;

    /// <summary>
    /// Whether changes can be committed. Monitors that have lost history make no changes, because the OSDs immediately
    /// report that they have newer maps.
    /// </summary>
    public bool HasLeader => HasQuorum && !HasLostHistory;

    /// <summary>The replicated state. A rollback does not affect it.</summary>
    public MonitorState State { get; private set; } = MonitorState.Empty;

    /// <summary>The newest map as subscribers have it, built from the incrementals that they are sent.</summary>
    public OsdMap Map => _maps.Newest;

    /// <inheritdoc cref="SimMapService.Oldest"/>
    public Epoch Oldest => _maps.Oldest;

    /// <summary>The wall clock error of the current leader.</summary>
    public long WallClockOffsetMs { get; set; }

    public CommandChecker Commands { get; } = new();

    public ForgedMapChecker Forgeries { get; } = new();

    /// <summary>
    /// The limits in each log entry. Boots are delayed only briefly, not for minutes as in a real cluster, because a
    /// run lasts one minute.
    /// </summary>
    internal Limits Limits { get; } =
        new()
        {
            FlapDownsMax = 5,
            FlapPeriodMs = 30_000,
            FlapDelayMs = 500,
        };

    /// <summary>The monitors that answer in place of the real ones during a rollback, and otherwise null.</summary>
    internal RolledBackMonitors? RolledBack { get; private set; }

    /// <summary>The state that clients see, which is the outdated one during a rollback.</summary>
    internal MonitorState ServedState => RolledBack?.State ?? State;

    /// <summary>The Unix time without the leader's wall clock error.</summary>
    internal long ClockMs => EventQueue.UnixStartMs + _simCluster.Events.NowMs;

    /// <summary>The Unix time according to the leader's wall clock.</summary>
    internal long WallClockMs => ClockMs + WallClockOffsetMs;

    /// <summary>
    /// Returns the time within which an unresponsive OSD must be marked down, allowing for the reports and the final
    /// epochs.
    /// </summary>
    public static long GetDetectionTimeoutUs(ClusterOptions options) =>
        (2 * GetSilenceTimeoutUs(options)) + (5 * options.HeartbeatIntervalUs);

    public void OnConnectionLost(Address other) { }

    public void OnMapRequest(Address by, Epoch after) => _maps.SendMaps(by, after);

    /// <summary>
    /// Serves an OSD's request for past maps, starting at an epoch or at the oldest map. It returns none if the first
    /// has been trimmed.
    /// </summary>
    public void OnHistoryRequest(SimOsd by, Epoch from, Action<IReadOnlyList<OsdMap>> answer) =>
        _maps.OnHistoryRequest(by, from, answer);

    /// <summary>
    /// Handles a client's command. Without a leader, a query gets no reply, and the client resends it.
    /// </summary>
    public void Serve(Command command, Action<CommandResult> reply, ClientProcess sender)
    {
        if (command.Operation is not null)
        {
            _operations.Serve(command, ReplyWithStamp, sender);
        }
        else if (command.Volume is null)
        {
            Submit(command, result => ReplyWithStamp(result.ToWire()), sender);
        }
        else
        {
            _volumes.Serve(command, ReplyWithStamp, sender);
        }

        void ReplyWithStamp(CommandResult result)
        {
            result.Stamp = State.Sessions.Stamp;
            reply(result);
        }
    }

    /// <summary>Submits an administrative command.</summary>
    public void Submit(Command command) => Propose(ToChange(command));

    /// <summary>
    /// Submits a command and reports its result. The leader answers a retry or a request for a stamp by itself.
    /// </summary>
    /// <param name="sender">The client that sent it, if any. Its monitor capabilities are not checked.</param>
    public void Submit(Command command, Action<ChangeResult> onResult, ClientProcess? sender = null)
    {
        Change change = ToChange(command);
        if (sender is not null)
        {
            change.Sender = new Sender { Entity = sender.Entity, Address = sender.HostName };
            ChangeResult? reply = HasLeader ? State.Sessions.FindReply(sender.Entity, command.Session) : null;
            if (reply is not null)
            {
                onResult(reply);
                return;
            }
        }

        Propose(change, onResult);
    }

    /// <summary>
    /// Submits a command through the leader's safety check, which the other ways to submit one bypass.
    /// </summary>
    public void SubmitChecked(Command command, Action<ChangeResult> onResult) =>
        _safety.CheckAndPropose(ToChange(command), onResult);

    /// <inheritdoc cref="SimSafetyService.RunOperations"/>
    public void RunOperations() => _safety.RunOperations();

    /// <inheritdoc cref="SimSafetyService.RunBalancer"/>
    public void RunBalancer() => _safety.RunBalancer();

    /// <inheritdoc cref="SimHealthService.Evaluate"/>
    public HealthReport EvaluateHealth() => _health.Evaluate();

    /// <inheritdoc cref="SimHealthService.CreateRemedyCatalog"/>
    public RemedyCatalog CreateRemedyCatalog() => _health.CreateRemedyCatalog();

    /// <summary>Returns every PG as the leader sees it.</summary>
    public IReadOnlyList<PgView> GetPgViews() => _safety.Observe().Pgs;

    public void Boot(OsdId osd, Guid uuid, string address, ulong incarnation, uint generation, OsdId[] reached)
    {
        var booted = new OsdBooted
        {
            Osd = osd.Value,
            Uuid = WireGuid.Write(uuid),
            DataAddress = address,
            HeartbeatAddress = address,
            AdminAddress = address,
            Location =
            {
                new CrushLocation { Type = "root", Name = "default" },
                new CrushLocation { Type = "host", Name = _simCluster.Osds[osd.Value].Host },
            },
            CrushWeight = 1,
            Incarnation = incarnation,
            Generation = generation,
            FeatureLevel = FeatureLevel.Latest,
            Reached = { reached.Select(static peer => peer.Value) },
        };
        booted = _tracker.WithAllies(Map, booted, _simCluster.Events.NowMs);
        Propose(new Change { OsdBooted = booted });
    }

    public void OnFailureReport(FailureReport report)
    {
        _tracker.AddFailureReport(Map, report, _simCluster.Events.NowMs);
        EvaluateFailures();
    }

    public void OnStatsReport(OsdStat stat, IReadOnlyList<PgStat> pgs) =>
        _stats.Record(Map, stat, pgs, _simCluster.Events.NowMs);

    /// <summary>
    /// Marks an OSD down at its own request before it stops, or at the request of its host after it has died.
    /// </summary>
    public void MarkDown(OsdId osd, string address, DownCause cause)
    {
        OsdState? state = Map.GetOsd(osd);
        if (state is null || !state.Up || state.DataAddress != address)
        {
            return;
        }

        var markDown = new OsdMarkDown
        {
            Osd = osd.Value,
            UpFrom = state.UpFrom.Value,
            Cause = cause,
        };
        Propose(new Change { OsdMarkDown = markDown });
    }

    public void OnUpThruRequest(OsdId osd, Epoch upFrom, Epoch epoch)
    {
        var alive = new OsdAlive
        {
            Osd = osd.Value,
            UpFrom = upFrom.Value,
            UpThru = epoch.Value,
        };
        Propose(new Change { OsdAlive = alive });
    }

    public void OnPgTempRequest(OsdId by, Epoch upFrom, PgId pg, ImmutableArray<OsdId> acting)
    {
        var entry = new PgTempRequest.Types.Entry
        {
            Pool = pg.Pool,
            Seed = pg.Seed,
            Acting = { acting.Select(static o => o.Value) },
        };
        var request = new PgTempRequest
        {
            Osd = by.Value,
            UpFrom = upFrom.Value,
            Entries = { entry },
        };
        Propose(new Change { PgTemp = request });
    }

    /// <summary>
    /// Restores the monitors from an older backup, lets them advance without any OSD seeing it, and then publishes the
    /// resulting maps.
    /// </summary>
    /// <param name="lost">The number of epochs that are lost.</param>
    /// <param name="changes">The commands to apply in the meantime. Each creates an epoch.</param>
    public void RollBackHistory(int lost, IEnumerable<Command> changes)
    {
        int backupIndex = Math.Max(0, _backups.Count - 1 - lost);
        RolledBack = new RolledBackMonitors(_backups[backupIndex]);
        foreach (Command command in changes)
        {
            Change change = ToChange(command);
            RolledBack.Apply(CreateLogEntry([change]));
        }

        _simCluster.Trace(
            $"mon: rolled back to {RolledBack.Origin.Version} and advanced to {RolledBack.State.Map!.Version}; "
                + $"{Map.Version} is lost"
        );
        _maps.Publish(after: Map.Epoch);
    }

    /// <summary>Restores the monitors' newest data.</summary>
    public void RestoreHistory()
    {
        if (RolledBack is not null)
        {
            _simCluster.Trace("mon: newest data restored");
            RolledBack = null;
        }
    }

    /// <summary>Continues with a leader that has received no heartbeat of any client yet.</summary>
    public void ChangeLeader()
    {
        _volumes.OnLeaderLost();
        _operations.OnLeaderLost();
    }

    /// <summary>
    /// Replaces the monitors, as <c>cairn-mon rebuild</c> or <c>restore</c> does. The volume directories are up to
    /// date.
    /// </summary>
    /// <param name="loadMaxUs">The longest time for which a directory cannot be read.</param>
    public void Recover(SeededRandom random, long loadMaxUs)
    {
        _volumes.OnMonitorsLost(random, loadMaxUs);
        _operations.OnLeaderLost();

        MonitorState randomBackup = random.Pick(_backups);
        MonitorState backup = random.Pick([MonitorState.Empty, State, randomBackup, _backups[^1]]);
        var mapsFromOsd = new RecoveredMaps("osd.0", [.. _maps.All]);
        Forgeries.OnRecovery(backup, mapsFromOsd.Maps);
        MonitorRecoveryPlan plan = MonitorRecoveryPlan.Create(backup, mapsFromOsd, [])!;
        MonitorState recovered = plan.BuildState(new MonitorEntry("b", "10.0.0.2:3300", "10.0.0.2:3301"));
        _simCluster.Trace($"mon: recovered from a backup of e{backup.Epoch.Value}");

        _pendingChanges.Clear();
        _callbacks.Clear();
        ReplaceState(recovered);
        Recovered?.Invoke();
    }

    /// <summary>Creates an invalid map in which a pool is missing without being recorded as removed.</summary>
    /// <returns>An action that restores the pool.</returns>
    public Action HidePool(Pool pool)
    {
        OsdMap map = State.Map!;
        ReplaceMap(map with { Pools = map.Pools.Remove(pool.Id) });
        return () => RestorePool(pool);
    }

    /// <summary>Returns any past map, for checkers, even if it has been trimmed.</summary>
    internal OsdMap GetMap(Epoch epoch) => _maps.Get(epoch);

    /// <summary>Adds a change to the next log entry, and reports its result once that entry is committed.</summary>
    internal void Propose(Change change, Action<ChangeResult> onResult)
    {
        _callbacks.Add(change, onResult);
        Propose(change);
    }

    /// <summary>Adds a change to the next log entry, which is committed after a random delay.</summary>
    internal void Propose(Change change)
    {
        _pendingChanges.Add(change);
        if (_isCommitScheduled)
        {
            return;
        }

        _isCommitScheduled = true;
        ClusterOptions options = _simCluster.Options;
        long delayUs = _simCluster.Random.NextInRange(options.ProposeMinUs, options.ProposeMaxUs);
        _simCluster.Events.Schedule(delayUs, Commit);
    }

    private static long GetSilenceTimeoutUs(ClusterOptions options) => 2 * options.HeartbeatGraceUs;

    private static LivenessOptions DeriveLivenessOptions(ClusterOptions options) =>
        new()
        {
            DownOutIntervalMs = options.DownOutIntervalUs / 1000,
            ReportLifetimeMs = 2 * options.HeartbeatGraceUs / 1000,
            ReportTimeoutMs = GetSilenceTimeoutUs(options) / 1000,
            MinInRatio = 0.3, // The ratio is lower than in a real cluster, so that more data moves.
        };

    /// <summary>Applies the first two log entries, which create the cluster and its OSDs.</summary>
    private void CreateCluster()
    {
        var genesis = new Genesis { Fsid = WireGuid.Write(new Guid(Fsid)) };
        Apply([new Change { Genesis = genesis }]);

        var osdCreations = new Change[_simCluster.Options.OsdCount];
        for (int osd = 0; osd < osdCreations.Length; osd++)
        {
            osdCreations[osd] = ToChange(SimCommands.CreateOsd(osd, disk: 0));
        }

        Apply(osdCreations);
    }

    /// <summary>Wraps a command in a change, and gives the command an ID if it has none.</summary>
    internal Change ToChange(Command command)
    {
        if (command.Id.IsEmpty)
        {
            _lastCommandNumber++;
            var id = new Guid(_lastCommandNumber, 0, 0, new byte[8]);
            command.Id = WireGuid.Write(id);
        }

        return new Change { Command = command };
    }

    /// <summary>
    /// Applies the pending changes as one log entry, reports their results, and publishes the new map.
    /// </summary>
    private void Commit()
    {
        if (!HasLeader)
        {
            _simCluster.Events.Schedule(_simCluster.Options.ProposeMaxUs, Commit);
            return;
        }

        _isCommitScheduled = false;
        Change[] changes = [.. _pendingChanges];
        _pendingChanges.Clear();

        OsdMap mapBefore = Map;
        MonitorState stateBefore = State;
        IReadOnlyList<ChangeResult> results = Apply(changes);
        RaiseCommitted(stateBefore, changes, results);
        for (int i = 0; i < changes.Length; i++)
        {
            HandleResult(changes[i], results[i]);
        }

        if (Map.Epoch > mapBefore.Epoch)
        {
            PublishNewMap(mapBefore);
        }
    }

    private void RaiseCommitted(MonitorState before, Change[] changes, IReadOnlyList<ChangeResult> results)
    {
        for (int i = 0; i < changes.Length; i++)
        {
            int appliedCount = i + 1;
            Committed?.Invoke(changes[i], results[i], () => GetStateAfter(appliedCount));
        }

        MonitorState GetStateAfter(int appliedCount)
        {
            if (appliedCount == changes.Length)
            {
                return State;
            }

            LogEntry partialEntry = CreateLogEntry(changes[..appliedCount]);
            return before.Apply(partialEntry).State;
        }
    }

    private void HandleResult(Change change, ChangeResult result)
    {
        if (result.Retry && !change.HasCheckedRevision)
        {
            _simCluster.Events.Schedule(result.RetryAfterMs * 1000, () => Propose(change));
        }
        else if (change.Command is not null && result.Status != CommandStatus.Ok)
        {
            _simCluster.Trace($"mon: {change.Command.ActionCase}: {result.Message}");
        }

        if (_callbacks.Remove(change, out Action<ChangeResult>? onResult))
        {
            onResult(result);
        }
    }

    private LogEntry CreateLogEntry(Change[] changes) =>
        new()
        {
            StampUnixMs = WallClockMs,
            ClockMs = ClockMs,
            Changes = { changes },
            Limits = Limits,
            FeatureLevel = FeatureLevel.Latest,
        };

    private IReadOnlyList<ChangeResult> Apply(Change[] changes)
    {
        AppliedEntry applied = ApplyWithoutRefusedCommands(CreateLogEntry(changes));
        StateInvariants.Check(State, applied.State);
        Commands.OnApplied(State, changes, applied);
        State = applied.State;
        if (_backups.Count == 0 || State.Epoch > _backups[^1].Epoch)
        {
            _backups.Add(State);
        }

        // Maps are built from their encoded form, so that subscribers get only what survives the wire format.
        if (_maps.All.Count == 0)
        {
            OsdMap first = OsdMap.Decode(State.Map!.Encode());
            _maps.Add(first);
        }
        else if (State.Epoch > Map.Epoch)
        {
            Invariant.Require(
                State.History.TryGetDelta(State.Epoch, out ReadOnlyMemory<byte> delta),
                "the newest epoch must be in the history"
            );
            OsdMapIncremental incremental = OsdMapIncremental.Decode(delta.Span);
            _maps.Add(Map.Apply(incremental));
        }

        return applied.Results;
    }

    /// <summary>Returns the leader's results, with the state that a follower derives from the entry in the log.</summary>
    private AppliedEntry ApplyWithoutRefusedCommands(LogEntry entry)
    {
        AppliedEntry trial = State.Apply(entry);
        bool hasRefusals = RefusedCommandFilter.ReplaceRefusedCommands(entry, trial);
        return hasRefusals ? trial with { State = State.Apply(entry).State } : trial;
    }

    private void RestorePool(Pool pool)
    {
        OsdMap map = State.Map!;
        if (!map.Pools.ContainsKey(pool.Id))
        {
            map = map with { Pools = map.Pools.Add(pool.Id, pool) };
        }

        ReplaceMap(map);
    }

    /// <summary>Makes an edited copy of the current map the next epoch, without a log entry.</summary>
    private void ReplaceMap(OsdMap edited)
    {
        OsdMap before = State.Map!;
        OsdMap next = edited.AsSuccessorOf(before);
        MonitorState state = State with
        {
            Map = next,
            History = State.History.Append(before, next),
            Digests = State.Digests.WithMap(next),
        };
        ReplaceState(state);
    }

    /// <summary>Continues from a state that is one epoch ahead, and publishes its map.</summary>
    private void ReplaceState(MonitorState state)
    {
        OsdMap before = State.Map!;
        State = state;
        _backups.Add(state);
        _maps.Add(state.Map!);
        PublishNewMap(before);
    }

    private void PublishNewMap(OsdMap before)
    {
        _simCluster.Trace($"mon: {MapChangeFormatter.Format(before, Map)}");
        _maps.Publish(after: before.Epoch);
    }

    private void EvaluateFailures()
    {
        long nowMs = _simCluster.Events.NowMs;
        foreach (OsdMarkDown verdict in _tracker.Evaluate(Map, _stats, _liveness, nowMs))
        {
            _simCluster.Trace($"mon: osd.{verdict.Osd} is down: {verdict.Reason}");
            Propose(new Change { OsdMarkDown = verdict });
        }
    }

    /// <summary>Runs the leader's periodic tasks.</summary>
    private void Tick()
    {
        _simCluster.Events.Schedule(_simCluster.Options.HeartbeatIntervalUs, Tick);
        _maps.Trim();
        _volumes.Tick();
        _operations.Tick();
        EvaluateFailures();

        Change? featureLevelChange = OsdFeatureLevelDetector.FindRequiredLevel(State, Map);
        if (featureLevelChange is not null)
        {
            Propose(featureLevelChange);
        }

        _health.MarkOutDownOsds();

        foreach (NamespacesRemoved removed in PurgeCompletionDetector.Evaluate(Map, GetTrimProgress))
        {
            Propose(new Change { NamespacesRemoved = removed });
        }

        foreach (SnapshotsTrimmed trimmed in TrimCompletionDetector.Evaluate(Map, GetTrimProgress))
        {
            Propose(new Change { SnapshotsTrimmed = trimmed });
        }
    }

    /// <summary>
    /// Returns a view of each PG whose statistics say only how far it has removed namespaces and trimmed snapshots.
    /// </summary>
    private List<PgView> GetTrimProgress()
    {
        List<PgView> views = [];
        foreach (PgId pg in PlacementCache.ListPgs(Map))
        {
            PgStat? stat = null;
            if (_simCluster.Stats.TryGetValue(pg, out PgStats? stats))
            {
                uint through = stats.TrimmedThrough.Value;
                stat = new PgStat { NamespacesRemovedThrough = through, SnapshotsTrimmedThrough = through };
            }

            PgMapping mapping = _simCluster.PlacementCache.Map(Map, pg);
            views.Add(new PgView(pg, stat, State: "", States: default, mapping));
        }

        return views;
    }
}
