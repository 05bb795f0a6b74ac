using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Maps.Stats;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Network;
using Cairn.Simulation.Time;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// The monitors as the cluster sees them: the real replicated state machine and the real liveness rules, on a
/// single-node log. Changes are batched for a while and then produce at most one epoch. A fault may remove the quorum,
/// after which nothing changes.
/// </summary>
public sealed partial class SimMonitor : INetworkNode, IMonitorLink
{
    public const string Fsid = "c0ffee00-0000-4000-8000-000000000001";

    private readonly SimCluster _simCluster;
    private readonly List<OsdMap> _maps = [];
    private readonly List<MonitorState> _states = [];
    private readonly List<Change> _changes = [];
    private readonly Dictionary<Change, Action<ChangeResult>> _callbacks = new(ReferenceEqualityComparer.Instance);
    private readonly OsdFailureDetector _failures = new();
    private readonly ReportTimeoutDetector _silence = new();
    private readonly ClusterStats _stats = new();
    private readonly LivenessOptions _liveness;

    // Boots are delayed only briefly, not for minutes as in a real cluster, because a run lasts one minute.
    private readonly Limits _limits = new()
    {
        FlapDownsMax = 5,
        FlapPeriodMs = 30_000,
        FlapDelayMs = 500,
    };
    private MonitorState _state = MonitorState.Empty;
    private RolledBackMonitors? _rolledBack;
    private bool _proposing;
    private int _lastCommand;

    public SimMonitor(SimCluster simCluster)
    {
        _simCluster = simCluster;
        _liveness = simCluster.Options.Liveness
            ?? new LivenessOptions
            {
                DownOutIntervalMs = simCluster.Options.DownOutIntervalUs / 1000,
                ReportLifetimeMs = 2 * simCluster.Options.HeartbeatGraceUs / 1000,
                ReportTimeoutMs = GetSilenceTimeoutUs(simCluster.Options) / 1000,
                MinInRatio = 0.3, // More permissive than in a real cluster, so that more data moves.
            };
        Apply([new Change { Genesis = new Genesis { Fsid = WireGuid.Write(new Guid(Fsid)) } }]);
        Apply([.. Enumerable.Range(0, simCluster.Options.OsdCount).Select(i => ToChange(SimCommands.CreateOsd(i, 0)))]);
        simCluster.Network.Attach(Address.Monitor, this);
        simCluster.Events.Schedule(simCluster.Options.HeartbeatIntervalUs, Tick);
    }

    public bool IsRunning => true;

    public int ProcessNumber => 0;

    /// <summary>Whether there is a quorum. Without one, maps are served but not changed.</summary>
    public bool HasQuorum { get; set; } = true;

    /// <summary>
    /// Whether the monitors were restored from an older backup and know nothing of what happened after it.
    /// </summary>
    public bool HasLostHistory => _rolledBack is not null;

    /// <summary>The newest map as subscribers have it, built from the incrementals that they are sent.</summary>
    public OsdMap Map => _maps[^1];

    /// <summary>The wall clock error of the current leader.</summary>
    public long WallClockOffsetMs { get; set; }

    private long ClockMs => EventQueue.UnixStartMs + _simCluster.Events.NowMs;

    /// <summary>
    /// Returns the time within which an unresponsive OSD must be marked down, allowing for the reports and the final
    /// epochs.
    /// </summary>
    public static long GetDetectionTimeoutUs(ClusterOptions options) =>
        (2 * GetSilenceTimeoutUs(options)) + (5 * options.HeartbeatIntervalUs);

    private static long GetSilenceTimeoutUs(ClusterOptions options) => 2 * options.HeartbeatGraceUs;

    /// <summary>The oldest map that the monitors retain.</summary>
    public Epoch Oldest { get; private set; } = new(1);

    public void OnConnectionLost(Address other) { }

    public void OnMapRequest(Address by, Epoch after) => SendMaps(by, after);

    /// <summary>
    /// Serves an OSD's request for past maps, starting at an epoch or at the oldest map. It returns none if the first
    /// has been trimmed.
    /// </summary>
    public void OnHistoryRequest(SimOsd by, Epoch from, Action<IReadOnlyList<OsdMap>> answer)
    {
        int life = by.ProcessNumber;
        _simCluster.Network.Send(by.Address, Address.Monitor, () =>
        {
            if (HasLostHistory)
            {
                return; // The OSD detects that these monitors have the wrong history, and retries.
            }

            IReadOnlyList<OsdMap> maps =
                from == Epoch.None ? GetMapsFrom(Oldest)
                : from < Oldest ? []
                : GetMapsFrom(from);
            _simCluster.Network.Send(Address.Monitor, by.Address, () => by.Run(() =>
                {
                    if (by.ProcessNumber == life)
                    {
                        answer(maps);
                    }
                }));
        });
    }

