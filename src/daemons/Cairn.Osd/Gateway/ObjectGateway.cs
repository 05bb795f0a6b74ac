using Cairn.Daemons;
using Cairn.Hosting;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Osd.Shards;
using Grpc.Core;
using AnswerSize = Cairn.Objects.Operations.AnswerSize;
using OsdOp = Cairn.Objects.Operations.OsdOp;

namespace Cairn.Osd.Gateway;

/// <summary>
/// The gRPC object service, for clients that have no map. An operation on a PG that this OSD leads goes to its shard, as if it had come
/// over the data plane. For other PGs the client is redirected to the primary.
/// </summary>
internal sealed class ObjectGateway(OsdDaemon daemon) : ObjectService.ObjectServiceBase
{
    /// <summary>How long to wait before checking the map again, while the PG has no primary or a new map is on its way.</summary>
    private static readonly TimeSpan MapPause = TimeSpan.FromMilliseconds(50);

    public override Task<DescribePoolReply> DescribePool(DescribePoolRequest request, ServerCallContext context)
    {
        OsdMap map = daemon.Maps.Newest;
        Pool pool = map.FindPool(request.Name)
            ?? throw new RpcException(
                new Status(StatusCode.NotFound, $"there is no pool '{request.Name}'"), ErrorCode.PoolNotFound.ToTrailers());
        return Task.FromResult(new DescribePoolReply { Pool = pool.Id, PgNum = pool.PgNum, Epoch = map.Epoch.Value });
    }

    public override async Task<OperateReply> Operate(OperateRequest request, ServerCallContext context)
    {
        if (request.Op is null)
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument, "the request has no operation"));
        }

        long arrivedMs = daemon.Clock.MonotonicMs;
        uint toldMs = request.Op.AgeMs;
        request.Op.BegunIn = daemon.Maps.Newest.Epoch.Value; // This stays the same if the loop below retries with a later map.
        while (true)
        {
            OsdMap map = daemon.Maps.Newest;
            PgId pg = PgOf(map, request.Op);
            OsdId primary = map.MapPg(pg).ActingPrimary;
            if (primary == daemon.Id)
            {
                if (await OperateHereAsync(map, pg, request, context) is { } reply)
                {
                    return reply;
                }
            }
            else if (map.Osd(primary) is { Up: true } state)
            {
                return new OperateReply
                {
                    Redirect = new Redirect { Osd = primary.Value, Address = state.AdminAddress, Epoch = map.Epoch.Value },
                };
            }

            await Task.Delay(MapPause, daemon.Time, context.CancellationToken);

            // Meanwhile the client may have resent the operation to another OSD.
            request.Op.AgeMs = (uint)Math.Min(toldMs + (daemon.Clock.MonotonicMs - arrivedMs) + 1, uint.MaxValue);
        }
    }

    /// <returns>Null: the PG has gone to another OSD meanwhile.</returns>
    private async Task<OperateReply?> OperateHereAsync(OsdMap map, PgId pg, OperateRequest request, ServerCallContext context)
    {
        request.Op.PgSeed = pg.Seed;
        request.Op.MapEpoch = map.Epoch.Value;
        request.Op.Backoff = OsdOp.NoBackoff; // If it is refused for lack of room, this gateway retries it.
        ReceiveShare share = daemon.RequestBudget.ShareOf(context.GetPeerCredential());
        PooledBuffer payload = await PooledBuffer.CopyAsync(request.Payload.Memory, share, context.CancellationToken);
        OsdOp op;
        try
        {
            op = OperationMessages.Read(request.Op, payload.Memory);
        }
        catch (FrameFormatException e)
        {
            payload.Dispose();
            throw new RpcException(new Status(StatusCode.InvalidArgument, e.Message));
        }

        payload.ReckonWithAnswer(AnswerSize.Guess(op.Steps));
        string host = context.GetHttpContext().Connection.RemoteIpAddress?.ToString() ?? "";
        var reply = new CallReply(context.GetPeerCredential(), host, context.CancellationToken);
        context.GetHttpContext().Response.RegisterForDispose(reply);
        daemon.Shards.Of(pg).Post(new ClientWork(new ClientRequest(op, reply, payload, daemon.Clock.MonotonicUs)));
        OperateReply? answer = await reply.Answer.WaitAsync(context.CancellationToken);
        if (answer?.Reply is { } told)
        {
            // The client has no map, so it has to be told each time. This OSD may know a newer one by now, which does no harm.
            told.SnapshotEpoch = daemon.Maps.Newest.SnapshotsMadeIn.Value;
        }

        return answer;
    }

    private static PgId PgOf(OsdMap map, OsdOpRequest op)
    {
        if (!map.Pools.TryGetValue(op.Pool, out Pool? pool))
        {
            throw new RpcException(new Status(StatusCode.NotFound, $"there is no pool {op.Pool}"), ErrorCode.PoolNotFound.ToTrailers());
        }

        if (op.Object is { } name)
        {
            return map.ObjectToPg(op.Pool, ObjectHash.Compute(name.Namespace, name.Name));
        }

        return op.PgSeed < pool.PgNum
            ? new PgId(op.Pool, op.PgSeed)
            : throw new RpcException(
                new Status(StatusCode.InvalidArgument, $"pool {op.Pool} has {pool.PgNum} PGs: there is no {op.PgSeed}"),
                ErrorCode.PgNotFound.ToTrailers());
    }
}
