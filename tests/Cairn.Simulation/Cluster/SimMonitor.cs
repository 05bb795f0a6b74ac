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
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// The monitors as the cluster sees them: the real replicated state and the real liveness rules, over a log that is one machine here.
/// Changes gather for a while and then make at most one epoch; a fault may take the quorum away, and then nothing changes.
/// </summary>
public sealed class SimMonitor : INetworkNode
{
    private const long UnixStartMs = 1_700_000_000_000;

    private readonly World _world;
    private readonly List<OsdMap> _maps = [];
    private readonly List<MonitorState> _states = [];
    private readonly List<Change> _changes = [];
    private readonly Dictionary<Change, Action<ChangeResult>> _answers = new(ReferenceEqualityComparer.Instance);
    private readonly FailureJudge _failures = new();
    private readonly SilenceJudge _silence = new();
    private readonly ClusterStats _stats = new();
    private readonly LivenessOptions _liveness;

    // Boots are held back for a moment, not for minutes as in a real cluster: a history is a minute long.
    private readonly Limits _limits = new() { FlapDownsMax = 5, FlapPeriodMs = 30_000, FlapHoldMs = 500 };
    private MonitorState _state = MonitorState.Empty;
    private WrongMonitors? _wrong;
    private bool _proposing;
    private int _lastCommand;

    public SimMonitor(World world)
    {
        _world = world;
        _liveness = new LivenessOptions
        {
            DownOutIntervalMs = world.Options.DownOutIntervalUs / 1000,
            ReportLifetimeMs = 2 * world.Options.HeartbeatGraceUs / 1000,
            SilentAfterMs = SilentAfterUs(world.Options) / 1000,
            InRatioMin = 0.3, // More than a real cluster allows, so that more moves.
        };
        Apply([new Change { Genesis = new Genesis { Fsid = WireGuid.Write(new Guid("c0ffee00-0000-4000-8000-000000000001")) } }]);
        Apply([.. Enumerable.Range(0, world.Options.OsdCount).Select(i => AsChange(MonitorCommands.CreateOsd(i, 0)))]);
        world.Network.Attach(Address.Monitor, this);
        world.Events.After(world.Options.HeartbeatIntervalUs, Tick);
    }

    public bool IsRunning => true;

    public int Life => 0;

    /// <summary>Without a quorum maps are served, but not changed.</summary>
    public bool HasQuorum { get; set; } = true;

    /// <summary>An older copy of their data was put back, and they know nothing of what came after it.</summary>
    public bool HasLostPast => _wrong is not null;

    /// <summary>As subscribers have it: made of the incrementals they are sent.</summary>
    public OsdMap Map => _maps[^1];

    /// <summary>How wrong the wall clock is of whichever monitor leads now.</summary>
    public long WallAheadMs { get; set; }

    private long ClockMs => UnixStartMs + _world.Events.NowMs;

    /// <summary>Who does nothing for longer, and is up still, was overlooked: reports, and then the last epochs, take their time.</summary>
    public static long NoticedWithinUs(ClusterOptions options) => (2 * SilentAfterUs(options)) + (5 * options.HeartbeatIntervalUs);

    private static long SilentAfterUs(ClusterOptions options) => 2 * options.HeartbeatGraceUs;

    /// <summary>The oldest map that they still have.</summary>
    public Epoch Oldest { get; private set; } = new(1);

    public void ConnectionLost(Address other)
    {
    }

    public void MapsRequested(Address by, Epoch after) => SendMaps(by, after);

    /// <summary>
    /// An OSD fetches past maps, from an epoch on, or from the oldest there is. It gets none if the first is no longer kept.
    /// </summary>
    public void HistoryRequested(SimOsd by, Epoch from, Action<IReadOnlyList<OsdMap>> answer)
    {
        int life = by.Life;
        _world.Network.Send(by.Address, Address.Monitor, () =>
        {
            if (HasLostPast)
            {
                return; // The OSD sees that they are not the right ones, and asks again.
            }

            IReadOnlyList<OsdMap> maps = from == Epoch.None ? MapsFrom(Oldest) : from < Oldest ? [] : MapsFrom(from);
            _world.Network.Send(Address.Monitor, by.Address, () => by.Run(() =>
            {
                if (by.Life == life)
                {
                    answer(maps);
                }
            }));
        });
    }

    /// <summary>
    /// The monitors go on from an older copy of their data, unseen by any OSD, and then show everybody what they have made of it.
    /// </summary>
    /// <param name="lost">Epochs that are forgotten.</param>
    /// <param name="changes">What is ordered meanwhile: each makes an epoch.</param>
    public void LosePast(int lost, IEnumerable<Command> changes)
    {
        _wrong = new WrongMonitors(_states[Math.Max(0, _states.Count - 1 - lost)]);
        foreach (Command command in changes)
        {
            _wrong.Apply(Entry([AsChange(command)]));
        }

        _world.Trace($"mon: an older copy, of {_wrong.Origin.Point}, has got to {_wrong.State.Map!.Point}; lost is {Map.Point}");
        foreach (Address subscriber in _world.Subscribers)
        {
            Publish(subscriber, Map.Epoch);
        }
    }

