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
/// Runs a subset of the OSD's PGs. Any thread may post work to a shard, and one thread at a time executes it in order,
/// so PGs need no locks. That is usually the event loop whose connection delivered the work, and otherwise the shard's
/// home loop.
/// </summary>
/// <remarks>
/// A shard makes no decisions itself. <see cref="PgRegistry{T}"/> tracks the local PGs and handles messages for others.
/// <see cref="RequestDispatcher"/> dispatches client requests, and <see cref="MessageDispatcher"/> dispatches messages
/// from other OSDs. <see cref="EffectRunner"/> executes the effects of the PGs.
/// </remarks>
internal sealed class Shard : ILoopWorkItem, ICommitSink
{
    /// <summary>The number of work items after which the thread yields to other work in the process.</summary>
    private const int WorkPerRun = 256;

    /// <summary>
    /// The queue length above which the home loop runs the work. A busy connection's loop would otherwise also run the
    /// work of other connections.
    /// </summary>
    private const int MaxInlineWork = 16;

    private static readonly Tick TickInput = new();

    /// <summary>This work item only makes the shard run again.</summary>
    private static readonly CallbackWorkItem NextRound = new(static _ => { });

    private readonly ConcurrentQueue<ShardWorkItem> _queue = new();
    private readonly ShardServices _services;
    private readonly EventLoop _loop;
    private readonly Action<Exception> _onFatalError;
    private readonly ITimer _wake;
    private readonly EffectList _effects = new();
    private readonly CommitDelayPolicy _commitDelay = new();
    private readonly BufferRegistry _buffers = new();
    private readonly PgEnvironment _environment;
    private readonly PgRegistry<PgHost> _pgs;
    private readonly DiskScheduler _disk;
    private readonly PrefetchQueue _prefetching;
    private readonly RequestDispatcher _requests;
    private readonly MessageDispatcher _messages;
    private readonly EffectRunner _runner;
    private long _wakeAtMs = long.MaxValue;
    private bool _recheckPending;
    private int _scheduled;
    private bool _stopped;

    /// <param name="services">The services shared by all shards of the OSD.</param>
    /// <param name="number">The index of this shard.</param>
    /// <param name="loop">The shard's home loop. It runs the work that the posting loop does not run inline.</param>
    /// <param name="onFatalError">Called with unexpected exceptions, after which the daemon must stop.</param>
    public Shard(ShardServices services, int number, EventLoop loop, Action<Exception> onFatalError)
    {
        _services = services;
        _loop = loop;
        _onFatalError = onFatalError;
        _wake = services.Clock.Time.CreateTimer(
            _ => Post(TickWorkItem.ExpiredTimers),
            null,
            Timeout.InfiniteTimeSpan,
            Timeout.InfiniteTimeSpan
        );
        var requestTable = new InFlightRequestTable(_buffers, () => services.Clock.MonotonicMs);
        _environment = services.CreatePgEnvironment() with
        {
            Allocate = requestTable.Allocate,
            TryReserve = requestTable.TryReserve,
        };
        _pgs = new PgRegistry<PgHost>(
            _environment,
            services.Shards.Progress,
            number,
            services.Maps.Find,
            static group => new PgHost(group)
        );
        OpCounters = new OpCounters(services.Clock.MonotonicMs);
        Tracer = new ShardTracer(services);
        var space = new ShardSpaceTracker(services, _pgs);
        _disk = new DiskScheduler(services, this, requestTable, onFatalError);
        _prefetching = new PrefetchQueue(services.Store, this);
        _requests = new RequestDispatcher(services, this, _pgs, requestTable, space, _disk, _commitDelay, _prefetching);
        _messages = new MessageDispatcher(services, this, _pgs, _buffers, space, _disk);
        _runner = new EffectRunner(services, this, _pgs, requestTable, _buffers, _disk, _commitDelay, OpCounters);
    }

    public IEnumerable<PlacementGroup> PlacementGroups => _pgs.All.Select(static h => h.Group);

    /// <summary>
    /// Finds a PG by the ID that users know. Of several shards of an erasure-coded PG, the primary is preferred.
    /// </summary>
    public PlacementGroup? FindPg(PgId pg) =>
        _pgs.Find(pg)?.Group ?? PlacementGroups.FirstOrDefault(g => g.Id.WithoutShard == pg);

    /// <summary>The shard's statistics, updated every second. Other threads may read them.</summary>
    public ShardStats Stats { get; private set; } = new();

    /// <summary>A counter that stands still while the shard is stuck. Other threads may read it.</summary>
    public ulong Progress { get; private set; }

    /// <summary>Whether the shard is running or has work. Other threads may read it.</summary>
    public bool IsBusy => Volatile.Read(ref _scheduled) == 1;

    /// <summary>The counters of completed client operations. Other threads may read them.</summary>
    public OpCounters OpCounters { get; }

    /// <summary>The spans of the traced operations.</summary>
    public ShardTracer Tracer { get; }

