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
        Pool? pool = map.FindPool(request.Name);
        if (pool is null)
        {
            throw new RpcException(
                new Status(StatusCode.NotFound, $"pool '{request.Name}' does not exist"),
                ErrorCode.PoolNotFound.ToTrailers()
            );
        }

        var reply = new DescribePoolReply
        {
            Pool = pool.Id,
            PgNum = pool.PgNum,
            Epoch = map.Epoch.Value,
        };
        return Task.FromResult(reply);
    }

    /// <summary>
    /// Executes an operation if this OSD is the primary of its PG, and otherwise redirects the client to the primary.
    /// While the PG has no primary or is moving, it retries with the newest map.
    /// </summary>
    public override async Task<OperateReply> Operate(OperateRequest request, ServerCallContext context)
    {
        ValidateRequest(request);

        // The start epoch stays the same if the loop below retries with a later map.
        request.Op.StartEpoch = daemon.Maps.Newest.Epoch.Value;
        while (true)
        {
            OsdMap map = daemon.Maps.Newest;
            PgId pg = ResolvePg(map, request.Op);
            OsdId primary = map.MapPg(pg).ActingPrimary;
            if (primary == daemon.Id)
            {
                // There is no reply if the PG has moved to another OSD in the meantime.
                OperateReply? reply = await ExecuteLocallyAsync(map, pg, request, context);
                if (reply is not null)
                {
                    return reply;
                }
            }
            else if (map.GetOsd(primary) is { Up: true } state)
            {
                return CreateRedirect(primary, state, map, request.Op);
            }

            await Task.Delay(MapPollInterval, daemon.Time, context.CancellationToken);
        }
    }

    /// <summary>Lists one page of objects, from the PG that the client's position in the listing falls into.</summary>
    public override async Task<ListReply> List(ListRequest request, ServerCallContext context)
    {
        if (!TryGetStartPosition(request, out ListPosition position))
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument, "the cursor or the slice is invalid"));
        }

        // The operation needs a client ID, but a list request does not carry one, so a random ID is used.
        PgId pg = position.GetPg(GetPool(daemon.Maps.Newest, request.Pool));
        OsdOpRequest op = new()
        {
            Pool = pg.Pool,
            PgSeed = pg.Seed,
            Client = (ulong)Random.Shared.NextInt64(),
            Steps = { CreateListStep(request, position) },
        };

        OperateReply reply = await Operate(new OperateRequest { Op = op }, context);

        // Without a result for its one step, the operation was redirected to another OSD or has failed.
        if (reply.Reply is null || reply.Reply.Results.Count != 1)
        {
            return CreateReplyWithoutPage(reply);
        }

        return CreateListReply(reply.Reply.Results[0], position, pg);
    }

    /// <summary>Creates the reply to a listing whose operation was redirected or has failed.</summary>
    private static ListReply CreateReplyWithoutPage(OperateReply reply) =>
        new()
        {
            Redirect = reply.Redirect,
            Status = reply.Reply?.Status ?? 0,
            Message = reply.Reply?.Message ?? "",
        };

    private static void ValidateRequest(OperateRequest request)
    {
        if (request.Op is null)
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument, "the request has no operation"));
        }
    }

    /// <summary>
    /// Determines where a listing starts: at the request's cursor, or else at the start of its slice.
    /// </summary>
    /// <returns>False if the cursor or the slice is invalid.</returns>
    private static bool TryGetStartPosition(ListRequest request, out ListPosition position)
    {
        if (request.Cursor.Length > 0)
        {
            return ListPosition.TryParse(request.Cursor, out position);
        }

        position = ListPosition.Start;
        if (request.Slice >= Math.Max(1, request.SliceCount) || request.SliceCount > int.MaxValue)
        {
            return false;
        }

        if (request.SliceCount > 1)
        {
            position = position.Slice((int)request.Slice, (int)request.SliceCount);
        }

        return true;
    }

    /// <summary>Converts a page that a PG has listed into a reply with the cursor for the next request.</summary>
    private ListReply CreateListReply(StepResult page, ListPosition position, PgId pg)
    {
        Objects.Operations.StepResult result = new(Objects.Operations.OpStatus.Ok)
        {
            Objects = [.. page.Objects.Select(name => ToObjectId(pg.Pool, name))],
            More = page.More,
            ListedTo = page.NextCursor is null ? null : ToObjectId(pg.Pool, page.NextCursor),
        };
        Pool pool = GetPool(daemon.Maps.Newest, pg.Pool);
        ListPosition next = position.Advance(result, pg, pool);

        // The PG does not know where the client's slice ends, so its page may extend beyond the slice.
        bool IsInSlice(ObjectName name) => !position.IsAtEnd && ToObjectId(pg.Pool, name).SortHash < position.To;

        return new ListReply
        {
            Objects = { page.Objects.TakeWhile(IsInSlice) },
            Cursor = next.IsAtEnd ? "" : next.ToString(),
        };
    }

    /// <summary>Converts a name from a listing. An empty name stands for the position before a hash.</summary>
    private static ObjectId ToObjectId(long pool, ObjectName name)
    {
        if (name.Name == "")
        {
            return ObjectId.CreateCursorBefore(pool, name.Hash);
        }

        return new ObjectId(pool, name.Namespace, name.Name);
    }

    /// <summary>Creates the step that lists a page of objects after the given position.</summary>
    private static OpStep CreateListStep(ListRequest request, ListPosition position)
    {
        OpStep step = new()
        {
            Code = OpStep.Types.Code.ListObjects,
            Max = request.Max is 0 or > MaxListPage ? MaxListPage : request.Max,
        };

        ObjectId? after = position.GetCursor(request.Pool);
        if (after is not null)
        {
            // Objects are listed in the order of their hashes. A cursor without a name means "just before this hash",
            // so it must send the hash. Otherwise the name identifies the position.
            step.After = new ObjectName
            {
                Namespace = after.Namespace,
                Name = after.Name,
                Hash = after.Name == "" ? after.Hash : 0,
            };
        }

        if (request.HasNamespace)
        {
            // In a list step, Name holds the namespace to which the listing is restricted.
            step.Name = request.Namespace;
        }

        if (request.HasSnapshot)
        {
            step.Snapshot = request.Snapshot;
        }

        return step;
    }

    private static OperateReply CreateRedirect(OsdId primary, OsdState state, OsdMap map, OsdOpRequest op)
    {
        var redirect = new Redirect
        {
            Osd = primary.Value,
            Address = state.AdminAddress,
            Epoch = map.Epoch.Value,
            Resent = op.Resent,
        };
        return new OperateReply { Redirect = redirect };
    }

    private static Pool GetPool(OsdMap map, long id)
    {
        Pool? pool = map.Pools.GetValueOrDefault(id);
        if (pool is null)
        {
            throw new RpcException(
                new Status(StatusCode.NotFound, $"pool {id} does not exist"),
                ErrorCode.PoolNotFound.ToTrailers()
            );
        }

        return pool;
    }

    /// <summary>Posts an operation to the shard of its PG, and waits for the reply.</summary>
    /// <returns>
    /// Null if the PG has dropped the operation, for example because it has moved to another OSD. The caller must then
    /// retry the same request, which this method has marked as resent if it may have been executed.
    /// </returns>
    private async Task<OperateReply?> ExecuteLocallyAsync(
        OsdMap map,
        PgId pg,
        OperateRequest request,
        ServerCallContext context
    )
    {
        SetRoutingFields(request.Op, map, pg);

        // The copy of the payload and the expected reply both count against the client's memory budget.
        ClientReceiveBudget budget = daemon.RequestBudget.GetClientBudget(context.GetPeerCredential());
        PooledBuffer payload = await PooledBuffer.CopyAsync(request.Payload.Memory, budget, context.CancellationToken);
        OsdOp op = DecodeOrDisposePayload(request.Op, payload);
        payload.ReserveForReply(ReplySizeEstimator.Estimate(op.Steps));

        // The shard (the worker that runs this PG) takes ownership of the payload, and answers through the sink.
        GrpcReplySink replySink = CreateReplySink(context);
        Shard shard = daemon.Shards.GetShard(pg);
        var clientRequest = new ClientRequest(op, replySink, payload, daemon.Clock.MonotonicUs);
        shard.Post(new ClientRequestWorkItem(clientRequest));

        OperateReply? result = await replySink.Result.WaitAsync(context.CancellationToken);
        if (result is null)
        {
            if (!replySink.WasDroppedUnexecuted)
            {
                // The next attempt, here or on another OSD, may be a second copy of a write that has been executed.
                request.Op.Resent = true;
            }

            return null;
        }

        if (result.Reply is not null)
        {
            // The client does not have a cluster map, so each reply reports the epoch in which the newest snapshot
            // was created. It is harmless if that epoch is newer than the operation.
            result.Reply.SnapshotEpoch = daemon.Maps.Newest.LastSnapshotEpoch.Value;
        }

        return result;
    }

    /// <summary>Fills in the fields that a client with its own map would have set.</summary>
    private static void SetRoutingFields(OsdOpRequest op, OsdMap map, PgId pg)
    {
        op.PgSeed = pg.Seed;
        op.MapEpoch = map.Epoch.Value;

        // Calls have no order, and this gateway would retry forever if a predecessor never arrived.
        op.Predecessor = 0;

        // This allows the shard to reject the operation when memory is low, in which case this gateway retries it.
        op.Backoff = OsdOp.NoBackoff;
    }

    /// <summary>Creates the stand-in for a data-plane connection, which receives the shard's reply.</summary>
    private static GrpcReplySink CreateReplySink(ServerCallContext context)
    {
        string host = context.GetHttpContext().Connection.RemoteIpAddress?.ToString() ?? "";
        var replySink = new GrpcReplySink(context.GetPeerCredential(), host, context.CancellationToken);
        context.GetHttpContext().Response.RegisterForDispose(replySink);
        return replySink;
    }

    /// <summary>Decodes an operation. If it is malformed, its payload is disposed and the call fails.</summary>
    private static OsdOp DecodeOrDisposePayload(OsdOpRequest request, PooledBuffer payload)
    {
        try
        {
            return OperationMessageCodec.DecodeRequest(request, payload.Memory);
        }
        catch (FrameFormatException e)
        {
            payload.Dispose();
            throw new RpcException(new Status(StatusCode.InvalidArgument, e.Message));
        }
    }

    /// <summary>Returns the PG of the operation's object. An operation without an object names its PG itself.</summary>
    private static PgId ResolvePg(OsdMap map, OsdOpRequest op)
    {
        Pool pool = GetPool(map, op.Pool);
        if (op.Object is not null)
        {
            uint hash = ObjectHash.Compute(op.Object.Namespace, op.Object.Name);
            return map.ObjectToPg(op.Pool, hash);
        }

        if (op.PgSeed >= pool.PgNum)
        {
            string message = $"invalid PG seed {op.PgSeed}: pool {op.Pool} has only {pool.PgNum} PG(s)";
            throw new RpcException(new Status(StatusCode.InvalidArgument, message), ErrorCode.PgNotFound.ToTrailers());
        }

        return new PgId(op.Pool, op.PgSeed);
    }
}
