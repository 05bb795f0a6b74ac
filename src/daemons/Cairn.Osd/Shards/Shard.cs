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
    private static readonly CallbackWorkItem NoOpWorkItem = new(static _ => { });

    private readonly ConcurrentQueue<ShardWorkItem> _queue = new();
    private readonly ShardServices _services;
    private readonly EventLoop _loop;
    private readonly Action<Exception> _onFatalError;
    private readonly ITimer _wakeupTimer;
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

    /// <summary>The time for which the wakeup timer is set, or <see cref="long.MaxValue"/>.</summary>
    private long _wakeAtMs = long.MaxValue;

    /// <summary>Whether the registry has asked for its waiting items to be retried at the next tick.</summary>
    private bool _recheckPending;

    /// <summary>1 while the shard is running or is queued to run, and otherwise 0.</summary>
    private int _scheduled;
    private bool _stopped;

    /// <summary>
    /// Creates the shard's components. The shard has no PGs and does not run until work is posted to it.
    /// </summary>
    /// <param name="services">The services shared by all shards of the OSD.</param>
    /// <param name="number">The index of this shard.</param>
    /// <param name="loop">
    /// The event loop that runs the shard when the thread that posts work cannot run it itself.
    /// </param>
    /// <param name="onFatalError">Called with unexpected exceptions, after which the daemon must stop.</param>
    public Shard(ShardServices services, int number, EventLoop loop, Action<Exception> onFatalError)
    {
        _services = services;
        _loop = loop;
        _onFatalError = onFatalError;
        _wakeupTimer = services.Clock.Time.CreateTimer(
            _ => Post(TickWorkItem.ExpiredTimers),
            state: null,
            dueTime: Timeout.InfiniteTimeSpan,
            period: Timeout.InfiniteTimeSpan
        );

        var requestTable = new InFlightRequestTable(_buffers, services.ReplyBudget, () => services.Clock.MonotonicMs);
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
        _messages = new MessageDispatcher(this, _pgs, _buffers, space, _disk);
        _runner = new EffectRunner(
            services,
            this,
            _pgs,
            requestTable,
            _buffers,
            space,
            _disk,
            _commitDelay,
            _requests.FairQueue,
            OpCounters
        );
    }

    public IEnumerable<PlacementGroup> PlacementGroups => _pgs.All.Select(static host => host.Group);

    /// <summary>
    /// Finds a PG by the ID that users know. Of several shards of an erasure-coded PG, the primary is preferred.
    /// </summary>
    public PlacementGroup? FindPg(PgId pg) =>
        _pgs.Find(pg)?.Group ?? PlacementGroups.FirstOrDefault(group => group.Id.WithoutShard == pg);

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

    /// <summary>Queues a work item, and makes sure that the shard runs. Any thread may call this.</summary>
    public void Post(ShardWorkItem work)
    {
        _queue.Enqueue(work);
        if (!TryMarkScheduled())
        {
            return;
        }

        // An event loop that posts work runs it inline at the end of its iteration, because waking another thread costs
        // more than most operations. The loop that answers heartbeats is an exception, since it must never block on a
        // disk.
        bool mayRunInline = !EventLoop.AcceptLoop.IsCurrent;
        bool willRunInline = mayRunInline && LoopIteration.TryDefer(this);
        if (!willRunInline)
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
        // The PG must catch up with the shard's map before it receives any other input.
        while (host.IsBehind && _pgs.TryAdvancePg(host, _services.Clock.Now, _effects))
        {
            _runner.Execute(host, _effects);
        }

        // A new request is timed by the request dispatcher.
        if (host.MayHaveExpensiveRequest && input is not ClientOp)
        {
            RunInputAndCharge(host, input);
            return;
        }

        RunInput(host, input);
    }

    /// <summary>Schedules a tick, at or shortly after the given time, for the PGs whose timers have expired.</summary>
    public void ScheduleWakeup(long atMs)
    {
        if (atMs >= _wakeAtMs)
        {
            return;
        }

        _wakeAtMs = atMs;
        long delayMs = Math.Max(0, atMs - _services.Clock.MonotonicMs);
        _wakeupTimer.Change(TimeSpan.FromMilliseconds(delayMs), Timeout.InfiniteTimeSpan);
    }

    /// <summary>Schedules a tick for the first millisecond after a time that is given in microseconds.</summary>
    public void ScheduleWakeupAfter(long timeUs) => ScheduleWakeup((timeUs / TimeSpan.MicrosecondsPerMillisecond) + 1);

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

    private void RunInput(PgHost host, PgInput input)
    {
        host.Group.Handle(input, _services.Clock.Now, _effects);
        _runner.Execute(host, _effects);
    }

    /// <summary>
    /// Charges the time of an input to the client whose expensive request waits in the PG. Such a request is executed
    /// when the write or the read that it waits for completes.
    /// </summary>
    private void RunInputAndCharge(PgHost host, PgInput input)
    {
        long startedUs = _services.Clock.MonotonicUs;
        ClientRequest? expensive = host.FindExpensiveRequest(startedUs);
        RunInput(host, input);

        // While the request keeps waiting, the inputs are the work of others, such as recovery.
        if (expensive is { IsReleased: true })
        {
            _requests.FairQueue.Charge(expensive.Connection.Credential, startedUs, _services.Clock.MonotonicUs);
        }
    }

    /// <summary>Marks the shard as scheduled.</summary>
    /// <returns>True if it was not scheduled before. The caller must then arrange for it to run.</returns>
    private bool TryMarkScheduled() => Interlocked.Exchange(ref _scheduled, 1) == 0;

    /// <summary>Runs one round of work, and queues the shard on its home loop if more work remains.</summary>
    private void Run()
    {
        // Everything that this run sends to one peer is batched, and sent at the end of the run.
        LoopIteration.Begin();
        try
        {
            RunRound();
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

        MarkIdleOrRequeue();
    }

    /// <summary>Marks the shard as idle, and queues it again if work is waiting.</summary>
    private void MarkIdleOrRequeue()
    {
        // The exchange is a full memory barrier: either a concurrent Post sees that the shard is idle and schedules it,
        // or the check below sees the posted work.
        Interlocked.Exchange(ref _scheduled, 0);
        if (!_queue.IsEmpty && TryMarkScheduled())
        {
            _loop.Queue(this);
        }
    }

    /// <summary>
    /// Handles the posted work, starts the queued requests whose turn has come, and starts the commit.
    /// </summary>
    private void RunRound()
    {
        Progress++; // The watchdog kills the process if this counter stands still while the shard is busy.
        _requests.FairQueue.BeginRound();
        RunPostedWork();

        while (!_stopped && _requests.TryStartQueuedRequest())
        {
            AdvancePgs();
        }

        if (!_stopped && _requests.FairQueue.HasWaiting)
        {
            ScheduleRunForWaitingClients(_requests.FairQueue);
        }

        // The transactions of this round are committed now, unless they should wait for those of the next round.
        bool shouldDelayCommit = _commitDelay.ShouldDelay();
        if (!shouldDelayCommit || _stopped)
        {
            _services.Store.Kick(); // This starts the commit.
        }
    }

    /// <summary>Handles up to <see cref="WorkPerRun"/> items. A stopped shard discards all but callbacks.</summary>
    private void RunPostedWork()
    {
        for (int done = 0; done < WorkPerRun; done++)
        {
            if (!_queue.TryDequeue(out ShardWorkItem? work))
            {
                return;
            }

            if (!_stopped || work is CallbackWorkItem)
            {
                HandleWork(work);
                AdvancePgs();
            }

            Progress++;
        }
    }

    /// <summary>
    /// Schedules the run in which the fair queue can continue. A client that has used up its quota gets a new one in
    /// the next round, but one that is paused or lacks room must wait.
    /// </summary>
    private void ScheduleRunForWaitingClients(FairClientQueue<ClientRequest> fairQueue)
    {
        bool canContinueInNextRound = fairQueue.NextAtUs <= _services.Clock.MonotonicUs;
        if (canContinueInNextRound)
        {
            _queue.Enqueue(NoOpWorkItem); // Any queued item makes the shard run another round.
        }
        else
        {
            ScheduleWakeupAfter(fairQueue.NextAtUs);
        }
    }

    /// <summary>Passes a work item to its handler.</summary>
    private void HandleWork(ShardWorkItem work)
    {
        switch (work)
        {
            case ClientRequestWorkItem client:
                ReceiveOrHold(client.Request.Op.Pg, work);
                break;
            case PeerMessageWorkItem peer:
                ReceiveOrHold(peer.Message.Pg, work);
                break;
            case PrefetchCompletedWorkItem prefetched:
                ReceiveHeldItems(prefetched.Pg);
                break;
            case CommitCompletedWorkItem committed:
                HandleCommit(committed);
                break;
            case ReadCompletedWorkItem read:
                _disk.OnIoCompleted();
                _messages.DeliverReadResult(read);
                break;
            case PgInputWorkItem input:
                HandleInputIfPresent(input.Pg, input.Input);
                break;
            case TickWorkItem { All: true }:
                TickAllPgs();
                break;
            case TickWorkItem:
                TickExpiredPgs();
                break;
            case CallbackWorkItem callback:
                callback.Run(this);
                break;
            default:
                HandlePgLifecycleWork(work);
                break;
        }
    }

    /// <summary>Receives a request or message now, unless it must wait for metadata to be read.</summary>
    private void ReceiveOrHold(PgId pg, ShardWorkItem work)
    {
        if (!_prefetching.TryHold(pg, work))
        {
            Receive(work);
        }
    }

    /// <summary>Receives the requests and messages of a PG that no longer have to wait for metadata.</summary>
    private void ReceiveHeldItems(PgId pg)
    {
        while (true)
        {
            ShardWorkItem? held = _prefetching.Release(pg);
            if (held is null)
            {
                return;
            }

            Receive(held);
            AdvancePgs();
        }
    }

    private void Receive(ShardWorkItem work)
    {
        if (work is ClientRequestWorkItem client)
        {
            _requests.Admit(client.Request);
        }
        else
        {
            _messages.Receive((PeerMessageWorkItem)work);
        }
    }

    private void HandleCommit(CommitCompletedWorkItem committed)
    {
        _disk.OnIoCompleted();
        Tracer.OnDurable(committed.Pg, committed.Token);
        HandleInputIfPresent(committed.Pg, new Persisted(committed.Token));
    }

    /// <summary>Passes an input to a PG. The input is dropped if the shard does not have the PG.</summary>
    private void HandleInputIfPresent(PgId pg, PgInput input)
    {
        PgHost? host = _pgs.Find(pg);
        if (host is not null)
        {
            HandleInput(host, input);
        }
    }

    /// <summary>Handles the work items that deliver maps, or add PGs to this shard.</summary>
    private void HandlePgLifecycleWork(ShardWorkItem work)
    {
        switch (work)
        {
            case InitialMapWorkItem initialMap:
                _pgs.Start(initialMap.Newest);
                break;
            case NewMapWorkItem newMap:
                _pgs.AdvanceMap(newMap.Newest);
                break;
            case MapFetchCompletedWorkItem:
                _requests.RejectRequestsWithFutureEpoch();
                _pgs.RetryWaiting();
                break;
            case LoadPgWorkItem stored:
                _pgs.Load(stored.Pg, stored.Map);
                break;
            case SplitChildWorkItem child:
                _pgs.AdoptSplitChild(child.Group);
                break;
            case MapHistoryWorkItem history:
                _pgs.OnMapHistoryFetched(history.Pg, history.Maps, _services.Clock.MonotonicMs);
                break;
            default:
                throw new InvariantException($"unhandled work item {work.GetType().Name}");
        }
    }

    /// <summary>Advances all PGs to the newest map. Usually they already have it.</summary>
    private void AdvancePgs()
    {
        Progress++;
        while (!_pgs.IsIdle)
        {
            PgHost? host = _pgs.ProcessNextPg(_services.Clock.Now, _effects);
            if (host is not null)
            {
                _runner.Execute(host, _effects);
            }
            else if (_pgs.TryDequeueEffect(out HostingEffect? effect))
            {
                ExecuteEffect(effect);
            }

            Progress++;
        }
    }

    /// <summary>Carries out an effect that the PG registry has requested, as opposed to one of a PG.</summary>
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
            case TransferSplitChild transfer:
                Shard childShard = _services.Shards.GetShard(transfer.Child.Id);
                childShard.Post(new SplitChildWorkItem(transfer.Child));
                break;
            case ScheduleRecheck:
                // The registry's waiting items are retried at the next tick, which is scheduled for the next
                // millisecond.
                _recheckPending = true;
                ScheduleWakeup(_services.Clock.MonotonicMs + 1);
                break;
            default:
                throw new InvariantException($"unhandled effect {effect.GetType().Name}");
        }
    }

    /// <summary>Ticks every PG, does the shard's periodic work, and publishes its statistics.</summary>
    private void TickAllPgs()
    {
        long nowMs = _services.Clock.MonotonicMs;
        BeginTick();
        _messages.RefreshFullness();
        _pgs.OnTick(nowMs);

        // The loop uses a copy, because a tick may add or remove PGs.
        foreach (PgHost host in _pgs.All.ToList())
        {
            TickPg(host);
            _requests.ShedBlockedRequests(host);
        }

        SchedulePgWakeups();

        OpCounters.Clients.Tick(nowMs);
        _requests.DropDisconnectedClientRequests();
        _requests.TickLimits();
        Stats = _requests.CollectStats(nowMs) with
        {
            Pgs = _pgs.All.Count,
            Orphans = _pgs.All.Count(static host => host.Group.IsOrphan),
            ReadErrors = _messages.ReadErrors,
        };
    }

    /// <summary>Ticks only the PGs that asked to be woken by this time.</summary>
    private void TickExpiredPgs()
    {
        long nowMs = _services.Clock.MonotonicMs;
        BeginTick();

        // The loop uses a copy, because a tick may add or remove PGs.
        foreach (PgHost host in _pgs.All.ToList())
        {
            if (host.WakeAtMs <= nowMs)
            {
                TickPg(host);
            }
        }

        SchedulePgWakeups();
    }

    /// <summary>Marks the wakeup timer as unset, and performs the recheck that the registry has asked for.</summary>
    private void BeginTick()
    {
        _wakeAtMs = long.MaxValue;
        if (_recheckPending)
        {
            _recheckPending = false;
            _pgs.RetryWaiting();
        }
    }

    private void TickPg(PgHost host)
    {
        host.WakeAtMs = long.MaxValue;
        HandleInput(host, TickInput);
    }

    /// <summary>Sets the wakeup timer for the earliest time that any PG has asked for.</summary>
    private void SchedulePgWakeups()
    {
        foreach (PgHost host in _pgs.All)
        {
            ScheduleWakeup(host.WakeAtMs);
        }
    }
}
