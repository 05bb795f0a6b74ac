using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects.Operations;
using Cairn.Osd.Scheduling;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;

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

    private const int MaxSimpleSteps = 8;

    private static readonly BackoffRequested ShedRequestsInput = new();

    private readonly RecentReadTracker _recentReadTracker = new();
    private int _slowOps;

    /// <summary>The client requests in flight, each with its current state.</summary>
    public IEnumerable<(ClientRequest Request, string Where)> InFlight =>
        inFlightRequests
            .All.Select(static r => (r, "in pg"))
            .Concat(pgs.Waiting.OfType<ClientRequest>().Select(static r => (r, "waiting for pg")))
            .Concat(prefetching.Waiting.Select(static r => (r, "reading metadata")))
            .Concat(disk.Waiting.Select(static r => (r, "queued")))
            .Concat(FairQueue.Waiting.Select(static r => (r, "queued (client fairness)")));

    /// <summary>Requests pass this per-client queue first, and then the disk scheduler.</summary>
    public FairClientQueue<ClientRequest> FairQueue { get; } = new();

    /// <summary>Starts a scheduled request, and charges its client if the request may be expensive.</summary>
    public void StartRequest(ClientRequest request)
    {
        if (!FairQueue.IsContended(request.ArrivedUs) || !IsExpensive(request.Op))
        {
            RouteRequest(request);
            return;
        }

        EntityName client = request.Connection.Peer;
        long from = services.Clock.MonotonicUs;
        RouteRequest(request);
        FairQueue.Charge(client, from, services.Clock.MonotonicUs);
    }

    public void RouteRequest(ClientRequest request)
    {
        OsdOp op = request.Op;
        ClientPermissions caps = services.Clients.Get(request.Connection.Credential);
        RoutingResult routingResult = pgs.Route(op, caps, request, out PgHost? host, out OsdOpReply? refusal);
        if (routingResult == RoutingResult.Deliverable)
        {
            DispatchToPg(request, host!, caps);
        }
        else if (routingResult == RoutingResult.Undeliverable)
        {
            request.Connection.Reject(
                refusal is null
                    ? new OpRejectedFrame(op.Id, op.MapEpoch, pgs.Map!.Epoch)
                    : new OsdOpReplyFrame(refusal),
                request.Payload
            );
        }
    }

    /// <summary>
    /// Rejects requests for a map epoch that the monitors do not have. They would otherwise hold memory forever.
    /// </summary>
    public void RejectRequestsWithFutureEpoch()
    {
        long now = services.Clock.MonotonicMs;
        foreach (
            ClientRequest request in pgs.RemoveWaiting(a =>
                    a is ClientRequest r && r.Op.RequiredEpoch > pgs.Map?.Epoch && now - r.ArrivedMs >= MapTimeoutMs
                )
                .Cast<ClientRequest>()
        )
        {
            string reason =
                $"the request requires map epoch {request.Op.RequiredEpoch}, but the monitors' latest epoch is {pgs.Map!.Epoch}";
            request.Connection.Reject(
                new OsdOpReplyFrame(new OsdOpReply(request.Op.Id, OpStatus.InvalidArgument, default, [], reason)),
                request.Payload
            );
        }

        // While other requests are waiting for memory, clients must wait for the map on their side.
        foreach (
            ClientRequest request in pgs.RemoveWaiting(a =>
                    a is ClientRequest r && r.Op.RequiredEpoch > pgs.Map?.Epoch && services.RequestBudget.HasWaiters
                )
                .Cast<ClientRequest>()
        )
        {
            request.Connection.Reject(
                new OpRejectedFrame(request.Op.Id, request.Op.MapEpoch, pgs.Map!.Epoch),
                request.Payload
            );
        }
    }

    /// <summary>
    /// Drops the requests of disconnected clients that are waiting for a map. They have not started, and their replies
    /// are no longer needed. If the map never arrived, they would hold memory forever.
    /// </summary>
    public void DropDisconnectedClientRequests()
    {
        foreach (
            ClientRequest request in pgs.RemoveWaiting(static a => a is ClientRequest { Connection.IsClosed: true })
                .Cast<ClientRequest>()
        )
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
        if (isBlocking && host.WasBlockingClients && services.RequestBudget.IsHalfUsed)
        {
            shard.HandleInput(host, ShedRequestsInput);
        }

        host.WasBlockingClients = isBlocking;
    }

    public ShardStats CollectStats(long nowMs)
    {
        int inFlightRequests = 0;
        int slow = 0;
        long oldest = 0;
        foreach ((ClientRequest request, _) in InFlight)
        {
            inFlightRequests++;
            long age = nowMs - request.ArrivedMs;
            slow += age >= services.OpComplaintMs ? 1 : 0;
            oldest = Math.Max(oldest, age);
        }

        if (slow > 0 && _slowOps == 0)
        {
            services.Logger.SlowOps(slow, oldest);
        }

        _slowOps = slow;
        return new ShardStats
        {
            SlowOps = slow,
            OldestOpMs = oldest,
            OpsInFlight = inFlightRequests,
            OpsQueued = disk.Waiting.Count(),
        };
    }

    /// <summary>
    /// Whether to time an operation. Simple reads and writes are not timed: they take microseconds, and would be
    /// charged whenever the thread is preempted.
    /// </summary>
    private static bool IsExpensive(OsdOp op)
    {
        bool isCostly = op.Object is null || op.Steps.Count > MaxSimpleSteps;
        for (int i = 0; i < op.Steps.Count && !isCostly; i++)
        {
            isCostly =
                op.Steps[i]
                    is OmapGetRangeOp
                        or OmapGetKeysOp
                        or GetXattrsOp
                        or ListExtentsOp
                        or ListChangedExtentsOp
                        or OmapRemoveRangeOp
                        or ChecksumOp
                        or WriteSameOp
                        or NotifyOp;
        }

        return isCostly;
    }

    private static int GetRepeatedBytes(OsdOp op) =>
        op.Steps is [WriteOp]
            ? 0
            : (int)
                Math.Min(
                    op.Steps.OfType<WriteSameOp>().Sum(static s => s.ReplyBytes),
                    Objects.ObjectLimits.MaxWriteSameBytes
                );

    private void DispatchToPg(ClientRequest request, PgHost host, ClientPermissions caps)
    {
        OsdOp op = request.Op;
        if (host.MaybeIssueBackoff(request, services.RequestBudget) is { } backoff)
        {
            request.Connection.Reject(
                new OpRejectedFrame(op.Id, op.MapEpoch, host.Group.Map.Epoch, backoff.Number, backoff.IsPerObject),
                request.Payload
            );
            return;
        }

        if (op.IsWrite)
        {
            space.RefreshFullness();
        }

        long token = inFlightRequests.Add(request);
        disk.UseZeroCopyReads = !op.IsWrite && request.Connection.SupportsSendFile && _recentReadTracker.TryAdd(op.Id);
        ulong before = host.LastToken;
        request.StartedUs = services.Clock.MonotonicUs;
        shard.Tracer.OnStarted(request);
        shard.HandleInput(
            host,
            new ClientOp(op.WithDelay((request.StartedUs / 1000) - request.ArrivedMs), token, caps)
        );
        if (op.IsWrite && host.LastToken != before)
        {
            // A full store logs a rejection instead of the data. If that counted, clients that retry would keep it
            // full.
            space.AccountForWrite(space.IsFull ? 0 : request.Payload.Length + GetRepeatedBytes(op));
            shard.Tracer.OnSubmitted(request, host.LastToken);
        }

        if (host.LastToken == before + 1)
        {
            commitDelay.OnWrite(host.Group.Interval.ActingCount, request.Payload.Length);
        }
        else if (op.IsWrite)
        {
            disk.PrioritizeRecovery(op.Pg, op.Object);
        }

        disk.UseZeroCopyReads = false;
    }
}
