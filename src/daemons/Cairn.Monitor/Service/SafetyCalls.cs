using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Leading;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Whether daemons may be stopped or destroyed now, as the leader sees it.</summary>
internal sealed class SafetyCalls(StatusCalls status, MonStatCalls monitors, MonitorPoll poll, StateFeed feed, LeaderMemory memory)
{
    private const int DetailMax = 1000;

    public Task<SafetyReply> AskAsync(SafetyRequest request, CancellationToken cancellationToken) =>
        AskAsync(request, [.. feed.State.InMaintenance], cancellationToken);

    /// <summary>
    /// Checks whether the OSDs may stop together with the monitors of their hosts. It notes in the command which OSDs it counted as already
    /// in maintenance.
    /// </summary>
    /// <returns>Why they may not; null if they may.</returns>
    public async Task<string?> ObjectionToMaintenanceAsync(OsdHold hold, CancellationToken cancellationToken)
    {
        OsdId[] away = [.. feed.State.InMaintenance];
        hold.Counted.Clear();
        hold.Counted.AddRange(away.Select(static osd => osd.Value));
        SafetyRequest request = new()
        {
            Osds = { hold.Osds }, Buckets = { HostNames.InCrush(feed.State.Map!, hold.Osds.Select(static id => new OsdId(id))) },
        };
        return await AskAsync(request, away, cancellationToken) is { Safe: false } reply ? reply.Reason : null;
    }

    /// <returns>Why the data of a down OSD must not be given up without confirmation, or null if it may go.</returns>
    public async Task<string?> ObjectionToRemovalAsync(OsdId osd, CancellationToken cancellationToken)
    {
        (OsdMap map, PgView[] pgs) = await status.PgsAsync(cancellationToken);
        return map.IsUp(osd) ? null : DestroyJudge.Judge(map, [osd], pgs).Objection; // An OSD that is up is refused elsewhere.
    }

    /// <param name="away">OSDs in maintenance. They may still run, but they and the monitors of their hosts may stop at any moment.</param>
    private async Task<SafetyReply> AskAsync(SafetyRequest request, OsdId[] away, CancellationToken cancellationToken)
    {
        (OsdMap map, PgView[] pgs) = await HeardPgsAsync(cancellationToken);
        MonStatReply stat = monitors.MonStat();
        OsdId[] osds = [.. OsdsOf(request, map).Distinct()];
        string[] names = request.Question == SafetyQuestion.Stop ? [.. MonitorsOf(request, map, stat)] : [];
        Verdict verdict = request.Question == SafetyQuestion.Destroy
            ? DestroyJudge.Judge(map, osds, pgs)
            : JudgeStop(map, pgs, stat, osds, names, away);
        SafetyReply reply = new() { Safe = verdict.Objection is null, Reason = verdict.Objection ?? "" };
        (reply.ErrorNumber, reply.DetailCount) = ((uint)(verdict.Code ?? 0), (uint)verdict.Detail.Length);
        reply.Detail.AddRange(verdict.Detail.Take(DetailMax));
        reply.Daemons.AddRange([.. osds.Select(o => o.ToString()), .. names.Select(n => $"mon.{n}")]);
        return reply;
    }

    private Verdict JudgeStop(OsdMap map, PgView[] pgs, MonStatReply stat, OsdId[] osds, string[] names, OsdId[] away)
    {
        string[] hosts = [.. HostNames.InCrush(map, away.Except(osds))];
        Verdict verdict = osds.Any(map.IsUp) ? StopJudge.Judge(map, [.. osds.Union(away)], pgs) : Verdict.Yes;
        if (verdict.Objection is null && names.Length > 0)
        {
            verdict = QuorumJudge.Judge(
                [.. stat.Monitors.Where(static m => !m.Joining).Select(static m => m.Name)],
                stat.Monitors.Where(m => m.InQuorum).Select(m => m.Name),
                [.. names.Union(MonitorsBeside(map, away.Except(osds)))]);
        }

        return verdict.Objection is null || hosts.Length == 0
            ? verdict
            : verdict with { Objection = $"{verdict.Objection} (in maintenance already: {string.Join(", ", hosts)})" };
    }

    // OSDs report all their PGs to a new leader within seconds. Until then it gives no verdict.
    private async Task<(OsdMap Map, PgView[] Pgs)> HeardPgsAsync(CancellationToken cancellationToken)
    {
        (OsdMap map, PgView[] pgs) = await status.PgsAsync(cancellationToken);
        return status.IsHearsay && Array.Exists(pgs, static v => v.Stat is null)
            ? throw new NotLeadingException("the new leader has not heard of all PGs yet")
            : (map, pgs);
    }

    /// <summary>
    /// The monitors that were asked about by name or host, plus those on the hosts whose OSDs were asked about, because they stop with the
    /// host.
    /// </summary>
    private IEnumerable<string> MonitorsOf(SafetyRequest request, OsdMap map, MonStatReply stat)
    {
        if (request.Buckets.Count > 0 && status.IsHearsay && stat.Monitors.Any(m => m.InQuorum && !poll.Heard.ContainsKey(m.Name)))
        {
            throw new NotLeadingException("the new leader has not heard yet on which hosts the monitors are");
        }

        string[] members = [.. stat.Monitors.Select(m => m.Name)];
        string[] byName = [.. request.Monitors.Where(members.Contains)];
        string[] byHost = [.. request.Monitors.Except(members).SelectMany(host => MonitorsOn(host) is { Length: > 0 } there
            ? there
            : throw Unknown(ErrorCode.MonitorNotFound, $"there is no mon.{host}, and no monitor on a host of that name"))];
        IEnumerable<string> inBuckets = MonitorsBeside(map, OsdsOf(new SafetyRequest { Buckets = { request.Buckets } }, map));
        return byName.Concat(byHost).Concat(request.Buckets.SelectMany(MonitorsOn)).Concat(inBuckets).Intersect(members);
    }

    private IEnumerable<string> MonitorsBeside(OsdMap map, IEnumerable<OsdId> osds) =>
        HostNames.Of(map, osds, memory.Read(static (stats, _) => stats.Osds.ToArray())).SelectMany(MonitorsOn);

    private string[] MonitorsOn(string host) =>
        [.. poll.Heard.Where(m => string.Equals(m.Value.Host, host, StringComparison.OrdinalIgnoreCase)).Select(m => m.Key)];

    private static IEnumerable<OsdId> OsdsOf(SafetyRequest request, OsdMap map)
    {
        foreach (int osd in request.Osds)
        {
            yield return map.Osd(new OsdId(osd)) is null ? throw Unknown(ErrorCode.OsdNotFound, $"there is no osd.{osd}") : new OsdId(osd);
        }

        foreach (string name in request.Buckets)
        {
            int bucket = map.Crush.Tree.FindBucket(name)?.Id
                ?? throw Unknown(ErrorCode.HostNotFound, $"there is no OSD, and no host or other bucket of the CRUSH map, '{name}'");
            foreach (int osd in map.Crush.Tree.DevicesUnder(bucket).Where(o => map.Osd(new OsdId(o)) is not null))
            {
                yield return new OsdId(osd);
            }
        }
    }

    private static RpcException Unknown(ErrorCode code, string what) => new(new Status(StatusCode.NotFound, what), code.ToTrailers());
}