    /// <summary>
    /// Restores the monitors from an older backup, lets them advance without any OSD seeing it, and then publishes the
    /// resulting maps.
    /// </summary>
    /// <param name="lost">The number of epochs that are lost.</param>
    /// <param name="changes">The commands to apply in the meantime. Each creates an epoch.</param>
    public void RollBackHistory(int lost, IEnumerable<Command> changes)
    {
        _rolledBack = new RolledBackMonitors(_states[Math.Max(0, _states.Count - 1 - lost)]);
        foreach (Command command in changes)
        {
            _rolledBack.Apply(CreateLogEntry([ToChange(command)]));
        }

        _simCluster.Trace(
            $"mon: rolled back to {_rolledBack.Origin.Version} and advanced to {_rolledBack.State.Map!.Version}; {Map.Version} is lost"
        );
        foreach (Address subscriber in _simCluster.Subscribers)
        {
            Publish(subscriber, Map.Epoch);
        }
    }

    /// <summary>Creates an invalid map in which a pool is missing without being recorded as removed.</summary>
    /// <returns>An action that restores the pool.</returns>
    public Action HidePool(Pool pool)
    {
        EditMap(m => m with { Pools = m.Pools.Remove(pool.Id) });
        return () => EditMap(m => m.Pools.ContainsKey(pool.Id) ? m : m with { Pools = m.Pools.Add(pool.Id, pool) });
    }

    /// <summary>Restores the monitors' newest data.</summary>
    public void RestoreHistory()
    {
        if (_rolledBack is not null)
        {
            _simCluster.Trace("mon: newest data restored");
            _rolledBack = null;
        }
    }

    /// <summary>Submits an administrative command.</summary>
    public void Submit(Command command) => Propose(ToChange(command));

    /// <summary>
    /// Submits a command and reports its result. A resubmitted command gets the result of the first submission.
    /// </summary>
    /// <param name="sender">The client that sent it, if any. Its monitor capabilities are not checked.</param>
    public void Submit(Command command, Action<ChangeResult> onResult, ClientProcess? sender = null)
    {
        Change change = ToChange(command);
        change.Sender = sender is null ? null : new Sender { Entity = sender.Entity, Address = sender.HostName };
        _callbacks.Add(change, onResult);
        Propose(change);
    }

    public void Boot(OsdId osd, Guid uuid, string address, ulong incarnation, uint generation) =>
        Propose(
            new Change
            {
                OsdBooted = new OsdBooted
                {
                    Osd = osd.Value,
                    Uuid = WireGuid.Write(uuid),
                    DataAddress = address,
                    HeartbeatAddress = address,
                    AdminAddress = address,
                    Location =
                    {
                        new CrushLocation { Type = "root", Name = "default" },
                        new CrushLocation { Type = "host", Name = _simCluster.Options.GetHost(osd.Value) },
                    },
                    CrushWeight = 1,
                    Incarnation = incarnation,
                    Generation = generation,
                    FeatureLevel = FeatureLevel.Latest,
                },
            }
        );

    public void OnFailureReport(FailureReport report)
    {
        _failures.Add(Map, report, _simCluster.Events.NowMs);
        EvaluateFailures();
    }

    public void OnStatsReport(OsdStat stat, IReadOnlyList<PgStat> pgs) =>
        _stats.Record(Map, stat, pgs, _simCluster.Events.NowMs);

    /// <summary>
    /// Marks an OSD down at its own request before it stops, or at the request of its host after it has died.
    /// </summary>
    public void MarkDown(OsdId osd, string address, DownCause cause)
    {
        if (Map.GetOsd(osd) is { Up: true } state && state.DataAddress == address)
        {
            Propose(
                new Change
                {
                    OsdMarkDown = new OsdMarkDown
                    {
                        Osd = osd.Value,
                        UpFrom = state.UpFrom.Value,
                        Cause = cause,
                    },
                }
            );
        }
    }

    public void OnUpThruRequest(OsdId osd, Epoch upFrom, Epoch epoch) =>
        Propose(
            new Change
            {
                OsdAlive = new OsdAlive
                {
                    Osd = osd.Value,
                    UpFrom = upFrom.Value,
                    UpThru = epoch.Value,
                },
            }
        );

