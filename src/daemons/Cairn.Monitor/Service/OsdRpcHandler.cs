using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Wire;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Handles calls from OSDs on the leader.</summary>
internal sealed class OsdRpcHandler(
    Proposer proposer,
    StateFeed feed,
    LeaderState leaderState,
    MapHistoryGuard historyGuard,
    LeaderTaskRunner leaderTasks,
    MonitorSettings settings,
    TimeProvider time
)
{
    private const int MaxDiskBytes = 512;

    private readonly OsdExitVerifier _exitVerifier = new(leaderState, leaderTasks.Wake, time);

    public async Task<OsdBootReply> HandleBootAsync(
        OsdBootRequest request,
        uint generation,
        CancellationToken cancellationToken
    )
    {
        RpcAuthorizer.RequireFsid(settings.Fsid, request.Fsid);
        foreach (string address in (string[])[request.DataAddress, request.HeartbeatAddress, request.AdminAddress])
        {
            // The addresses are distributed with every map and are printed, so they must be valid.
            if (!HostPort.TryParse(address, out _))
            {
                throw new RpcException(
                    new Status(
                        StatusCode.InvalidArgument,
                        $"invalid address '{PrintableText.Truncate(address, 64)}': expected HOST:PORT"
                    )
                );
            }
        }

        OsdBooted boot = new()
        {
            Osd = request.Osd,
            Uuid = request.Uuid,
            DataAddress = request.DataAddress,
            HeartbeatAddress = request.HeartbeatAddress,
            AdminAddress = request.AdminAddress,
            CleanBegin = request.CleanBegin,
            CleanEnd = request.CleanEnd,
            CrushWeight = request.CrushWeight,
            DeviceClass = request.DeviceClass,
            Incarnation = request.Incarnation,
            FeatureLevel = request.FeatureLevel,
            Generation = generation,
            Disk = request.Disk?.CalculateSize() <= MaxDiskBytes ? request.Disk : null,
        };
        if (request.UpdateCrush)
        {
            boot.Location.AddRange(request.Location);
        }

        await historyGuard.RecordOsdMapAsync(
            new OsdId(request.Osd),
            request.Newest.ToMapVersion() ?? new MapVersion(new Epoch(request.BootEpoch), 0),
            cancellationToken
        );
        while (true)
        {
            ChangeResult result = await proposer.ProposeAsync(new Change { OsdBooted = boot }, cancellationToken);
            if (result.Status == CommandStatus.Ok)
            {
                return new OsdBootReply { Epoch = result.Epoch };
            }

            // Retry here only if the wait is for the next epoch. The OSD handles longer delays.
            if (!result.Retry || result.RetryAfterMs > 0)
            {
                throw new RpcException(
                    new Status(
                        result.Status == CommandStatus.NotFound ? StatusCode.NotFound : StatusCode.FailedPrecondition,
                        result.RetryAfterMs > 0
                            ? $"{result.Message}; retry in {(result.RetryAfterMs + 999) / 1000} s"
                            : result.Message
                    )
                );
            }
        }
    }

    public Task<OsdFailureReply> HandleFailureAsync(OsdFailureRequest request, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        OsdMap map = RequireLeaderReady();
        foreach (OsdFailureRequest.Types.Failure failure in request.Failures)
        {
            FailureReport report = new(
                new OsdId(request.Reporter),
                new Epoch(request.ReporterUpFrom),
                new OsdId(failure.Osd),
                new Epoch(failure.UpFrom),
                failure.Kind switch
                {
                    Messaging.Wire.FailureKind.ProcessGone => State.Liveness.FailureKind.ConnectionRefused,
                    Messaging.Wire.FailureKind.StillAlive => State.Liveness.FailureKind.StillAlive,
                    _ => State.Liveness.FailureKind.NoResponse,
                },
                (long)failure.FailedForMs,
                failure.Network
            );
            leaderState.AddFailureReport(map, report);
            if (report.Kind == State.Liveness.FailureKind.ConnectionRefused)
            {
                _ = _exitVerifier.VerifyAsync(map, report);
            }
        }

        leaderTasks.Wake();
        return Task.FromResult(new OsdFailureReply { Epoch = map.Epoch.Value });
    }

    public async Task<EpochReply> HandleMarkMeDownAsync(
        OsdMarkMeDownRequest request,
        CancellationToken cancellationToken
    )
    {
        ChangeResult result = await proposer.ProposeAsync(
            new Change
            {
                OsdMarkDown = new OsdMarkDown
                {
                    Osd = request.Osd,
                    UpFrom = request.UpFrom,
                    Cause = DownCause.Stopped,
                    Reason = "clean shutdown",
                },
            },
            cancellationToken
        );
        return new EpochReply { Epoch = result.Epoch };
    }

    public async Task<EpochReply> HandleAliveAsync(OsdAliveRequest request, CancellationToken cancellationToken)
    {
        ChangeResult result = await proposer.ProposeAsync(
            new Change
            {
                OsdAlive = new OsdAlive
                {
                    Osd = request.Osd,
                    UpFrom = request.UpFrom,
                    UpThru = request.WantUpThru,
                },
            },
            cancellationToken
        );
        return new EpochReply { Epoch = result.Epoch };
    }

    public async Task<EpochReply> HandlePgTempAsync(OsdPgTempRequest request, CancellationToken cancellationToken)
    {
        PgTempRequest change = new() { Osd = request.Osd, UpFrom = request.UpFrom };
        change.Entries.AddRange(
            request.Entries.Select(e => new PgTempRequest.Types.Entry
            {
                Pool = e.Pool,
                Seed = e.Seed,
                Acting = { e.Acting },
            })
        );
        ChangeResult result = await proposer.ProposeAsync(new Change { PgTemp = change }, cancellationToken);
        return new EpochReply { Epoch = result.Epoch };
    }

    public async Task<ReportStatsReply> HandleStatsAsync(
        ReportStatsRequest request,
        CancellationToken cancellationToken
    )
    {
        RequireLeaderReady();
        OsdStat osd = request.Osd
            ?? throw new RpcException(new Status(StatusCode.InvalidArgument, "the statistics report has no OSD ID"));
        await historyGuard.RecordOsdMapAsync(new OsdId(osd.Osd), request.Newest.ToMapVersion(), cancellationToken);

        // This map is at least as new as the OSD's. PG statistics from a newer one would be dropped.
        OsdMap map = RequireLeaderReady();
        if (request.IsStarting)
        {
            return new ReportStatsReply
            {
                Epoch = map.Epoch.Value,
                HistoryLoss = await historyGuard.GetRefusalReasonAsync(cancellationToken) ?? "",
            };
        }

        leaderState.RecordStats(map, osd, request.Pgs, request.Load);
        return new ReportStatsReply
        {
            LeaderTerm = leaderState.LeadershipId,
            ResendAll = request.LeaderTerm != leaderState.LeadershipId,
            Epoch = map.Epoch.Value,
            UnixMs = time.GetUtcNow().ToUnixTimeMilliseconds(),
            ConfigDigest = CentralOptionResolver.ComputeDigest(feed.State.Config, $"osd.{osd.Osd}"),
        };
    }

    /// <summary>
    /// Requires that the leader has started its tasks. It clears its state at that point, so earlier reports would be
    /// lost.
    /// </summary>
    private OsdMap RequireLeaderReady()
    {
        if (leaderState.Term == 0)
        {
            leaderTasks.Wake();
            throw new NotRaftLeaderException("the new leader is not ready yet");
        }

        return RequireMap();
    }

    private OsdMap RequireMap() => feed.State.Map ?? throw new NotRaftLeaderException("the cluster has no map yet");
}
