using Cairn.Maps;
using Cairn.Maps.Commands;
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
    OperationRunner operations,
    MonitorSettingsProvider settings
)
{
    private const int MaxDetailLines = 1000;

    /// <summary>A preview maps every PG twice. Many at once would starve Raft of threads.</summary>
    private readonly SemaphoreSlim _previewGate = new(1, 1);

    public async Task<SafetyReply> CheckAsync(SafetyRequest request, CancellationToken cancellationToken)
    {
        (MonitorState state, ClusterObservation seen) = await ObserveAsync(
            true,
            request.Buckets.Count > 0,
            cancellationToken
        );
        OsdId[] osds = [.. ResolveOsds(request, state.Map!).Distinct()];
        string[] names = request.Kind == SafetyCheckKind.Stop ? [.. ResolveMonitors(request, state.Map!, seen)] : [];
        SafetyVerdict verdict = request switch
        {
            { Kind: SafetyCheckKind.Destroy, Discard: true } => SafeToDestroyChecker.CheckOfflineDiscard(
                state.Map!,
                osds,
                seen.Pgs
            ),
            { Kind: SafetyCheckKind.Destroy } => SafeToDestroyChecker.Check(state.Map!, osds, seen.Pgs),
            _ => SafetyPolicy.CheckOkToStop(state, osds, names, seen),
        };
        SafetyReply reply = new() { Safe = verdict.Reason is null, Reason = verdict.Reason ?? "" };
        (reply.ErrorNumber, reply.DetailCount) = ((uint)(verdict.Code ?? 0), (uint)verdict.Detail.Length);
        reply.Detail.AddRange(verdict.Detail.Take(MaxDetailLines));
        reply.Daemons.AddRange([.. osds.Select(o => o.ToString()), .. names.Select(n => $"mon.{n}")]);
        return reply;
    }

    /// <inheritdoc cref="SafetyPolicy.Check"/>
    public async Task<ChangeResult?> CheckAsync(Change change, CancellationToken cancellationToken)
    {
        if (SafetyPolicy.IsForced(change.Command) != false)
        {
            return null;
        }

        bool needsHosts =
            change.Command is { OsdMaintenance: not null } or { OperationStart.Kind: OperationKind.RemoveHost };
        (MonitorState state, ClusterObservation seen) = await ObserveAsync(
            needsPgs: change.Command.MonRemove is null,
            needsHosts,
            cancellationToken
        );
        return SafetyPolicy.Check(state, change, seen);
    }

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
            return Describe(command, await ObserveAsync(command.PoolCreate is null, true, cancellationToken));
        }
        finally
        {
            _previewGate.Release();
        }
    }

    private PreviewReply Describe(Command command, (MonitorState State, ClusterObservation Seen) now)
    {
        (string? refusal, OsdMap after, int pgs, long bytes) = CommandPreviewer.Preview(
            now.State,
            settings.Current.Pools.ApplyTo(command),
            now.Seen
        );
        PreviewReply reply = new()
        {
            Refusal = refusal ?? "",
            MovedPgs = (uint)pgs,
            MovedBytes = (ulong)bytes,
        };
        if (refusal is null && command.PoolCreate is { } create && after.FindPool(create.Name) is { } pool)
        {
            (reply.Size, reply.MinSize, reply.DataShards) = (pool.Size, pool.MinSize, pool.DataShards);
            reply.FailureDomain = after
                .Crush.Rules[pool.CrushRule]
                .Steps.Where(static step => step.IsChoose)
                .Select(step => after.Crush.Types.GetValueOrDefault(step.Arg2))
                .LastOrDefault()
                ?? "osd";
        }

        return reply;
    }

    public async Task<ListOperationsReply> ListOperationsAsync(CancellationToken cancellationToken)
    {
        await status.ConfirmLeadershipAsync(cancellationToken);
        return operations.List(feed.State);
    }

    // Daemons report to a new leader within seconds. Until then, it gives no verdict that depends on them.
    private async Task<(MonitorState State, ClusterObservation Seen)> ObserveAsync(
        bool needsPgs,
        bool needsHosts,
        CancellationToken cancellationToken
    )
    {
        await status.ConfirmLeadershipAsync(cancellationToken);
        MonitorState state = feed.State;
        ClusterObservation seen = new(
            status.GetPgViews(
                state.Map ?? throw new NotRaftLeaderException("the cluster has not been initialized yet")
            ),
            leaderState.ReadStats(static (stats, _) => stats.Osds.ToArray()),
            [
                .. monitors
                    .GetMonStat()
                    .Monitors.Select(m => new ObservedMonitor(
                        m.Name,
                        statPoller.Stats.GetValueOrDefault(m.Name)?.Host ?? "",
                        m.InQuorum,
                        m.Joining
                    )),
            ]
        );
        bool isIncomplete =
            (needsPgs && seen.Pgs.Any(static v => v.Stat is null))
            || (needsHosts && seen.Monitors.Any(m => m.IsInQuorum && !statPoller.Stats.ContainsKey(m.Name)));
        return status.IsProvisional && isIncomplete
            ? throw new NotRaftLeaderException("the new leader has not received reports from all daemons yet")
            : (state, seen);
    }

    /// <summary>
    /// Returns the monitors that were specified by name or host, plus those on the hosts of the specified buckets,
    /// because they stop with the host.
    /// </summary>
    private static IEnumerable<string> ResolveMonitors(SafetyRequest request, OsdMap map, ClusterObservation seen)
    {
        string[] members = [.. seen.Monitors.Select(m => m.Name)];
        string[] byHost =
        [
            .. request
                .Monitors.Except(members)
                .SelectMany(host =>
                    seen.GetMonitorsOnHost(host).ToArray() is [_, ..] onHost
                        ? onHost
                        : throw CreateNotFoundException(
                            ErrorCode.MonitorNotFound,
                            $"'{host}' is neither a monitor nor a monitor host"
                        )
                ),
        ];
        IEnumerable<string> inBuckets = seen.GetColocatedMonitors(
            map,
            ResolveOsds(new SafetyRequest { Buckets = { request.Buckets } }, map)
        );
        return request
            .Monitors.Concat(byHost)
            .Concat(request.Buckets.SelectMany(seen.GetMonitorsOnHost))
            .Concat(inBuckets)
            .Intersect(members);
    }

    private static IEnumerable<OsdId> ResolveOsds(SafetyRequest request, OsdMap map)
    {
        foreach (int osd in request.Osds)
        {
            yield return map.GetOsd(new OsdId(osd)) is null
                ? throw CreateNotFoundException(ErrorCode.OsdNotFound, $"osd.{osd} does not exist")
                : new OsdId(osd);
        }

        foreach (string name in request.Buckets)
        {
            int bucket = map.Crush.Tree.FindBucket(name)?.Id
                ?? throw CreateNotFoundException(
                    ErrorCode.HostNotFound,
                    $"'{name}' is not an OSD, host or other CRUSH bucket"
                );
            foreach (int osd in map.Crush.Tree.GetDevicesUnder(bucket).Where(o => map.GetOsd(new OsdId(o)) is not null))
            {
                yield return new OsdId(osd);
            }
        }
    }

    private static RpcException CreateNotFoundException(ErrorCode code, string message) =>
        new(new Status(StatusCode.NotFound, message), code.ToTrailers());
}