    public void OnPgTempRequest(OsdId by, Epoch upFrom, PgId pg, ImmutableArray<OsdId> acting)
    {
        var entry = new PgTempRequest.Types.Entry
        {
            Pool = pg.Pool,
            Seed = pg.Seed,
            Acting = { acting.Select(static o => o.Value) },
        };
        Propose(
            new Change
            {
                PgTemp = new PgTempRequest
                {
                    Osd = by.Value,
                    UpFrom = upFrom.Value,
                    Entries = { entry },
                },
            }
        );
    }

    private Change ToChange(Command command)
    {
        command.Id = command.Id.IsEmpty ? WireGuid.Write(new Guid(++_lastCommand, 0, 0, new byte[8])) : command.Id;
        return new Change { Command = command };
    }

    private void Propose(Change change)
    {
        _changes.Add(change);
        if (!_proposing)
        {
            _proposing = true;
            _simCluster.Events.Schedule(
                _simCluster.Random.NextInRange(_simCluster.Options.ProposeMinUs, _simCluster.Options.ProposeMaxUs),
                Commit
            );
        }
    }

    private void Commit()
    {
        if (!HasQuorum || HasLostHistory) // The OSDs immediately report that they have newer maps, so the monitors make no changes.
        {
            _simCluster.Events.Schedule(_simCluster.Options.ProposeMaxUs, Commit);
            return;
        }

        _proposing = false;
        Change[] changes = [.. _changes];
        _changes.Clear();
        OsdMap before = Map;
        IReadOnlyList<ChangeResult> results = ApplyAndReport(changes);
        for (int i = 0; i < changes.Length; i++)
        {
            if (results[i].Retry && !changes[i].HasCheckedRevision)
            {
                Change again = changes[i];
                _simCluster.Events.Schedule(results[i].RetryAfterMs * 1000, () => Propose(again));
            }
            else if (changes[i].Command is { } command && results[i].Status != CommandStatus.Ok)
            {
                _simCluster.Trace($"mon: {command.ActionCase}: {results[i].Message}");
            }

            if (_callbacks.Remove(changes[i], out Action<ChangeResult>? onResult))
            {
                onResult(results[i]);
            }
        }

        if (Map.Epoch > before.Epoch)
        {
            _simCluster.Trace($"mon: {MapChangeFormatter.Format(before, Map)}");
            foreach (Address subscriber in _simCluster.Subscribers)
            {
                Publish(subscriber, before.Epoch);
            }
        }
    }

    private LogEntry CreateLogEntry(Change[] changes) =>
        new()
        {
            StampUnixMs = ClockMs + WallClockOffsetMs,
            ClockMs = ClockMs,
            Changes = { changes },
            Limits = _limits,
            FeatureLevel = FeatureLevel.Latest,
        };

    private IReadOnlyList<ChangeResult> Apply(Change[] changes)
    {
        AppliedEntry applied = _state.Apply(CreateLogEntry(changes));
        _state = applied.State;
        if (_states.Count == 0 || _state.Epoch > _states[^1].Epoch)
        {
            _states.Add(_state);
        }

        if (_maps.Count == 0)
        {
            _maps.Add(OsdMap.Decode(_state.Map!.Encode()));
        }
        else if (_state.Epoch > Map.Epoch)
        {
            Invariant.Require(
                _state.History.TryGetDelta(_state.Epoch, out ReadOnlyMemory<byte> delta),
                "the newest epoch must be in the history"
            );
            _maps.Add(Map.Apply(OsdMapIncremental.Decode(delta.Span)));
        }

        return applied.Results;
    }

    private void EditMap(Func<OsdMap, OsdMap> change)
    {
        OsdMap before = _state.Map!;
        OsdMap next = change(before).AsSuccessorOf(before);
        Replace(
            _state with
            {
                Map = next,
                History = _state.History.Append(before, next),
                Digests = _state.Digests.WithMap(next),
            }
        );
    }

    /// <summary>Continues from a state that is one epoch ahead, and publishes its map.</summary>
    private void Replace(MonitorState state)
    {
        (OsdMap before, OsdMap next) = (_state.Map!, state.Map!);
        _state = state;
        _states.Add(_state);
        _maps.Add(next);
        _simCluster.Trace($"mon: {MapChangeFormatter.Format(before, next)}");
        foreach (Address subscriber in _simCluster.Subscribers)
        {
            Publish(subscriber, before.Epoch);
        }
    }

    private void EvaluateFailures()
    {
        long now = _simCluster.Events.NowMs;
        foreach (
            OsdMarkDown verdict in _failures
                .Evaluate(Map, _liveness, now)
                .Concat(_silence.Evaluate(Map, _stats, _failures, _liveness, now))
        )
        {
            _simCluster.Trace($"mon: osd.{verdict.Osd} is down: {verdict.Reason}");
            Propose(new Change { OsdMarkDown = verdict });
        }
    }