    /// <summary>Makes a map that no rule would: a pool is missing, without a word that it was removed.</summary>
    /// <returns>Puts the pool back.</returns>
    public Action HidePool(Pool pool)
    {
        Edit(m => m with { Pools = m.Pools.Remove(pool.Id) });
        return () => Edit(m => m.Pools.ContainsKey(pool.Id) ? m : m with { Pools = m.Pools.Add(pool.Id, pool) });
    }

    /// <summary>Their newest data is back.</summary>
    public void RestorePast()
    {
        if (_wrong is not null)
        {
            _world.Trace("mon: the newest data is back");
            _wrong = null;
        }
    }

    /// <summary>An admin's order.</summary>
    public void Order(Command command) => Propose(AsChange(command));

    /// <summary>The same, of somebody who waits for the result. Ordered again, it is given the first one.</summary>
    public void Order(Command command, Action<ChangeResult> answered)
    {
        Change change = AsChange(command);
        _answers.Add(change, answered);
        Propose(change);
    }

    public void Boot(OsdId osd, Guid uuid, string address, ulong incarnation, uint generation) => Propose(new Change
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
                new CrushLocation { Type = "host", Name = FormattableString.Invariant($"host-{osd.Value}") },
            },
            CrushWeight = 1,
            Incarnation = incarnation,
            Generation = generation,
            Rules = Rules.Newest,
        },
    });

    public void FailureReported(FailureReport report)
    {
        _failures.Add(Map, report, _world.Events.NowMs);
        JudgeFailures();
    }

    public void StatsReported(OsdStat stat) => _stats.Report(Map, stat, [], _world.Events.NowMs);

    /// <summary>The OSD itself, before it stops, or its host, having seen it die.</summary>
    public void MarkDown(OsdId osd, string address, DownCause cause)
    {
        if (Map.Osd(osd) is { Up: true } state && state.DataAddress == address)
        {
            Propose(new Change { OsdMarkDown = new OsdMarkDown { Osd = osd.Value, UpFrom = state.UpFrom.Value, Cause = cause } });
        }
    }

    public void UpThruRequested(OsdId osd, Epoch upFrom, Epoch epoch) => Propose(new Change
    {
        OsdAlive = new OsdAlive { Osd = osd.Value, UpFrom = upFrom.Value, UpThru = epoch.Value },
    });

    public void PgTempRequested(OsdId by, Epoch upFrom, PgId pg, ImmutableArray<OsdId> acting)
    {
        var entry = new PgTempRequest.Types.Entry { Pool = pg.Pool, Seed = pg.Seed, Acting = { acting.Select(static o => o.Value) } };
        Propose(new Change { PgTemp = new PgTempRequest { Osd = by.Value, UpFrom = upFrom.Value, Entries = { entry } } });
    }

    private Change AsChange(Command command)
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
            _world.Events.After(_world.Random.Between(_world.Options.ProposeMinUs, _world.Options.ProposeMaxUs), Commit);
        }
    }

    private void Commit()
    {
        if (!HasQuorum || HasLostPast) // The OSDs tell them at once that they know more, and they change nothing.
        {
            _world.Events.After(_world.Options.ProposeMaxUs, Commit);
            return;
        }

        _proposing = false;
        Change[] changes = [.. _changes];
        _changes.Clear();
        OsdMap before = Map;
        IReadOnlyList<ChangeResult> results = Apply(changes);
        for (int i = 0; i < changes.Length; i++)
        {
            if (results[i].Retry)
            {
                Change again = changes[i];
                _world.Events.After(results[i].RetryAfterMs * 1000, () => Propose(again));
            }
            else if (changes[i].Command is { } command && results[i].Status != CommandStatus.Ok)
            {
                _world.Trace($"mon: {command.ActionCase}: {results[i].Message}");
            }

            if (_answers.Remove(changes[i], out Action<ChangeResult>? answered))
            {
                answered(results[i]);
            }
        }

        if (Map.Epoch > before.Epoch)
        {
            _world.Trace($"mon: {MapChangeText.Of(before, Map)}");
            foreach (Address subscriber in _world.Subscribers)
            {
                Publish(subscriber, before.Epoch);
            }
        }
    }

    private LogEntry Entry(Change[] changes) => new()
    {
        StampUnixMs = ClockMs + WallAheadMs,
        ClockMs = ClockMs,
        Changes = { changes },
        Limits = _limits,
        Rules = Rules.Newest,
    };

    private IReadOnlyList<ChangeResult> Apply(Change[] changes)
    {
        AppliedEntry applied = _state.Apply(Entry(changes));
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
                _state.History.TryGetDelta(_state.Epoch, out ReadOnlyMemory<byte> delta), "the newest epoch is in the history");
            _maps.Add(Map.Apply(OsdMapIncremental.Decode(delta.Span)));
        }

        return applied.Results;
    }

    private void Edit(Func<OsdMap, OsdMap> change)
    {
        OsdMap before = _state.Map!;
        OsdMap next = change(before).Succeeding(before);
        _state = _state with { Map = next, History = _state.History.Advance(before, next), Digests = _state.Digests.With(next) };
        _states.Add(_state);
        _maps.Add(next);
        _world.Trace($"mon: {MapChangeText.Of(before, next)}");
        foreach (Address subscriber in _world.Subscribers)
        {
            Publish(subscriber, before.Epoch);
        }
    }

    private void JudgeFailures()
    {
        long now = _world.Events.NowMs;
        foreach (OsdMarkDown verdict in _failures.Judge(Map, _liveness, now).Concat(_silence.Judge(Map, _stats, _failures, _liveness, now)))
        {
            _world.Trace($"mon: osd.{verdict.Osd} is down: {verdict.Reason}");
            Propose(new Change { OsdMarkDown = verdict });
        }
    }

    private void Tick()
    {
        _world.Events.After(_world.Options.HeartbeatIntervalUs, Tick);
        TrimMaps();
        JudgeFailures();
        foreach (OsdMarkOut verdict in OutJudge.Judge(_state, _liveness, ClockMs, leadingForMs: long.MaxValue))
        {
            Propose(new Change { OsdMarkOut = verdict });
        }

        foreach (NamespacesRemoved removed in RemovalJudge.Judge(Map, ViewPgs))
        {
            Propose(new Change { NamespacesRemoved = removed });
        }

        foreach (SnapshotsTrimmed trimmed in TrimJudge.Judge(Map, ViewPgs))
        {
            Propose(new Change { SnapshotsTrimmed = trimmed });
        }
    }

    /// <summary>PGs that are not clean need the maps since they were, to know who may hold their writes.</summary>
    private void TrimMaps()
    {
        uint needed = Map.Pools.Values
            .SelectMany(static pool => Enumerable.Range(0, (int)pool.PgNum).Select(seed => new PgId(pool.Id, (uint)seed)))
            .Select(pg => !_world.Stats.TryGetValue(pg, out Cairn.Pg.Info.PgStats? stats) ? Epoch.None
                : stats.LastEpochClean > Epoch.None ? stats.LastEpochClean : stats.Created)
            .DefaultIfEmpty(Map.Epoch).Min().Value;
        uint newest = Map.Epoch.Value;
        uint oldest = Math.Min(needed, newest - Math.Min(newest, _world.Options.MonitorMapsMin));
        oldest = Math.Max(oldest, newest - Math.Min(newest, _world.Options.MonitorMapsMax));
        Oldest = new Epoch(Math.Max(Oldest.Value, oldest));
    }

    /// <summary>For checkers, which know them all.</summary>
    internal OsdMap MapOf(Epoch epoch) => _maps[(int)epoch.Value - 1];

    private IReadOnlyList<OsdMap> MapsFrom(Epoch epoch) => [.. _maps.Skip((int)epoch.Value - 1)];

    private PgView[] ViewPgs() =>
    [
        .. from pool in Map.Pools.Values
           from seed in Enumerable.Range(0, (int)pool.PgNum)
           let pg = new PgId(pool.Id, (uint)seed)
           let stats = _world.Stats.GetValueOrDefault(pg)
           let through = stats?.ClearedThrough.Value ?? 0
           let stat = stats is null ? null : new PgStat { NamespacesRemovedThrough = through, SnapshotsTrimmedThrough = through }
           select new PgView(pg, stat, "", default, _world.Placement.Map(Map, pg)),
    ];

    private void Publish(Address to, Epoch after)
    {
        if (_world.Random.Chance(_world.Options.LateMapShare))
        {
            _world.Events.After(_world.Random.Between(500_000, 4_000_000), () => SendMaps(to, after));
        }
        else
        {
            SendMaps(to, after);
        }
    }

    private void SendMaps(Address to, Epoch after)
    {
        if (after <= _wrong?.Origin.Epoch)
        {
            // Who has seen nothing of what is lost could be misled. He asks their leader first, who has heard of it from the other OSDs.
            return;
        }

        IReadOnlyList<OsdMap> maps = _wrong is null
            ? (after < Oldest ? [Map] : MapsFrom(after.Next))
            : _wrong.MapsAfter(after, isWhole: _world.Random.Chance(0.5));
        MapPoint? past = (_wrong?.State ?? _state).Digests.Near(after);
        Epoch oldest = _wrong is null ? Oldest : new Epoch(1);
        if (maps.Count > 0)
        {
            _world.Network.Send(Address.Monitor, to, () => _world.SubscriberAt(to).MapsReceived(maps, past, oldest));
        }
    }
}
