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
using Cairn.Monitor.Leading;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Wire;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>The calls of OSDs, as the leader handles them.</summary>
internal sealed class OsdCalls(
    Proposer proposer,
    StateFeed feed,
    LeaderMemory memory,
    PastWatch past,
    LeaderDuties duties,
    MonitorSettings settings,
    TimeProvider time)
{
    private readonly GoneCheck _gone = new(memory, duties.Wake, time);

    public async Task<OsdBootReply> BootAsync(OsdBootRequest request, uint generation, CancellationToken cancellationToken)
    {
        Callers.RequireFsid(settings.Fsid, request.Fsid);
        foreach (string address in (string[])[request.DataAddress, request.HeartbeatAddress, request.AdminAddress])
        {
            // The addresses travel with every map and are printed, so they must be valid.
            if (!HostPort.TryParse(address, out _))
            {
                throw new RpcException(new Status(StatusCode.InvalidArgument, $"'{PrintableText.Cut(address, 64)}' is no HOST:PORT"));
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
            Rules = request.Rules,
            Generation = generation,
        };
        if (request.UpdateCrush)
        {
            boot.Location.AddRange(request.Location);
        }

        await past.HearAsync(
            new OsdId(request.Osd), request.Newest.ToPoint() ?? new MapPoint(new Epoch(request.BootEpoch), 0), cancellationToken);
        while (true)
        {
            ChangeResult result = await proposer.ProposeAsync(new Change { OsdBooted = boot }, cancellationToken);
            if (result.Status == CommandStatus.Ok)
            {
                return new OsdBootReply { Epoch = result.Epoch };
            }

            // Only the wait for the next epoch is short enough to be waited for here.
            if (!result.Retry || result.RetryAfterMs > 0)
            {
                throw new RpcException(new Status(
                    result.Status == CommandStatus.NotFound ? StatusCode.NotFound : StatusCode.FailedPrecondition,
                    result.RetryAfterMs > 0 ? $"{result.Message}; boot again in {(result.RetryAfterMs + 999) / 1000} s" : result.Message));
            }
        }
    }

    public Task<OsdFailureReply> FailureAsync(OsdFailureRequest request, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        OsdMap map = RequireMemory();
        foreach (OsdFailureRequest.Types.Failure failure in request.Failures)
        {
            FailureReport report = new(
                new OsdId(request.Reporter),
                new Epoch(request.ReporterUpFrom),
                new OsdId(failure.Osd),
                new Epoch(failure.UpFrom),
                failure.Kind switch
                {
                    Messaging.Wire.FailureKind.ProcessGone => State.Liveness.FailureKind.ProcessGone,
                    Messaging.Wire.FailureKind.StillAlive => State.Liveness.FailureKind.StillAlive,
                    _ => State.Liveness.FailureKind.NoAnswer,
                },
                (long)failure.FailedForMs,
                failure.Network);
            memory.AddFailure(map, report);
            if (report.Kind == State.Liveness.FailureKind.ProcessGone)
            {
                _ = _gone.ConfirmAsync(map, report);
            }
        }

        duties.Wake();
        return Task.FromResult(new OsdFailureReply { Epoch = map.Epoch.Value });
    }

    public async Task<EpochReply> MarkMeDownAsync(OsdMarkMeDownRequest request, CancellationToken cancellationToken)
    {
        ChangeResult result = await proposer.ProposeAsync(
            new Change
            {
                OsdMarkDown = new OsdMarkDown
                {
                    Osd = request.Osd, UpFrom = request.UpFrom, Cause = DownCause.Stopped, Reason = "it stopped",
                },
            },
            cancellationToken);
        return new EpochReply { Epoch = result.Epoch };
    }

    public async Task<EpochReply> AliveAsync(OsdAliveRequest request, CancellationToken cancellationToken)
    {
        ChangeResult result = await proposer.ProposeAsync(
            new Change { OsdAlive = new OsdAlive { Osd = request.Osd, UpFrom = request.UpFrom, UpThru = request.WantUpThru } },
            cancellationToken);
        return new EpochReply { Epoch = result.Epoch };
    }

    public async Task<EpochReply> PgTempAsync(OsdPgTempRequest request, CancellationToken cancellationToken)
    {
        PgTempRequest change = new() { Osd = request.Osd, UpFrom = request.UpFrom };
        change.Entries.AddRange(
            request.Entries.Select(e => new PgTempRequest.Types.Entry { Pool = e.Pool, Seed = e.Seed, Acting = { e.Acting } }));
        ChangeResult result = await proposer.ProposeAsync(new Change { PgTemp = change }, cancellationToken);
        return new EpochReply { Epoch = result.Epoch };
    }

    public async Task<ReportStatsReply> ReportAsync(ReportStatsRequest request, CancellationToken cancellationToken)
    {
        RequireMemory();
        OsdStat osd = request.Osd ?? throw new RpcException(new Status(StatusCode.InvalidArgument, "the report names no OSD"));
        await past.HearAsync(new OsdId(osd.Osd), request.Newest.ToPoint(), cancellationToken);
        OsdMap map = RequireMemory(); // This map is at least as new as the OSD's. PG statistics from a newer one would be dropped.
        if (request.Starts)
        {
            return new ReportStatsReply { Epoch = map.Epoch.Value, PastLost = await past.ObjectionAsync(cancellationToken) ?? "" };
        }

        memory.Report(map, osd, request.Pgs, request.Load);
        return new ReportStatsReply
        {
            LeaderTerm = memory.LeadId,
            ResendAll = request.LeaderTerm != memory.LeadId,
            Epoch = map.Epoch.Value,
            UnixMs = time.GetUtcNow().ToUnixTimeMilliseconds(),
            Config = CentralOptions.DigestFor(feed.State.Config, $"osd.{osd.Osd}"),
        };
    }

    /// <summary>A leader clears its memory when it begins its duties, so reports that came earlier would be lost.</summary>
    private OsdMap RequireMemory()
    {
        if (memory.Term == 0)
        {
            duties.Wake();
            throw new NotLeadingException("the new leader is not ready yet");
        }

        return RequireMap();
    }

    private OsdMap RequireMap() => feed.State.Map ?? throw new NotLeadingException("the cluster has no map yet");
}
