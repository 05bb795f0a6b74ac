using System.Collections.Concurrent;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Osd.Scheduling;
using Cairn.Osd.Tracing;
using Cairn.Pg;
using Cairn.Pg.Effects;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Store;

namespace Cairn.Osd.Shards;

/// <summary>
/// Runs some of the OSD's PGs. Any thread may post work to a shard. One thread at a time does it, in order, so that PGs need no locks.
/// Mostly that is the event loop whose connection brought the work, and otherwise the shard's home loop.
/// </summary>
/// <remarks>
/// A shard decides nothing. <see cref="PgRoster{T}"/> knows which PGs are here, and what to do with messages for others.
/// <see cref="RequestIntake"/> takes clients' requests, <see cref="MessageIntake"/> the messages of other OSDs. <see cref="EffectRunner"/>
/// carries out what the PGs decide.
/// </remarks>
internal sealed class Shard : ITurnWork, ICommitSink
{
    /// <summary>After this much work the thread does other things of the process before it goes on.</summary>
    private const int WorkPerRun = 256;

    /// <summary>
    /// If more work than this has queued, the home loop does it. A busy connection's loop would otherwise also do the work of others.
    /// </summary>
    private const int WorkInTurnMax = 16;

    private static readonly Tick Ticked = new();

    /// <summary>This work item only makes the shard run again.</summary>
    private static readonly QueryWork NextRound = new(static _ => { });

    private readonly ConcurrentQueue<ShardWork> _queue = new();
    private readonly ShardServices _services;
    private readonly EventLoop _loop;
    private readonly Action<Exception> _onBug;
    private readonly ITimer _wake;
    private readonly EffectList _effects = new();
    private readonly CommitGathering _gathering = new();
    private readonly LentBuffers _buffers = new();
    private readonly PgEnvironment _environment;
    private readonly PgRoster<PgHost> _pgs;
    private readonly DiskTurns _disk;
    private readonly RequestIntake _requests;
    private readonly MessageIntake _messages;
    private readonly EffectRunner _runner;
    private long _wakeAtMs = long.MaxValue;
    private bool _looksAgain;
    private int _scheduled;
    private bool _stopped;

