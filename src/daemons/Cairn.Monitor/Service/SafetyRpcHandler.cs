using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Gives the leader's statistics to <see cref="SafetyPolicy"/>.</summary>
internal sealed class SafetyRpcHandler(
    StatusRpcHandler status,
    MonStatRpcHandler monitors,
    MonitorStatPoller statPoller,
    StateFeed feed,
    LeaderState leaderState,
    MonitorSettingsProvider settings
)
{
    private const int MaxDetailLines = 1000;

    /// <summary>A preview maps every PG twice. Many at once would starve Raft of threads.</summary>
    private readonly SemaphoreSlim _previewGate = new(1, 1);

    /// <summary>Determines whether daemons can be stopped, or OSDs destroyed, without putting data at risk.</summary>
    public async Task<SafetyReply> CheckAsync(SafetyRequest request, CancellationToken cancellationToken)
    {
        (MonitorState state, ClusterObservation observation) = await ObserveAsync(
            needsPgs: true,
            needsHosts: request.Buckets.Count > 0,
            cancellationToken
        );
        OsdMap map = state.Map ?? throw new InvalidOperationException("the observed state has no map");
        OsdId[] osds = ResolveOsds(request, map);

        // Monitors can be stopped but not destroyed, so only a stop check includes them.
        string[] monitorNames = request.Kind == SafetyCheckKind.Stop ? ResolveMonitors(request, map, observation) : [];

        SafetyVerdict verdict =
            request.Kind == SafetyCheckKind.Destroy
                ? CheckDestroy(request, map, osds, observation)
                : SafetyPolicy.CheckOkToStop(state, osds, monitorNames, observation);
        return CreateReply(verdict, osds, monitorNames);
    }

    /// <summary>Determines whether OSDs can lose their data, or only some writes if the request says so.</summary>
    private static SafetyVerdict CheckDestroy(
        SafetyRequest request,
        OsdMap map,
        OsdId[] osds,
        ClusterObservation observation
    )
    {
        if (request.Discard)
        {
            // The OSDs lose some of their writes, but stay in the cluster and recover them.
            return SafeToDestroyChecker.CheckOfflineDiscard(map, osds, observation.Pgs);
        }

        return SafeToDestroyChecker.Check(map, osds, observation.Pgs);
    }

    /// <summary>Converts a verdict into a reply that also lists the daemons that were checked.</summary>
    private static SafetyReply CreateReply(SafetyVerdict verdict, OsdId[] osds, string[] monitorNames)
    {
        SafetyReply reply = new()
        {
            Safe = verdict.Reason is null,
            Reason = verdict.Reason ?? "",
            ErrorNumber = (uint)(verdict.Code ?? 0),
            DetailCount = (uint)verdict.Detail.Length,
        };
        reply.Detail.AddRange(verdict.Detail.Take(MaxDetailLines));
        reply.Daemons.AddRange(osds.Select(osd => osd.ToString()));
        reply.Daemons.AddRange(monitorNames.Select(name => $"mon.{name}"));
        return reply;
    }

    /// <inheritdoc cref="SafetyPolicy.Check"/>
    public async Task<ChangeResult?> CheckAsync(Change change, CancellationToken cancellationToken)
    {
        Command command = change.Command;
        bool needsSafetyCheck = SafetyPolicy.IsForced(command) == false;
        if (!needsSafetyCheck)
        {
            return null;
        }

        bool needsPgs = command.MonRemove is null;
        bool needsHosts =
            command.OsdMaintenance is not null || command.OperationStart?.Kind == OperationKind.RemoveHost;
        (MonitorState state, ClusterObservation observation) = await ObserveAsync(
            needsPgs,
            needsHosts,
            cancellationToken
        );
        return SafetyPolicy.Check(state, change, observation);
    }

    /// <summary>Reports what a command would do now, without changing anything.</summary>
    public async Task<PreviewReply> PreviewAsync(Command command, CancellationToken cancellationToken)
    {
        if (!CommandPreviewer.Supports(command))
        {
            throw new RpcException(
                new Status(StatusCode.InvalidArgument, $"cannot preview the command {command.ActionCase}")
            );
        }

        await _previewGate.WaitAsync(cancellationToken);
        try
        {
            (MonitorState state, ClusterObservation observation) = await ObserveAsync(
                needsPgs: command.PoolCreate is null,
                needsHosts: true,
                cancellationToken
            );
            return BuildPreview(command, state, observation);
        }
        finally
        {
            _previewGate.Release();
        }
    }

    /// <summary>
    /// Reports whether a command would be refused and how much data it would move. For a new pool, it also reports the
    /// pool's redundancy.
    /// </summary>
    private PreviewReply BuildPreview(Command command, MonitorState state, ClusterObservation observation)
    {
        Command withDefaults = settings.Current.Pools.ApplyTo(command, state.Map!);
        CommandPreview preview = CommandPreviewer.Preview(state, withDefaults, observation);
        PreviewReply reply = new()
        {
            Refusal = preview.Refusal ?? "",
            ErrorNumber = (uint)(preview.Code ?? 0),
            MovedPgs = (uint)preview.MovedPgs,
            MovedBytes = (ulong)preview.MovedBytes,
        };
        if (preview.Refusal is not null || command.PoolCreate is null)
        {
            return reply;
        }

        Pool? pool = preview.After.FindPool(command.PoolCreate.Name);
        if (pool is not null)
        {
            reply.Size = pool.Size;
            reply.MinSize = pool.MinSize;
            reply.DataShards = pool.DataShards;
            reply.FailureDomain = GetFailureDomain(preview.After, pool);
        }

        return reply;
    }

    /// <summary>
    /// Returns the bucket type of the last choose step in a pool's CRUSH rule, or "osd" if there is none.
    /// </summary>
    private static string GetFailureDomain(OsdMap map, Pool pool)
    {
        CrushRule rule = map.Crush.Rules[pool.CrushRule];
        IEnumerable<string?> chosenTypes = rule
            .Steps.Where(static step => step.IsChoose)
            .Select(step => map.Crush.Types.GetValueOrDefault(step.Arg2));
        return chosenTypes.LastOrDefault() ?? "osd";
    }

    /// <summary>
    /// Returns the state and the leader's observations, from which the caller decides whether an action is safe (the
    /// verdict). A new leader may still lack the reports that the verdict needs, and then throws.
    /// </summary>
    /// <param name="needsPgs">Whether the verdict depends on the statistics of all PGs.</param>
    /// <param name="needsHosts">Whether the verdict depends on the hosts on which the monitors run.</param>
    private async Task<(MonitorState State, ClusterObservation Observation)> ObserveAsync(
        bool needsPgs,
        bool needsHosts,
        CancellationToken cancellationToken
    )
    {
        await status.ConfirmLeadershipAsync(cancellationToken);
        MonitorState state = feed.State;
        OsdMap map = state.Map ?? throw new NotRaftLeaderException("the cluster has not been initialized yet");

        PgView[] pgs = status.GetPgViews(map);
        OsdStat[] osds = leaderState.ReadStats(static (stats, _) => stats.Osds.ToArray());
        ObservedMonitor[] observedMonitors = [.. monitors.GetMonStat().Monitors.Select(ObserveMonitor)];

        bool lacksPgStats = needsPgs && pgs.Any(static pg => pg.Stat is null);
        bool lacksHosts = needsHosts && observedMonitors.Any(IsInQuorumWithoutReport);
        bool isNewLeader = status.IsProvisional;
        if (isNewLeader && (lacksPgStats || lacksHosts))
        {
            // This exception makes the request be retried. Daemons report to a new leader within seconds.
            throw new NotRaftLeaderException("the new leader has not received reports from all daemons yet");
        }

        return (state, new ClusterObservation(pgs, osds, observedMonitors));
    }

    /// <summary>Whether a monitor is in the quorum, but has not yet sent the statistics that name its host.</summary>
    private bool IsInQuorumWithoutReport(ObservedMonitor monitor) =>
        monitor.IsInQuorum && !statPoller.Stats.ContainsKey(monitor.Name);

    private ObservedMonitor ObserveMonitor(MonitorInfo monitor)
    {
        string host = statPoller.Stats.GetValueOrDefault(monitor.Name)?.Host ?? "";
        return new ObservedMonitor(monitor.Name, host, monitor.InQuorum, monitor.Joining);
    }

    /// <summary>
    /// Returns the monitors that were specified by name or host, plus those on the hosts of the specified buckets,
    /// because they stop with the host.
    /// </summary>
    private static string[] ResolveMonitors(SafetyRequest request, OsdMap map, ClusterObservation observation)
    {
        string[] members = [.. observation.Monitors.Select(m => m.Name)];
        List<string> selected = [.. request.Monitors.Intersect(members)];

        // A name that is not a monitor's must be that of a monitor's host.
        foreach (string host in request.Monitors.Except(members))
        {
            selected.AddRange(RequireMonitorsOnHost(host, observation));
        }

        List<OsdId> osdsInBuckets = GetOsdsInBuckets(request.Buckets, map);
        selected.AddRange(request.Buckets.SelectMany(observation.GetMonitorsOnHost));
        selected.AddRange(observation.GetColocatedMonitors(map, osdsInBuckets));

        // The intersection lists each monitor only once.
        return [.. selected.Intersect(members)];
    }

    /// <summary>Returns the names of the monitors on a host, and throws if it has none.</summary>
    private static string[] RequireMonitorsOnHost(string host, ClusterObservation observation)
    {
        string[] onHost = [.. observation.GetMonitorsOnHost(host)];
        if (onHost.Length == 0)
        {
            throw CreateNotFoundException(
                ErrorCode.MonitorNotFound,
                $"'{host}' is neither a monitor nor a monitor host"
            );
        }

        return onHost;
    }

    /// <summary>Returns the OSDs that were specified by ID or by bucket, without duplicates.</summary>
    private static OsdId[] ResolveOsds(SafetyRequest request, OsdMap map)
    {
        List<OsdId> osds = [];
        foreach (int id in request.Osds)
        {
            OsdId osd = new(id);
            if (map.GetOsd(osd) is null)
            {
                throw CreateNotFoundException(ErrorCode.OsdNotFound, $"osd.{id} does not exist");
            }

            osds.Add(osd);
        }

        osds.AddRange(GetOsdsInBuckets(request.Buckets, map));
        return [.. osds.Distinct()];
    }

    /// <summary>Returns the existing OSDs under the named CRUSH buckets, such as hosts or racks.</summary>
    private static List<OsdId> GetOsdsInBuckets(IEnumerable<string> buckets, OsdMap map)
    {
        List<OsdId> osds = [];
        foreach (string name in buckets)
        {
            int? bucketId = map.Crush.Tree.FindBucket(name)?.Id;
            if (bucketId is null)
            {
                throw CreateNotFoundException(
                    ErrorCode.HostNotFound,
                    $"'{name}' is not an OSD, host or other CRUSH bucket"
                );
            }

            foreach (int device in map.Crush.Tree.GetDevicesUnder(bucketId.Value))
            {
                OsdId osd = new(device);
                if (map.GetOsd(osd) is not null)
                {
                    osds.Add(osd);
                }
            }
        }

        return osds;
    }

    private static RpcException CreateNotFoundException(ErrorCode code, string message) =>
        new(new Status(StatusCode.NotFound, message), code.ToTrailers());
}