    /// <summary>The client requests in flight, each with its current state.</summary>
    public IEnumerable<(ClientRequest Request, string Where)> OpsInFlight => _requests.InFlight;

    public void Post(ShardWorkItem work)
    {
        _queue.Enqueue(work);
        // An event loop that posts work runs it inline at the end of its iteration, because waking another thread costs
        // more than most operations. The loop that answers heartbeats is an exception, since it must never block on a
        // disk.
        if (
            Interlocked.Exchange(ref _scheduled, 1) == 0
            && (EventLoop.AcceptLoop.IsCurrent || !LoopIteration.TryDefer(this))
        )
        {
            _loop.Queue(this);
        }
    }

    /// <summary>Applies the current options of <see cref="ShardServices"/>. It must be called from a query.</summary>
    public void ApplyOptions()
    {
        _environment.Options = _services.PgOptions;
        _disk.ApplyOptions();
    }

    /// <summary>Makes the shard ignore everything but queries from now on. It must be called from a query.</summary>
    public void Stop() => _stopped = true;

    /// <summary>Passes an input to a PG and executes the resulting effects.</summary>
    public void HandleInput(PgHost host, PgInput input)
    {
        while (host.IsBehind && _pgs.TryAdvancePg(host, _services.Clock.Now, _effects))
        {
            _runner.Execute(host, _effects);
        }

        host.Group.Handle(input, _services.Clock.Now, _effects);
        _runner.Execute(host, _effects);
    }

    /// <summary>Schedules a tick, at or shortly after the given time, for the PGs whose timers have expired.</summary>
    public void ScheduleWakeup(long atMs)
    {
        if (atMs < _wakeAtMs)
        {
            _wakeAtMs = atMs;
            _wake.Change(
                TimeSpan.FromMilliseconds(Math.Max(0, atMs - _services.Clock.MonotonicMs)),
                Timeout.InfiniteTimeSpan
            );
        }
    }

    void ILoopWorkItem.RunOnLoop()
    {
        if (_queue.Count > MaxInlineWork && !_loop.IsCurrent)
        {
            _loop.Queue(this);
        }
        else
        {
            Run();
        }
    }

    void ICommitSink.OnCommitted(PgId pg, ulong token) => Post(new CommitCompletedWorkItem(pg, token));

    void IThreadPoolWorkItem.Execute() => Run();

    private void Run()
    {
        // Everything that this run sends to one peer is batched, and sent at the end of the run.
        LoopIteration.Begin();
        try
        {
            Progress++;
            _requests.FairQueue.BeginRound();
            for (int done = 0; done < WorkPerRun && _queue.TryDequeue(out ShardWorkItem? work); done++, Progress++)
            {
                if (!_stopped || work is CallbackWorkItem)
                {
                    HandleWork(work);
                    AdvancePgs();
                }
            }

            if (!_stopped && _requests.FairQueue.HasWaiting)
            {
                RunFairQueue();
            }

            while (!_stopped && _disk.TryDequeue(out ClientRequest? request))
            {
                _requests.StartRequest(request);
                AdvancePgs();
            }

            if (!_commitDelay.ShouldDelay() || _stopped)
            {
                _services.Store.Kick();
            }
        }
        catch (Exception e)
        {
            // The PG's state may be only partially updated. Neither it nor anything that depends on it may continue.
            _stopped = true;
            _onFatalError(e);
        }
        finally
        {
            LoopIteration.End();
        }

        // This is a full memory barrier: either a concurrent poster sees that no thread is running, or the check below
        // sees its work.
        Interlocked.Exchange(ref _scheduled, 0);
        if (!_queue.IsEmpty && Interlocked.Exchange(ref _scheduled, 1) == 0)
        {
            _loop.Queue(this);
        }
    }

    /// <summary>Starts the requests that the fair queue releases, and schedules another run for the rest.</summary>
    private void RunFairQueue()
    {
        FairClientQueue<ClientRequest> fairQueue = _requests.FairQueue;
        while (fairQueue.TryDequeue(_services.Clock.MonotonicUs, out ClientRequest? request))
        {
            if (_disk.TryAdmit(request))
            {
                _requests.StartRequest(request);
                AdvancePgs();
            }
        }

        if (!fairQueue.HasWaiting)
        {
            return;
        }

        if (fairQueue.NextAtUs <= _services.Clock.MonotonicUs)
        {
            _queue.Enqueue(NextRound);
        }
        else
        {
            ScheduleWakeup((fairQueue.NextAtUs / 1000) + 1);
        }
    }

