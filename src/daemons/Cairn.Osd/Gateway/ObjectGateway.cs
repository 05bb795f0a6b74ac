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
using OsdOp = Cairn.Objects.Operations.OsdOp;
using ReplySizeEstimator = Cairn.Objects.Operations.ReplySizeEstimator;

namespace Cairn.Osd.Gateway;

/// <summary>
/// The gRPC object service, for clients that have no map. If this OSD is the PG's primary, the operation goes to its
/// shard as if it had arrived on the data plane. Otherwise the client is redirected to the primary.
/// </summary>
internal sealed class ObjectGateway(OsdDaemon daemon) : ObjectService.ObjectServiceBase
{
    private const uint MaxListPage = 1000;

    /// <summary>
    /// How long to wait before checking the map again while the PG has no primary or a new map is pending.
    /// </summary>
    private static readonly TimeSpan MapPollInterval = TimeSpan.FromMilliseconds(50);

    public override Task<DescribePoolReply> DescribePool(DescribePoolRequest request, ServerCallContext context)
    {
        OsdMap map = daemon.Maps.Newest;
        Pool pool = map.FindPool(request.Name)
            ?? throw new RpcException(
                new Status(StatusCode.NotFound, $"pool '{request.Name}' does not exist"),
                ErrorCode.PoolNotFound.ToTrailers()
            );
        return Task.FromResult(
            new DescribePoolReply
            {
                Pool = pool.Id,
                PgNum = pool.PgNum,
                Epoch = map.Epoch.Value,
            }
        );
    }

