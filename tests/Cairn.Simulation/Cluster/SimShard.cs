using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Effects;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Pg.Peering;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// One shard of an OSD: the product's own <see cref="PgRegistry{T}"/> plus a simulation of its thread. It runs its work
/// in order, and sometimes pauses so that other shards run ahead.
/// </summary>
public sealed class SimShard
{
    /// <summary>A PG's invariants take longer to check than most inputs take to handle.</summary>
    private const ulong InputsPerInvariantCheck = 8;

    private const double PauseShare = 0.02;
    private const long PauseMaxUs = 3_000;
    private const long LongPauseMaxUs = 400_000;
    private const long RecheckDelayUs = 1_000;

    /// <summary>
    /// The simulated time to wait for each millisecond on the process's clock. It has a margin of 0.5%, because that
    /// clock may run slow.
    /// </summary>
    private const long WakeUsPerMs = 1_005;

    /// <summary>The limit on the steps after one input. Even all epochs of a run require far fewer.</summary>
    private const int StepsMax = 100_000;

    private readonly SimCluster _simCluster;
    private readonly SimOsd _simOsd;
    private readonly SimOsdProcess _process;
    private readonly SeededRandom _random;
    private readonly EffectExecutor _executor;
    private readonly EffectList _effects = new();
    private readonly Queue<Action> _mailbox = new();
    private readonly int _processNumber;
    private bool _isBusy;
    private HostingEffect? _lastEffect;

    public SimShard(
        SimCluster simCluster,
        SimOsd simOsd,
        SimOsdProcess process,
        PgShardTracker shards,
        int number,
        SeededRandom random
    )
    {
        _simCluster = simCluster;
        _simOsd = simOsd;
        _process = process;
        _random = random;
        _processNumber = simOsd.ProcessNumber;
        _executor = new EffectExecutor(simCluster, simOsd, process, this, random.Fork());
        Registry = new PgRegistry<PgHost>(
            process.Environment,
            shards,
            number,
            process.Maps.Find,
            static group => new PgHost(group)
        );
    }

    public PgRegistry<PgHost> Registry { get; }

    /// <summary>Runs work now, or after the work that is already queued.</summary>
    public void Post(Action work)
    {
        _mailbox.Enqueue(work);
        if (!_isBusy)
        {
            _isBusy = true;
            ProcessMailbox();
        }
    }

    /// <summary>
    /// Queues an input for a PG. The input is dropped if the PG is not hosted here when its turn comes.
    /// </summary>
    public void Post(PgId pg, PgInput input)
    {
        Post(() =>
        {
            PgHost? host = Registry.Find(pg);
            if (host is not null)
            {
                Feed(host, input);
            }
        });
    }

    /// <summary>Loads a PG from the disk when the process starts.</summary>
    public void Load(PgId pg, OsdMap map)
    {
        Post(() =>
        {
            Registry.Load(pg, map);
            RunUntilIdle();

            PgCore loaded = Registry.Find(pg)!.Group.Core;
            _simCluster.Coverage.Count("path", DescribeRestart(loaded));
        });
    }

    public void Receive(SimArrival arrival) => Post(() => Accept(arrival));

    /// <summary>Passes one input to a PG and executes the resulting effects.</summary>
    public void Feed(PgHost host, PgInput input)
    {
        while (host.IsBehind && Registry.TryAdvancePg(host, _process.Now, _effects))
        {
            Execute(host);
        }

        _process.Buffers.Deliver(input, lent =>
        {
            host.Group.Handle(lent, _process.Now, _effects);
            if (host.Group.Core.InputSerial % InputsPerInvariantCheck == 0)
            {
                host.Group.CheckInvariants();
            }

            Execute(host);
        });
    }

    public void Tick()
    {
        Registry.OnTick(_process.Now.MonotonicMs);
        foreach (PgHost host in Registry.All.ToList())
        {
            Feed(host, new Tick());
        }
    }

    /// <summary>Ticks a PG at the given monotonic time, unless an earlier tick is already scheduled.</summary>
    public void ScheduleWake(PgHost host, long atMs)
    {
        if (atMs >= host.NextWakeMs)
        {
            return;
        }

        host.NextWakeMs = atMs;
        long delayMs = Math.Max(0, atMs - _process.Now.MonotonicMs);
        Schedule(delayMs * WakeUsPerMs, () =>
        {
            if (host.NextWakeMs == atMs)
            {
                host.NextWakeMs = long.MaxValue;
                Feed(host, new Tick());
            }
        });
    }

    private static string DescribeRestart(PgCore pg)
    {
        if (!pg.LastBackfill.IsComplete)
        {
            return pg.LastBackfill.IsAtStart ? "restart before backfill" : "restart during backfill";
        }

        return pg.Missing.IsEmpty ? "restart" : "restart with missing objects";
    }

    private static string Describe(HostingEffect effect)
    {
        if (effect is FetchMapHistory fetch && fetch.From == Epoch.None)
        {
            return "FetchMapHistory from the oldest map";
        }

        return effect.GetType().Name;
    }

    private void Schedule(long delayUs, Action work) =>
        _simCluster.Events.Schedule(delayUs, () => _simOsd.RunInProcess(_processNumber, () => Post(work)));

