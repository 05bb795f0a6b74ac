using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Effects;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Simulation.Chance;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// One shard of an OSD: the product's own <see cref="PgRoster{T}"/>, with what a thread does for it. Its work is done in order; sometimes
/// it pauses, and the other shards run ahead.
/// </summary>
public sealed class SimShard
{
    private const double PauseShare = 0.02;
    private const long PauseMaxUs = 3_000;
    private const long LongPauseMaxUs = 400_000;

    /// <summary>Far above what all epochs of a history cost.</summary>
    private const int StepsMax = 100_000;

    private readonly World _world;
    private readonly SimOsd _machine;
    private readonly OsdProcess _process;
    private readonly SeededRandom _random;
    private readonly EffectExecutor _executor;
    private readonly EffectList _effects = new();
    private readonly Queue<Action> _mailbox = new();
    private readonly int _life;
    private bool _isBusy;
    private HostingEffect? _lastEffect;

    public SimShard(World world, SimOsd machine, OsdProcess process, PgShards shards, int number, SeededRandom random)
    {
        _world = world;
        _machine = machine;
        _process = process;
        _random = random;
        _life = machine.Life;
        _executor = new EffectExecutor(world, machine, process, this, random.Fork());
        Roster = new PgRoster<PgHost>(process.Environment, shards, number, process.Maps.Find, static group => new PgHost(group));
    }

    public PgRoster<PgHost> Roster { get; }

    /// <summary>Does some work, now or when what came before is done.</summary>
    public void Post(Action work)
    {
        _mailbox.Enqueue(work);
        if (!_isBusy)
        {
            _isBusy = true;
            GoOn();
        }
    }

    public void Load(PgId pg, OsdMap map) => Post(() =>
    {
        Roster.Load(pg, map);
        Settle();
        CountRestart(Roster.Find(pg)!.Group.Core);
    });

    public void Receive(SimArrival arrival) => Post(() => Accept(arrival));

    /// <summary>Gives one input to a PG and carries out what comes of it.</summary>
    public void Feed(PgHost host, PgInput input)
    {
        while (host.IsBehind && Roster.StepFor(host, _process.Now, _effects))
        {
            CarryOut(host);
        }

        host.Group.Handle(input, _process.Now, _effects);
        CarryOut(host);
    }

    public void Tick()
    {
        Roster.OnTick(_process.Now.MonotonicMs);
        foreach (PgHost host in Roster.All.ToList())
        {
            Feed(host, new Tick());
        }
    }

    public void PlanWake(PgHost host, long atMs)
    {
        if (atMs >= host.WakePlannedMs)
        {
            return;
        }

        host.WakePlannedMs = atMs;
        After(Math.Max(0, atMs - _process.Now.MonotonicMs) * 1005, () =>
        {
            if (host.WakePlannedMs == atMs)
            {
                host.WakePlannedMs = long.MaxValue;
                Feed(host, new Tick());
            }
        });
    }

    private void After(long delayUs, Action work) => _world.Events.After(delayUs, () => _machine.Run(() =>
    {
        if (_machine.Life == _life)
        {
            Post(work);
        }
    }));

    private void GoOn()
    {
        while (_machine.Life == _life && _mailbox.TryPeek(out Action? work))
        {
            if (_random.Chance(PauseShare))
            {
                long pauseUs = _random.Between(1, _random.Chance(PauseShare) ? LongPauseMaxUs : PauseMaxUs);
                _world.Events.After(pauseUs, () => _machine.Run(GoOn));
                return;
            }

            _mailbox.Dequeue();
            work();
            Settle();
        }

        _isBusy = false;
    }

    private void Settle()
    {
        int steps = 0;
        while (!Roster.IsAtRest)
        {
            Invariant.Require(++steps < StepsMax, $"{_machine.Id} comes to rest after an input: {_lastEffect}");
            if (Roster.Step(_process.Now, _effects) is { } host)
            {
                CarryOut(host);
            }
            else if (Roster.TryTake(out HostingEffect? effect))
            {
                CarryOut(effect);
            }
        }
    }

    private void CarryOut(HostingEffect effect)
    {
        _lastEffect = effect;
        _world.Coverage.Count(
            "hosting", effect is FetchHistory { From.Value: 0 } ? "FetchHistory from the oldest map" : effect.GetType().Name);
        switch (effect)
        {
            case ArriveAgain again:
                Accept((SimArrival)again.Arrival);
                break;
            case WantMap:
                _process.RequestMaps();
                break;
            case FetchHistory fetch:
                _process.FetchHistory(fetch);
                break;
            case AnswerForAbsent answer:
                _executor.SendTo(answer.To, answer.Message);
                break;
            case HandOver { Child: var child }:
                _process.ShardOf(child.Id).Post(() => _process.ShardOf(child.Id).Roster.Adopt(child));
                break;
            case LookAgainSoon:
                After(1_000, Roster.LookAgain);
                break;
            default:
                throw new InvariantException($"the simulated shell does not know the effect {effect.GetType().Name}");
        }
    }

    private void Accept(SimArrival arrival)
    {
        if (arrival is MessageArrival message)
        {
            if (Roster.Receive(message.From, message.Message, message, out PgHost? host) == Reception.Here)
            {
                Feed(host!, new MessageReceived(message.From, message.Message));
            }
        }
        else if (arrival is OpArrival op)
        {
            Accept(op, op.Op, op.Client);
        }
    }

    private void Accept(OpArrival arrival, OsdOp op, SimClient client)
    {
        Reception reception = Roster.Receive(op, client.Rights, arrival, out PgHost? host, out OsdOpReply? refusal);
        if (reception == Reception.Here)
        {
            Feed(host!, new ClientOp(op.HeldUp(_process.Now.MonotonicMs - arrival.ArrivedMs), client.Number, client.Rights));
        }
        else if (refusal is not null)
        {
            _executor.Answer(client, refusal);
        }
        else if (reception == Reception.NotHere && Roster.Map is { } map)
        {
            _executor.DropClientOp(client, op.Id, map.Epoch);
        }
    }

    private void CarryOut(PgHost host)
    {
        NoteState(host);
        _executor.CarryOut(host, _effects);
    }

    private void NoteState(PgHost host)
    {
        PgCore pg = host.Group.Core;
        if (host.NotedHead != Eversion.Zero && Roster.Map is { } map)
        {
            _world.Fences.OnHandled(_world, map, pg, host.NotedHead);
            _world.Rights.OnHandled(_world, map, pg, host.NotedHead);
        }

        // What has waited for the PG may be carried out by the very input that makes it active.
        string state = pg.State.GetType().Name;
        host.NotedHead = pg.IsPrimary && (pg.IsActive || state == "Activating") ? pg.Log.Head : Eversion.Zero;
        if (state != host.NotedState)
        {
            _world.Coverage.Count("peering", state);
            _world.Trace($"{_machine.Id} pg {pg.Id}: {host.NotedState} -> {state} in {pg.Interval}; {host.Group.Info}");
            string before = host.NotedState;
            host.NotedState = state;
            _world.Peering.OnState(_world, _machine, host.Group, before);
        }
    }

    private void CountRestart(PgCore pg)
    {
        bool isHalf = !pg.LastBackfill.IsComplete;
        _world.Coverage.Count("path", isHalf ? pg.LastBackfill.IsNothing ? "restart of an unfilled copy" : "restart of a half filled copy"
            : pg.Missing.IsEmpty ? "restart" : "restart with missing objects");
    }
}