    public override async Task<OperateReply> Operate(OperateRequest request, ServerCallContext context)
    {
        if (request.Op is null)
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument, "the request has no operation"));
        }

        if (context.GetClaimedUser() is not null)
        {
            throw new RpcException(
                new Status(StatusCode.PermissionDenied, "objects cannot be accessed on behalf of another client")
            );
        }

        long arrivedMs = daemon.Clock.MonotonicMs;
        uint reportedAgeMs = request.Op.AgeMs;

        // This stays the same if the loop below retries with a later map.
        request.Op.StartEpoch = daemon.Maps.Newest.Epoch.Value;
        while (true)
        {
            OsdMap map = daemon.Maps.Newest;
            PgId pg = ResolvePg(map, request.Op);
            OsdId primary = map.MapPg(pg).ActingPrimary;
            if (primary == daemon.Id)
            {
                if (await ExecuteLocallyAsync(map, pg, request, context) is { } reply)
                {
                    return reply;
                }
            }
            else if (map.GetOsd(primary) is { Up: true } state)
            {
                return new OperateReply
                {
                    Redirect = new Redirect
                    {
                        Osd = primary.Value,
                        Address = state.AdminAddress,
                        Epoch = map.Epoch.Value,
                    },
                };
            }

            await Task.Delay(MapPollInterval, daemon.Time, context.CancellationToken);

            // The client may have resent the operation to another OSD in the meantime.
            request.Op.AgeMs = (uint)
                Math.Min(reportedAgeMs + (daemon.Clock.MonotonicMs - arrivedMs) + 1, uint.MaxValue);
        }
    }

    public override async Task<ListReply> List(ListRequest request, ServerCallContext context)
    {
        ListPosition position = ListPosition.Start;
        if (
            request.Cursor.Length > 0
                ? !ListPosition.TryParse(request.Cursor, out position)
                : request.Slice >= Math.Max(1, request.SliceCount) || request.SliceCount > int.MaxValue
        )
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument, "the cursor or the slice is invalid"));
        }

        position = request is { Cursor: "", SliceCount: > 1 }
            ? position.Slice((int)request.Slice, (int)request.SliceCount)
            : position;
        PgId pg = position.GetPg(GetPool(daemon.Maps.Newest, request.Pool));
        OsdOpRequest op = new()
        {
            Pool = pg.Pool,
            PgSeed = pg.Seed,
            Client = (ulong)Random.Shared.NextInt64(),
            Steps = { CreateStep(request, position) },
        };
        OperateReply reply = await Operate(new OperateRequest { Op = op }, context);
        if (reply.Reply is not { Results: [var page] })
        {
            return new ListReply
            {
                Redirect = reply.Redirect,
                Status = reply.Reply?.Status ?? 0,
                Message = reply.Reply?.Message ?? "",
            };
        }

        ObjectId ToId(ObjectName o) =>
            o.Name == "" ? ObjectId.CreateCursorBefore(pg.Pool, o.Hash) : new(pg.Pool, o.Namespace, o.Name);
        Objects.Operations.StepResult result = new(Objects.Operations.OpStatus.Ok)
        {
            Objects = [.. page.Objects.Select(ToId)],
            More = page.More,
            ListedTo = page.NextCursor is { } to ? ToId(to) : null,
        };
        ListPosition next = position.Advance(result, pg, GetPool(daemon.Maps.Newest, pg.Pool));
        return new ListReply
        {
            Objects = { page.Objects.TakeWhile(o => !position.IsAtEnd && ToId(o).SortHash < position.To) },
            Cursor = next.IsAtEnd ? "" : next.ToString(),
        };
    }

    private static OpStep CreateStep(ListRequest request, ListPosition position)
    {
        OpStep step = new()
        {
            Code = OpStep.Types.Code.ListObjects,
            Max = request.Max is 0 or > MaxListPage ? MaxListPage : request.Max,
        };
        if (position.GetCursor(request.Pool) is { } after)
        {
            step.After = new ObjectName
            {
                Namespace = after.Namespace,
                Name = after.Name,
                Hash = after.Name == "" ? after.Hash : 0,
            };
        }

        if (request.HasNamespace)
        {
            step.Name = request.Namespace;
        }

        if (request.HasSnapshot)
        {
            step.Snapshot = request.Snapshot;
        }

        return step;
    }

    private static Pool GetPool(OsdMap map, long id) =>
        map.Pools.GetValueOrDefault(id)
        ?? throw new RpcException(
            new Status(StatusCode.NotFound, $"pool {id} does not exist"),
            ErrorCode.PoolNotFound.ToTrailers()
        );

    /// <returns>Null if the PG has moved to another OSD in the meantime.</returns>
    private async Task<OperateReply?> ExecuteLocallyAsync(
        OsdMap map,
        PgId pg,
        OperateRequest request,
        ServerCallContext context
    )
    {
        request.Op.PgSeed = pg.Seed;
        request.Op.MapEpoch = map.Epoch.Value;

        // If the operation is rejected for lack of memory, this gateway retries it.
        request.Op.Backoff = OsdOp.NoBackoff;
        ClientReceiveBudget share = daemon.RequestBudget.GetClientBudget(context.GetPeerCredential());
        PooledBuffer payload = await PooledBuffer.CopyAsync(request.Payload.Memory, share, context.CancellationToken);
        OsdOp op;
        try
        {
            op = OperationMessageCodec.DecodeRequest(request.Op, payload.Memory);
        }
        catch (FrameFormatException e)
        {
            payload.Dispose();
            throw new RpcException(new Status(StatusCode.InvalidArgument, e.Message));
        }

        payload.ReserveForReply(ReplySizeEstimator.Estimate(op.Steps));
        string host = context.GetHttpContext().Connection.RemoteIpAddress?.ToString() ?? "";
        var reply = new GrpcReplySink(context.GetPeerCredential(), host, context.CancellationToken);
        context.GetHttpContext().Response.RegisterForDispose(reply);
        daemon
            .Shards.GetShard(pg)
            .Post(new ClientRequestWorkItem(new ClientRequest(op, reply, payload, daemon.Clock.MonotonicUs)));
        OperateReply? result = await reply.Result.WaitAsync(context.CancellationToken);
        if (result?.Reply is { } opReply)
        {
            // The client has no map, so every reply carries the snapshot epoch. This OSD may know a newer one by now,
            // which is harmless.
            opReply.SnapshotEpoch = daemon.Maps.Newest.LastSnapshotEpoch.Value;
        }

        return result;
    }

    private static PgId ResolvePg(OsdMap map, OsdOpRequest op)
    {
        Pool pool = GetPool(map, op.Pool);
        if (op.Object is { } name)
        {
            return map.ObjectToPg(op.Pool, ObjectHash.Compute(name.Namespace, name.Name));
        }

        return op.PgSeed < pool.PgNum
            ? new PgId(op.Pool, op.PgSeed)
            : throw new RpcException(
                new Status(
                    StatusCode.InvalidArgument,
                    $"invalid PG seed {op.PgSeed}: pool {op.Pool} has only {pool.PgNum} PG(s)"
                ),
                ErrorCode.PgNotFound.ToTrailers()
            );
    }
}