    private void ProcessMailbox()
    {
        while (_simOsd.ProcessNumber == _processNumber && _mailbox.TryPeek(out Action? work))
        {
            if (_random.NextBool(PauseShare))
            {
                // The shard stays busy during the pause, so that new work is queued behind the work that is waiting.
                long pauseMaxUs = _random.NextBool(PauseShare) ? LongPauseMaxUs : PauseMaxUs;
                long pauseUs = _random.NextInRange(1, pauseMaxUs);
                _simCluster.Events.Schedule(pauseUs, () => _simOsd.Run(ProcessMailbox));
                return;
            }

            _mailbox.Dequeue();
            work();
            RunUntilIdle();
        }

        _isBusy = false;
    }

    private void RunUntilIdle()
    {
        int steps = 0;
        while (!Registry.IsIdle)
        {
            steps++;
            Invariant.Require(
                steps < StepsMax,
                $"{_simOsd.Id} must become idle after an input; last effect: {_lastEffect}"
            );

            PgHost? host = Registry.ProcessNextPg(_process.Now, _effects);
            if (host is not null)
            {
                Execute(host);
            }
            else if (Registry.TryDequeueEffect(out HostingEffect? effect))
            {
                Execute(effect);
            }
        }
    }

    private void Execute(HostingEffect effect)
    {
        _lastEffect = effect;
        _simCluster.Coverage.Count("hosting", Describe(effect));
        switch (effect)
        {
            case RedeliverItem again:
                Accept((SimArrival)again.Item);
                break;
            case FetchMap:
                _process.RequestMaps();
                break;
            case FetchMapHistory fetch:
                _process.FetchHistory(fetch);
                break;
            case ReplyForAbsentPg answer:
                PgId absent = answer.Message.Pg with { Shard = answer.Message.FromShard };
                _simCluster.Peering.OnReportedAbsent(_simCluster, _simOsd, Registry.Map!, absent);
                _executor.SendTo(answer.To, answer.Message);
                break;
            case TransferSplitChild transfer:
                SimShard owner = _process.GetShard(transfer.Child.Id);
                owner.Post(() => owner.Registry.AdoptSplitChild(transfer.Child));
                break;
            case ScheduleRecheck:
                Schedule(RecheckDelayUs, Registry.RetryWaiting);
                break;
            default:
                throw new InvariantException($"the simulator does not support the effect {effect.GetType().Name}");
        }
    }

    private void Accept(SimArrival arrival)
    {
        switch (arrival)
        {
            case MessageArrival message:
                AcceptMessage(message);
                break;
            case OpArrival op:
                AcceptOp(op);
                break;
        }
    }

    private void AcceptMessage(MessageArrival arrival)
    {
        RoutingResult result = Registry.Route(arrival.From, arrival.Message, arrival, out PgHost? host);
        if (result == RoutingResult.Deliverable)
        {
            Feed(host!, new MessageReceived(arrival.From, arrival.Message));
        }
    }

    private void AcceptOp(OpArrival arrival)
    {
        ClientPermissions rights = arrival.Connection.Rights;
        RoutingResult result = Registry.Route(arrival.Op, rights, arrival, out PgHost? host, out OsdOpReply? refusal);
        if (result == RoutingResult.Deliverable)
        {
            int token = _simCluster.Requests.Count;
            _simCluster.Requests.Add(arrival);
            Feed(host!, new ClientOp(arrival.Op, token, rights));
        }
        else if (refusal is not null)
        {
            _executor.SendReply(arrival, refusal);
        }
        else if (result == RoutingResult.Undeliverable && Registry.Map is not null)
        {
            EffectExecutor.DropClientOp(arrival, Registry.Map.Epoch);
        }
    }

    /// <summary>Executes the effects that a PG has just produced.</summary>
    private void Execute(PgHost host)
    {
        if (_simCluster.IsSelfContained)
        {
            RecordState(host);
        }

        _executor.Execute(host, _effects);
    }

    /// <summary>Shows the checkers what a PG has done since its previous input.</summary>
    private void RecordState(PgHost host)
    {
        PgCore pg = host.Group.Core;
        OsdMap? map = Registry.Map;
        if (host.LastHead != Eversion.Zero && map is not null)
        {
            _simCluster.Fences.OnHandled(_simCluster, map, pg, host.LastHead);
            _simCluster.Executions.OnHandled(pg, host.LastHead);
            _simCluster.Authorization.OnHandled(_simCluster, map, pg, host.LastHead);
        }

        if (pg.IsActive && host.LastState == nameof(Active))
        {
            _simCluster.Durability.OnHandled(pg, host.LastTail);
        }

        host.LastTail = pg.Log.Tail;
        _simCluster.Scrubs.OnHandled(host.Group);

        // Operations that were waiting for the PG may be executed by the same input that activates it.
        string state = pg.State.GetType().Name;
        bool mayExecuteOps = pg.IsPrimary && (pg.IsActive || state == nameof(Activating));
        host.LastHead = mayExecuteOps ? pg.Log.Head : Eversion.Zero;

        if (state != host.LastState)
        {
            RecordTransition(host, state);
        }
    }

    private void RecordTransition(PgHost host, string state)
    {
        PgCore pg = host.Group.Core;
        string previous = host.LastState;
        _simCluster.Coverage.Count("peering", state);
        _simCluster.Trace($"{_simOsd.Id} pg {pg.Id}: {previous} -> {state} in {pg.Interval}; {host.Group.Info}");

        host.LastState = state;
        _simCluster.Peering.OnState(_simCluster, _simOsd, host.Group, previous);

        // A PG without replicas may pass through the state Activating within one input.
        bool hasFinishedPeering = pg.State is Activating or Active;
        if (hasFinishedPeering && previous != nameof(Activating))
        {
            _simCluster.Activations.OnActivating(pg);
        }
    }
}
