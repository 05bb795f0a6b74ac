using System.Security.Cryptography;
using System.Text.Encodings.Web;
using System.Text.Json;
using Cairn.Common;
using Cairn.Daemons;
using Cairn.Hosting;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.History;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Osd.Disks;
using Cairn.Osd.Shards;
using Cairn.Pg;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Peering;
using Cairn.Pg.Scrub;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Admin;

/// <summary>The gRPC service for administrators' requests to this OSD.</summary>
internal sealed class OsdAdminService(OsdDaemon daemon, IHostApplicationLifetime lifetime, ILoggerFactory loggers)
    : OsdAdmin.OsdAdminBase
{
    // This output is for humans, so it is not escaped: states contain '+', and names may contain any character.
    private static readonly PgQueryJson Json = new(
        new JsonSerializerOptions(PgQueryJson.Default.Options) { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping }
    );

    // The list of unfound objects is limited, because object names can be long and a message holds only 4 MiB.
    private const int MaxUnfoundListed = 100;

    // ListUnfound has room for more, because it does not escape the names.
    private const int MaxUnfoundNamed = 1000;

    public override Task<GetNewestMapReply> GetNewestMap(GetNewestMapRequest request, ServerCallContext context)
    {
        OsdMap? map = daemon.NewestMap;
        Invariant.Require(map is not null, "a call is not authorized before the OSD has a map");
        var reply = new GetNewestMapReply
        {
            Epoch = map.Epoch.Value,
            Digest = map.Digest,
            Map = request.IdOnly ? ByteString.Empty : UnsafeByteOperations.UnsafeWrap(map.Encode()),
        };
        if (request.WithHashes)
        {
            reply.Hashes.AddRange(MapHashes.Compute(daemon.WalkMapsBackFrom(map), SHA256.HashData));
        }

        return Task.FromResult(reply);
    }

    public override Task<MapUpdate> GetKnownMaps(GetKnownMapsRequest request, ServerCallContext context)
    {
        return Task.FromResult(daemon.GetKnownMaps());
    }

    public override async Task<ScrubPgReply> ScrubPg(ScrubPgRequest request, ServerCallContext context)
    {
        long requestedAt = daemon.Clock.Now.UnixMs;
        var pg = new PgId(request.Pool, request.Seed);
        bool isDeep = request.Deep || request.Repair;
        await PostCommandAsync(pg, new ScrubCommand(isDeep, request.Repair, request.FirstRequestedUnixMs));
        return new ScrubPgReply { RequestedUnixMs = requestedAt };
    }

    public override async Task<MarkUnfoundLostReply> MarkUnfoundLost(
        MarkUnfoundLostRequest request,
        ServerCallContext context
    )
    {
        var pg = new PgId(request.Pool, request.Seed);
        int unfound = await QueryPgAsync(pg, static replica => replica?.Unfound.Count() ?? 0);
        if (unfound > request.RecordedObjects)
        {
            throw CreateError(
                StatusCode.FailedPrecondition,
                ErrorCode.PgUnavailable,
                $"pg {pg} now has {unfound} unfound object(s), but the loss of only {request.RecordedObjects} "
                    + "has been recorded; repeat the command"
            );
        }

        await PostCommandAsync(pg, new MarkUnfoundLost(request.Delete));
        return new MarkUnfoundLostReply { Objects = (uint)unfound };
    }

    public override async Task<ListUnfoundReply> ListUnfound(ListUnfoundRequest request, ServerCallContext context)
    {
        var pg = new PgId(request.Pool, request.Seed);
        RequirePrimaryAndGetPool(pg);
        ListUnfoundReply? reply = await QueryPgAsync(pg, DescribeUnfoundIfActive);
        return reply ?? throw CreateNotActiveError(pg);
    }

    /// <summary>
    /// Lists the client operations in flight, or the recorded slow ones, starting with the highest age.
    /// </summary>
    public override async Task<ListOpsReply> ListOps(ListOpsRequest request, ServerCallContext context)
    {
        List<ListOpsReply.Types.Op> ops;
        if (request.History)
        {
            ops = daemon.SlowOps.List();
        }
        else
        {
            ops = await ListOpsInFlightAsync();
        }

        // A read-only caller has no need to see other clients' request ids.
        if (!AdminAuthorizer.GetCaller(context, daemon.NewestMap).HasAny(Right.ControlOsds))
        {
            foreach (ListOpsReply.Types.Op op in ops)
            {
                op.Request = "";
            }
        }

        return new ListOpsReply
        {
            Ops = { ops.OrderByDescending(static op => op.AgeMs) },
            ComplaintMs = (ulong)daemon.OpComplaintTime.TotalMilliseconds,
            HistoryThresholdMs = (ulong)daemon.SlowOps.ThresholdUs / 1000,
        };
    }

    /// <summary>Lists the objects in which scrubbing has found errors. Only the PG's primary can answer.</summary>
    public override async Task<ListInconsistentReply> ListInconsistent(
        ListInconsistentRequest request,
        ServerCallContext context
    )
    {
        var pg = new PgId(request.Pool, request.Seed);
        IReadOnlyList<InconsistentObject>? inconsistencies = await QueryPgAsync(pg, GetInconsistenciesIfPrimary);
        if (inconsistencies is null)
        {
            throw CreateError(
                StatusCode.FailedPrecondition,
                ErrorCode.PgUnavailable,
                $"osd.{daemon.Id.Value} is not the primary for pg {pg}"
            );
        }

        return new ListInconsistentReply
        {
            Objects = { inconsistencies.Select(ToWire) },
            Errors = (uint)(daemon.Stats.Find(pg)?.ScrubErrors ?? 0),
        };
    }

    /// <summary>Describes this OSD's replica of a PG as JSON, for <c>cairn pg query</c>.</summary>
    public override async Task<QueryPgReply> QueryPg(QueryPgRequest request, ServerCallContext context)
    {
        var pg = new PgId(request.Pool, request.Seed);
        PgStats? stats = daemon.Stats.Find(pg);

        // Both queries return null if this OSD has no replica of the PG.
        List<string>? unfound = await QueryPgAsync(pg, FormatUnfound);
        PeeringStatus? peering = await QueryPgAsync(pg, GetPeeringStatus);
        if (unfound is null || peering is null)
        {
            throw CreateError(StatusCode.NotFound, ErrorCode.PgNotFound, $"this OSD has no replica of pg {pg}");
        }

        // Only the primary has statistics.
        var query = new PgQuery
        {
            Pg = pg.ToString(),
            State = stats?.State ?? "replica",
            Up = stats?.Up.Select(static osd => osd.Value),
            Acting = stats?.Acting.Select(static osd => osd.Value),
            LastUpdate = stats?.LastUpdate.ToString(),
            LogTail = stats?.LogTail.ToString(),
            Objects = stats?.Objects,
            BlockedBy = stats?.BlockedBy.Select(static osd => osd.Value),
            Unfound = unfound,
        };
        string json = JsonSerializer.Serialize(query.WithPeering(peering), Json.PgQuery);
        return new QueryPgReply { Json = json };
    }

    public override Task<ShowConfigReply> ShowConfig(ShowConfigRequest request, ServerCallContext context)
    {
        return Task.FromResult(daemon.Config.Describe(request.All));
    }

    public override Task<StopOsdReply> StopOsd(StopOsdRequest request, ServerCallContext context)
    {
        if (request.Osd != daemon.Id.Value)
        {
            throw CreateError(StatusCode.FailedPrecondition, $"this daemon is {daemon.Id}, not osd.{request.Osd}");
        }

        // The leader repeats the request until the OSD no longer responds.
        if (!lifetime.ApplicationStopping.IsCancellationRequested)
        {
            loggers.CreateLogger("Cairn.Osd").StopRequested(DescribeCaller(context));
            lifetime.StopApplication();
        }

        return Task.FromResult(new StopOsdReply());
    }

    public override async Task<ListDisksReply> ListDisks(ListDisksRequest request, ServerCallContext context)
    {
        try
        {
            return await Task.Run(() => DiskInventory.ListViaHelper(DiskInventory.SocketPath, daemon.Fsid));
        }
        catch (IOException e)
        {
            throw CreateError(
                StatusCode.Internal,
                $"cannot list disks: {e.Message}; see \"journalctl -u 'cairn-disks@*'\" on the OSD host"
            );
        }
    }

    public override Task<OsdStatusReply> OsdStatus(OsdStatusRequest request, ServerCallContext context)
    {
        var reply = new OsdStatusReply
        {
            Osd = daemon.Id.Value,
            Fsid = ByteString.CopyFrom(daemon.Fsid.ToByteArray(bigEndian: true)),
            Epoch = daemon.Maps.Newest.Epoch.Value,
            State = daemon.State,
            Pgs = (uint)daemon.Shards.All.Sum(static shard => shard.Stats.Pgs),
            UptimeMs = (ulong)daemon.Clock.MonotonicMs,
            Usage = ProcessUsageSampler.Sample(),
            AdoptedCaVersion = daemon.AdoptedCaVersion,
        };
        return Task.FromResult(reply);
    }

    private async Task<List<ListOpsReply.Types.Op>> ListOpsInFlightAsync()
    {
        long nowMs = daemon.Clock.MonotonicMs;
        List<ListOpsReply.Types.Op> ops = [];
        foreach (Shard shard in daemon.Shards.All)
        {
            List<ListOpsReply.Types.Op> shardOps = await QueryShardAsync(shard, DescribeOps);
            ops.AddRange(shardOps);
        }

        return ops;

        List<ListOpsReply.Types.Op> DescribeOps(Shard shard) =>
            [.. shard.OpsInFlight.Select(op => op.Request.Describe(op.Where, nowMs))];
    }

    private static IReadOnlyList<InconsistentObject>? GetInconsistenciesIfPrimary(PlacementGroup? replica) =>
        replica is { IsPrimary: true } ? replica.Inconsistencies : null;

    private static ListUnfoundReply? DescribeUnfoundIfActive(PlacementGroup? replica)
    {
        if (replica is not { IsActive: true })
        {
            return null;
        }

        var reply = new ListUnfoundReply();
        foreach (ObjectId id in replica.Unfound)
        {
            reply.Count++;
            if (reply.Objects.Count < MaxUnfoundNamed)
            {
                reply.Objects.Add(new ListUnfoundReply.Types.Object { Namespace = id.Namespace, Name = id.Name });
            }
        }

        return reply;
    }

    private static List<string>? FormatUnfound(PlacementGroup? replica) =>
        replica?.Unfound.Take(MaxUnfoundListed).Select(static id => id.ToString()).ToList();

    private static PeeringStatus? GetPeeringStatus(PlacementGroup? replica) =>
        replica is null ? null : PeeringStatus.From(replica);

    private static ListInconsistentReply.Types.Object ToWire(InconsistentObject found)
    {
        var wire = new ListInconsistentReply.Types.Object
        {
            Namespace = found.Object.Namespace,
            Name = found.Object.Name,
            Version = found.Version.ToString(),
        };
        if (found.AuthoritativeOsd is PeerId authoritative)
        {
            wire.AuthoritativeOsd = authoritative.Osd.Value;
        }

        foreach ((PeerId peer, ScrubErrors errors) in found.ErrorsByOsd)
        {
            var copy = new ListInconsistentReply.Types.Copy { Osd = peer.Osd.Value };
            copy.Errors.AddRange(GetErrorNames(errors));
            wire.Copies.Add(copy);
        }

        return wire;
    }

    private static IEnumerable<string> GetErrorNames(ScrubErrors errors)
    {
        foreach (ScrubErrors error in Enum.GetValues<ScrubErrors>())
        {
            if (error != ScrubErrors.None && errors.HasFlag(error))
            {
                yield return JsonNamingPolicy.SnakeCaseLower.ConvertName(error.ToString());
            }
        }
    }

    /// <summary>
    /// Passes a command to a PG for which this OSD is the primary. It does not wait for the PG to execute the command.
    /// </summary>
    private async Task PostCommandAsync(PgId pg, AdminCommand command)
    {
        Pool pool = RequirePrimaryAndGetPool(pg);

        bool revertsUnfoundObjects = command is MarkUnfoundLost { Delete: false };
        if (revertsUnfoundObjects && pool.Type == PoolType.Erasure)
        {
            throw CreateError(
                StatusCode.InvalidArgument,
                ErrorCode.NotSupported,
                $"pg {pg} is erasure-coded, so its unfound objects can be deleted but not reverted"
            );
        }

        bool isReady = await QueryPgAsync(pg, replica => CanAccept(replica, command));
        if (!isReady)
        {
            throw CreateNotActiveError(pg);
        }

        daemon.Shards.GetShard(pg).Post(new PgInputWorkItem(pg, command));
    }

    /// <summary>Throws unless the PG exists and this OSD is its primary, and returns the PG's pool.</summary>
    private Pool RequirePrimaryAndGetPool(PgId pg)
    {
        OsdMap map = daemon.Maps.Newest;
        if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool) || pg.Seed >= pool.PgNum)
        {
            throw CreateError(StatusCode.NotFound, ErrorCode.PgNotFound, $"pg {pg} does not exist");
        }

        if (map.MapPg(pg).ActingPrimary != daemon.Id)
        {
            throw CreateError(
                StatusCode.FailedPrecondition,
                ErrorCode.PgUnavailable,
                $"osd.{daemon.Id.Value} is not the primary for pg {pg} in map epoch {map.Epoch}"
            );
        }

        return pool;
    }

    private static bool CanAccept(PlacementGroup? replica, AdminCommand command)
    {
        if (replica is null)
        {
            return false;
        }

        // A scrub waits until the PG is clean, so it can be requested at any time. But an inactive PG may still find a
        // replica, so it cannot determine which objects to mark lost.
        return replica.IsActive || command is ScrubCommand;
    }

    /// <summary>Runs a query on the PG's shard. The query receives null if this OSD has no replica of the PG.</summary>
    private Task<T> QueryPgAsync<T>(PgId pg, Func<PlacementGroup?, T> query) =>
        QueryShardAsync(daemon.Shards.GetShard(pg), shard => query(shard.FindPg(pg)));

    /// <summary>Runs a query as a work item of the shard, because a shard's state is not protected by locks.</summary>
    private static Task<T> QueryShardAsync<T>(Shard shard, Func<Shard, T> query)
    {
        var result = new TaskCompletionSource<T>(TaskCreationOptions.RunContinuationsAsynchronously);
        var work = new CallbackWorkItem(current => result.TrySetResult(query(current)));
        shard.Post(work);
        return result.Task;
    }

    /// <summary>Returns the name of the caller and of any gateway, for the log.</summary>
    private static string DescribeCaller(ServerCallContext context)
    {
        EntityName peer = context.GetPeerEntity();
        EntityName? user = context.GetClaimedUser();
        return user is null ? $"{peer}" : $"{user} via {peer}";
    }

    private static RpcException CreateNotActiveError(PgId pg) =>
        CreateError(
            StatusCode.FailedPrecondition,
            ErrorCode.PgUnavailable,
            $"pg {pg} is still being created or is not active yet; try again later"
        );

    private static RpcException CreateError(StatusCode status, string message) => new(new Status(status, message));

    private static RpcException CreateError(StatusCode status, ErrorCode code, string message) =>
        new(new Status(status, message), code.ToTrailers());
}
