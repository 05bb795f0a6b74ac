using System.Text.Encodings.Web;
using System.Text.Json;
using Cairn.Common;
using Cairn.Daemons;
using Cairn.Hosting;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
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

    // Object names can be long, and a message holds only 4 MiB.
    private const int MaxUnfoundListed = 100;

    public override Task<GetNewestMapReply> GetNewestMap(GetNewestMapRequest request, ServerCallContext context)
    {
        OsdMap map = AuthorizeAndGetMap(context);
        return Task.FromResult(
            new GetNewestMapReply
            {
                Epoch = map.Epoch.Value,
                Digest = map.Digest,
                Map = request.IdOnly ? ByteString.Empty : UnsafeByteOperations.UnsafeWrap(map.Encode()),
            }
        );
    }

    public override Task<MapUpdate> GetKnownMaps(GetKnownMapsRequest request, ServerCallContext context)
    {
        AuthorizeAndGetMap(context);
        return Task.FromResult(daemon.GetKnownMaps());
    }

    public override async Task<ScrubPgReply> ScrubPg(ScrubPgRequest request, ServerCallContext context)
    {
        AdminAuthorizer.RequireAccess(context, daemon.Maps.Newest, Access.All, Role.Operator);
        long requestedAt = daemon.Clock.Now.UnixMs;
        await PostCommandAsync(
            new PgId(request.Pool, request.Seed),
            new ScrubCommand(request.Deep || request.Repair, request.Repair, request.FirstRequestedUnixMs)
        );
        return new ScrubPgReply { RequestedUnixMs = requestedAt };
    }

    public override async Task<MarkUnfoundLostReply> MarkUnfoundLost(
        MarkUnfoundLostRequest request,
        ServerCallContext context
    )
    {
        AdminAuthorizer.RequireAccess(context, daemon.Maps.Newest, Access.All, Role.None);
        var pg = new PgId(request.Pool, request.Seed);
        int unfound = await QueryPgAsync(pg, static g => g?.Unfound.Count() ?? 0);
        await PostCommandAsync(pg, new MarkUnfoundLost(request.Delete));
        return new MarkUnfoundLostReply { Objects = (uint)unfound };
    }

    public override async Task<ListOpsReply> ListOps(ListOpsRequest request, ServerCallContext context)
    {
        AdminAuthorizer.RequireAccess(context, daemon.Maps.Newest, Access.Read, Role.Viewer);
        long now = daemon.Clock.MonotonicMs;
        List<ListOpsReply.Types.Op> ops = request.History ? daemon.SlowOps.List() : [];
        foreach (Shard shard in request.History ? [] : daemon.Shards.All)
        {
            ops.AddRange(
                await QueryShardAsync(shard, s => s.OpsInFlight.Select(o => o.Request.Describe(o.Where, now)).ToList())
            );
        }

        // A read-only caller has no need to see other clients' request ids.
        if (!AdminAuthorizer.IsAllowed(context, daemon.Maps.Newest, Access.All))
        {
            ops.ForEach(static op => op.Request = "");
        }

        return new ListOpsReply
        {
            Ops = { ops.OrderByDescending(static op => op.AgeMs) },
            ComplaintMs = (ulong)daemon.OpComplaintTime.TotalMilliseconds,
            HistoryThresholdMs = (ulong)daemon.SlowOps.ThresholdUs / 1000,
        };
    }

    public override async Task<ListInconsistentReply> ListInconsistent(
        ListInconsistentRequest request,
        ServerCallContext context
    )
    {
        AdminAuthorizer.RequireAccess(context, daemon.Maps.Newest, Access.Read, Role.Viewer);
        var pg = new PgId(request.Pool, request.Seed);
        IReadOnlyList<InconsistentObject>? found = await QueryPgAsync(pg, static g =>
            g is { IsPrimary: true } ? g.Inconsistencies : null
        );
        return found is null
            ? throw new RpcException(
                new Status(StatusCode.FailedPrecondition, $"osd.{daemon.Id.Value} is not the primary for pg {pg}"),
                ErrorCode.PgUnavailable.ToTrailers()
            )
            : new ListInconsistentReply
            {
                Objects = { found.Select(ToWire) },
                Errors = (uint)(daemon.Stats.Find(pg)?.ScrubErrors ?? 0),
            };
    }

    public override async Task<QueryPgReply> QueryPg(QueryPgRequest request, ServerCallContext context)
    {
        AdminAuthorizer.RequireAccess(context, daemon.Maps.Newest, Access.Read, Role.Viewer);
        var pg = new PgId(request.Pool, request.Seed);
        PgStats? stats = daemon.Stats.Find(pg);
        List<string>? unfound = await QueryPgAsync(pg, static g =>
            g?.Unfound.Take(MaxUnfoundListed).Select(static o => o.ToString()).ToList()
        );
        PeeringStatus? peering = await QueryPgAsync(pg, static g => g is null ? null : PeeringStatus.From(g));
        if (unfound is null || peering is null)
        {
            throw new RpcException(
                new Status(StatusCode.NotFound, $"this OSD has no replica of pg {pg}"),
                ErrorCode.PgNotFound.ToTrailers()
            );
        }

        return new QueryPgReply
        {
            Json = JsonSerializer.Serialize(
                new PgQuery
                {
                    Pg = pg.ToString(),
                    State = stats?.State ?? "replica",
                    Up = stats?.Up.Select(static o => o.Value),
                    Acting = stats?.Acting.Select(static o => o.Value),
                    LastUpdate = stats?.LastUpdate.ToString(),
                    LogTail = stats?.LogTail.ToString(),
                    Objects = stats?.Objects,
                    BlockedBy = stats?.BlockedBy.Select(static o => o.Value),
                    Unfound = unfound,
                }.WithPeering(peering),
                Json.PgQuery
            ),
        };
    }

    public override Task<ShowConfigReply> ShowConfig(ShowConfigRequest request, ServerCallContext context)
    {
        AdminAuthorizer.RequireAccess(context, daemon.Maps.Newest, Access.Read, Role.Viewer);
        return Task.FromResult(daemon.Config.Describe(request.All));
    }

    public override Task<StopOsdReply> StopOsd(StopOsdRequest request, ServerCallContext context)
    {
        // The leader stops the OSDs of an operation. An administrator may also stop an OSD directly.
        Credential peer = context.GetPeerCredential();
        if ((daemon.GetRefusalReason(peer) ?? peer.GetRevocationReason(daemon.NewestMap)) is { } reason)
        {
            throw new RpcException(
                new Status(StatusCode.PermissionDenied, reason),
                ErrorCode.CertificateRejected.ToTrailers()
            );
        }

        EntityName caller = peer.Name;
        string requester =
            caller.Type == EntityType.Monitor
                ? caller.ToString()
                : AdminAuthorizer.RequireAccess(context, daemon.Maps.Newest, Access.All, Role.None);
        if (caller.IsOsd)
        {
            throw new RpcException(
                new Status(StatusCode.PermissionDenied, $"{caller} is not allowed to stop other OSDs")
            );
        }

        if (request.Osd != daemon.Id.Value)
        {
            throw new RpcException(
                new Status(StatusCode.FailedPrecondition, $"this daemon is {daemon.Id}, not osd.{request.Osd}")
            );
        }

        // The leader repeats the request until the OSD no longer responds.
        if (!lifetime.ApplicationStopping.IsCancellationRequested)
        {
            loggers.CreateLogger("Cairn.Osd").StopRequested(requester);
            lifetime.StopApplication();
        }

        return Task.FromResult(new StopOsdReply());
    }

    public override async Task<ListDisksReply> ListDisks(ListDisksRequest request, ServerCallContext context)
    {
        // Listing wakes sleeping disks, and reveals all disks of the host.
        AdminAuthorizer.RequireAccess(context, daemon.Maps.Newest, Access.All, Role.Viewer);
        try
        {
            return await Task.Run(() => DiskInventory.ListViaHelper(DiskInventory.SocketPath, daemon.Fsid));
        }
        catch (IOException e)
        {
            throw new RpcException(
                new Status(
                    StatusCode.Internal,
                    $"cannot list disks: {e.Message}; see \"journalctl -u 'cairn-disks@*'\" on the OSD host"
                )
            );
        }
    }

    public override Task<OsdStatusReply> OsdStatus(OsdStatusRequest request, ServerCallContext context) =>
        Task.FromResult(
            new OsdStatusReply
            {
                Osd = daemon.Id.Value,
                Fsid = ByteString.CopyFrom(daemon.Fsid.ToByteArray(bigEndian: true)),
                Epoch = daemon.Maps.Newest.Epoch.Value,
                State = daemon.State,
                Pgs = (uint)daemon.Shards.All.Sum(static s => s.Stats.Pgs),
                UptimeMs = (ulong)daemon.Clock.MonotonicMs,
                Usage = ProcessUsageSampler.Sample(),
                AdoptedCaVersion = daemon.AdoptedCaVersion,
            }
        );

    private static ListInconsistentReply.Types.Object ToWire(InconsistentObject found)
    {
        var wire = new ListInconsistentReply.Types.Object
        {
            Namespace = found.Object.Namespace,
            Name = found.Object.Name,
            Version = found.Version.ToString(),
        };
        if (found.AuthoritativeOsd is { } good)
        {
            wire.AuthoritativeOsd = good.Osd.Value;
        }

        wire.Copies.AddRange(
            found.ErrorsByOsd.Select(static copy => new ListInconsistentReply.Types.Copy
            {
                Osd = copy.Key.Osd.Value,
                Errors =
                {
                    Enum.GetValues<ScrubErrors>()
                        .Where(e => e != ScrubErrors.None && copy.Value.HasFlag(e))
                        .Select(static e => JsonNamingPolicy.SnakeCaseLower.ConvertName(e.ToString())),
                },
            })
        );
        return wire;
    }

    private async Task PostCommandAsync(PgId pg, AdminCommand command)
    {
        OsdMap map = daemon.Maps.Newest;
        if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool) || pg.Seed >= pool.PgNum)
        {
            throw new RpcException(
                new Status(StatusCode.NotFound, $"pg {pg} does not exist"),
                ErrorCode.PgNotFound.ToTrailers()
            );
        }

        if (map.MapPg(pg).ActingPrimary != daemon.Id)
        {
            throw new RpcException(
                new Status(
                    StatusCode.FailedPrecondition,
                    $"osd.{daemon.Id.Value} is not the primary for pg {pg} in map epoch {map.Epoch}"
                ),
                ErrorCode.PgUnavailable.ToTrailers()
            );
        }

        if (command is MarkUnfoundLost { Delete: false } && pool.Type == PoolType.Erasure)
        {
            throw new RpcException(
                new Status(
                    StatusCode.InvalidArgument,
                    $"pg {pg} is erasure-coded, so its unfound objects can be deleted but not reverted"
                ),
                ErrorCode.NotSupported.ToTrailers()
            );
        }

        // A scrub waits until the PG is clean, so it can be requested at any time. But an inactive PG may still find a
        // replica, so it cannot determine which objects to mark lost.
        bool isReady = await QueryPgAsync(pg, g => g is not null && (g.IsActive || command is ScrubCommand));
        if (!isReady)
        {
            throw new RpcException(
                new Status(
                    StatusCode.FailedPrecondition,
                    $"pg {pg} is still being created or is not active yet; try again later"
                ),
                ErrorCode.PgUnavailable.ToTrailers()
            );
        }

        daemon.Shards.GetShard(pg).Post(new PgInputWorkItem(pg, command));
    }

    private Task<T> QueryPgAsync<T>(PgId pg, Func<PlacementGroup?, T> query) =>
        QueryShardAsync(daemon.Shards.GetShard(pg), s => query(s.FindPg(pg)));

    private static Task<T> QueryShardAsync<T>(Shard shard, Func<Shard, T> query)
    {
        var result = new TaskCompletionSource<T>(TaskCreationOptions.RunContinuationsAsynchronously);
        shard.Post(new CallbackWorkItem(s => result.TrySetResult(query(s))));
        return result.Task;
    }

    /// <summary>
    /// Returns the newest map if the caller is allowed to see it. Monitors are always allowed, because they may have
    /// lost their own.
    /// </summary>
    private OsdMap AuthorizeAndGetMap(ServerCallContext context)
    {
        OsdMap map = daemon.NewestMap
            ?? throw new RpcException(new Status(StatusCode.Unavailable, $"osd.{daemon.Id.Value} has no map yet"));
        Credential caller = context.GetPeerCredential();
        bool isMonitor = caller.Name.Type == EntityType.Monitor;
        if ((isMonitor ? caller.GetRevocationReason(map) : daemon.GetRpcRefusalReason(caller)) is { } reason)
        {
            throw new RpcException(
                new Status(StatusCode.PermissionDenied, reason),
                ErrorCode.CertificateRejected.ToTrailers()
            );
        }

        if (!isMonitor)
        {
            AdminAuthorizer.RequireAccess(context, map, Access.Read, Role.Viewer);
        }

        return map;
    }
}
