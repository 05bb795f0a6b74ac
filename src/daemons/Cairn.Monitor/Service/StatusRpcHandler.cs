using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Autoscaling;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.Service;

/// <summary>Handles cluster status queries on the leader.</summary>
internal sealed class StatusRpcHandler(
    RaftNode node,
    StateFeed feed,
    LeaderState leaderState,
    MonitorSettingsProvider settings,
    MonStatRpcHandler monitors,
    HealthReportBuilder health,
    Volumes.VolumeRpcHandler volumes
)
{
    // OSDs send full reports to a new leader within one or two report intervals.
    private const long ReportGraceMs = 10_000;

    /// <summary>Whether this monitor became the leader too recently to have received all reports.</summary>
    public bool IsProvisional => leaderState.LeaderForMs < ReportGraceMs;

    /// <summary>Summarizes the cluster's health, monitors, OSDs, PGs and usage.</summary>
    /// <param name="caller">
    /// The caller and the expiry of its certificate, or 0 if it did not send one. Used for a health check.
    /// </param>
    public async Task<StatusReply> GetStatusAsync(
        (string Name, long EndsUnixMs) caller,
        CancellationToken cancellationToken
    )
    {
        await ConfirmLeadershipAsync(cancellationToken);
        (MonitorState state, OsdMap map) = GetCurrentState();
        PgView[] views = GetPgViews(map);
        PgSummary summary = PgSummary.Compute(views);
        StatusReply reply = new()
        {
            Fsid = WireGuid.Write(map.Fsid),
            Health = health.Build(state, map, views, IsProvisional, caller, includesRemedies: false),
            Monitors = monitors.GetMonStat(),
            Epoch = map.Epoch.Value,
            Osds = (uint)map.Osds.Count(o => o is not null),
            OsdsUp = (uint)map.Osds.Count(o => o is { Up: true }),
            OsdsIn = (uint)map.Osds.Count(o => o is { In: true }),
            MapModifiedUnixMs = map.ModifiedUnixMs,
            Pools = (uint)map.Pools.Count,
            Pgs = summary.Pgs,
            Objects = summary.Objects,
            Bytes = summary.Bytes,
            ObjectsDegraded = summary.Degraded,
            ObjectsMisplaced = summary.Misplaced,
            ObjectsUnfound = summary.Unfound,
            ObjectCopies = summary.Copies,
        };
        reply.Flags.AddRange(OsdMapFlagNames.GetNames(map.Flags));
        reply.PgStates.AddRange(
            summary.States.Select(s => new StatusReply.Types.StateCount { State = s.Key, Pgs = s.Value })
        );
        reply.Services.AddRange(state.Services.List().GroupBy(static instance => instance.Kind).Select(CountServices));
        RemoveDetails(reply.Health);
        return leaderState.ReadStats((stats, now) => AddUsage(reply, map, stats, now));
    }

    /// <summary>Evaluates the health checks, with or without their detail lines.</summary>
    /// <inheritdoc cref="GetStatusAsync"/>
    public async Task<HealthReport> GetHealthAsync(
        bool detail,
        CancellationToken cancellationToken,
        (string Name, long EndsUnixMs) caller = default
    )
    {
        await ConfirmLeadershipAsync(cancellationToken);
        (MonitorState state, OsdMap map) = GetCurrentState();
        HealthReport report = health.Build(
            state,
            map,
            GetPgViews(map),
            IsProvisional,
            caller,
            includesRemedies: detail
        );
        if (!detail)
        {
            RemoveDetails(report);
        }

        return report;
    }

    /// <summary>Returns the remedies for a command's refusal. Most error codes have none.</summary>
    public Remedy[] GetRemedies(Command command, uint errorNumber)
    {
        ErrorCode? code = ErrorCodes.FromNumber(errorNumber);
        if (code is null || !RemedyCatalog.HasRemedies(code.Value))
        {
            return [];
        }

        return GetRemedies(catalog => catalog.ForRefusal(command, code.Value));
    }

    /// <summary>Returns the remedies for an operation on OSDs that is waiting, and none for any other.</summary>
    public Remedy[] GetRemedies(OperationStatus operation) =>
        RemedyCatalog.IsWaiting(operation) ? GetRemedies(catalog => catalog.ForWaiting(operation.Record)) : [];

    private Remedy[] GetRemedies(Func<RemedyCatalog, Remedy[]> select)
    {
        (MonitorState state, OsdMap map) = GetCurrentState();
        return health.GetRemedies(state, map, GetPgViews(map), select);
    }

    public async Task<DfReply> GetUsageAsync(CancellationToken cancellationToken)
    {
        await ConfirmLeadershipAsync(cancellationToken);
        (MonitorState state, OsdMap map) = GetCurrentState();
        PgView[] views = GetPgViews(map);
        DfReply reply = leaderState.ReadStats((stats, now) => DfReplyBuilder.Build(map, stats, views, now));
        foreach (DfReply.Types.Osd osd in reply.Osds)
        {
            OsdRecord record = state.GetOsdRecord(new OsdId(osd.Osd_));
            osd.NoOut = record.NoOut;
            osd.InMaintenance = record.InMaintenance;
            osd.Disk = record.Disk;
        }

        reply.DiskAllowances.AddRange(DfReplyBuilder.ListDiskAllowances(state));
        return reply;
    }

    public async Task<LoadReply> GetLoadAsync(uint rows, CancellationToken cancellationToken)
    {
        await ConfirmLeadershipAsync(cancellationToken);
        (MonitorState state, OsdMap map) = GetCurrentState();
        var osdLoads = leaderState.ReadStats((stats, now) => stats.GetClientLoads(map, now).ToArray());
        return LoadReplyBuilder.Build(map, osdLoads, volumes.GetLoads(state), rows);
    }

    /// <summary>Reports what the autoscaler would currently do with each pool.</summary>
    public async Task<AutoscaleStatusReply> GetAutoscaleStatusAsync(CancellationToken cancellationToken)
    {
        await ConfirmLeadershipAsync(cancellationToken);
        (_, OsdMap map) = GetCurrentState();
        AutoscaleStatusReply reply = new();
        foreach (PoolScalingPlan plan in AutoscalerTask.GetPlans(map, leaderState, settings.Current))
        {
            AutoscaleStatusReply.Types.Pool row = new()
            {
                Name = plan.Pool.Name,
                Enabled = PoolOptions.IsAutoscaled(plan.Pool),
                Bytes = plan.Bytes,
                PgNum = plan.Pool.PgNum,
                TargetPgNum = plan.TargetPgNum,
                Reason = plan.Reason,
                NextPgNum = plan.NextPgNum,
                WaitReason = plan.WaitReason ?? "",
            };
            reply.Pools.Add(row);
        }

        return reply;
    }

    /// <summary>Returns the configuration that this monitor uses.</summary>
    public ShowConfigReply ShowConfig(bool all) => settings.Options.Describe(all);

    public async Task<GetConfigReply> GetConfigAsync(string entity, CancellationToken cancellationToken)
    {
        await node.ConfirmLeadershipAsync(cancellationToken);
        GetConfigReply reply = new();
        foreach ((ConfigKey key, string value) in CentralOptionResolver.GetOptionsForEntity(feed.State.Config, entity))
        {
            GetConfigReply.Types.Option option = new()
            {
                Section = key.Section,
                Name = key.Name,
                Value = value,
            };
            reply.Options.Add(option);
        }

        reply.Digest = CentralOptionResolver.ComputeDigest(feed.State.Config, entity);
        return reply;
    }

    public async Task<IReadOnlyList<PgStat>> DumpPgsAsync(PgDumpRequest request, CancellationToken cancellationToken)
    {
        await ConfirmLeadershipAsync(cancellationToken);
        (_, OsdMap map) = GetCurrentState();
        return [.. GetPgViews(map).Where(v => MatchesFilter(request, v)).Select(v => v.ToStat())];
    }

    /// <summary>Confirms leadership, and that the statistics belong to the current term.</summary>
    public async Task ConfirmLeadershipAsync(CancellationToken cancellationToken)
    {
        await node.ConfirmLeadershipAsync(cancellationToken);
        if (leaderState.Term != node.Term)
        {
            throw new NotRaftLeaderException("the new leader is not ready yet");
        }
    }

    public PgView[] GetPgViews(OsdMap map) => leaderState.GetPgViews(map, settings.Current.PgStaleAfterMs);

    /// <summary>Whether a PG satisfies every filter that the request sets: pool, OSD, states and PG IDs.</summary>
    private static bool MatchesFilter(PgDumpRequest request, PgView view)
    {
        if (request.HasPool && request.Pool != view.Pg.Pool)
        {
            return false;
        }

        if (request.HasOsd && !IsMappedTo(view, new OsdId(request.Osd)))
        {
            return false;
        }

        string[] states = PgStateNames.Split(view.State);
        if (!request.States.All(states.Contains))
        {
            return false;
        }

        return request.Pgs.Count == 0 || request.Pgs.Contains(view.Pg.ToString());
    }

    private static bool IsMappedTo(PgView view, OsdId osd) =>
        view.Mapping.Acting.Contains(osd) || view.Mapping.Up.Contains(osd);

    private static StatusReply.Types.ServiceCount CountServices(IGrouping<ServiceKind, ServiceInstance> instances) =>
        new()
        {
            Kind = instances.Key,
            Running = (uint)instances.Count(static instance => instance.DownSinceUnixMs == 0),
            Down = (uint)instances.Count(static instance => instance.DownSinceUnixMs != 0),
        };

    private static void RemoveDetails(HealthReport report)
    {
        foreach (HealthCheck check in report.Checks)
        {
            check.Detail.Clear();
            check.Subjects.Clear();
        }
    }

    /// <summary>Adds the capacity, the rates and the recovery estimate to a reply, and returns that reply.</summary>
    private static StatusReply AddUsage(StatusReply reply, OsdMap map, ClusterStats stats, long now)
    {
        foreach (OsdStat osd in stats.Osds.Where(o => map.GetOsd(new OsdId(o.Osd)) is { In: true }))
        {
            reply.CapacityBytes += osd.CapacityBytes;
            reply.UsedBytes += osd.UsedBytes;
            reply.AvailableBytes += osd.AvailableBytes;
        }

        AddRates(reply, stats, now);

        RecoveryEstimate? estimate = stats.Recovery.Estimate(now);
        if (estimate is not null)
        {
            reply.Recovery = new StatusReply.Types.Recovery
            {
                BytesLeft = estimate.Bytes,
                MsLeft = (ulong)(estimate.RemainingMs ?? 0),
            };
        }

        return reply;
    }

    /// <summary>Adds the current rates of client I/O and of recovery to a reply.</summary>
    private static void AddRates(StatusReply reply, ClusterStats stats, long now)
    {
        reply.ReadOpsPerSecond = stats.Rates.ReadOps.GetRate(now);
        reply.WriteOpsPerSecond = stats.Rates.WriteOps.GetRate(now);
        reply.ReadBytesPerSecond = stats.Rates.ReadBytes.GetRate(now);
        reply.WriteBytesPerSecond = stats.Rates.WriteBytes.GetRate(now);
        reply.RecoveredObjectsPerSecond = stats.Rates.RecoveredObjects.GetRate(now);
        reply.RecoveredBytesPerSecond = stats.Rates.RecoveredBytes.GetRate(now);
    }

    private (MonitorState State, OsdMap Map) GetCurrentState()
    {
        MonitorState state = feed.State;
        OsdMap map = state.Map ?? throw new NotRaftLeaderException("the cluster has no map yet");
        return (state, map);
    }
}