    private void HandleWork(ShardWorkItem work)
    {
        switch (work)
        {
            case ClientRequestWorkItem or PeerMessageWorkItem:
                if (
                    !_prefetching.TryHold(
                        (work as ClientRequestWorkItem)?.Request.Op.Pg ?? ((PeerMessageWorkItem)work).Message.Pg,
                        work
                    )
                )
                {
                    Receive(work);
                }

                break;
            case PrefetchCompletedWorkItem { Pg: var loaded }:
                for (; _prefetching.Release(loaded) is { } held; AdvancePgs())
                {
                    Receive(held);
                }

                break;
            case CommitCompletedWorkItem committed:
                _disk.OnIoCompleted();
                Tracer.OnDurable(committed.Pg, committed.Token);
                if (_pgs.Find(committed.Pg) is { } persisted)
                {
                    HandleInput(persisted, new Persisted(committed.Token));
                }

                break;
            case ReadCompletedWorkItem read:
                _disk.OnIoCompleted();
                _messages.DeliverReadResult(read);
                break;
            case PgInputWorkItem { Pg: var pg, Input: var input }:
                if (_pgs.Find(pg) is { } host)
                {
                    HandleInput(host, input);
                }

                break;
            case TickWorkItem { All: var all }:
                Tick(all);
                break;
            case CallbackWorkItem { Run: var run }:
                run(this);
                break;
            default:
                HandlePgLifecycleWork(work);
                break;
        }
    }

    private void Receive(ShardWorkItem work)
    {
        if (work is not ClientRequestWorkItem { Request: var request })
        {
            _messages.Receive((PeerMessageWorkItem)work);
        }
        else if (
            _requests.FairQueue.TryAdmit(request.Connection.Peer, request, request.ArrivedUs) && _disk.TryAdmit(request)
        )
        {
            _requests.StartRequest(request);
        }
    }

    private void HandlePgLifecycleWork(ShardWorkItem work)
    {
        switch (work)
        {
            case InitialMapWorkItem { Newest: var newest }:
                _pgs.Start(newest);
                break;
            case NewMapWorkItem { Newest: var newest }:
                _pgs.AdvanceMap(newest);
                break;
            case MapFetchCompletedWorkItem:
                _requests.RejectRequestsWithFutureEpoch();
                _pgs.RetryWaiting();
                break;
            case LoadPgWorkItem { Pg: var stored, Map: var at }:
                _pgs.Load(stored, at);
                break;
            case SplitChildWorkItem { Group: var child }:
                _pgs.AdoptSplitChild(child);
                break;
            case MapHistoryWorkItem { Pg: var pg, Maps: var maps }:
                _pgs.OnMapHistoryFetched(pg, maps, _services.Clock.MonotonicMs);
                break;
            default:
                throw new InvariantException($"unhandled work item {work.GetType().Name}");
        }
    }

    /// <summary>Advances all PGs to the newest map. Usually they already have it.</summary>
    private void AdvancePgs()
    {
        for (Progress++; !_pgs.IsIdle; Progress++)
        {
            if (_pgs.ProcessNextPg(_services.Clock.Now, _effects) is { } host)
            {
                _runner.Execute(host, _effects);
            }
            else if (_pgs.TryDequeueEffect(out HostingEffect? effect))
            {
                ExecuteEffect(effect);
            }
        }
    }

    private void ExecuteEffect(HostingEffect effect)
    {
        switch (effect)
        {
            case RedeliverItem { Item: ClientRequest request }:
                _requests.RouteRequest(request);
                break;
            case RedeliverItem { Item: PeerMessageWorkItem message }:
                _messages.Receive(message);
                break;
            case FetchMap fetch:
                _services.RequestMap(fetch.Epoch);
                break;
            case FetchMapHistory fetch:
                _services.FetchHistory(fetch.Pg, fetch.From);
                break;
            case ReplyForAbsentPg answer:
                _runner.Send(answer.To, answer.Message);
                break;
            case TransferSplitChild { Child: var child }:
                _services.Shards.GetShard(child.Id).Post(new SplitChildWorkItem(child));
                break;
            case ScheduleRecheck:
                _recheckPending = true;
                ScheduleWakeup(_services.Clock.MonotonicMs + 1);
                break;
            default:
                throw new InvariantException($"unhandled effect {effect.GetType().Name}");
        }
    }

    /// <param name="all">If false, only the PGs that asked to be woken at this time are ticked.</param>
    private void Tick(bool all)
    {
        long now = _services.Clock.MonotonicMs;
        _wakeAtMs = long.MaxValue;
        if (_recheckPending)
        {
            _recheckPending = false;
            _pgs.RetryWaiting();
        }

        if (all)
        {
            _messages.RefreshFullness();
            _pgs.OnTick(now);
        }

        foreach (PgHost host in _pgs.All.ToList())
        {
            if (all || host.WakeAtMs <= now)
            {
                host.WakeAtMs = long.MaxValue;
                HandleInput(host, TickInput);
            }

            if (all)
            {
                _requests.ShedBlockedRequests(host);
            }
        }

        foreach (PgHost host in _pgs.All)
        {
            ScheduleWakeup(host.WakeAtMs);
        }

        if (all)
        {
            OpCounters.Clients.Tick(now);
            _requests.DropDisconnectedClientRequests();
            Stats = _requests.CollectStats(now) with
            {
                Pgs = _pgs.All.Count,
                Orphans = _pgs.All.Count(static h => h.Group.IsOrphan),
                ReadErrors = _messages.ReadErrors,
            };
        }
    }
}
