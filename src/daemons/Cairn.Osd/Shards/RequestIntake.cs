using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects.Operations;
using Cairn.Osd.Scheduling;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;

namespace Cairn.Osd.Shards;

/// <summary>Brings clients' requests to their PGs, and keeps waiting requests from taking all of the OSD's memory.</summary>
internal sealed class RequestIntake(
    ShardServices services,
    Shard shard,
    PgRoster<PgHost> pgs,
    OpenRequests open,
    SpaceWatch space,
    DiskTurns disk,
    CommitGathering gathering)
{
    /// <summary>
    /// How long a request may wait for a map that the OSD does not have. One monitor may be behind the one that gave the client its map,
    /// but not for this long: a monitor without a leader ends its subscriptions after 3 s.
    /// </summary>
    public const long MapPatienceMs = 10_000;

    private const int PlainStepsMax = 8;

    private static readonly GiveWay GiveWay = new();

    private readonly RecentReads _recentReads = new();
    private int _slowOps;

    /// <summary>The clients' requests that have no answer yet, each with where it waits.</summary>
    public IEnumerable<(ClientRequest Request, string Where)> InFlight =>
        open.All.Select(static r => (r, "in pg"))
            .Concat(pgs.Waiting.OfType<ClientRequest>().Select(static r => (r, "waiting for pg")))
            .Concat(disk.Waiting.Select(static r => (r, "queued")))
            .Concat(Turns.Waiting.Select(static r => (r, "waiting for its client's turn")));

    /// <summary>Requests pass this per-client queue first, and then the disk scheduler.</summary>
    public ClientTurns<ClientRequest> Turns { get; } = new();

    /// <summary>Accepts a request whose turn it is, and charges its client if it is of a kind that can take long.</summary>
    public void Begin(ClientRequest request)
    {
        if (!Turns.IsShared(request.ArrivedUs) || !MayTakeLong(request.Op))
        {
            Accept(request);
            return;
        }

        EntityName client = request.Connection.Peer;
        long from = services.Clock.MonotonicUs;
        Accept(request);
        Turns.Charge(client, from, services.Clock.MonotonicUs);
    }

    public void Accept(ClientRequest request)
    {
        OsdOp op = request.Op;
        ClientRights by = services.Clients.Of(request.Connection.Credential);
        Reception reception = pgs.Receive(op, by, request, out PgHost? host, out OsdOpReply? refusal);
        if (reception == Reception.Here)
        {
            LetIn(request, host!, by);
        }
        else if (reception == Reception.NotHere)
        {
            request.Connection.TurnDown(
                refusal is null ? new OpRejectedFrame(op.Id, op.MapEpoch, pgs.Map!.Epoch) : new OsdOpReplyFrame(refusal), request.Payload);
        }
    }

    /// <summary>Refuses requests that name a map which the monitors don't have. Otherwise they would take up memory for ever.</summary>
    public void RefuseHopeless()
    {
        long now = services.Clock.MonotonicMs;
        foreach (ClientRequest request in pgs.GiveUp(
            a => a is ClientRequest r && r.Op.NeededEpoch > pgs.Map?.Epoch && now - r.ArrivedMs >= MapPatienceMs).Cast<ClientRequest>())
        {
            string why = $"the request is of map {request.Op.NeededEpoch}, and the newest that the monitors have is {pgs.Map!.Epoch}";
            request.Connection.TurnDown(
                new OsdOpReplyFrame(new OsdOpReply(request.Op.Id, OpStatus.InvalidArgument, default, [], why)), request.Payload);
        }

        // While others wait for room, clients have to wait for the map themselves.
        foreach (ClientRequest request in pgs.GiveUp(
            a => a is ClientRequest r && r.Op.NeededEpoch > pgs.Map?.Epoch && services.RequestBudget.IsWaitedFor).Cast<ClientRequest>())
        {
            request.Connection.TurnDown(new OpRejectedFrame(request.Op.Id, request.Op.MapEpoch, pgs.Map!.Epoch), request.Payload);
        }
    }

    /// <summary>
    /// Drops the requests of disconnected clients that wait for a map. They have not begun, and nobody wants their answers. If the map
    /// never comes, they would take up memory for ever.
    /// </summary>
    public void ForgetGone()
    {
        foreach (ClientRequest request in pgs.GiveUp(static a => a is ClientRequest { Connection.IsClosed: true }).Cast<ClientRequest>())
        {
            request.Payload.Dispose();
        }
    }

    /// <summary>
    /// Has a PG return its waiting requests if it has not served for a second and memory is short. They came in while it served, and may
    /// have taken all there is, so that no other request could be read. Peering mostly takes less than a second, and does not return them.
    /// </summary>
    public void MakeRoom(PgHost host)
    {
        bool letsWait = host.Group.LetsClientsWait;
        if (letsWait && host.LetClientsWait && services.RequestBudget.IsHalfUsed)
        {
            shard.Feed(host, GiveWay);
        }

        host.LetClientsWait = letsWait;
    }

    public ShardCounts Count(long nowMs)
    {
        int open = 0;
        int slow = 0;
        long oldest = 0;
        foreach ((ClientRequest request, _) in InFlight)
        {
            open++;
            long age = nowMs - request.ArrivedMs;
            slow += age >= services.OpComplaintMs ? 1 : 0;
            oldest = Math.Max(oldest, age);
        }

        if (slow > 0 && _slowOps == 0)
        {
            services.Logger.SlowOps(slow, oldest);
        }

        _slowOps = slow;
        return new ShardCounts { SlowOps = slow, OldestOpMs = oldest, OpsInFlight = open, OpsQueued = disk.Waiting.Count() };
    }

    /// <summary>
    /// Plain reads and writes are not timed: they take microseconds, and would be charged for each time that the thread was interrupted.
    /// </summary>
    private static bool MayTakeLong(OsdOp op)
    {
        bool isCostly = op.Object is null || op.Steps.Count > PlainStepsMax;
        for (int i = 0; i < op.Steps.Count && !isCostly; i++)
        {
            isCostly = op.Steps[i] is OmapGetRangeOp or OmapGetKeysOp or GetXattrsOp or MapDataOp or MapChangesOp;
        }

        return isCostly;
    }

    private void LetIn(ClientRequest request, PgHost host, ClientRights by)
    {
        OsdOp op = request.Op;
        if (host.BackOff(request, services.RequestBudget) is { } backoff)
        {
            request.Connection.TurnDown(
                new OpRejectedFrame(op.Id, op.MapEpoch, host.Group.Map.Epoch, backoff.Number, backoff.IsOfObject), request.Payload);
            return;
        }

        if (op.IsWrite)
        {
            space.Check();
        }

        long token = open.Open(request);
        disk.AnswersFromFiles = !op.IsWrite && request.Connection.TakesFiles && _recentReads.Add(op.Id);
        ulong before = host.LastToken;
        request.TakenUs = services.Clock.MonotonicUs;
        shard.Spans.OnTaken(request);
        shard.Feed(host, new ClientOp(op.HeldUp((request.TakenUs / 1000) - request.ArrivedMs), token, by));
        if (op.IsWrite && host.LastToken != before)
        {
            space.Take(request.Payload.Length);
            shard.Spans.OnSubmitted(request, host.LastToken);
        }

        if (host.LastToken == before + 1)
        {
            gathering.OnWrite(host.Group.Interval.ActingCount, request.Payload.Length);
        }
        else if (op.IsWrite)
        {
            disk.Prioritize(op.Pg, op.Object);
        }

        disk.AnswersFromFiles = false;
    }
}