    /// <param name="services">What all shards of the OSD share.</param>
    /// <param name="number">The number of this shard.</param>
    /// <param name="loop">The shard's own event loop. It does the work that the posting loop does not run inline.</param>
    /// <param name="onBug">Gets exceptions that must not happen. The daemon has to stop then.</param>
    public Shard(ShardServices services, int number, EventLoop loop, Action<Exception> onBug)
    {
        _services = services;
        _loop = loop;
        _onBug = onBug;
        _wake = services.Clock.Time.CreateTimer(_ => Post(TickWork.Due), null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        _environment = services.NewEnvironment();
        _pgs = new PgRoster<PgHost>(
            _environment, services.Shards.Progress, number, services.Maps.Find, static group => new PgHost(group));
        Answers = new AnswerCounts(services.Clock.MonotonicMs);
        Spans = new OsdSpans(services);
        var open = new OpenRequests(_buffers);
        var space = new SpaceWatch(services, _pgs);
        _disk = new DiskTurns(services, this, open, onBug);
        _requests = new RequestIntake(services, this, _pgs, open, space, _disk, _gathering);
        _messages = new MessageIntake(services, this, _pgs, _buffers, space, _disk);
        _runner = new EffectRunner(services, this, _pgs, open, _buffers, _disk, _gathering, Answers);
    }

    public IEnumerable<PlacementGroup> Groups => _pgs.All.Select(static h => h.Group);

    /// <summary>What the shard reports of itself, renewed every second. Other threads may read it.</summary>
    public ShardCounts Counts { get; private set; } = new();

    /// <summary>The clients' operations that it has answered. Other threads may read it.</summary>
    public AnswerCounts Answers { get; }

    /// <summary>The spans of its operations that are traced.</summary>
    public OsdSpans Spans { get; }

    /// <summary>The clients' requests that have no answer yet, each with where it waits.</summary>
    public IEnumerable<(ClientRequest Request, string Where)> OpsInFlight => _requests.InFlight;

    public void Post(ShardWork work)
    {
        _queue.Enqueue(work);
        // An event loop that posts work does it itself, at the end of its iteration: waking another thread costs more than most operations.
        // The loop that answers heartbeats is an exception, since it must never wait for a disk.
        if (Interlocked.Exchange(ref _scheduled, 1) == 0 && (EventLoop.Accepting.IsCurrent || !LoopTurn.TryDefer(this)))
        {
            _loop.Queue(this);
        }
    }

    /// <summary>Applies the current options of <see cref="ShardServices"/>. It must be called from a query.</summary>
    public void TakeOptions()
    {
        _environment.Options = _services.PgOptions;
        _disk.TakeOptions();
    }

    /// <summary>Makes the shard ignore everything but queries from now on. It must be called from a query.</summary>
    public void Stop() => _stopped = true;

    /// <summary>Gives a PG an input, and carries out the effects.</summary>
    public void Feed(PgHost host, PgInput input)
    {
        while (host.IsBehind && _pgs.StepFor(host, _services.Clock.Now, _effects))
        {
            _runner.CarryOut(host, _effects);
        }

        host.Group.Handle(input, _services.Clock.Now, _effects);
        _runner.CarryOut(host, _effects);
    }

    /// <summary>Schedules a tick for the PGs that are due, at this time or a little later.</summary>
    public void WakeAt(long atMs)
    {
        if (atMs < _wakeAtMs)
        {
            _wakeAtMs = atMs;
            _wake.Change(TimeSpan.FromMilliseconds(Math.Max(0, atMs - _services.Clock.MonotonicMs)), Timeout.InfiniteTimeSpan);
        }
    }

    void ITurnWork.RunInTurn()
    {
        if (_queue.Count > WorkInTurnMax && !_loop.IsCurrent)
        {
            _loop.Queue(this);
        }
        else
        {
            Run();
        }
    }

    void ICommitSink.Committed(PgId pg, ulong token) => Post(new CommittedWork(pg, token));

    void IThreadPoolWorkItem.Execute() => Run();

    private void Run()
    {
        // Everything that this run sends to one peer is batched, and sent at the end of the run.
        LoopTurn.Begin();
        try
        {
            _requests.Turns.BeginRound();
            for (int done = 0; done < WorkPerRun && _queue.TryDequeue(out ShardWork? work); done++)
            {
                if (!_stopped || work is QueryWork)
                {
                    Do(work);
                    Settle();
                }
            }

            if (!_stopped && _requests.Turns.HasWaiting)
            {
                GiveTurns();
            }

            while (!_stopped && _disk.TryTakeNext(out ClientRequest? request))
            {
                _requests.Begin(request);
                Settle();
            }

            if (!_gathering.IsToWait() || _stopped)
            {
                _services.Store.Kick();
            }
        }
        catch (Exception e)
        {
            // The PG may have changed only half of its state. Neither it nor anything that depends on it may go on.
            _stopped = true;
            _onBug(e);
        }
        finally
        {
            LoopTurn.End();
        }

        // This is a full memory barrier. Whoever posts work meanwhile either sees that no thread runs, or the check below sees the work.
        Interlocked.Exchange(ref _scheduled, 0);
        if (!_queue.IsEmpty && Interlocked.Exchange(ref _scheduled, 1) == 0)
        {
            _loop.Queue(this);
        }
    }

    /// <summary>Starts the requests whose turn has come, and schedules another run for the rest.</summary>
    private void GiveTurns()
    {
        ClientTurns<ClientRequest> turns = _requests.Turns;
        while (turns.TryTakeNext(_services.Clock.MonotonicUs, out ClientRequest? request))
        {
            if (_disk.TryBegin(request))
            {
                _requests.Begin(request);
                Settle();
            }
        }

        if (!turns.HasWaiting)
        {
            return;
        }

        if (turns.NextAtUs <= _services.Clock.MonotonicUs)
        {
            _queue.Enqueue(NextRound);
        }
        else
        {
            WakeAt((turns.NextAtUs / 1000) + 1);
        }
    }

    private void Do(ShardWork work)
    {
        switch (work)
        {
            case ClientWork { Request: var request }:
                if (_requests.Turns.TryBegin(request.Connection.Peer, request, request.ArrivedUs) && _disk.TryBegin(request))
                {
                    _requests.Begin(request);
                }

                break;
            case MessageWork message:
                _messages.Receive(message);
                break;
            case CommittedWork committed:
                _disk.OnDone();
                Spans.OnDurable(committed.Pg, committed.Token);
                if (_pgs.Find(committed.Pg) is { } persisted)
                {
                    Feed(persisted, new Persisted(committed.Token));
                    persisted.Durable(committed.Token, _buffers);
                }

                break;
            case DataReadWork read:
                _disk.OnDone();
                _messages.Deliver(read);
                break;
            case InputWork { Pg: var pg, Input: var input }:
                if (_pgs.Find(pg) is { } host)
                {
                    Feed(host, input);
                }

                break;
            case TickWork { All: var all }:
                Tick(all);
                break;
            case QueryWork { Run: var run }:
                run(this);
                break;
            default:
                DoHosting(work);
                break;
        }
    }

    private void DoHosting(ShardWork work)
    {
        switch (work)
        {
            case StartWork { Newest: var newest }:
                _pgs.Start(newest);
                break;
            case MapWork { Newest: var newest }:
                _pgs.Advance(newest);
                break;
            case MapsAskedWork:
                _requests.RefuseHopeless();
                _pgs.LookAgain();
                break;
            case LoadWork { Pg: var stored, Map: var at }:
                _pgs.Load(stored, at);
                break;
            case AdoptWork { Group: var child }:
                _pgs.Adopt(child);
                break;
            case HistoryWork { Pg: var pg, Maps: var maps }:
                _pgs.OnHistory(pg, maps, _services.Clock.MonotonicMs);
                break;
            default:
                throw new InvariantException($"work nobody does: {work.GetType().Name}");
        }
    }

    /// <summary>Brings all PGs to the newest map. Mostly they have it already.</summary>
    private void Settle()
    {
        while (!_pgs.IsAtRest)
        {
            if (_pgs.Step(_services.Clock.Now, _effects) is { } host)
            {
                _runner.CarryOut(host, _effects);
            }
            else if (_pgs.TryTake(out HostingEffect? effect))
            {
                CarryOut(effect);
            }
        }
    }

    private void CarryOut(HostingEffect effect)
    {
        switch (effect)
        {
            case ArriveAgain { Arrival: ClientRequest request }:
                _requests.Accept(request);
                break;
            case ArriveAgain { Arrival: MessageWork message }:
                _messages.Receive(message);
                break;
            case WantMap want:
                _services.WantMap(want.Epoch);
                break;
            case FetchHistory fetch:
                _services.FetchHistory(fetch.Pg, fetch.From);
                break;
            case AnswerForAbsent answer:
                _runner.Send(answer.To, answer.Message);
                break;
            case HandOver { Child: var child }:
                _services.Shards.Of(child.Id).Post(new AdoptWork(child));
                break;
            case LookAgainSoon:
                _looksAgain = true;
                WakeAt(_services.Clock.MonotonicMs + 1);
                break;
            default:
                throw new InvariantException($"an effect nobody carries out: {effect.GetType().Name}");
        }
    }

    /// <param name="all">If false, only the PGs that asked to be woken at this time are ticked.</param>
    private void Tick(bool all)
    {
        long now = _services.Clock.MonotonicMs;
        _wakeAtMs = long.MaxValue;
        if (_looksAgain)
        {
            _looksAgain = false;
            _pgs.LookAgain();
        }

        if (all)
        {
            _messages.CheckSpace();
            _pgs.OnTick(now);
        }

        foreach (PgHost host in _pgs.All.ToList())
        {
            if (all || host.WakeAtMs <= now)
            {
                host.WakeAtMs = long.MaxValue;
                Feed(host, Ticked);
            }

            if (all)
            {
                _requests.MakeRoom(host);
            }
        }

        foreach (PgHost host in _pgs.All)
        {
            WakeAt(host.WakeAtMs);
        }

        if (all)
        {
            Answers.Clients.Tick(now);
            _requests.ForgetGone();
            Counts = _requests.Count(now) with
            {
                Pgs = _pgs.All.Count,
                Orphans = _pgs.All.Count(static h => h.Group.IsOrphan),
                ReadErrors = _messages.ReadErrors,
            };
        }
    }
}
