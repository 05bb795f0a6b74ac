using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects.Operations;
using Cairn.Osd.Scheduling;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Security;

namespace Cairn.Osd.Shards;

/// <summary>
/// Dispatches client requests to their PGs, and prevents blocked requests from using all of the OSD's memory.
/// </summary>
internal sealed class RequestDispatcher(
    ShardServices services,
    Shard shard,
    PgRegistry<PgHost> pgs,
    InFlightRequestTable inFlightRequests,
    ShardSpaceTracker space,
    DiskScheduler disk,
    CommitDelayPolicy commitDelay,
    PrefetchQueue prefetching
)
{
    /// <summary>
    /// How long a request may wait for a map that the OSD does not have. One monitor may lag behind the one that gave
    /// the client its map, but not for this long: a monitor without a leader ends its subscriptions after 3 s.
    /// </summary>
    public const long MapTimeoutMs = 10_000;

    /// <summary>An operation with more steps than this counts as expensive, whatever the steps are.</summary>
    private const int MaxSimpleSteps = 8;

    /// <summary>A step that changes more omap keys than this counts as expensive.</summary>
    private const int MaxSimpleKeys = 16;

    /// <summary>
    /// A client that holds most of the memory for replies is reported once a request waits this long.
    /// </summary>
    private const long ReportedMemoryWaitMs = 1000;

    private static readonly BackoffRequested ShedRequestsInput = new();

    private readonly RecentReadTracker _recentReadTracker = new();
    private int _previousSlowOps;

    /// <summary>The client requests in flight, each with its current state.</summary>
    public IEnumerable<(ClientRequest Request, string Where)> InFlight =>
        WithState(inFlightRequests.All, "in pg")
            .Concat(WithState(pgs.Waiting.OfType<ClientRequest>(), "waiting for pg"))
            .Concat(WithState(prefetching.Waiting, "reading metadata"))
            .Concat(WithState(disk.Waiting, "queued"))
            .Concat(WithState(FairQueue.Waiting, "queued (client fairness)"));

    /// <summary>Requests pass this per-client queue first, and then the disk scheduler.</summary>
    public FairClientQueue<ClientRequest> FairQueue { get; } =
        new(
            canStart: request => !disk.HasQueuedRequest && inFlightRequests.HasRoomFor(request),
            getBytes: static request => request.DataBytes
        );

    private bool IsMemoryShort => services.RequestBudget.IsHalfUsed || services.ReplyBudget.IsHalfUsed;

    /// <summary>Starts a request that has arrived, unless the fair queue or the disk scheduler queues it.</summary>
    public void Admit(ClientRequest request)
    {
        Credential client = request.Connection.Credential;
        if (MustNotWait(request.Op) && FairQueue.TryOvertake(client))
        {
            StartRequest(request);
            return;
        }

        request.Memory = pgs.Find(request.Op.Pg)?.Group.EstimateMemory(request.Op) ?? default;
        if (!FairQueue.TryAdmit(client, request, request.ArrivedUs))
        {
            return;
        }

        if (disk.TryAdmit(request))
        {
            StartRequest(request);
        }
    }

    /// <summary>Starts the next queued request whose turn has come, if there is one.</summary>
    public bool TryStartQueuedRequest()
    {
        // A request is queued twice: first for fairness among clients, and then for its turn at the disk.
        if (FairQueue.HasWaiting && FairQueue.TryDequeue(services.Clock.MonotonicUs, out ClientRequest? next))
        {
            disk.Enqueue(next);
        }

        if (!disk.TryDequeue(out ClientRequest? request))
        {
            return false;
        }

        StartRequest(request);
        return true;
    }

    /// <summary>
    /// Ends stale reservations, and reports the clients that are being delayed by their own requests.
    /// </summary>
    public void TickLimits()
    {
        inFlightRequests.EndTimedOutReservations();
        FairQueue.AgeRecentRequests();
        foreach (Credential client in FairQueue.ListPausedClients(services.Clock.MonotonicUs))
        {
            services.RejectionLog.RecordExcess(client.User ?? client.Name, "time for expensive operations");
        }

        foreach (ClientRequest request in FairQueue.FirstWaiting.Where(WaitsForItsClientsReplies))
        {
            services.RejectionLog.RecordExcess(request.Connection.Peer, "memory for replies");
        }
    }

    /// <summary>Delivers a request to its PG, leaves it queued in the registry, or rejects it.</summary>
    public void RouteRequest(ClientRequest request)
    {
        OsdOp op = request.Op;
        ClientPermissions caps = services.Clients.Get(request.Connection.Credential);
        RoutingResult routingResult = pgs.Route(op, caps, request, out PgHost? host, out OsdOpReply? refusal);
        if (routingResult == RoutingResult.Queued)
        {
            // The registry keeps the request, and redelivers it later.
            return;
        }

        if (routingResult == RoutingResult.Deliverable)
        {
            Invariant.Require(host is not null, "a deliverable request has a PG");
            DispatchToPg(request, host, caps);
        }
        else if (refusal is not null)
        {
            // The client is not authorized.
            request.Connection.Reject(new OsdOpReplyFrame(refusal), request.Payload);
        }
        else
        {
            // This OSD neither has the PG nor is its primary, so the client has to resend it.
            ReturnToClient(request);
        }
    }

    /// <summary>
    /// Rejects requests that wait for a map epoch that the monitors do not have, since they would otherwise hold memory
    /// forever. Those that have timed out fail, and the others are returned to their clients if memory is short.
    /// </summary>
    public void RejectRequestsWithFutureEpoch()
    {
        FailTimedOutMapWaiters();
        ReturnMapWaitersIfMemoryIsShort();
    }

    /// <summary>
    /// Drops the requests of disconnected clients that are waiting for a map. They have not started, and their replies
    /// are no longer needed. If the map never arrived, they would hold memory forever.
    /// </summary>
    public void DropDisconnectedClientRequests()
    {
        foreach (ClientRequest request in RemoveWaitingRequests(static waiting => waiting.Connection.IsClosed))
        {
            request.Payload.Dispose();
        }
    }

    /// <summary>
    /// Makes a PG reject its blocked requests if it has not served for a second and memory is low. They were admitted
    /// while it was serving and may hold the entire budget, so that no other request could be received. Peering usually
    /// takes less than a second, and so does not trigger this.
    /// </summary>
    public void ShedBlockedRequests(PgHost host)
    {
        bool isBlocking = host.Group.IsBlockingClients;
        if (isBlocking && host.WasBlockingClients && IsMemoryShort)
        {
            shard.HandleInput(host, ShedRequestsInput);
        }

        host.WasBlockingClients = isBlocking;
    }

    /// <summary>Counts the requests in flight, and logs slow ones if the previous call found none.</summary>
    public ShardStats CollectStats(long nowMs)
    {
        int opsInFlight = 0;
        int slowOps = 0;
        long oldestOpMs = 0;
        foreach ((ClientRequest request, _) in InFlight)
        {
            long ageMs = nowMs - request.ArrivedMs;
            opsInFlight++;
            oldestOpMs = Math.Max(oldestOpMs, ageMs);
            if (ageMs >= services.OpComplaintMs)
            {
                slowOps++;
            }
        }

        if (slowOps > 0 && _previousSlowOps == 0)
        {
            services.Logger.SlowOps(slowOps, oldestOpMs);
        }

        _previousSlowOps = slowOps;
        return new ShardStats
        {
            SlowOps = slowOps,
            OldestOpMs = oldestOpMs,
            OpsInFlight = opsInFlight,
            OpsQueued = disk.Waiting.Count() + FairQueue.Waiting.Count(),
        };
    }

    private static IEnumerable<(ClientRequest Request, string Where)> WithState(
        IEnumerable<ClientRequest> requests,
        string state
    ) => requests.Select(request => (request, state));

    /// <summary>
    /// Whether to time an operation. Simple reads and writes are not timed: they take microseconds, and would be
    /// charged whenever the thread is preempted.
    /// </summary>
    private static bool IsExpensive(OsdOp op)
    {
        if (op.Object is null || op.Steps.Count > MaxSimpleSteps)
        {
            return true;
        }

        for (int i = 0; i < op.Steps.Count; i++)
        {
            if (IsExpensive(op.Steps[i]))
            {
                return true;
            }
        }

        return false;
    }

    private static bool IsExpensive(ObjectOp step) =>
        step switch
        {
            OmapGetRangeOp or OmapGetKeysOp or OmapRemoveRangeOp => true,
            GetXattrsOp or ListExtentsOp or ListChangedExtentsOp => true,
            ChecksumOp or WriteSameOp or NotifyOp or RollbackOp => true,
            OmapSetOp set => set.Values.Count > MaxSimpleKeys,
            OmapRemoveKeysOp remove => remove.Keys.Count > MaxSimpleKeys,
            _ => false,
        };

    private static bool KeepsLeaseAlive(OsdOp op) =>
        op.Steps.Count == 1 && op.Steps[0].Traits.HasFlag(StepTraits.KeepsAlive);

    /// <summary>Starts a scheduled request, and charges its client if the request may be expensive.</summary>
    private void StartRequest(ClientRequest request)
    {
        Credential client = request.Connection.Credential;
        if (!FairQueue.IsContended(client, request.ArrivedUs) || !IsExpensive(request.Op))
        {
            RouteRequest(request);
            return;
        }

        long startedUs = services.Clock.MonotonicUs;
        RouteRequest(request);
        FairQueue.Charge(client, startedUs, services.Clock.MonotonicUs);
    }

    /// <summary>Whether an operation overtakes the other requests of its client.</summary>
    private bool MustNotWait(OsdOp op)
    {
        // The writes that a snapshot has paused may fill their client's window until it has paused and resumed all PGs.
        if (op.Steps is [PauseOp or ResumeOp])
        {
            return true;
        }

        // A client must not lose its locks and watches while its other requests are delayed.
        return FairQueue.HasWaiting && KeepsLeaseAlive(op);
    }

    private bool WaitsForItsClientsReplies(ClientRequest request)
    {
        bool hasWaitedLong = services.Clock.MonotonicMs - request.ArrivedMs >= ReportedMemoryWaitMs;
        return hasWaitedLong && services.ReplyBudget.GetClientBudget(request.Connection.Credential).HoldsMostBytes;
    }

    /// <summary>Whether a request needs a later epoch than the shard's map. False if the shard has no map.</summary>
    private bool NeedsNewerMap(ClientRequest request) =>
        pgs.Map is not null && request.Op.RequiredEpoch > pgs.Map.Epoch;

    /// <summary>Removes the matching requests from those that wait for a map or for their PG to be created.</summary>
    private IEnumerable<ClientRequest> RemoveWaitingRequests(Predicate<ClientRequest> match)
    {
        IReadOnlyList<IPendingItem> removed = pgs.RemoveWaiting(item =>
            item is ClientRequest request && match(request)
        );
        return removed.Cast<ClientRequest>();
    }

    /// <summary>Rejects a request with the epoch of the shard's map. The client resends it.</summary>
    private void ReturnToClient(ClientRequest request)
    {
        var rejection = new OpRejectedFrame(request.Op.Id, request.Op.MapEpoch, pgs.Map!.Epoch);
        request.Connection.Reject(rejection, request.Payload);
    }

    /// <summary>Fails the requests that have waited too long for a newer map.</summary>
    private void FailTimedOutMapWaiters()
    {
        long nowMs = services.Clock.MonotonicMs;
        bool HasTimedOut(ClientRequest request) => NeedsNewerMap(request) && nowMs - request.ArrivedMs >= MapTimeoutMs;

        foreach (ClientRequest request in RemoveWaitingRequests(HasTimedOut))
        {
            string reason =
                $"the request requires map epoch {request.Op.RequiredEpoch}, "
                + $"but the monitors' latest epoch is {pgs.Map!.Epoch}";
            var reply = new OsdOpReply(request.Op.Id, OpStatus.InvalidArgument, Version: default, Results: [], reason);
            request.Connection.Reject(new OsdOpReplyFrame(reply), request.Payload);
        }
    }

    /// <summary>Makes clients wait for the map on their side while other requests are waiting for memory.</summary>
    private void ReturnMapWaitersIfMemoryIsShort()
    {
        bool HoldsNeededMemory(ClientRequest request) => NeedsNewerMap(request) && services.RequestBudget.HasWaiters;

        foreach (ClientRequest request in RemoveWaitingRequests(HoldsNeededMemory))
        {
            ReturnToClient(request);
        }
    }

    /// <summary>Passes a request to its PG, unless its client has to back off.</summary>
    private void DispatchToPg(ClientRequest request, PgHost host, ClientPermissions caps)
    {
        BackoffNotice? backoff = host.MaybeIssueBackoff(request, IsMemoryShort);
        if (backoff is not null)
        {
            RejectWithBackoff(request, host, backoff.Value);
            return;
        }

        if (request.Op.IsWrite)
        {
            space.RefreshFullness();
        }

        AdmitAndStart(request, host, caps);
    }

    /// <summary>Registers a request as in flight, starts it in its PG, and accounts for its transactions.</summary>
    private void AdmitAndStart(ClientRequest request, PgHost host, ClientPermissions caps)
    {
        long requestToken = inFlightRequests.Add(request);

        // The zero-copy setting applies to the reads that the PG starts for this request, and is reset afterward.
        disk.UseZeroCopyReads = TryClaimZeroCopyRead(request);

        // The PG numbers its transactions consecutively, and LastToken is the number of the latest one.
        ulong lastTransactionBefore = host.LastToken;
        StartInPg(request, requestToken, host, caps);
        ulong submittedTransactions = host.LastToken - lastTransactionBefore;

        AccountForDispatchedRequest(request, host, submittedTransactions);
        disk.UseZeroCopyReads = false;
    }

    /// <summary>Records a request's start, and passes its operation to the PG.</summary>
    private void StartInPg(ClientRequest request, long requestToken, PgHost host, ClientPermissions caps)
    {
        request.StartedUs = services.Clock.MonotonicUs;
        Credential client = request.Connection.Credential;
        if (FairQueue.IsContended(client, request.StartedUs))
        {
            request.WindowEntry = FairQueue.AddToWindow(client, request, request.StartedUs);
        }

        shard.Tracer.OnStarted(request);
        shard.HandleInput(host, new ClientOp(request.Op, requestToken, caps));

        bool wasContended = request.WindowEntry is not null;
        if (wasContended && !request.IsReleased && IsExpensive(request.Op))
        {
            host.AddExpensiveRequest(request);
        }
    }

    private static void RejectWithBackoff(ClientRequest request, PgHost host, BackoffNotice backoff)
    {
        OsdOp op = request.Op;
        var rejection = new OpRejectedFrame(
            op.Id,
            op.MapEpoch,
            host.Group.Map.Epoch,
            backoff.Number,
            backoff.IsPerObject
        );
        request.Connection.Reject(rejection, request.Payload);
    }

    /// <summary>
    /// Decides whether the reply to a request may be sent directly from the page cache. If so, the read is recorded, so
    /// that a repeat of it is not sent that way.
    /// </summary>
    private bool TryClaimZeroCopyRead(ClientRequest request)
    {
        if (request.Op.IsWrite || !request.Connection.SupportsSendFile)
        {
            return false;
        }

        return _recentReadTracker.TryAdd(request.Op.Id);
    }

    /// <summary>Updates the space accounting, tracing and scheduling after a PG has received a request.</summary>
    private void AccountForDispatchedRequest(ClientRequest request, PgHost host, ulong submittedTransactions)
    {
        OsdOp op = request.Op;
        if (op.IsWrite && submittedTransactions > 0)
        {
            space.AccountForWrite(EstimateStoredBytes(request));
            shard.Tracer.OnSubmitted(request, host.Group.Id, host.LastToken);
        }

        if (submittedTransactions == 1)
        {
            // The commit of this transaction may be delayed, so that later writes can share it.
            commitDelay.OnWrite(host.Group.Interval.ActingCount, request.Payload.Length);
        }
        else if (op.IsWrite)
        {
            // The write may be waiting for its object to be recovered, so that recovery goes first.
            disk.PrioritizeRecovery(op.Pg, op.Object);
        }
    }

    /// <summary>
    /// Returns the space that a write takes. A full store logs only a rejection instead of the data. If the data were
    /// counted anyway, clients that retry would keep the store full.
    /// </summary>
    private int EstimateStoredBytes(ClientRequest request) =>
        space.IsFull ? 0 : request.Payload.Length + request.GetRepeatedBytes();
}