    private void Tick()
    {
        _simCluster.Events.Schedule(_simCluster.Options.HeartbeatIntervalUs, Tick);
        TrimMaps();
        EvaluateVolumes();
        EvaluateFailures();
        if (OsdFeatureLevelDetector.FindRequiredLevel(_state, Map) is { } level)
        {
            Propose(level);
        }

        foreach (OsdMarkOut verdict in AutoOutPolicy.Evaluate(_state, _liveness, ClockMs, leaderForMs: long.MaxValue))
        {
            Propose(new Change { OsdMarkOut = verdict });
        }

        foreach (NamespacesRemoved removed in PurgeCompletionDetector.Evaluate(Map, GetPgViews))
        {
            Propose(new Change { NamespacesRemoved = removed });
        }

        foreach (SnapshotsTrimmed trimmed in TrimCompletionDetector.Evaluate(Map, GetPgViews))
        {
            Propose(new Change { SnapshotsTrimmed = trimmed });
        }
    }

    /// <summary>
    /// Trims old maps. PGs that are not clean need all maps since they were last clean, to determine which OSDs may
    /// have their writes.
    /// </summary>
    private void TrimMaps()
    {
        uint needed = Map
            .Pools.Values.SelectMany(static pool =>
                Enumerable.Range(0, (int)pool.PgNum).Select(seed => new PgId(pool.Id, (uint)seed))
            )
            .Select(pg =>
                !_simCluster.Stats.TryGetValue(pg, out Cairn.Pg.Info.PgStats? stats) ? Epoch.None
                : stats.LastEpochClean > Epoch.None ? stats.LastEpochClean
                : stats.Created
            )
            .DefaultIfEmpty(Map.Epoch)
            .Min()
            .Value;
        uint newest = Map.Epoch.Value;
        uint oldest = Math.Min(needed, newest - Math.Min(newest, _simCluster.Options.MonitorMapsMin));
        oldest = Math.Max(oldest, newest - Math.Min(newest, _simCluster.Options.MonitorMapsMax));
        Oldest = new Epoch(Math.Max(Oldest.Value, oldest));
    }

    /// <summary>Returns any past map, for checkers, even if it has been trimmed.</summary>
    internal OsdMap GetMap(Epoch epoch) => _maps[(int)epoch.Value - 1];

    private IReadOnlyList<OsdMap> GetMapsFrom(Epoch epoch) => [.. _maps.Skip((int)epoch.Value - 1)];

    private PgView[] GetPgViews() =>
        [
            .. from pool in Map.Pools.Values
            from seed in Enumerable.Range(0, (int)pool.PgNum)
            let pg = new PgId(pool.Id, (uint)seed)
            let stats = _simCluster.Stats.GetValueOrDefault(pg)
            let through = stats?.TrimmedThrough.Value ?? 0
            let stat = stats is null
                ? null
                : new PgStat { NamespacesRemovedThrough = through, SnapshotsTrimmedThrough = through }
            select new PgView(pg, stat, "", default, _simCluster.PlacementCache.Map(Map, pg)),
        ];

    private void Publish(Address to, Epoch after)
    {
        if (_simCluster.Random.NextBool(_simCluster.Options.LateMapShare))
        {
            _simCluster.Events.Schedule(_simCluster.Random.NextInRange(500_000, 4_000_000), () => SendMaps(to, after));
        }
        else
        {
            SendMaps(to, after);
        }
    }

    private void SendMaps(Address to, Epoch after)
    {
        if (after <= _rolledBack?.Origin.Epoch)
        {
            // A subscriber that has seen none of the lost epochs could be misled. It checks with the leader first,
            // which has learned of the loss from the other OSDs.
            return;
        }

        IReadOnlyList<OsdMap> maps = _rolledBack is null
            ? (after < Oldest ? [Map] : GetMapsFrom(after.Next))
            : _rolledBack.GetMapsAfter(after, fullMapOnly: _simCluster.Random.NextBool(0.5));
        MapVersion? past = (_rolledBack?.State ?? _state).Digests.FindNearest(after);
        Epoch oldest = _rolledBack is null ? Oldest : new Epoch(1);
        if (maps.Count > 0)
        {
            _simCluster.Network.Send(Address.Monitor, to, () =>
                _simCluster.GetSubscriber(to).OnMaps(maps, past, oldest)
            );
        }
    }
}
