using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>
/// Marks down OSDs whose own reports stay away. That alone may be a bad link to the monitors, while peers and clients are served. So one
/// witness must get no answer from it either; or there is nobody left who would be one, as when all of them lose power at once.
/// </summary>
/// <remarks>Source: Ceph, <c>mon_osd_report_timeout</c>; there several hosts that fall silent together stay up for 15 minutes.</remarks>
public sealed class SilenceJudge
{
    // Silence counts from when this leader first saw the OSD's incarnation. Earlier reports went to another leader, or to none.
    private readonly Dictionary<OsdId, (Epoch UpFrom, long SinceMs)> _seen = [];

    public void Clear() => _seen.Clear();

    public ImmutableArray<OsdMarkDown> Judge(OsdMap map, ClusterStats stats, FailureJudge failures, LivenessOptions options, long nowMs)
    {
        List<(OsdId Osd, long Ms)> quiet = ListQuiet(map, stats, nowMs);
        if (map.Flags.HasFlag(OsdMapFlags.NoDown) || !quiet.Exists(q => q.Ms >= options.SilentAfterMs))
        {
            return [];
        }

        HashSet<OsdId> living = [.. quiet.Where(q => q.Ms < options.SilentAfterMs).Select(static q => q.Osd)];
        HashSet<int> watched = [.. living.SelectMany(osd => stats.OsdStatOf(osd)?.HeartbeatPeers ?? [])];
        var verdicts = ImmutableArray.CreateBuilder<OsdMarkDown>();
        foreach ((OsdId osd, long quietMs) in quiet.Where(q => !living.Contains(q.Osd)))
        {
            string? confirmed = failures.FindReporter(osd, living) is { } witness ? $", and {witness} gets no answer"
                : !watched.Contains(osd.Value) ? ", and nobody is left who would miss it"
                : null;
            if (confirmed is not null || quietMs >= options.StatsTimeoutMs)
            {
                verdicts.Add(new OsdMarkDown
                {
                    Osd = osd.Value,
                    UpFrom = map.Osd(osd)!.UpFrom.Value,
                    Cause = DownCause.Unresponsive,
                    Reason = $"no reports for {quietMs / 1000} s{confirmed}",
                });
            }
        }

        return verdicts.ToImmutable();
    }

    /// <summary>How long each OSD that is up has gone without reporting.</summary>
    private List<(OsdId Osd, long Ms)> ListQuiet(OsdMap map, ClusterStats stats, long nowMs)
    {
        List<(OsdId Osd, long Ms)> quiet = [];
        for (int i = 0; i < map.Osds.Length; i++)
        {
            OsdId id = new(i);
            if (map.Osds[i] is not { Up: true } osd)
            {
                _seen.Remove(id);
                continue;
            }

            if (!_seen.TryGetValue(id, out (Epoch UpFrom, long SinceMs) seen) || seen.UpFrom != osd.UpFrom)
            {
                _seen[id] = seen = (osd.UpFrom, nowMs);
            }

            Invariant.Require(nowMs >= seen.SinceMs, "silence is counted on a clock that never goes back");
            quiet.Add((id, nowMs - Math.Max(stats.ReportedAtMs(id) ?? seen.SinceMs, seen.SinceMs)));
        }

        return quiet;
    }
}
