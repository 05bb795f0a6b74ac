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
using Cairn.Security;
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
    private const int MaxQuotedAddressLength = 64;

    /// <summary>The longest DNS name, and a port.</summary>
    private const int MaxAddressLength = 260;

    private const int MaxBootBytes = 16 << 10;

    /// <summary>An OSD's other requests list its peers or the PGs that it leads, and it has far fewer of either.</summary>
    private const int MaxListedItems = 10_000;

    private const int MaxListBytes = 512 << 10;

    private readonly OsdExitVerifier _exitVerifier = new(leaderState, leaderTasks.Wake, time);

    /// <summary>Marks an OSD up, and returns the epoch in which that happened.</summary>
    /// <param name="credential">What the OSD's certificate states.</param>
    public async Task<OsdBootReply> HandleBootAsync(
        OsdBootRequest request,
        Credential credential,
        CancellationToken cancellationToken
    )
    {
        RpcAuthorizer.RequireFsid(settings.Fsid, request.Fsid);
        RequireValidAddress(request.DataAddress);
        RequireValidAddress(request.HeartbeatAddress);
        RequireValidAddress(request.AdminAddress);
        OsdBooted boot = CreateBootChange(request, credential);
        RequireAtMost(MaxBootBytes, boot.CalculateSize(), "bytes");

        // The OSD's map reveals whether the monitors have lost history. If the request has only its epoch, the digest
        // is 0, which means unknown.
        MapVersion newestMap = request.Newest.ToMapVersion() ?? new MapVersion(new Epoch(request.BootEpoch), Digest: 0);
        await historyGuard.RecordOsdMapAsync(new OsdId(request.Osd), newestMap, cancellationToken);

        bool hasProbedPeers = boot.Reached.Count > 0;
        if (hasProbedPeers)
        {
            boot = leaderState.WithAllies(RequireLeaderReady(), boot);
        }

        return await CommitBootAsync(boot, cancellationToken);
    }

    /// <summary>Proposes an OSD's boot until it is committed, or is refused for longer than one epoch.</summary>
    private async Task<OsdBootReply> CommitBootAsync(OsdBooted boot, CancellationToken cancellationToken)
    {
        while (true)
        {
            ChangeResult result = await proposer.ProposeAsync(new Change { OsdBooted = boot }, cancellationToken);
            if (result.Status == CommandStatus.Ok)
            {
                return new OsdBootReply { Epoch = result.Epoch, PlacementWarning = result.PlacementWarning };
            }

            // The leader retries only if the boot has to wait for the next epoch. The OSD handles longer delays.
            bool needsLongerDelay = result.RetryAfterMs > 0;
            if (!result.Retry || needsLongerDelay)
            {
                throw CreateBootRefusal(result);
            }
        }
    }

    /// <summary>An OSD's addresses are distributed with every map and are printed, so they must be valid.</summary>
    private static void RequireValidAddress(string address)
    {
        if (address.Length > MaxAddressLength || !HostPort.TryParse(address, out _))
        {
            string printable = PrintableText.Truncate(address, MaxQuotedAddressLength);
            throw new RpcException(
                new Status(StatusCode.InvalidArgument, $"invalid address '{printable}': expected HOST:PORT")
            );
        }
    }

    /// <summary>Bounds what an OSD can add to the Raft log or to the leader's memory with one request.</summary>
    private static void RequireAtMost(int limit, int actual, string unit)
    {
        if (actual > limit)
        {
            string message = $"the request has {actual} {unit}, but at most {limit} are allowed";
            throw new RpcException(new Status(StatusCode.InvalidArgument, message));
        }
    }

    /// <summary>Converts a boot request into a change. Disk information that is too large is dropped.</summary>
    private static OsdBooted CreateBootChange(OsdBootRequest request, Credential credential)
    {
        bool hasUsableDiskInfo = request.Disk is not null && request.Disk.CalculateSize() <= MaxDiskBytes;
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
            Generation = credential.Generation,
            KeyId = credential.KeyId,
            Reached = { request.Reached.Take(HoldPolicy.MaxProbedPeers) },
            Disk = hasUsableDiskInfo ? request.Disk : null,
        };
        if (request.UpdateCrush)
        {
            boot.Location.AddRange(request.Location);
        }

        return boot;
    }

    private static RpcException CreateBootRefusal(ChangeResult result)
    {
        StatusCode code = result.Status == CommandStatus.NotFound ? StatusCode.NotFound : StatusCode.FailedPrecondition;
        string message = result.Message;
        if (result.RetryAfterMs > 0)
        {
            long secondsRoundedUp = (result.RetryAfterMs + 999) / 1000;
            message += $"; retry in {secondsRoundedUp} s";
        }

        return new RpcException(new Status(code, message));
    }

    /// <summary>
    /// Records an OSD's reports about its peers. The leader's tasks decide whether to mark them down.
    /// </summary>
    public Task<OsdFailureReply> HandleFailureAsync(OsdFailureRequest request, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        RequireAtMost(MaxListedItems, request.Failures.Count, "failure reports");
        OsdMap map = RequireLeaderReady();
        foreach (OsdFailureRequest.Types.Failure failure in request.Failures)
        {
            FailureReport report = new(
                new OsdId(request.Reporter),
                new Epoch(request.ReporterUpFrom),
                new OsdId(failure.Osd),
                new Epoch(failure.UpFrom),
                ConvertFailureKind(failure.Kind),
                (long)failure.FailedForMs,
                failure.Network is "public" or "cluster" ? failure.Network : ""
            );
            leaderState.AddFailureReport(map, report);
            if (report.Kind == State.Liveness.FailureKind.ConnectionRefused)
            {
                // The leader tries to connect to the OSD in the background, so the reply does not wait for that.
                _ = _exitVerifier.VerifyAsync(map, report);
            }
        }

        leaderTasks.Wake();
        return Task.FromResult(new OsdFailureReply { Epoch = map.Epoch.Value });
    }

    private static State.Liveness.FailureKind ConvertFailureKind(Messaging.Wire.FailureKind kind) =>
        kind switch
        {
            Messaging.Wire.FailureKind.ProcessGone => State.Liveness.FailureKind.ConnectionRefused,
            Messaging.Wire.FailureKind.StillAlive => State.Liveness.FailureKind.StillAlive,
            _ => State.Liveness.FailureKind.NoResponse,
        };

    public async Task<EpochReply> HandleMarkMeDownAsync(
        OsdMarkMeDownRequest request,
        CancellationToken cancellationToken
    )
    {
        OsdMarkDown markDown = new()
        {
            Osd = request.Osd,
            UpFrom = request.UpFrom,
            Cause = DownCause.Stopped,
            Reason = "clean shutdown",
        };
        ChangeResult result = await proposer.ProposeAsync(new Change { OsdMarkDown = markDown }, cancellationToken);
        return new EpochReply { Epoch = result.Epoch };
    }

    public async Task<EpochReply> HandleAliveAsync(OsdAliveRequest request, CancellationToken cancellationToken)
    {
        OsdAlive alive = new()
        {
            Osd = request.Osd,
            UpFrom = request.UpFrom,
            UpThru = request.WantUpThru,
        };
        ChangeResult result = await proposer.ProposeAsync(new Change { OsdAlive = alive }, cancellationToken);
        return new EpochReply { Epoch = result.Epoch };
    }

    public async Task<EpochReply> HandlePgTempAsync(OsdPgTempRequest request, CancellationToken cancellationToken)
    {
        RequireAtMost(MaxListedItems, request.Entries.Count, "PGs");
        RequireAtMost(MaxListBytes, request.CalculateSize(), "bytes");
        PgTempRequest pgTemp = new() { Osd = request.Osd, UpFrom = request.UpFrom };
        foreach (OsdPgTempRequest.Types.Entry requested in request.Entries)
        {
            PgTempRequest.Types.Entry entry = new()
            {
                Pool = requested.Pool,
                Seed = requested.Seed,
                Acting = { requested.Acting },
            };
            pgTemp.Entries.Add(entry);
        }

        ChangeResult result = await proposer.ProposeAsync(new Change { PgTemp = pgTemp }, cancellationToken);
        return new EpochReply { Epoch = result.Epoch };
    }

    /// <summary>
    /// Records an OSD's newest map and its statistics. The reply asks for a full report if the leader has changed since
    /// the OSD's last one.
    /// </summary>
    public async Task<ReportStatsReply> HandleStatsAsync(
        ReportStatsRequest request,
        CancellationToken cancellationToken
    )
    {
        RequireLeaderReady();
        OsdStat osd = request.Osd
            ?? throw new RpcException(new Status(StatusCode.InvalidArgument, "the statistics report has no OSD ID"));
        await historyGuard.RecordOsdMapAsync(new OsdId(osd.Osd), request.Newest.ToMapVersion(), cancellationToken);

        // If the OSD's map was unknown here, the call above has waited for this monitor to catch up. The map is
        // therefore read again, because PG statistics from a newer map than the leader's would be dropped.
        OsdMap map = RequireLeaderReady();

        // A starting OSD sends no statistics. It only asks whether it can trust these monitors' maps.
        if (request.IsStarting)
        {
            string? historyLoss = await historyGuard.GetRefusalReasonAsync(cancellationToken);
            return new ReportStatsReply { Epoch = map.Epoch.Value, HistoryLoss = historyLoss ?? "" };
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
    /// <returns>The current map.</returns>
    private OsdMap RequireLeaderReady()
    {
        if (leaderState.Term == 0)
        {
            leaderTasks.Wake();
            throw new NotRaftLeaderException("the new leader is not ready yet");
        }

        return feed.State.Map ?? throw new NotRaftLeaderException("the cluster has no map yet");
    }
}
