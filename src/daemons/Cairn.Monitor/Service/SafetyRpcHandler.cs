using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Checks on the leader whether daemons can safely be stopped or destroyed.</summary>
internal sealed class SafetyRpcHandler(
    StatusRpcHandler status, MonStatRpcHandler monitors, MonitorStatPoller statPoller, StateFeed feed, LeaderState leaderState)
{
    private const int MaxDetailLines = 1000;

    public Task<SafetyReply> CheckAsync(SafetyRequest request, CancellationToken cancellationToken) =>
        CheckAsync(request, [.. feed.State.InMaintenance], cancellationToken);

    /// <summary>
    /// Checks whether the OSDs can stop together with the monitors on their hosts. It records in the command which OSDs it counted as
    /// already in maintenance.
    /// </summary>
    /// <returns>The reason why they cannot stop, or null if they can.</returns>
    public async Task<string?> CheckMaintenanceAsync(OsdMaintenance maintenance, CancellationToken cancellationToken)
    {
        OsdId[] inMaintenance = [.. feed.State.InMaintenance];
        maintenance.AlreadyInMaintenance.Clear();
        maintenance.AlreadyInMaintenance.AddRange(inMaintenance.Select(static osd => osd.Value));
        SafetyRequest request = new()
        {
            Osds = { maintenance.Osds },
            Buckets = { OsdHostResolver.GetCrushHosts(feed.State.Map!, maintenance.Osds.Select(static id => new OsdId(id))) },
        };
        return await CheckAsync(request, inMaintenance, cancellationToken) is { Safe: false } reply ? reply.Reason : null;
    }

    /// <returns>The reason why a down OSD cannot be removed without confirmation, or null if it is safe.</returns>
    public async Task<string?> CheckSafeToDestroyAsync(OsdId osd, CancellationToken cancellationToken)
    {
        (OsdMap map, PgView[] pgs) = await status.GetPgsAsync(cancellationToken);
        return map.IsUp(osd) ? null : SafeToDestroyChecker.Check(map, [osd], pgs).Reason; // An OSD that is up is refused elsewhere.
    }

    /// <returns>The reason why a pool cannot be removed without confirmation, or null if its PGs have reported no objects.</returns>
    public async Task<string?> CheckPoolRemovalAsync(PoolRemove command, CancellationToken cancellationToken)
    {
        // The state machine has more specific refusals for the other cases, such as a pool with volumes.
        if (command.Confirm || command.Force || command.ConfirmName != command.Name
            || feed.State.Map!.FindPool(command.Name) is not { } pool || pool.Flags.HasFlag(PoolFlags.NoDelete)
            || feed.State.Volumes.Pools.GetValueOrDefault(pool.Id) is { Volumes.IsEmpty: false })
        {
            return null;
        }

        (_, PgView[] pgs) = await GetReportedPgsAsync(cancellationToken);
        long objects = pgs.Where(v => v.Pg.Pool == pool.Id).Sum(static v => (long)(v.Stat?.Objects ?? 0))
            - (pool.Flags.HasFlag(PoolFlags.VolumeCatalog) ? 1 : 0); // The empty volume directory.
        return objects > 0
            ? $"pool '{pool.Name}' contains {objects} object(s); use --yes-i-really-mean-it to delete them permanently"
            : null;
    }

    /// <param name="inMaintenance">
    /// The OSDs in maintenance. They may still be running, but they and the monitors on their hosts may stop at any moment.
    /// </param>
    private async Task<SafetyReply> CheckAsync(SafetyRequest request, OsdId[] inMaintenance, CancellationToken cancellationToken)
    {
        (OsdMap map, PgView[] pgs) = await GetReportedPgsAsync(cancellationToken);
        MonStatReply stat = monitors.GetMonStat();
        OsdId[] osds = [.. ResolveOsds(request, map).Distinct()];
        string[] names = request.Kind == SafetyCheckKind.Stop ? [.. ResolveMonitors(request, map, stat)] : [];
        SafetyVerdict safetyVerdict = request.Kind == SafetyCheckKind.Destroy
            ? SafeToDestroyChecker.Check(map, osds, pgs)
            : CheckOkToStop(map, pgs, stat, osds, names, inMaintenance);
        SafetyReply reply = new() { Safe = safetyVerdict.Reason is null, Reason = safetyVerdict.Reason ?? "" };
        (reply.ErrorNumber, reply.DetailCount) = ((uint)(safetyVerdict.Code ?? 0), (uint)safetyVerdict.Detail.Length);
        reply.Detail.AddRange(safetyVerdict.Detail.Take(MaxDetailLines));
        reply.Daemons.AddRange([.. osds.Select(o => o.ToString()), .. names.Select(n => $"mon.{n}")]);
        return reply;
    }

    private SafetyVerdict CheckOkToStop(OsdMap map, PgView[] pgs, MonStatReply stat, OsdId[] osds, string[] names, OsdId[] inMaintenance)
    {
        string[] hosts = [.. OsdHostResolver.GetCrushHosts(map, inMaintenance.Except(osds))];
        SafetyVerdict safetyVerdict = osds.Any(map.IsUp)
            ? OkToStopChecker.Check(map, [.. osds.Union(inMaintenance)], pgs)
            : SafetyVerdict.Safe;
        if (safetyVerdict.Reason is null && names.Length > 0)
        {
            safetyVerdict = QuorumSafetyChecker.Check(
                [.. stat.Monitors.Where(static m => !m.Joining).Select(static m => m.Name)],
                stat.Monitors.Where(m => m.InQuorum).Select(m => m.Name),
                [.. names.Union(GetColocatedMonitors(map, inMaintenance.Except(osds)))]);
        }

        return safetyVerdict.Reason is null || hosts.Length == 0
            ? safetyVerdict
            : safetyVerdict with { Reason = $"{safetyVerdict.Reason} (already in maintenance mode: {string.Join(", ", hosts)})" };
    }

    // OSDs report all their PGs to a new leader within seconds. Until then, it gives no verdict.
    private async Task<(OsdMap Map, PgView[] Pgs)> GetReportedPgsAsync(CancellationToken cancellationToken)
    {
        (OsdMap map, PgView[] pgs) = await status.GetPgsAsync(cancellationToken);
        return status.IsProvisional && Array.Exists(pgs, static v => v.Stat is null)
            ? throw new NotRaftLeaderException("the new leader has not received reports for all PGs yet")
            : (map, pgs);
    }

    /// <summary>
    /// Returns the monitors that were specified by name or host, plus those on the hosts of the specified buckets, because they stop with
    /// the host.
    /// </summary>
    private IEnumerable<string> ResolveMonitors(SafetyRequest request, OsdMap map, MonStatReply stat)
    {
        if (request.Buckets.Count > 0 && status.IsProvisional
            && stat.Monitors.Any(m => m.InQuorum && !statPoller.Stats.ContainsKey(m.Name)))
        {
            throw new NotRaftLeaderException("the new leader has not received the monitors' host names yet");
        }

        string[] members = [.. stat.Monitors.Select(m => m.Name)];
        string[] byName = [.. request.Monitors.Where(members.Contains)];
        string[] byHost = [.. request.Monitors.Except(members).SelectMany(host => GetMonitorsOnHost(host) is { Length: > 0 } onHost
            ? onHost
            : throw CreateNotFoundException(ErrorCode.MonitorNotFound, $"'{host}' is neither a monitor nor a monitor host"))];
        IEnumerable<string> inBuckets = GetColocatedMonitors(map, ResolveOsds(new SafetyRequest { Buckets = { request.Buckets } }, map));
        return byName.Concat(byHost).Concat(request.Buckets.SelectMany(GetMonitorsOnHost)).Concat(inBuckets).Intersect(members);
    }

    private IEnumerable<string> GetColocatedMonitors(OsdMap map, IEnumerable<OsdId> osds) =>
        OsdHostResolver.GetHostNames(map, osds, leaderState.ReadStats(static (stats, _) => stats.Osds.ToArray())).SelectMany(
            GetMonitorsOnHost);

    private string[] GetMonitorsOnHost(string host) =>
        [.. statPoller.Stats.Where(m => string.Equals(m.Value.Host, host, StringComparison.OrdinalIgnoreCase)).Select(m => m.Key)];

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
                ?? throw CreateNotFoundException(ErrorCode.HostNotFound, $"'{name}' is not an OSD, host or other CRUSH bucket");
            foreach (int osd in map.Crush.Tree.GetDevicesUnder(bucket).Where(o => map.GetOsd(new OsdId(o)) is not null))
            {
                yield return new OsdId(osd);
            }
        }
    }

    private static RpcException CreateNotFoundException(ErrorCode code, string message) =>
        new(new Status(StatusCode.NotFound, message), code.ToTrailers());
}
