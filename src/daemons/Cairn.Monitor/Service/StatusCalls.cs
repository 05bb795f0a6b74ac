using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Leading;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.Service;

/// <summary>How the cluster is, as the leader sees it.</summary>
internal sealed class StatusCalls(
    RaftNode node, StateFeed feed, LeaderMemory memory, CurrentSettings settings, MonStatCalls monitors, HealthSource health)
{
    // OSDs report everything to a new leader within a report interval or two.
    private const long HearsayMs = 10_000;

    /// <summary>This monitor has led for too short a time to have heard of everything.</summary>
    public bool IsHearsay => memory.LeadingForMs < HearsayMs;

    /// <param name="caller">The caller, and when its certificate expires, or 0 if it does not say. This is for a health check.</param>
    public async Task<StatusReply> StatusAsync((string Name, long EndsUnixMs) caller, CancellationToken cancellationToken)
    {
        await ConfirmAsync(cancellationToken);
        (MonitorState state, OsdMap map) = Snapshot();
        PgView[] pgs = Pgs(map);
        PgSummary sum = PgSummary.Of(pgs);
        StatusReply reply = new()
        {
            Fsid = WireGuid.Write(map.Fsid),
            Health = health.Judge(state, map, pgs, IsHearsay, caller),
            Monitors = monitors.MonStat(),
            Epoch = map.Epoch.Value,
            Osds = (uint)map.Osds.Count(o => o is not null),
            OsdsUp = (uint)map.Osds.Count(o => o is { Up: true }),
            OsdsIn = (uint)map.Osds.Count(o => o is { In: true }),
            MapModifiedUnixMs = map.ModifiedUnixMs,
            Pools = (uint)map.Pools.Count,
            Pgs = sum.Pgs,
            Objects = sum.Objects,
            Bytes = sum.Bytes,
            ObjectsDegraded = sum.Degraded,
            ObjectsMisplaced = sum.Misplaced,
            ObjectsUnfound = sum.Unfound,
            ObjectCopies = sum.Copies,
        };
        reply.Flags.AddRange(FlagNames.Of(map.Flags));
        reply.PgStates.AddRange(sum.States.Select(s => new StatusReply.Types.StateCount { State = s.Key, Pgs = s.Value }));
        foreach (HealthCheck check in reply.Health.Checks)
        {
            check.Detail.Clear();
        }

        memory.Read((stats, now) => AddUsage(reply, map, stats, now));
        return reply;
    }

    /// <inheritdoc cref="StatusAsync"/>
    public async Task<HealthReport> HealthAsync(
        bool detail, CancellationToken cancellationToken, (string Name, long EndsUnixMs) caller = default)
    {
        await ConfirmAsync(cancellationToken);
        (MonitorState state, OsdMap map) = Snapshot();
        HealthReport report = health.Judge(state, map, Pgs(map), IsHearsay, caller);
        if (!detail)
        {
            foreach (HealthCheck check in report.Checks)
            {
                check.Detail.Clear();
            }
        }

        return report;
    }

    public async Task<DfReply> DfAsync(CancellationToken cancellationToken)
    {
        await ConfirmAsync(cancellationToken);
        (MonitorState state, OsdMap map) = Snapshot();
        PgView[] pgs = Pgs(map);
        DfReply reply = memory.Read((stats, now) => Usage.Of(map, stats, pgs, now));
        foreach (DfReply.Types.Osd osd in reply.Osds)
        {
            OsdRecord record = state.OsdRecordOf(new OsdId(osd.Osd_));
            (osd.NoOut, osd.InMaintenance) = (record.NoOut, record.InMaintenance);
        }

        return reply;
    }

    public async Task<LoadReply> LoadAsync(uint rows, CancellationToken cancellationToken)
    {
        await ConfirmAsync(cancellationToken);
        (_, OsdMap map) = Snapshot();
        return LoadTables.Of(map, memory.Read((stats, now) => stats.Loads(map, now).ToArray()), rows);
    }

    public async Task<AutoscaleStatusReply> AutoscaleAsync(CancellationToken cancellationToken)
    {
        await ConfirmAsync(cancellationToken);
        (_, OsdMap map) = Snapshot();
        AutoscaleStatusReply reply = new();
        reply.Pools.AddRange(AutoscaleDuty.Plan(map, memory, settings.Current).Select(static plan => new AutoscaleStatusReply.Types.Pool
        {
            Name = plan.Pool.Name,
            On = PoolOptions.IsAutoscaled(plan.Pool),
            Bytes = plan.Bytes,
            PgNum = plan.Pool.PgNum,
            Goal = plan.Goal,
            Reason = plan.Reason,
            Next = plan.Next,
            WaitsFor = plan.WaitsFor ?? "",
        }));
        return reply;
    }

    /// <summary>Shows the configuration that this monitor uses.</summary>
    public ShowConfigReply ShowConfig(bool all) => settings.Options.Describe(all);

    public async Task<GetConfigReply> ConfigAsync(string entity, CancellationToken cancellationToken)
    {
        await node.ConfirmLeadAsync(cancellationToken);
        GetConfigReply reply = new();
        foreach ((ConfigKey key, string value) in CentralOptions.For(feed.State.Config, entity))
        {
            reply.Options.Add(new GetConfigReply.Types.Option { Section = key.Section, Name = key.Name, Value = value });
        }

        reply.Digest = CentralOptions.DigestFor(feed.State.Config, entity);
        return reply;
    }

    public async Task<IReadOnlyList<PgStat>> PgDumpAsync(PgDumpRequest request, CancellationToken cancellationToken)
    {
        await ConfirmAsync(cancellationToken);
        (_, OsdMap map) = Snapshot();
        return [.. Pgs(map).Where(v => Matches(request, v)).Select(v => v.ToStat())];
    }

    /// <summary>The newest map, and every PG of it.</summary>
    public async Task<(OsdMap Map, PgView[] Pgs)> PgsAsync(CancellationToken cancellationToken)
    {
        await ConfirmAsync(cancellationToken);
        (_, OsdMap map) = Snapshot();
        return (map, Pgs(map));
    }

    /// <summary>Confirms the lead, and that the statistics belong to it: those from an earlier term are outdated.</summary>
    private async Task ConfirmAsync(CancellationToken cancellationToken)
    {
        await node.ConfirmLeadAsync(cancellationToken);
        if (memory.Term != node.Term)
        {
            throw new NotLeadingException("this monitor has only just begun to lead");
        }
    }

    private static bool Matches(PgDumpRequest request, PgView view) =>
        (!request.HasPool || request.Pool == view.Pg.Pool)
        && (!request.HasOsd || view.Mapping.Acting.Contains(new OsdId(request.Osd)) || view.Mapping.Up.Contains(new OsdId(request.Osd)))
        && request.States.All(view.State.Split('+').Contains)
        && (request.Pgs.Count == 0 || request.Pgs.Contains(view.Pg.ToString()));

    private PgView[] Pgs(OsdMap map) => memory.Pgs(map, settings.Current.PgStaleAfterMs);

    private static bool AddUsage(StatusReply reply, OsdMap map, ClusterStats stats, long now)
    {
        foreach (OsdStat osd in stats.Osds.Where(o => map.Osd(new OsdId(o.Osd)) is { In: true }))
        {
            reply.CapacityBytes += osd.CapacityBytes;
            reply.UsedBytes += osd.UsedBytes;
            reply.AvailableBytes += osd.AvailableBytes;
        }

        reply.ReadOpsPerSecond = stats.Rates.ReadOps.PerSecond(now);
        reply.WriteOpsPerSecond = stats.Rates.WriteOps.PerSecond(now);
        reply.ReadBytesPerSecond = stats.Rates.ReadBytes.PerSecond(now);
        reply.WriteBytesPerSecond = stats.Rates.WriteBytes.PerSecond(now);
        reply.RecoveredObjectsPerSecond = stats.Rates.RecoveredObjects.PerSecond(now);
        reply.RecoveredBytesPerSecond = stats.Rates.RecoveredBytes.PerSecond(now);
        reply.Recovery = stats.Recovery.Estimate(now) is { } outlook
            ? new StatusReply.Types.Recovery { BytesLeft = outlook.Bytes, MsLeft = (ulong)(outlook.LeftMs ?? 0) }
            : null;
        return true;
    }

    private (MonitorState State, OsdMap Map) Snapshot()
    {
        MonitorState state = feed.State;
        return (state, state.Map ?? throw new NotLeadingException("the cluster has no map yet"));
    }
}
