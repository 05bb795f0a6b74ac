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
    private const double PauseShare = 0.02;
    private const long PauseMaxUs = 3_000;
    private const long LongPauseMaxUs = 400_000;

    /// <summary>Far more than all epochs of a run require.</summary>
    private const int StepsMax = 100_000;

    private readonly SimCluster _simCluster;
    private readonly SimOsd _simOsd;
    private readonly SimOsdProcess _process;
    private readonly SeededRandom _random;
    private readonly EffectExecutor _executor;
    private readonly EffectList _effects = new();
    private readonly Queue<Action> _mailbox = new();
    private readonly int _life;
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
        _life = simOsd.ProcessNumber;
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

    public void Load(PgId pg, OsdMap map) =>
        Post(() =>
        {
            Registry.Load(pg, map);
            RunUntilIdle();
            CountRestart(Registry.Find(pg)!.Group.Core);
        });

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

    public void ScheduleWake(PgHost host, long atMs)
    {
        if (atMs >= host.NextWakeMs)
        {
            return;
        }

        host.NextWakeMs = atMs;
        Schedule(Math.Max(0, atMs - _process.Now.MonotonicMs) * 1005, () =>
        {
            if (host.NextWakeMs == atMs)
            {
                host.NextWakeMs = long.MaxValue;
                Feed(host, new Tick());
            }
        });
    }

    private void Schedule(long delayUs, Action work) => _simCluster.Events.Schedule(delayUs, () => _simOsd.Run(() =>
            {
                if (_simOsd.ProcessNumber == _life)
                {
                    Post(work);
                }
            }));

    private void ProcessMailbox()
    {
        while (_simOsd.ProcessNumber == _life && _mailbox.TryPeek(out Action? work))
        {
            if (_random.NextBool(PauseShare))
            {
                long pauseUs = _random.NextInRange(1, _random.NextBool(PauseShare) ? LongPauseMaxUs : PauseMaxUs);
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
            Invariant.Require(
                ++steps < StepsMax,
                $"{_simOsd.Id} must become idle after an input; last effect: {_lastEffect}"
            );
            if (Registry.ProcessNextPg(_process.Now, _effects) is { } host)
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
        _simCluster.Coverage.Count(
            "hosting",
            effect is FetchMapHistory { From.Value: 0 } ? "FetchMapHistory from the oldest map" : effect.GetType().Name
        );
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
            case TransferSplitChild { Child: var child }:
                _process.GetShard(child.Id).Post(() => _process.GetShard(child.Id).Registry.AdoptSplitChild(child));
                break;
            case ScheduleRecheck:
                Schedule(1_000, Registry.RetryWaiting);
                break;
            default:
                throw new InvariantException($"the simulator does not support the effect {effect.GetType().Name}");
        }
    }

    private void Accept(SimArrival arrival)
    {
        if (arrival is MessageArrival message)
        {
            if (Registry.Route(message.From, message.Message, message, out PgHost? host) == RoutingResult.Deliverable)
            {
                Feed(host!, new MessageReceived(message.From, message.Message));
            }
        }
        else if (arrival is OpArrival op)
        {
            Accept(op, op.Op, op.Connection.Rights);
        }
    }

    private void Accept(OpArrival arrival, OsdOp op, ClientPermissions rights)
    {
        RoutingResult reception = Registry.Route(op, rights, arrival, out PgHost? host, out OsdOpReply? refusal);
        if (reception == RoutingResult.Deliverable)
        {
            _simCluster.Requests.Add(arrival);
            Feed(
                host!,
                new ClientOp(
                    op.WithDelay(_process.Now.MonotonicMs - arrival.ArrivedMs),
                    _simCluster.Requests.Count - 1,
                    rights
                )
            );
        }
        else if (refusal is not null)
        {
            _executor.SendReply(arrival, refusal);
        }
        else if (reception == RoutingResult.Undeliverable && Registry.Map is { } map)
        {
            EffectExecutor.DropClientOp(arrival, map.Epoch);
        }
    }

    private void Execute(PgHost host)
    {
        if (_simCluster.IsSelfContained)
        {
            RecordState(host);
        }

        _executor.Execute(host, _effects);
    }

    private void RecordState(PgHost host)
    {
        PgCore pg = host.Group.Core;
        if (host.LastHead != Eversion.Zero && Registry.Map is { } map)
        {
            _simCluster.Fences.OnHandled(_simCluster, map, pg, host.LastHead);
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
        host.LastHead = pg.IsPrimary && (pg.IsActive || state == "Activating") ? pg.Log.Head : Eversion.Zero;
        if (state != host.LastState)
        {
            _simCluster.Coverage.Count("peering", state);
            _simCluster.Trace(
                $"{_simOsd.Id} pg {pg.Id}: {host.LastState} -> {state} in {pg.Interval}; {host.Group.Info}"
            );
            string before = host.LastState;
            host.LastState = state;
            _simCluster.Peering.OnState(_simCluster, _simOsd, host.Group, before);

            // A PG without replicas may pass through the state Activating within one input.
            bool hasFinishedPeering = pg.State is Activating or Active;
            if (hasFinishedPeering && before != nameof(Activating))
            {
                _simCluster.Activations.OnActivating(pg);
            }
        }
    }

    private void CountRestart(PgCore pg)
    {
        bool isBackfilling = !pg.LastBackfill.IsComplete;
        _simCluster.Coverage.Count(
            "path",
            isBackfilling
                ? pg.LastBackfill.IsAtStart
                    ? "restart before backfill"
                    : "restart during backfill"
                : pg.Missing.IsEmpty
                    ? "restart"
                    : "restart with missing objects"
        );
    }
}
